//! Work on whole subtrees, with many requests in flight: one [`TreeWalk`] for every command that reads a subtree, and
//! [`delete_all`] for those that delete one.

mod delete;
mod read_ahead;
mod walk;
#[cfg(test)]
mod walk_tests;

pub use delete::{DELETE_BATCH, DeleteError, delete_all};
pub use read_ahead::ReadAhead;
pub use walk::{ListError, StatReader, TreeWalk, WalkedZnode, ZnodeReader, list_tree};

/// The path of a child.
#[must_use]
pub fn child_path(parent: &str, name: &str) -> String {
    [if parent == "/" { "" } else { parent }, "/", name].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_of_the_root_has_one_slash() {
        assert_eq!([child_path("/", "a"), child_path("/a", "b")], ["/a", "/a/b"]);
    }
}
