//! Makes sure that the next start will find intact files. `file_watch` notices removed files and `scrubber` damaged ones; both
//! replace them from memory. `damaged_files` keeps the files that a repair has replaced. `disk_watch` notices directories
//! that are no longer in their places.

pub(super) mod damaged_files;
pub(super) mod disk_watch;
pub(super) mod file_watch;
pub(super) mod kept_files;
pub(super) mod needed_files;
mod restore_watch;
pub(super) mod scrubber;
