//! Finds and reads keytabs.

use std::path::{Path, PathBuf};

use zkd_core::config::path_of_keytab;
use zkd_core::wire::kerberos::{KEYTAB_BYTES_MAX, Keytab, Krb5Conf};

use super::kerberos_files::read_secret;
use crate::java::login_files::existing_spelling;

/// The file for a JAAS section's keytab. If the section names none (`is_default`), `default_keytab_name` takes precedence over
/// `path`. As in Java, it may list several files, of which the first that exists is used.
pub fn keytab_path(path: &Path, is_default: bool, conf: &Krb5Conf) -> PathBuf {
    let names = conf.default_keytab_name.as_deref().filter(|_| is_default).unwrap_or_default();
    let listed: Vec<_> = names.split_whitespace().map(|name| Path::new(path_of_keytab(name))).collect();
    let chosen = listed.iter().find(|path| path.exists()).or_else(|| listed.last());
    existing_spelling(chosen.copied().unwrap_or(path))
}

/// Reads a keytab, and clears its bytes from memory.
///
/// # Errors
/// Why the file cannot be used, without its name.
pub fn read_keytab(path: &Path) -> Result<Keytab, String> {
    let bytes = read_secret(path, KEYTAB_BYTES_MAX).map_err(|error| error.to_string())?;
    Keytab::parse(&bytes).map_err(|error| error.to_string())
}
