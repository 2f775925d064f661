//! How much memory a server may use, and how it divides that among its data and its queues (docs/reference/limits.md).

use super::values::{ValueResult, ValueText, choice, expected, parse_size};
use super::{HostResources, MemoryConfig, ThreadPlan};
use crate::wire::proto::ErrorCode;

const MIB: u64 = 1 << 20;
/// What the program and its fixed buffers take, without the threads for clients.
const BASE_BYTES: u64 = 24 * MIB;
/// The same under `RLIMIT_DATA`, which counts the stacks of threads and the allocator's partly used pages, but no code.
const MAPPED_BASE_BYTES: u64 = 32 * MIB;
/// The tree's part under `RLIMIT_DATA` is a fraction of what this leaves.
const MAPPED_OTHER_BYTES: u64 = 96 * MIB;
/// The tree gives up memory for connections only down to this size, or half of it under `RLIMIT_DATA`.
const TREE_BYTES_MIN: u64 = 64 * MIB;
/// The connections of new sessions get this much even if the memory is too small for it.
const CONNECTION_BYTES_MIN: u64 = 8 * MIB;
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
    /// For a tree that is already larger: first at the cost of connections, and then also of the buffers.
    raised: [u64; 2],
}

impl DataLimit {
    /// From this part of a limit on, the tree is considered close to it, percent.
    pub const CLOSE_PERCENT: u64 = 80;

    /// A limit that does not depend on the tree.
    #[must_use]
    pub const fn fixed(bytes: u64) -> Self {
        Self { usual: bytes, raised: [bytes; 2] }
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
    pub fn for_tree(self, tree_bytes: u64) -> u64 {
        let [raised, highest] = self.raised;
        let reaches_tree = |limit: &u64| tree_bytes <= limit.saturating_add(3 * Self::reserve_quarter(*limit));
        [self.usual, raised].into_iter().find(reaches_tree).unwrap_or(highest)
    }
}

/// A share of the memory that also gets a part of the spare memory, which the tree and the connections may use and do not, bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ElasticShare {
    least: u64,
    most: u64,
    /// The spare memory without a tree and without connections.
    lent: u64,
    divisor: u64,
}

impl ElasticShare {
    /// No limit.
    pub const UNLIMITED: Self = Self::fixed(u64::MAX);

    /// A share that does not depend on the tree.
    #[must_use]
    pub const fn fixed(bytes: u64) -> Self {
        Self { least: bytes, most: bytes, lent: 0, divisor: 1 }
    }

    /// Its size however large the tree is.
    #[must_use]
    pub fn least(self) -> u64 {
        self.least.min(self.most)
    }

    /// Its size while the tree and the connections take `used_bytes`.
    #[must_use]
    pub fn bytes_beside(self, used_bytes: u64) -> u64 {
        self.least.saturating_add(self.lent.saturating_sub(used_bytes) / self.divisor).min(self.most)
    }

    /// The same if it borrows all spare memory.
    #[must_use]
    pub fn bytes_with_all_free_memory(self, used_bytes: u64) -> u64 {
        self.least.saturating_add(self.lent.saturating_sub(used_bytes)).min(self.most)
    }
}

/// The memory for client connections, unless `maxCnxns` is set, bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectionBudget {
    /// New sessions may fill this much.
    pub sessions: u64,
}

impl ConnectionBudget {
    /// Half as much again is kept for the clients of a member that fails, and for operators.
    #[must_use]
    pub const fn preferred_sessions(self) -> u64 {
        self.sessions / 2 * 3
    }

    /// A little more is for connections that have not asked for a session, such as probes.
    #[must_use]
    pub const fn all(self) -> u64 {
        self.sessions / 16 * 25
    }

    /// The largest budget that takes no more than `bytes` in all.
    const fn within(bytes: u64) -> Self {
        Self { sessions: bytes / 25 * 16 }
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
    /// The tree of a snapshot that is uploaded to the admin server, beside the present one.
    pub uploaded_tree: ElasticShare,
    /// What the connections get beside a tree with the usual limit, if the memory allows.
    usual_connections: ConnectionBudget,
    /// What the tree and the connections divide among them.
    tree_and_connections: u64,
    /// What the tree takes for 64 bytes of its limit.
    tree_cost: u64,
}

impl MemoryBudget {
    /// Divides the memory of `host` among the program, the connections, the tree and the buffers, so that all can be full at once.
    /// `client_threads` is `nio.numSelectorThreads`.
    ///
    /// The tree gets half of the memory if that leaves an eighth for the buffers, and less otherwise.
    #[must_use]
    pub fn new(config: &MemoryConfig, client_threads: Option<usize>, host: &HostResources) -> Self {
        let total = host.memory_bytes;
        let mapped_max = host.limits.data;
        let threads = ThreadPlan::new(client_threads, host);
        let admin = Self::admin_bytes_of(total);
        let base = if mapped_max.is_some() { MAPPED_BASE_BYTES } else { BASE_BYTES };
        let available = total.saturating_sub(base + threads.bytes + threads.spare_block_bytes(host) + admin);
        // Larger servers have larger trees, but seldom as many more clients.
        let usual_connections = ConnectionBudget { sessions: (total / 4).min(40 * MIB + total / 32 * 3) };

        let mappable = |eighths: u64| match mapped_max {
            Some(max) => (max.saturating_sub(MAPPED_OTHER_BYTES) / 8 * eighths).max(max / 5),
            None => u64::MAX,
        };
        let half = (total / 2).min(mappable(5));
        // The reserve adds a sixteenth. `RLIMIT_DATA` also counts the quarter by which the allocator may round a block up.
        let (tree_cost, tree_min) = if mapped_max.is_some() { (85, TREE_BYTES_MIN / 2) } else { (68, TREE_BYTES_MIN) };
        let affordable = available.saturating_sub(usual_connections.all() + total / 8) / tree_cost * 64;
        let tree = affordable.max(tree_min).min(half);
        let beside_half = half.saturating_sub(BASE_BYTES + threads.bytes).max(total / 8);
        let highest = (half + beside_half / 5 * 3).min(mappable(6));

        let rest = available.saturating_sub(usual_connections.all() + tree / 64 * tree_cost).max(total / 8);
        let tree_and_connections = available.saturating_sub(rest);
        let lent = (tree_and_connections / tree_cost * 64).max(tree);
        let share = |percent: u64, most: u64| usize::try_from((rest / 100 * percent).min(most)).unwrap_or(usize::MAX);
        let elastic = |percent: u64, divisor, most| ElasticShare { least: rest / 100 * percent, most, lent, divisor };
        let unless_off = |share| if config.data == DataLimitSetting::Off { ElasticShare::UNLIMITED } else { share };
        let threads_bytes_max = (half.saturating_sub(BASE_BYTES) / 2).max(total / 8);
        Self {
            total,
            threads,
            threads_fit: client_threads.is_none() || threads.bytes <= threads_bytes_max,
            data: match config.data {
                DataLimitSetting::Auto => DataLimit { usual: tree, raised: [half, highest] },
                DataLimitSetting::Bytes(bytes) => DataLimit::fixed(bytes),
                DataLimitSetting::Off => DataLimit::fixed(u64::MAX),
            },
            replaced_tree: rest / 4,
            old_versions: unless_off(elastic(11, 2, u64::MAX)),
            watches: unless_off(elastic(8, 5, u64::MAX)),
            unread: config.unread_bytes_max.map_or_else(|| elastic(18, 4, 1024 * MIB), ElasticShare::fixed),
            learner_queues: share(18, u64::MAX),
            log_backlog: share(6, 128 * MIB),
            history: share(5, 64 * MIB),
            requests: share(4, 1024 * MIB),
            writes: share(2, 64 * MIB),
            // Only a standalone server takes one, so the shares for replication and for snapshots are free.
            uploaded_tree: unless_off(elastic(34, 1, u64::MAX)),
            usual_connections,
            tree_and_connections,
            tree_cost,
        }
    }

    /// The memory for the responses of the admin server, on a server with `total` bytes.
    #[must_use]
    pub const fn admin_bytes_of(total: u64) -> u64 {
        total / 32
    }

    /// What the connections get on a server that starts with a tree of `tree_bytes`. A higher data limit than the usual one takes up
    /// to three quarters of their memory.
    #[must_use]
    pub fn connections(&self, tree_bytes: u64) -> ConnectionBudget {
        let least = (self.usual_connections.sessions / 4).max(CONNECTION_BYTES_MIN);
        let left = match self.data.for_tree(tree_bytes) {
            u64::MAX => return self.usual_connections,
            limit => self.tree_and_connections.saturating_sub((limit / 64).saturating_mul(self.tree_cost)),
        };
        if left >= self.usual_connections.all() {
            return self.usual_connections;
        }
        ConnectionBudget { sessions: ConnectionBudget::within(left).sessions.max(least) }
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

    fn budget_of(cores: usize, mib: u64, is_rlimit: bool) -> MemoryBudget {
        let host = HostResources { cores, ..host(mib * MIB, is_rlimit.then_some(mib * MIB)) };
        MemoryBudget::new(&MemoryConfig::default(), None, &host)
    }

    #[test]
    fn all_shares_can_be_full_at_once() {
        for mib in [192, 256, 300, 512, 1024, 4096, 1 << 20] {
            for (cores, is_rlimit) in [(2, false), (256, false), (2, true), (256, true)] {
                let budget = budget_of(cores, mib, is_rlimit);
                let MemoryBudget { total, threads, learner_queues, log_backlog, history, requests, writes, .. } =
                    budget;
                // Connections with TLS may hold twice the limit for footprints.
                let footprints = 2 * (4 * writes + requests);
                let queues = (learner_queues + log_backlog + history + 2 * requests + footprints) as u64;
                let spare_blocks = if threads.maps_large_blocks { total / 32 } else { 0 };
                let base = if is_rlimit { MAPPED_BASE_BYTES } else { BASE_BYTES };
                let fixed = base + threads.bytes + spare_blocks + MemoryBudget::admin_bytes_of(total) + queues;
                let limit = budget.data.for_tree(0);
                let connections_max = budget.connections(0).all();
                for tree in [0, limit / 2, limit + 4 * DataLimit::reserve_quarter(limit)] {
                    for connections in [0, connections_max / 2, connections_max] {
                        let [old, watches, unread] = [budget.old_versions, budget.watches, budget.unread]
                            .map(|share| share.bytes_beside(tree + connections));
                        let mapped_tree = if is_rlimit { tree / 4 * 5 } else { tree };
                        let sum = fixed + mapped_tree + connections + old + watches / 4 * 5 + unread;
                        assert!(sum <= total, "{sum} with {tree} and {connections} in {budget:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn small_servers_give_up_some_of_the_tree_for_connections() {
        let parts = |is_rlimit| {
            [128, 256, 512, 1024, 4096].map(|mib| {
                let budget = budget_of(2, mib, is_rlimit);
                (budget.data.for_tree(0) / MIB, budget.connections(0).sessions / MIB)
            })
        };
        assert_eq!(parts(false), [(64, 8), (79, 64), (239, 88), (512, 136), (2048, 424)]);
        assert_eq!(parts(true), [(25, 24), (57, 64), (185, 88), (442, 136), (2048, 424)]);
    }

    #[test]
    fn a_tree_that_fills_half_of_the_memory_keeps_its_limit_and_leaves_less_for_connections() {
        let parts = |is_rlimit, tree_mib| {
            let budget = budget_of(2, 256, is_rlimit);
            (budget.data.for_tree(tree_mib * MIB) / MIB, budget.connections(tree_mib * MIB).sessions / MIB)
        };
        assert_eq!([90, 134, 140].map(|tree| parts(false, tree)), [(128, 30), (128, 30), (190, 16)]);
        assert_eq!([90, 104, 110].map(|tree| parts(true, tree)), [(100, 27), (100, 27), (120, 16)]);
    }

    #[test]
    fn only_a_tree_that_a_leak_cannot_explain_raises_the_default_limit() {
        let limit = |data, tree_mib| {
            let config = MemoryConfig { data, ..MemoryConfig::default() };
            MemoryBudget::new(&config, None, &host(512 * MIB, None)).data.for_tree(tree_mib * MIB) / MIB
        };
        assert_eq!(
            [130, 250, 268, 269, 450].map(|tree| limit(DataLimitSetting::Auto, tree)),
            [239, 239, 256, 395, 395]
        );
        assert_eq!(limit(DataLimitSetting::Bytes(100 * MIB), 300), 100);
    }
}
