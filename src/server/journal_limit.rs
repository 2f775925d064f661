//! journald's rate limit. It drops the lines beyond that limit without telling their sender, so the server counts them itself.
//!
//! zkd's own unit lifts the limit, but a server may run under any unit.

use std::collections::{BTreeMap, VecDeque};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use jiff::SignedDuration;
use zkd_io::platform::read_kernel_file;

/// The defaults of journald.conf(5).
const DEFAULT_INTERVAL: Duration = Duration::from_secs(30);
const DEFAULT_BURST: u64 = 10_000;
/// Where journald.conf and its drop-ins are, in ascending order of precedence.
const CONFIG_DIRS: [&str; 4] = ["usr/lib/systemd", "usr/local/lib/systemd", "run/systemd", "etc/systemd"];
/// Lines are counted in this many steps for each interval.
const STEPS: u32 = 32;

/// The lines that journald is sure to accept. With much free disk space it accepts a few times as many.
#[derive(Debug)]
pub(super) struct JournalLimit {
    interval: Duration,
    burst: u64,
    /// For each priority, which journald limits separately: when a step began, and its lines.
    recent: BTreeMap<u8, VecDeque<(Instant, u64)>>,
}

impl JournalLimit {
    /// The limit for this process, if there is one.
    pub(super) fn of_own_unit() -> Option<Self> {
        Self::read(Path::new("/"), &read_kernel_file("/proc/self/cgroup").unwrap_or_default())
    }

    fn read(root: &Path, cgroups: &str) -> Option<Self> {
        let config = journald_config(root);
        let setting = |keys: &[&str]| {
            let mut pairs = config.lines().rev().filter_map(|line| line.split_once('='));
            pairs.find(|(key, _)| keys.contains(&key.trim())).map(|(_, value)| value.trim())
        };
        // systemd tells journald the settings of a unit by these links.
        let unit = cgroups.split(['/', '\n']).find(|name| name.ends_with(".service"));
        let of_unit = |key: &str| -> Option<u64> {
            let link = root.join(format!("run/systemd/units/log-rate-limit-{key}:{}", unit?));
            fs::read_link(link).ok()?.to_str()?.parse().ok()
        };
        let interval = of_unit("interval").map(Duration::from_micros);
        let interval = interval.or_else(|| time_span(setting(&["RateLimitIntervalSec", "RateLimitInterval"])?));
        let burst = of_unit("burst").or_else(|| setting(&["RateLimitBurst"])?.parse().ok());
        let (interval, burst) = (interval.unwrap_or(DEFAULT_INTERVAL), burst.unwrap_or(DEFAULT_BURST));
        (!interval.is_zero() && burst > 0).then(|| Self { interval, burst, recent: BTreeMap::new() })
    }

    /// Counts a line that begins with its priority. journald's intervals begin at times that are not known here, so this returns
    /// whether the line is within the limit of every interval that ends with it.
    pub(super) fn admits(&mut self, line: &[u8], now: Instant) -> bool {
        let (steps, step) =
            (self.recent.entry(line.get(1).copied().unwrap_or_default()).or_default(), self.interval / STEPS);
        while steps.front().is_some_and(|(began, _)| (now - *began).saturating_sub(step) > self.interval) {
            steps.pop_front();
        }
        if steps.iter().map(|(_, lines)| lines).sum::<u64>() >= self.burst {
            return false;
        }
        match steps.back_mut() {
            Some((began, lines)) if now - *began <= step => *lines += 1,
            _ => steps.push_back((now, 1)),
        }
        true
    }
}

/// journald.conf, followed by its drop-ins.
fn journald_config(root: &Path) -> String {
    let mut files = BTreeMap::new();
    for dir in CONFIG_DIRS.map(|dir| root.join(dir)) {
        files.extend(Some((None, dir.join("journald.conf"))).filter(|(_, file)| file.exists()));
        let drop_ins = fs::read_dir(dir.join("journald.conf.d")).into_iter().flatten().flatten();
        let drop_ins = drop_ins.filter(|file| file.path().extension().is_some_and(|extension| extension == "conf"));
        files.extend(drop_ins.map(|file| (Some(file.file_name()), file.path())));
    }
    files.values().flat_map(fs::read).map(|bytes| String::from_utf8_lossy(&bytes).into_owned() + "\n").collect()
}

/// A number without a unit is in seconds.
fn time_span(text: &str) -> Option<Duration> {
    text.parse().map(Duration::from_secs).ok().or_else(|| text.parse::<SignedDuration>().ok()?.try_into().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unit_takes_precedence_over_drop_ins_and_those_over_the_main_file() {
        let root = tempfile::tempdir().expect("a directory");
        let limit = || {
            let limit = JournalLimit::read(root.path(), "0::/system.slice/zk.service\n")?;
            Some((limit.interval.as_secs(), limit.burst))
        };
        let at = |name: &str| {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().expect("below the root")).expect("creates");
            path
        };
        assert_eq!(limit(), Some((30, 10_000)));
        fs::write(at("etc/systemd/journald.conf"), "#RateLimitBurst=1\nRateLimitIntervalSec = 1min\r\n")
            .expect("writes");
        assert_eq!(limit(), Some((60, 10_000)));
        fs::write(at("usr/lib/systemd/journald.conf.d/off.conf"), "RateLimitInterval=0").expect("writes");
        assert_eq!(limit(), None);
        std::os::unix::fs::symlink("2000000", at("run/systemd/units/log-rate-limit-interval:zk.service"))
            .expect("links");
        assert_eq!(limit(), Some((2, 10_000)));
    }

    #[test]
    fn only_lines_beyond_the_burst_of_their_priority_are_refused() {
        let mut limit = JournalLimit { interval: DEFAULT_INTERVAL, burst: 100, recent: BTreeMap::new() };
        let began = Instant::now();
        let mut admitted = |line: &[u8], seconds, count| {
            (0..count).filter(|_| limit.admits(line, began + Duration::from_secs(seconds))).count()
        };
        assert_eq!([admitted(b"<6>a", 0, 60), admitted(b"<6>a", 29, 60), admitted(b"<3>e", 29, 5)], [60, 40, 5]);
        assert_eq!(admitted(b"<6>a", 32, 100), 60);
        assert!((100..1000).all(|seconds| admitted(b"<6>a", seconds, 3) == 3), "a steady rate below the limit");
    }
}
