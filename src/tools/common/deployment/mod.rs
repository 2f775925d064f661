//! The directory that describes a deployed ensemble: its inventory, its CAs, and the files for each server and client.
//! `zkd init` creates it, and `zkd cert`, `zkd app` and other commands keep it up to date.

pub(crate) mod authority;
pub(crate) mod directory;
mod install_script;
pub(crate) mod inventory;
mod member_settings;
pub(crate) mod mismatch;
pub(crate) mod names;
pub(crate) mod outcome;
pub(crate) mod running;
pub(crate) mod staging;
pub(crate) mod steps;
pub(crate) mod templates;

use zeroize::Zeroizing;
use zkd_io::security::secret_bytes;

pub(crate) use self::running::update_directory;

/// The file with the superuser's password, in the format of `--auth-file`.
pub(crate) const SUPER_AUTH: &str = "super.auth";

/// `super:PASSWORD`, with a random password.
pub(crate) fn new_super_login() -> std::io::Result<Zeroizing<String>> {
    let password = Zeroizing::new(hex::encode(Zeroizing::new(secret_bytes::<16>()?).as_slice()));
    Ok(Zeroizing::new(["super:", &password].concat()))
}
