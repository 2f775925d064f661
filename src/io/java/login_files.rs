//! Finds the files of a login as a JVM would: by its system properties, and by URLs.

use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::{env, fs};

use percent_encoding::percent_decode;
use zkd_core::config::{JavaProperties, KerberosConfig, path_of_url};

use crate::java::jvm_options::JvmOptions;

/// The properties that a JVM would have on this machine: its own, and the `-D` options in the variables `flags`, of which later ones
/// take precedence. `variable` gets the value of an environment variable.
pub fn system_properties(flags: &[&str], variable: &dyn Fn(&str) -> Option<String>) -> JavaProperties {
    let (name, home) = own_account().unzip();
    let directory = env::current_dir().ok().map(|directory| directory.display().to_string());
    let own = [
        ("user.name", name.or_else(|| variable("USER"))),
        ("user.home", home.or_else(|| variable("HOME"))),
        ("user.dir", directory),
        ("java.home", variable("JAVA_HOME")),
        ("java.io.tmpdir", Some("/tmp".to_owned())),
        ("file.separator", Some("/".to_owned())),
        ("path.separator", Some(":".to_owned())),
    ];
    let mut properties = JavaProperties::default();
    for (name, value) in own.iter().filter_map(|(name, value)| Some((name, value.as_ref()?))) {
        properties.set(name, value);
    }
    for (name, value) in JvmOptions::of_script(flags, variable).properties() {
        properties.set(&name, &value);
    }
    properties
}

/// The name and home directory of the user that runs this process. Java takes them from the user database, not from `HOME`.
fn own_account() -> Option<(String, String)> {
    let id = rustix::process::getuid().as_raw().to_string();
    let users = fs::read("/etc/passwd").ok()?;
    String::from_utf8_lossy(&users).lines().find_map(|line| match line.split(':').collect::<Vec<_>>()[..] {
        [name, _, uid, _, _, home, ..] if uid == id => Some((name.to_owned(), home.to_owned())),
        _ => None,
    })
}

/// Replaces the names of the JAAS configuration and of `krb5.conf` with the paths that they stand for.
///
/// # Errors
/// When a name refers to a property that is not set.
pub fn locate_login_files(
    jaas: &mut Option<PathBuf>,
    kerberos: &mut KerberosConfig,
    properties: &JavaProperties,
) -> Result<(), String> {
    if jaas.is_none() {
        return Ok(());
    }
    for (key, file) in [("java.security.auth.login.config", jaas), ("java.security.krb5.conf", &mut kerberos.file)] {
        let Some(path) = file.as_mut().filter(|path| !path.exists()) else { continue };
        let written = path.to_string_lossy().into_owned();
        let expanded = properties.expand(&written).map_err(|name| {
            format!(
                "{key}={written} refers to the Java system property {name}, which is not set; write the path itself"
            )
        })?;
        *path = existing_spelling(Path::new(&properties.with_home(path_of_url(&expanded.0))));
    }
    Ok(())
}

/// `path`, unless it is missing and exists when it is decoded as a part of a URL, where `%20` is a space.
pub(crate) fn existing_spelling(path: &Path) -> PathBuf {
    let decoded = PathBuf::from(OsString::from_vec(percent_decode(path.as_os_str().as_bytes()).collect()));
    if !path.exists() && decoded.exists() { decoded } else { path.to_owned() }
}
