//! Makes sure that the next start will find intact files. `file_watch` notices removed files and `scrubber` damaged ones; both
//! replace them from memory. `disk_watch` notices directories that are no longer in their places.

pub(super) mod disk_watch;
pub(super) mod file_watch;
mod restore_watch;
pub(super) mod scrubber;
