//! Decides when the log also writes zeros to the blocks after a batch.
//!
//! The first write to a preallocated block costs ext4 and XFS a journal commit, which is one or two more round trips to the device.
//! Overwriting a block does not. So on a volume with a high latency, one batch pays for the next ones. That doubles the bytes that
//! are written, and so it stops where it does not pay: on a quick disk, for large batches, and with little bandwidth.

use std::time::Duration;

/// How far zeros are written ahead. Four times as much gains little, and delays one batch for longer.
pub(super) const AHEAD_BYTES: usize = 256 << 10;
/// For a larger batch, the zeros cost more than the journal.
pub(super) const BATCH_BYTES_MAX: usize = 64 << 10;
/// A disk on which a flush with a journal commit is quicker gains nothing.
const FLUSH_MIN: Duration = Duration::from_millis(1);
/// The cost of a flush without zeros is the lowest of this many. It is measured again after [`ROUND`] flushes with zeros.
const SAMPLES: u32 = 3;
const ROUND: u32 = 64;
/// The bounds of the number of flushes without zeros after zeros were too slow.
const PAUSE_MIN: u32 = 256;
const PAUSE_MAX: u32 = 16_384;

/// Counts only the flushes of small batches that enter a new block.
#[derive(Debug)]
pub(super) struct WriteAhead {
    phase: AheadPhase,
    pause: u32,
}

#[derive(Debug)]
enum AheadPhase {
    Measuring {
        left: u32,
        fastest: Duration,
    },
    /// A flush with zeros may take twice as long as `plain`. `credit` is the time by which they have stayed below that.
    Writing {
        left: u32,
        plain: Duration,
        credit: Duration,
    },
}

impl AheadPhase {
    const fn measuring(pause: u32) -> Self {
        Self::Measuring { left: pause + SAMPLES, fastest: Duration::MAX }
    }
}

impl Default for WriteAhead {
    fn default() -> Self {
        Self { phase: AheadPhase::measuring(0), pause: PAUSE_MIN }
    }
}

impl WriteAhead {
    /// Whether the next batch should bring zeros.
    pub(super) const fn is_wanted(&self) -> bool {
        matches!(self.phase, AheadPhase::Writing { .. })
    }

    /// The batch was written as [`Self::is_wanted`] said, and flushed.
    pub(super) fn flushed(&mut self, took: Duration) {
        self.phase = match self.phase {
            AheadPhase::Measuring { left: left @ 2.., fastest } => AheadPhase::Measuring {
                left: left - 1,
                fastest: if left > SAMPLES { fastest } else { fastest.min(took) },
            },
            AheadPhase::Measuring { fastest, .. } => match fastest.min(took) {
                plain if plain < FLUSH_MIN => AheadPhase::measuring(0),
                plain => AheadPhase::Writing { left: ROUND, plain, credit: plain },
            },
            AheadPhase::Writing { left, plain, credit } => match (credit + 2 * plain).checked_sub(took) {
                None => {
                    let pause = self.pause;
                    self.pause = PAUSE_MAX.min(4 * pause);
                    AheadPhase::measuring(pause)
                }
                Some(_) if took < FLUSH_MIN => AheadPhase::measuring(0),
                Some(credit) if left > 1 => AheadPhase::Writing { left: left - 1, plain, credit },
                Some(_) => {
                    self.pause = PAUSE_MIN;
                    AheadPhase::measuring(0)
                }
            },
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 10,000 flushes have zeros, if they take so long without and with them, µs. Every 100th stalls.
    fn with_zeros(plain_us: u64, ahead_us: u64) -> usize {
        let mut ahead = WriteAhead::default();
        let has_zeros = |number: &u32| {
            let is_wanted = ahead.is_wanted();
            let stall_us = if number % 100 == 99 { 20_000 } else { 0 };
            ahead.flushed(Duration::from_micros(stall_us + if is_wanted { ahead_us } else { plain_us }));
            is_wanted
        };
        (0..10_000).filter(has_zeros).count()
    }

    #[test]
    fn zeros_are_written_only_where_they_pay() {
        assert!(with_zeros(7000, 9000) > 8000, "a network volume: {}", with_zeros(7000, 9000));
        assert!(with_zeros(9000, 40_000) < 10, "little bandwidth: {}", with_zeros(9000, 40_000));
        assert_eq!(with_zeros(300, 600), 0, "a local disk");
    }
}
