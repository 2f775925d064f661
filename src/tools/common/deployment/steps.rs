//! What the operator has to do with the written files, as commands that can be pasted into a shell.

use std::collections::BTreeMap;

use jiff::Timestamp;
use zkd_core::shell_word::quoted;
use zkd_io::terminal::print_error_line;
use zkd_io::terminal::safe_text::Safe;

use super::install_script::{INSTALL, INSTALL_SCRIPT};
use super::inventory::{Inventory, ServerRecord};
use super::names::{bracketed, join};
use super::templates::CLIENT_CFG;

/// Numbered steps, each with its commands.
#[derive(Debug, Default)]
pub(crate) struct OperatorSteps(Vec<(String, Vec<String>)>);

impl OperatorSteps {
    /// Adds a step, unless it has no commands.
    pub(crate) fn add(&mut self, title: &str, commands: Vec<String>) {
        if !commands.is_empty() {
            self.0.push((title.to_owned(), commands));
        }
    }

    /// Puts the directories of new servers in place, and starts the servers.
    pub(crate) fn install(&mut self, inventory: &Inventory, ids: &[i64], root: &str) {
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            inventory.servers_with(ids).partition(|server| inventory.is_here(server));
        let mut commands = Vec::new();
        for server in here {
            let (written, installed) = (quoted(&join(root, &server.directory)), quoted(&server.install_dir));
            if written != installed {
                commands.push(format!("mkdir -p {installed} && cp -a --backup=numbered {written}/. {installed}"));
            }
            if !server.has_data_inside() {
                commands.push(format!("install -D -m 644 {written}/myid {}/myid", quoted(&server.data_dir)));
            }
            commands.push(format!("zkd --config {installed}/zoo.cfg >> {installed}/log 2>&1 &"));
        }
        self.add("On this machine, start:", commands);
        let copies = elsewhere.iter().map(|server| copy_to_host(server, &elsewhere, root));
        let (copies, names): (Vec<_>, Vec<_>) = copies.unzip();
        self.add("Copy each server's directory to its host:", copies);
        let mut hosts_by_name = BTreeMap::<_, Vec<_>>::new();
        for (server, name) in elsewhere.iter().zip(names) {
            hosts_by_name.entry(name).or_default().push(&*server.host);
        }
        for (copy, hosts) in hosts_by_name {
            let task = "install the files and start zkd. It must be installed, and its dataDir must hold no data";
            self.add(
                &format!("On {}, {task}:", hosts.join(", ")),
                vec![format!("sh {copy}/{INSTALL_SCRIPT} && rm -r {copy}")],
            );
        }
    }

    /// Replaces these files of running servers, each by a rename.
    pub(crate) fn replace(&mut self, inventory: &Inventory, ids: &[i64], root: &str, files: &[&str]) {
        let (here, elsewhere): (Vec<_>, Vec<_>) =
            inventory.servers_with(ids).partition(|server| inventory.is_here(server));
        let replace = |install: &str, sudo: &str, from: &str, server: &ServerRecord| {
            let to = quoted(&server.install_dir);
            let one =
                |file| format!("{install} -m 600 {from}/{file} {to}/new.pem && {sudo}mv {to}/new.pem {to}/{file}");
            files.iter().map(one).collect::<Vec<_>>()
        };
        let moved = here.into_iter().filter(|server| join(root, &server.directory) != server.install_dir);
        let commands = moved.flat_map(|server| replace("install", "", &quoted(&join(root, &server.directory)), server));
        self.add("On this machine, replace the files:", commands.collect());
        let commands = elsewhere.iter().map(|server| {
            let (command, copy) = copy_to_host(server, &elsewhere, root);
            let there = format!("{} && rm -r {copy}", replace(INSTALL, "sudo ", &copy, server).join(" && "));
            format!("{command} && ssh -t {} {}", quoted(&server.host), quoted(&there))
        });
        self.add("Replace the files on each host:", commands.collect());
    }

    pub(crate) fn text(&self) -> String {
        let step = |(number, (title, commands)): (usize, &(String, Vec<String>))| {
            format!("\n{number}. {title}\n     {}\n", commands.join("\n     "))
        };
        (1..).zip(&self.0).map(step).collect()
    }
}

/// The command that copies a server's directory to its host, and the name of the copy.
fn copy_to_host(server: &ServerRecord, all: &[&ServerRecord], root: &str) -> (String, String) {
    let is_alone = all.iter().filter(|other| other.host == server.host).count() == 1;
    let copy = if is_alone { "zkd-server".to_owned() } else { format!("zkd-server-{}", server.id) };
    let (host, target) = (quoted(&server.host), quoted(&format!("{}:{copy}", bracketed(&server.host))));
    // If an earlier copy is still there, scp puts the new one inside it.
    (format!("ssh {host} rm -rf {copy} && scp -rp {} {target}", quoted(&join(root, &server.directory))), copy)
}

/// The command that makes zkd's commands use the client configuration in this directory.
pub(crate) fn use_client(directory: &str) -> String {
    format!("export ZKD_CLIENT_CONFIGURATION={}", quoted(&join(directory, CLIENT_CFG)))
}

/// A time in seconds since 1970.
pub(crate) fn show_expiry(seconds: i64) -> String {
    Timestamp::from_second(seconds)
        .map_or_else(|_| seconds.to_string(), |time| time.strftime("%Y-%m-%d %H:%M UTC").to_string())
}

pub(crate) fn print_note(note: &str) {
    print_error_line(format!("zkd: note: {}", Safe(note)));
}
