//! The directory that describes a deployed ensemble: its inventory, its CAs, and the files for each server and client.
//! `zkd init` creates it, and `zkd cert`, `zkd app` and other commands keep it up to date.

pub(super) mod authority;
pub(super) mod directory;
pub(super) mod inventory;
pub(super) mod mismatch;
pub(super) mod names;
pub(super) mod running;
pub(super) mod staging;
pub(super) mod steps;
pub(super) mod templates;

use zeroize::Zeroizing;
use zkd_io::security::secret_bytes;

pub(super) use self::running::update_directory;

/// The file with the superuser's password, in the format of `--auth-file`.
pub(super) const SUPER_AUTH: &str = "super.auth";

/// `super:PASSWORD`, with a random password.
pub(super) fn new_super_login() -> std::io::Result<Zeroizing<String>> {
    let password = Zeroizing::new(hex::encode(Zeroizing::new(secret_bytes::<16>()?).as_slice()));
    Ok(Zeroizing::new(["super:", &password].concat()))
}
