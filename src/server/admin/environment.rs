//! `envi`, `environment`, `system_properties`: Apache's keys, with values where zkd has a counterpart.

use std::fs;
use std::sync::LazyLock;

use super::VERSION;
use super::json::{Fields, field};
use super::view::ServerView;

/// The value of Java-specific keys.
const NOTHING: &str = "<NA>";

pub(super) fn envi(_: &ServerView) -> String {
    let lines: String = environment().iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    format!("Environment:\n{lines}")
}

/// `environment`, as JSON.
pub(super) fn fields(_: &ServerView) -> Fields {
    environment().into_iter().map(|(key, value)| field(key, value)).collect()
}

/// Java's system properties: those about the machine and the user that zkd can determine, and the settings that Apache keeps
/// there. Secrets are hidden.
pub(super) fn system_properties(view: &ServerView) -> Fields {
    let same = |name: &str| {
        matches!(name, "java.io.tmpdir" | "os.name" | "os.arch" | "os.version") || name.starts_with("user.")
    };
    let environment = environment().into_iter().filter(|(name, _)| same(name));
    let fixed = [("file.separator", "/"), ("line.separator", "\n"), ("path.separator", ":")];
    let mut properties = view.settings.get().properties.clone();
    properties.extend(environment.map(|(name, value)| (name.to_owned(), value)));
    properties.extend(fixed.map(|(name, value)| (name.to_owned(), value.to_owned())));
    properties.into_iter().map(|(name, value)| (name, value.into())).collect()
}

fn environment() -> [(&'static str, String); 18] {
    let system = rustix::system::uname();
    let megabytes = |name: &str| memory_kb(name).map_or_else(|| NOTHING.to_owned(), |kb| format!("{}MB", kb / 1024));
    let variable = |name: &str| std::env::var(name).unwrap_or_else(|_| NOTHING.to_owned());
    let directory = std::env::current_dir().map_or_else(|_| NOTHING.to_owned(), |dir| dir.display().to_string());
    [
        ("zookeeper.version", VERSION.to_owned()),
        ("host.name", system.nodename().to_string_lossy().into_owned()),
        ("java.version", NOTHING.to_owned()),
        ("java.vendor", NOTHING.to_owned()),
        ("java.home", NOTHING.to_owned()),
        ("java.class.path", NOTHING.to_owned()),
        ("java.library.path", NOTHING.to_owned()),
        ("java.io.tmpdir", std::env::temp_dir().display().to_string()),
        ("java.compiler", NOTHING.to_owned()),
        ("os.name", system.sysname().to_string_lossy().into_owned()),
        ("os.arch", system.machine().to_string_lossy().into_owned()),
        ("os.version", system.release().to_string_lossy().into_owned()),
        ("user.name", user_name()),
        ("user.home", variable("HOME")),
        ("user.dir", directory),
        ("os.memory.free", megabytes("MemAvailable:")),
        ("os.memory.max", megabytes("MemTotal:")),
        ("os.memory.total", megabytes("MemTotal:")),
    ]
}

/// The user who runs this process: the name, or the number if it has no name.
#[must_use]
pub fn user_name() -> String {
    // No report waits for a disk.
    static NAME: LazyLock<String> = LazyLock::new(read_user_name);
    NAME.clone()
}

fn read_user_name() -> String {
    let id = rustix::process::getuid().as_raw().to_string();
    let users = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let is_own = |line: &&str| line.split(':').nth(2) == Some(&*id);
    let name = users.lines().find(is_own).and_then(|line| line.split(':').next()).map(str::to_owned);
    name.unwrap_or(id)
}

fn memory_kb(name: &str) -> Option<u64> {
    let text = zkd_io::platform::read_kernel_file("/proc/meminfo").ok()?;
    let line = text.lines().find(|line| line.starts_with(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}
