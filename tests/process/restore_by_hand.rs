//! An operator restores a backup into the two directories of a running server, and the server replaces what one step has deleted
//! before the next begins.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use rustix::process::Signal;

use crate::support::{Server, eventually};

const COMPLETE: &str = "the files are complete again";

/// A running server with `/good` and `/bad`, and a backup in `backup/data` and `backup/logs` that has only `/good`.
struct Site {
    server: Server,
    root: PathBuf,
}

impl Site {
    fn new() -> Self {
        let server = Server::standalone("dataLogDir=logs\npreAllocSize=64\n");
        let root = server.data_dir().parent().expect("a parent").to_owned();
        let site = Self { server, root };
        let mut client = site.server.connect();
        client.create("/good", "").expect("created");
        // Only the files that Apache has too, so that no record gives the restore away.
        site.run("mkdir -p backup/data backup/logs; cp $D/snapshot.* backup/data; cp $L/log.* backup/logs");
        client.create("/bad", "").expect("created");
        site
    }

    /// The server sees all of the script's changes at once.
    fn run(&self, script: &str) {
        let is_running = self.server.is_running();
        if is_running {
            self.server.signal(Signal::STOP);
        }
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).current_dir(&self.root).envs([("D", "data/version-2"), ("L", "logs/version-2")]);
        let status = shell.status();
        if is_running {
            self.server.signal(Signal::CONT);
        }
        assert!(status.expect("runs").success(), "{script}");
    }

    /// Runs a script that deletes needed files, and waits until the server has replaced them.
    fn delete(&self, script: &str) {
        let rescues = || self.server.log().matches(COMPLETE).count();
        let before = rescues();
        self.run(script);
        eventually(COMPLETE, || (rescues() > before).then_some(()));
    }

    fn children_after_start(&mut self) -> Vec<String> {
        self.server.start();
        let mut children = self.server.connect().children("/").expect("listed");
        children.sort();
        children
    }

    /// The server has stopped for the restore, which is whole, and has saved its own database.
    fn assert_restored(mut self) {
        assert_eq!(self.server.stop().code(), Some(16));
        self.run("mkdir saved; mv data/version-2.saved.* saved/data; mv logs/version-2.saved.* saved/logs");
        assert_eq!(self.children_after_start(), ["good", "zookeeper"]);
        self.server.kill();
        self.run("rm -r $D $L; mv saved/data $D; mv saved/logs $L");
        assert!(self.children_after_start().contains(&"bad".to_owned()));
    }

    fn assert_undisturbed(mut self) {
        assert!(self.server.stop().success());
        assert!(fs::read_dir(self.server.data_dir()).expect("lists").count() == 1, "only version-2");
        assert_eq!(self.children_after_start(), ["bad", "good", "zookeeper"]);
    }
}

#[test]
fn directories_that_are_emptied_one_after_the_other_keep_the_restored_files() {
    for (first, second) in [("rm $D/*", "rm $L/*"), ("rm $L/*", "rm $D/*")] {
        let site = Site::new();
        site.delete(first);
        site.server.connect().create("/meanwhile", "").expect("created");
        site.delete(second);
        site.run("cp backup/data/* $D; cp backup/logs/* $L");
        site.assert_restored();
    }
}

#[test]
fn a_restore_is_noticed_although_the_deleted_log_was_no_longer_needed() {
    let site = Site::new();
    site.delete("rm $D/*");
    site.run("rm $L/*; cp backup/data/* $D; cp backup/logs/* $L");
    site.assert_restored();
}

#[test]
fn a_restore_that_replaces_only_the_log_is_noticed() {
    let site = Site::new();
    // As rsync does it, which leaves the unchanged snapshot alone.
    site.run("cp backup/logs/log.1 $L/.new; mv $L/.new $L/log.1");
    site.assert_restored();
}

#[test]
fn a_replaced_directory_of_snapshots_also_frees_that_of_the_logs() {
    let site = Site::new();
    site.run("rm -r $D; cp -r backup/data $D; rm $L/*; cp backup/logs/* $L");
    site.assert_restored();
}

#[test]
fn deletions_alone_are_no_restore() {
    let site = Site::new();
    site.delete("rm $L/*");
    site.delete("rm $D/*");
    site.assert_undisturbed();
}

#[test]
fn the_files_of_an_earlier_process_that_are_moved_away_and_back_are_no_restore() {
    let mut site = Site::new();
    site.server.kill();
    // The start cuts the log through a copy, because of the link.
    site.run("ln $L/log.1 linked; printf torn >> linked; mkdir away");
    site.server.start();
    drop(site.server.connect());
    site.delete("mv $L/log.* away");
    site.run("mv away/* $L");
    site.assert_undisturbed();
}
