//! An operator who accepts a loss, by the step in a server's refusal.

use zkd_core::database::storage::{Dir, Disk};

use super::disk::SimDisk;

/// Runs the `echo` command in a refusal. The server has to be restarted then.
pub(crate) fn follow_step(disk: &SimDisk, refusal: &str) {
    let command = refusal.split('`').find_map(|part| part.strip_prefix("echo "));
    let (name, file) =
        command.and_then(|rest| rest.split_once(" > ")).unwrap_or_else(|| panic!("no step in: {refusal}"));
    disk.cancel_trouble();
    disk.set_full(false);
    disk.replace(Dir::DataRoot, file, &mut |out| writeln!(out, "{name}")).expect("a disk that works");
}
