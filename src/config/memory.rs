//! How much memory a server may use, and how it divides that among its data and its queues (docs/overload.md).

use super::keys::{Expected, expected};

const MIB: u64 = 1 << 20;
/// What the program, its threads and its fixed buffers take.
const BASE_BYTES: u64 = 24 * MIB;
/// The smallest `memoryMaxBytes`. A smaller number was most likely meant with a unit.
const MEMORY_BYTES_MIN: u64 = 32 * MIB;

/// `dataMaxBytes`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DataLimitSetting {
    /// A share of the memory.
    #[default]
    Auto,
    /// No write and no watch is refused for lack of memory.
    Off,
    /// This many bytes.
    Bytes(u64),
}

/// The settings that limit memory. Each field names its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MemoryConfig {
    /// `memoryMaxBytes`; `None` is what the system allows.
    pub memory_bytes_max: Option<u64>,
    /// `dataMaxBytes`.
    pub data: DataLimitSetting,
    /// `unreadAnswersMaxBytes`; `None` is a share of the memory.
    pub unread_bytes_max: Option<u64>,
    /// `maxWatchesPerSession`; `None` is no limit.
    pub session_watches_max: Option<usize>,
    /// `maxEphemeralsPerSession`; `None` is no limit.
    pub session_ephemerals_max: Option<usize>,
}

/// The limits that follow from a server's memory, bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBudget {
    /// All of it.
    pub total: u64,
    /// The tree; `u64::MAX` if the limit is off. As much again is set aside for a second copy: the leader's snapshot while it
    /// arrives, or the old versions of znodes while a snapshot is written.
    pub data: u64,
    /// The watches, however large the tree is; `u64::MAX` if the limit is off.
    pub watches: u64,
    /// The responses and events that clients have not read.
    pub unread: usize,
    /// The packets that are queued for all learners.
    pub learner_queues: usize,
    /// The txns that wait for the disk.
    pub log_backlog: usize,
    /// The last txns, which are kept for learners.
    pub history: usize,
    /// The large requests that are being received.
    pub requests: usize,
    /// The writes in flight of this server's clients. Each exists several times: as request, as txn and in packets.
    pub writes: usize,
}

impl MemoryBudget {
    /// Divides `memoryMaxBytes` or, without that setting, `available` bytes.
    #[must_use]
    pub fn new(config: &MemoryConfig, available: u64) -> Self {
        let total = config.memory_bytes_max.unwrap_or(available);
        let usable = total.saturating_sub(BASE_BYTES).max(total / 4);
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        let share = |percent: u64, most: u64| size((usable / 100 * percent).min(most));
        let (data, watches) = match config.data {
            DataLimitSetting::Auto => (usable / 4, usable / 20),
            DataLimitSetting::Bytes(bytes) => (bytes, usable / 20),
            DataLimitSetting::Off => (u64::MAX, u64::MAX),
        };
        Self {
            total,
            data,
            watches,
            unread: config.unread_bytes_max.map_or_else(|| share(16, 1024 * MIB), size),
            learner_queues: share(10, u64::MAX),
            log_backlog: share(4, 128 * MIB),
            history: share(3, 64 * MIB),
            requests: share(3, 1024 * MIB),
            writes: share(1, 64 * MIB),
        }
    }
}

/// Parses a number of bytes, with an optional unit as Java, Docker and Kubernetes write it. All units are powers of 1024.
pub(super) fn bytes(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic()).unwrap_or(text.len()));
    let shift = match unit {
        "" | "b" => 0,
        "k" | "kb" | "ki" | "kib" => 10,
        "m" | "mb" | "mi" | "mib" => 20,
        "g" | "gb" | "gi" | "gib" => 30,
        "t" | "tb" | "ti" | "tib" => 40,
        _ => return None,
    };
    let number = number.trim();
    let bytes = match number.parse::<u64>() {
        Ok(whole) => whole.checked_mul(1 << shift)?,
        Err(_) if shift > 0 => (number.parse::<f64>().ok()? * (1u64 << shift) as f64) as u64,
        Err(_) => return None,
    };
    (1..=i64::MAX.unsigned_abs()).contains(&bytes).then_some(bytes)
}

/// Parses `memoryMaxBytes`.
pub(super) fn memory_limit(text: &str) -> Result<Option<u64>, Expected> {
    match bytes(text).filter(|bytes| *bytes >= MEMORY_BYTES_MIN) {
        Some(bytes) => Ok(Some(bytes)),
        None if text.eq_ignore_ascii_case("auto") => Ok(None),
        None => expected("auto, or a size of at least 32M, for example 512M or 4G"),
    }
}

/// Parses `dataMaxBytes`.
pub(super) fn data_limit(text: &str) -> Result<DataLimitSetting, Expected> {
    match (text.to_ascii_lowercase().as_str(), bytes(text)) {
        ("auto", _) => Ok(DataLimitSetting::Auto),
        ("off" | "false" | "0" | "-1", _) => Ok(DataLimitSetting::Off),
        (_, Some(bytes)) if bytes >= 64 << 10 => Ok(DataLimitSetting::Bytes(bytes)),
        (_, _) => expected("auto, off, or a size of at least 64K, for example 512M or 4G"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_people_write_them() {
        for text in ["536870912", "512m", "512M", "512Mi", "512 MiB", "512MB", "0.5g", "524288k"] {
            assert_eq!(bytes(text), Some(512 * MIB), "{text}");
        }
        for text in ["", "M", "-5M", "0", "1.5", "12 apples", "1e9", "nanG", "99999999999T"] {
            assert_eq!(bytes(text), None, "{text}");
        }
        assert!(memory_limit("512").is_err() && data_limit("512").is_err(), "the unit is missing");
    }

    #[test]
    fn the_shares_fit_into_the_memory() {
        for total in [48 * MIB, 128 * MIB, 1024 * MIB, 1 << 40] {
            let budget = MemoryBudget::new(&MemoryConfig::default(), total);
            let MemoryBudget { unread, learner_queues, log_backlog, history, requests, writes, .. } = budget;
            let queues = unread + learner_queues + log_backlog + history + requests + 5 * writes;
            assert!(BASE_BYTES + 2 * budget.data + budget.watches + queues as u64 <= total, "{budget:?}");
            assert!(budget.data >= total / 8, "{budget:?}");
        }
    }
}
