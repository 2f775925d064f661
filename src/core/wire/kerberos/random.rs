//! Random bytes from a seed, so that this module needs no source of randomness.

use sha2::{Digest, Sha256};
use zeroize::ZeroizeOnDrop;

/// Generates keys, sequence numbers and confounders that are unpredictable without the seed.
#[derive(Clone, ZeroizeOnDrop)]
pub(super) struct RandomBytes {
    seed: [u8; 32],
    blocks: u64,
}

impl RandomBytes {
    pub(super) const fn new(seed: [u8; 32]) -> Self {
        Self { seed, blocks: 0 }
    }

    /// At most 32 bytes that were not returned before.
    pub(super) fn next<const N: usize>(&mut self) -> [u8; N] {
        const { assert!(N <= 32) };
        self.blocks += 1;
        let block = Sha256::new().chain_update(self.seed).chain_update(self.blocks.to_be_bytes()).finalize();
        std::array::from_fn(|byte| block[byte])
    }

    /// The first sequence number of one direction. Old programs want it below 2^30.
    pub(super) fn sequence(&mut self) -> u32 {
        u32::from_be_bytes(self.next()) >> 2
    }
}

impl std::fmt::Debug for RandomBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("RandomBytes")
    }
}
