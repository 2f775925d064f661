//! How much memory a server may use, and how it divides that among its data and its queues (docs/reference/limits.md).

use super::values::{ValueResult, ValueText, choice, expected, parse_size};
use super::{HostResources, MemoryConfig, ThreadPlan};
use crate::wire::proto::ErrorCode;

const MIB: u64 = 1 << 20;
/// What the program and its fixed buffers take, without the threads for clients.
const BASE_BYTES: u64 = 24 * MIB;
/// What a server maps without using it all: the stacks of its threads, and the allocator's partly used pages.
const MAPPED_BASE_BYTES: u64 = 96 * MIB;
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

/// `limitErrorCode`: the error for a request that reaches zkd's limits on data, watches or ephemerals.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LimitErrorCode {
    /// Every client passes this to its application.
    #[default]
    BadArguments,
    /// More telling, but it crashes clients that know only the codes from before ZooKeeper 3.7.
    QuotaExceeded,
}

impl From<LimitErrorCode> for ErrorCode {
    fn from(code: LimitErrorCode) -> Self {
        match code {
            LimitErrorCode::BadArguments => Self::BAD_ARGUMENTS,
            LimitErrorCode::QuotaExceeded => Self::QUOTA_EXCEEDED,
        }
    }
}

/// One server's limit on the size of the tree, bytes; `u64::MAX` if it is off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DataLimit {
    usual: u64,
    /// For a tree that is already larger.
    raised: u64,
}

impl DataLimit {
    /// From this part of a limit on, the tree is considered close to it, percent.
    pub const CLOSE_PERCENT: u64 = 80;

    /// A limit that does not depend on the tree.
    #[must_use]
    pub const fn fixed(bytes: u64) -> Self {
        Self { usual: bytes, raised: bytes }
    }

    /// A quarter of the reserve that small writes may use above a limit of `bytes`.
    #[must_use]
    pub const fn reserve_quarter(bytes: u64) -> u64 {
        bytes / 64
    }

    /// Whether a tree is close to a limit of `bytes`, or above it.
    #[must_use]
    pub const fn is_close(tree_bytes: u64, bytes: u64) -> bool {
        tree_bytes >= bytes / 100 * Self::CLOSE_PERCENT
    }

    /// The limit for a server that is given a tree of this size. One that is larger than persistent znodes can make it under the
    /// usual limit comes from Apache, an earlier release or a larger host, and its applications must go on working.
    #[must_use]
    pub const fn for_tree(self, tree_bytes: u64) -> u64 {
        let reachable = self.usual.saturating_add(3 * Self::reserve_quarter(self.usual));
        if tree_bytes > reachable { self.raised } else { self.usual }
    }
}

/// A share of the memory that also gets a part of what the tree does not use of its half, bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ElasticShare {
    least: u64,
    most: u64,
    half: u64,
    divisor: u64,
}

impl ElasticShare {
    /// No limit.
    pub const UNLIMITED: Self = Self::fixed(u64::MAX);

    /// A share that does not depend on the tree.
    #[must_use]
    pub const fn fixed(bytes: u64) -> Self {
        Self { least: bytes, most: bytes, half: 0, divisor: 1 }
    }

    /// Its size however large the tree is.
    #[must_use]
    pub fn least(self) -> u64 {
        self.least.min(self.most)
    }

    /// Its size while the tree takes `tree_bytes`.
    #[must_use]
    pub fn bytes_for_tree_of(self, tree_bytes: u64) -> u64 {
        self.least.saturating_add(self.half.saturating_sub(tree_bytes) / self.divisor).min(self.most)
    }

    /// Its size if it borrows all that a tree of `tree_bytes` leaves of its half.
    #[must_use]
    pub fn bytes_with_all_free_memory(self, tree_bytes: u64) -> u64 {
        self.least.saturating_add(self.half.saturating_sub(tree_bytes)).min(self.most)
    }
}

/// The limits that follow from a server's memory, bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryBudget {
    /// All of it.
    pub total: u64,
    /// The threads for clients.
    pub threads: ThreadPlan,
    /// False if `nio.numSelectorThreads` asks for threads that take more than they leave for the queues.
    pub threads_fit: bool,
    /// The tree.
    pub data: DataLimit,
    /// The largest tree that is kept while its replacement is loaded.
    pub replaced_tree: u64,
    /// The old versions of znodes, while snapshots are written or sent.
    pub old_versions: ElasticShare,
    /// The watches.
    pub watches: ElasticShare,
    /// The responses and events that clients have not read.
    pub unread: ElasticShare,
    /// The packets that are queued for all learners.
    pub learner_queues: usize,
    /// The txns that wait for the disk.
    pub log_backlog: usize,
    /// The last txns, which are kept for learners.
    pub history: usize,
    /// The large requests that are being received, and as much again for requests that are delayed.
    pub requests: usize,
    /// The writes in flight of this server's clients. Each exists several times: as request, as txn and in packets.
    pub writes: usize,
    /// The client connections, unless `maxCnxns` is set. This is no part of the shares, which seldom peak together.
    pub connections: u64,
}

impl MemoryBudget {
    /// Divides the memory of `host`. `client_threads` is `nio.numSelectorThreads`. `RLIMIT_DATA` also counts memory that is mapped
    /// and never used: a fixed amount, and up to a third more than the data.
    #[must_use]
    pub fn new(config: &MemoryConfig, client_threads: Option<usize>, host: &HostResources) -> Self {
        let total = host.memory_bytes;
        let mapped_max = host.limits.data;
        let mappable = |eighths: u64| match mapped_max {
            Some(max) => (max.saturating_sub(MAPPED_BASE_BYTES) / 8 * eighths).max(max / 5),
            None => u64::MAX,
        };
        let half = (total / 2).min(mappable(5));
        let threads = ThreadPlan::new(client_threads, host);
        let rest = half.saturating_sub(BASE_BYTES + threads.bytes).max(total / 8);
        let share = |percent: u64, most: u64| usize::try_from((rest / 100 * percent).min(most)).unwrap_or(usize::MAX);
        let elastic = |percent: u64, divisor, most| ElasticShare { least: rest / 100 * percent, most, half, divisor };
        let unless_off = |share| if config.data == DataLimitSetting::Off { ElasticShare::UNLIMITED } else { share };
        let threads_bytes_max = (half.saturating_sub(BASE_BYTES) / 2).max(total / 8);
        Self {
            total,
            threads,
            threads_fit: client_threads.is_none() || threads.bytes <= threads_bytes_max,
            data: match config.data {
                DataLimitSetting::Auto => DataLimit { usual: half, raised: (half + rest / 5 * 3).min(mappable(6)) },
                DataLimitSetting::Bytes(bytes) => DataLimit::fixed(bytes),
                DataLimitSetting::Off => DataLimit::fixed(u64::MAX),
            },
            replaced_tree: rest / 4,
            old_versions: unless_off(elastic(16, 2, u64::MAX)),
            watches: unless_off(elastic(8, 5, u64::MAX)),
            unread: config.unread_bytes_max.map_or_else(|| elastic(18, 4, 1024 * MIB), ElasticShare::fixed),
            learner_queues: share(18, u64::MAX),
            log_backlog: share(6, 128 * MIB),
            history: share(5, 64 * MIB),
            requests: share(4, 1024 * MIB),
            writes: share(2, 64 * MIB),
            connections: total / 4,
        }
    }
}

pub(super) fn memory_limit(value: &mut ValueText<'_>) -> ValueResult<Option<u64>> {
    match parse_size(value.text) {
        Some(bytes @ MEMORY_BYTES_MIN..) => Ok(Some(bytes)),
        _ => choice(value, &[("auto", None)])
            .or_else(|_| expected("auto, or a size of at least 32M, for example 512M or 4G")),
    }
}

pub(super) fn data_limit(value: &mut ValueText<'_>) -> ValueResult<DataLimitSetting> {
    use DataLimitSetting::{Auto, Bytes, Off};
    match parse_size(value.text) {
        Some(bytes @ 65_536..) => Ok(Bytes(bytes)),
        _ => choice(value, &[("auto", Auto), ("off", Off), ("false", Off), ("0", Off), ("-1", Off)])
            .or_else(|_| expected("auto, off, or a size of at least 64K, for example 512M or 4G")),
    }
}

pub(super) fn error_code(value: &mut ValueText<'_>) -> ValueResult<LimitErrorCode> {
    let (code, name) = match value.text.to_ascii_lowercase().replace('_', "").as_str() {
        "badarguments" | "-8" => (LimitErrorCode::BadArguments, "BadArguments"),
        "quotaexceeded" | "-125" => (LimitErrorCode::QuotaExceeded, "QuotaExceeded"),
        _ => return expected("BadArguments or QuotaExceeded"),
    };
    value.means(name);
    Ok(code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::MappingLimits;

    fn host(memory_bytes: u64, data: Option<u64>) -> HostResources {
        HostResources { cores: 2, memory_bytes, limits: MappingLimits { data, address_space: None } }
    }

    #[test]
    fn threads_that_the_setting_asks_for_can_be_too_many() {
        let fit = |count| MemoryBudget::new(&MemoryConfig::default(), Some(count), &host(256 * MIB, None)).threads_fit;
        assert_eq!([1, 8, 13, 14, 64].map(fit), [true, true, true, false, false]);
    }

    #[test]
    fn the_shares_fit_into_the_memory() {
        let hosts = [192 * MIB, 256 * MIB, 1024 * MIB, 1 << 40].map(|total| [(2, total), (256, total)]);
        for (cores, total) in hosts.into_iter().flatten() {
            let budget =
                MemoryBudget::new(&MemoryConfig::default(), None, &HostResources { cores, ..host(total, None) });
            let MemoryBudget { learner_queues, log_backlog, history, requests, writes, .. } = budget;
            let queues = (learner_queues + log_backlog + history + 2 * requests + 5 * writes) as u64;
            assert_eq!(budget.data.for_tree(0), total / 2);
            for tree in [0, total / 4, total / 2 + total / 32] {
                let [old, watches, unread] =
                    [budget.old_versions, budget.watches, budget.unread].map(|share| share.bytes_for_tree_of(tree));
                let fixed = BASE_BYTES + budget.threads.bytes;
                assert!(fixed + tree + old + watches / 4 * 5 + unread + queues <= total, "{tree} in {budget:?}");
            }
        }
    }

    #[test]
    fn rlimit_data_leaves_room_for_what_is_only_mapped() {
        let limits = |mib| {
            let data = MemoryBudget::new(&MemoryConfig::default(), None, &host(mib * MIB, Some(mib * MIB))).data;
            (data.usual / MIB, data.raised / MIB)
        };
        assert_eq!([128, 256, 512].map(limits), [(25, 25), (100, 120), (256, 312)]);
    }

    #[test]
    fn only_a_tree_that_a_leak_cannot_explain_raises_the_default_limit() {
        let limit = |data, tree_mib| {
            let config = MemoryConfig { data, ..MemoryConfig::default() };
            MemoryBudget::new(&config, None, &host(512 * MIB, None)).data.for_tree(tree_mib * MIB) / MIB
        };
        assert_eq!([130, 268, 269, 450].map(|tree| limit(DataLimitSetting::Auto, tree)), [256, 256, 395, 395]);
        assert_eq!(limit(DataLimitSetting::Bytes(100 * MIB), 300), 100);
    }
}
