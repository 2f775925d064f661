//! How many threads serve clients, and how much memory they take (docs/operator-guide/overload.md).
//!
//! The allocator keeps partly used pages for each thread and each size of block, so a thread costs far more than its stack.

const MIB: u64 = 1 << 20;
/// More threads only compete for the lock of the tree and for the event loop.
const THREADS_MAX: usize = 32;
/// By default there is at most one thread for this much memory.
const MEMORY_FOR_A_THREAD: u64 = 128 * MIB;

/// What a thread takes if requests have all sizes: with large blocks in the allocator's pages, and with those mapped one by one.
const POOLED_THREAD_BYTES: u64 = 12 * MIB;
const MAPPING_THREAD_BYTES: u64 = 4 * MIB;
/// The same under a resource limit, which also counts the stack and the unused part of each page.
const POOLED_THREAD_MAPPED_BYTES: u64 = 64 * MIB;
const MAPPING_THREAD_MAPPED_BYTES: u64 = 10 * MIB;
/// The default number of threads takes at most this fraction of the memory.
const THREADS_FRACTION: u64 = 8;

/// What a server may use of its host.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HostResources {
    /// The cores that the process may run on, or its CPU quota.
    pub cores: usize,
    /// `memoryMaxBytes`, or the lowest limit of the system.
    pub memory_bytes: u64,
    /// The resource limits, which also count memory that is mapped and never used.
    pub limits: MappingLimits,
}

/// `ulimit -d` and `ulimit -v`, bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MappingLimits {
    /// `RLIMIT_DATA`.
    pub data: Option<u64>,
    /// `RLIMIT_AS`.
    pub address_space: Option<u64>,
}

impl MappingLimits {
    /// Whether the allocator must map only what it uses. With more memory, it could exceed the kernel's number of mappings.
    #[must_use]
    pub fn forbid_arenas(self) -> bool {
        self.address_space.is_none() && self.data.is_some_and(|bytes| bytes < 4096 * MIB)
    }
}

impl HostResources {
    /// Whether the allocator must give up some speed to keep little free memory.
    #[must_use]
    pub const fn has_little_memory(&self) -> bool {
        self.memory_bytes < 1024 * MIB
    }
}

/// The threads that serve clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ThreadPlan {
    /// Their number. With 1, clients share the event loop's thread.
    pub count: usize,
    /// The memory that they take in addition to the event loop's thread, bytes.
    pub bytes: u64,
    /// Whether each large block is a mapping of its own. That is slower, but no thread keeps the block after it is freed.
    pub maps_large_blocks: bool,
}

impl ThreadPlan {
    /// `setting` is `nio.numSelectorThreads`. Without it, half of the cores serve clients, as far as the memory allows: the event
    /// loop, the log thread and the kernel's network code need the other half.
    #[must_use]
    pub fn new(setting: Option<usize>, host: &HostResources) -> Self {
        let limits = host.limits;
        let memory = host.memory_bytes.min(limits.data.unwrap_or(u64::MAX));
        let affordable = |each: u64| usize::try_from(memory / each).unwrap_or(usize::MAX);
        let has_many = setting.is_some_and(|count| count > affordable(MEMORY_FOR_A_THREAD));
        // Under `RLIMIT_AS` the allocator's arenas have reserved the address space.
        let maps_large_blocks =
            limits.address_space.is_none() && (host.has_little_memory() || has_many || limits.forbid_arenas());
        let has_limits = limits != MappingLimits::default();
        let each = match (maps_large_blocks, has_limits) {
            (false, false) => POOLED_THREAD_BYTES,
            (true, false) => MAPPING_THREAD_BYTES,
            (false, true) => POOLED_THREAD_MAPPED_BYTES,
            (true, true) => MAPPING_THREAD_MAPPED_BYTES,
        };
        let most = affordable(MEMORY_FOR_A_THREAD.max(each * THREADS_FRACTION)).min(THREADS_MAX);
        let count = setting.unwrap_or_else(|| host.cores.div_ceil(2).min(most)).max(1);
        Self { count, bytes: if count > 1 { count as u64 * each } else { 0 }, maps_large_blocks }
    }

    /// How much the allocator keeps of the large blocks that it has mapped, for reuse.
    #[must_use]
    pub const fn spare_block_bytes(self, host: &HostResources) -> u64 {
        if self.maps_large_blocks { host.memory_bytes / 32 } else { 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(cores: usize, mib: u64) -> HostResources {
        HostResources { cores, memory_bytes: mib * MIB, limits: MappingLimits::default() }
    }

    #[test]
    fn the_number_follows_the_cores_and_the_memory() {
        let counts = |mib| [1, 2, 3, 16, 64, 256].map(|cores| ThreadPlan::new(None, &host(cores, mib)).count);
        assert_eq!(counts(64), [1; 6]);
        assert_eq!(counts(256), [1, 1, 2, 2, 2, 2]);
        assert_eq!(counts(1024), [1, 1, 2, 8, 8, 8]);
        assert_eq!(counts(4096), [1, 1, 2, 8, 32, 32]);
        assert_eq!(counts(1 << 20), [1, 1, 2, 8, 32, 32]);
    }

    #[test]
    fn the_default_takes_at_most_an_eighth_of_the_memory() {
        for mib in (32..10_000).step_by(31) {
            let limit = Some(mib * MIB);
            for (data, address_space) in [(None, None), (limit, None), (None, limit), (limit, limit)] {
                let host = HostResources { limits: MappingLimits { data, address_space }, ..host(256, mib) };
                assert!(ThreadPlan::new(None, &host).bytes <= mib * MIB / 8, "{host:?}");
            }
        }
    }

    #[test]
    fn the_setting_is_obeyed_and_many_threads_are_made_cheaper() {
        let plan = |count, mib| ThreadPlan::new(Some(count), &host(2, mib));
        assert_eq!(plan(1, 4096), ThreadPlan { count: 1, bytes: 0, maps_large_blocks: false });
        assert_eq!(plan(8, 4096), ThreadPlan { count: 8, bytes: 96 * MIB, maps_large_blocks: false });
        assert_eq!(plan(100, 4096), ThreadPlan { count: 100, bytes: 400 * MIB, maps_large_blocks: true });
    }
}
