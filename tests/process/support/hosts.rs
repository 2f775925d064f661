//! Gives members with TLS an address and a name of their own.
//!
//! On loopback every connection comes from 127.0.0.1, so a certificate for that address passes every check of host names. A
//! preloaded library, hosts.c, changes that without root. It cannot work in a static binary or outside Linux: there, members
//! share an address and have no names.

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use super::unused_address;

const LIBRARY: &str = "libtest_hosts.so";

/// The directory of the compiled hosts.c.
static LIBRARY_DIRECTORY: LazyLock<PathBuf> = LazyLock::new(|| {
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/process/support/hosts.c");
    // Another run of the tests may be using the library, so it is replaced in one step.
    let new = directory.join(format!("{LIBRARY}.{}", std::process::id()));
    let compiled = Command::new("cc").args(["-shared", "-fPIC", source, "-ldl", "-o"]).arg(&new).status();
    assert!(compiled.expect("a C compiler").success(), "{source} does not compile");
    fs::rename(new, directory.join(LIBRARY)).expect("renamed");
    directory.to_owned()
});

/// Whether the binary under test can load hosts.c. One from `ZKD_TEST_BINARY` may be static, or for another processor.
pub(crate) fn has_own_hosts() -> bool {
    cfg!(all(target_os = "linux", target_env = "gnu")) && std::env::var_os("ZKD_TEST_BINARY").is_none()
}

/// Fails a test that shows nothing if all members share one address. `scripts/test-arm64` skips such tests by name.
pub(crate) fn require_own_hosts() {
    assert!(has_own_hosts(), "this test needs hosts.c, which ZKD_TEST_BINARY may be unable to load: use --skip");
}

/// The host of one member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Host {
    pub(crate) address: Ipv4Addr,
}

impl Host {
    /// The hosts of one ensemble.
    pub(crate) fn several<const COUNT: usize>() -> [Self; COUNT] {
        if has_own_hosts() {
            [(); COUNT].map(|()| Self { address: unused_address() })
        } else {
            [Self { address: unused_address() }; COUNT]
        }
    }

    /// For `server.N` entries and certificates. `zkd init` takes names below `localhost` for this machine, and so prints
    /// commands that install the files here.
    pub(crate) fn name(self) -> String {
        let address = self.address.to_string();
        if has_own_hosts() { format!("{}.localhost", address.replace('.', "-")) } else { address }
    }

    /// Makes the command run on this host.
    pub(crate) fn place(self, command: &mut Command) {
        resolve_host_names(command);
        command.env("TEST_HOST_ADDRESS", self.address.to_string());
    }
}

/// Lets the command resolve the names of all hosts. Its own connections still come from 127.0.0.1.
pub(crate) fn resolve_host_names(command: &mut Command) {
    if has_own_hosts() {
        // LD_PRELOAD cannot hold a path with a space.
        command.env("LD_LIBRARY_PATH", &*LIBRARY_DIRECTORY).env("LD_PRELOAD", LIBRARY);
    }
}
