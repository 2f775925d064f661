//! `zkd export` and `zkd import`: a subtree as JSON Lines that people can read and edit. [`znodes`] has the commands for single
//! znodes, which connect in the same way.
//!
//! An export reads a running server through the client protocol, or the files of a server or a backup. An import writes through the
//! client protocol only, so that it works with every server. It goes through its file several times instead of keeping it in memory:
//!
//! 1. `survey` checks every line. A wrong line is reported before anything is written.
//! 2. `compare` reads what the server has, and decides for each znode what to do. `request_size` checks that each one fits.
//! 3. `write` creates and changes znodes, raises their `counters`, then sets ACLs that would have blocked the import.

mod compare;
mod connect;
mod counters;
mod database_tree;
mod encoding;
mod export;
mod extra;
mod format;
mod identities;
mod import;
mod import_file;
mod live_znode;
mod objects;
mod request_size;
mod server_kind;
mod survey;
mod write;
pub mod znodes;

pub use export::{ExportArgs, run as export};
pub use import::{ImportArgs, run as import};
pub use survey::check_export;

/// The servers' own top-level znode. Export and import skip it.
const SYSTEM_NAME: &str = "zookeeper";
const SYSTEM_PATH: &str = "/zookeeper";

/// The path of a znode of a file, whose own path is below `/`, in the subtree `root`.
fn path_below(root: &str, path: &str) -> String {
    match (root, path) {
        (root, "/") => root.to_owned(),
        ("/", path) => path.to_owned(),
        (root, path) => [root, path].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_joined_at_the_root_as_well() {
        let joined =
            [("/", "/"), ("/", "/a"), ("/x/y", "/"), ("/x", "/a/b")].map(|(root, path)| path_below(root, path));
        assert_eq!(joined, ["/", "/a", "/x/y", "/x/a/b"]);
    }
}
