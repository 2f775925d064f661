//! What the log thread learns from its flushes: the disk's latency, and whether a batch should wait for more txns.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The latency is estimated from this many flushes.
const FLUSHES: usize = 8;
/// A batch of up to this size takes no noticeable time for its bytes.
const SMALL_BYTES: usize = 64 << 10;
/// A larger batch is small too if its bytes explain at most this fraction of its time, at `BYTES_PER_SECOND_MIN`. Clients that share
/// their flushes may never make a smaller one, and a disk that has become slower would keep its old estimate.
const SMALL_TIME_DIVISOR: u32 = 4;
/// If a disk answers sooner than this, its flushes vary because it is busy, and more writes in flight would only queue.
const UNEVEN_MIN: Duration = Duration::from_millis(8);
/// A busy disk delays many small flushes too, so this many in a row must be slow.
const SMALL_FLUSHES: usize = 32;
/// A flood has no small flushes. There, two flushes in a row show a slow disk if they take this much longer than their bytes would at
/// `BYTES_PER_SECOND_MIN`.
const VERY_SLOW: Duration = Duration::from_millis(100);
const BYTES_PER_SECOND_MIN: f64 = 50e6;
/// On a quicker disk no batch waits: the CPU limits it, and it should work while the disk does.
const LATENCY_MIN: Duration = Duration::from_millis(2);
/// No batch waits longer than this, however slow the disk is.
const WAIT_MAX: Duration = Duration::from_millis(20);
/// After repeated waits in vain, only one batch in this many waits.
const SKIPS_MAX: u32 = 128;
/// After this time without a flush, the next writes may be of other clients, so earlier waits in vain are forgotten.
const PAUSE: Duration = Duration::from_secs(1);

/// Estimates the part of a flush that does not depend on its size.
#[derive(Debug, Default)]
pub(super) struct FlushLatency {
    /// The bytes and the time of the last flushes.
    recent: VecDeque<(usize, Duration)>,
    /// The times of the last small flushes, the latest first, however long ago they were.
    small: VecDeque<Duration>,
}

impl FlushLatency {
    /// Returns the estimate after this flush. It is high among the recent values, but one stall does not raise it.
    pub(super) fn after(&mut self, bytes: usize, took: Duration) -> Duration {
        if self.recent.len() == FLUSHES {
            self.recent.pop_front();
        }
        self.recent.push_back((bytes, took));
        if bytes <= SMALL_BYTES || transfer_time_max(bytes) <= took / SMALL_TIME_DIVISOR {
            self.small.push_front(took);
            self.small.truncate(SMALL_FLUSHES);
        }
        let small = self.small.iter().min().copied().unwrap_or_default();
        // The disk has at least the bandwidth of its best flush, so the bytes explain no more than this of any other.
        let rates = self.recent.iter().map(|(bytes, took)| took.as_secs_f64() / (*bytes).max(1) as f64);
        let seconds_per_byte = rates.fold(f64::INFINITY, f64::min);
        let (mut highest, mut second, mut fastest) = (Duration::ZERO, Duration::ZERO, small);
        for (bytes, took) in &self.recent {
            let rest = took.saturating_sub(Duration::from_secs_f64(*bytes as f64 * seconds_per_byte));
            (highest, second, fastest) = (highest.max(rest), second.max(rest.min(highest)), fastest.min(*took));
        }
        let is_uneven = self.recent.iter().rev().take(2).all(|(_, took)| small.min(*took) >= UNEVEN_MIN);
        if is_uneven || self.has_become_very_slow() { second.max(fastest) } else { fastest }
    }

    /// Judges the last slow flushes together. If members share a disk, a small flush of one waits for the large flush of another. Taken
    /// for latency, that would widen their write windows, which would keep the flushes slow.
    fn has_become_very_slow(&self) -> bool {
        let slow = self.recent.iter().rev().take_while(|(_, took)| *took >= VERY_SLOW);
        let (flushes, bytes, took) =
            slow.fold((0, 0, Duration::ZERO), |sum, (bytes, took)| (sum.0 + 1, sum.1 + bytes, sum.2 + *took));
        flushes >= 2 && took >= flushes * VERY_SLOW + transfer_time_max(bytes)
    }
}

fn transfer_time_max(bytes: usize) -> Duration {
    Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MIN)
}

/// Lets clients that wait for their responses share one flush.
///
/// Such clients form two groups: one's txns are being flushed while the other's wait, so each write takes two flushes. If the next
/// batch waits a moment for the first group to return, it takes one. Clients that write at their own pace do not return in time,
/// and then the batches stop waiting.
#[derive(Debug, Default)]
pub(super) struct Rendezvous {
    /// The txns of the last batch, and those that were waiting when it was durable.
    released: usize,
    waiting: usize,
    /// Until when the next batch waits; `None` if it does not.
    deadline: Option<Instant>,
    /// Whether the next batch has had to wait. Only that shows whether waiting pays.
    has_waited: bool,
    /// How many more batches do not wait, and how many will after the next wait in vain.
    skips: u32,
    next_skips: u32,
    last_flush: Option<Instant>,
}

impl Rendezvous {
    /// A batch of `txns` is durable, and `waiting` more have arrived meanwhile.
    pub(super) fn flushed(&mut self, now: Instant, (txns, waiting): (usize, usize), latency: Duration) {
        if self.last_flush.replace(now).is_some_and(|last| now > last + latency + PAUSE) {
            (self.skips, self.next_skips) = (0, 0);
        }
        let waits = self.skips == 0 && latency >= LATENCY_MIN;
        self.skips = self.skips.saturating_sub(1);
        (self.released, self.waiting, self.deadline) =
            (txns, waiting, waits.then(|| now + (latency / 2).min(WAIT_MAX)));
    }

    /// How much longer a batch that has `txns` should wait for the next one.
    pub(super) fn wait(&mut self, now: Instant, txns: usize) -> Duration {
        let deadline = self.deadline.filter(|_| txns < self.released + self.waiting);
        let wait = deadline.map_or(Duration::ZERO, |deadline| deadline.saturating_duration_since(now));
        self.has_waited |= !wait.is_zero();
        wait
    }

    /// The batch is complete with `txns`.
    pub(super) fn complete(&mut self, txns: usize) {
        if std::mem::take(&mut self.has_waited) {
            let have_returned = 4 * txns.saturating_sub(self.waiting) >= 3 * self.released;
            self.next_skips =
                if have_returned { 3 * self.next_skips / 4 } else { (2 * self.next_skips + 1).min(SKIPS_MAX) };
            self.skips = if have_returned { 0 } else { self.next_skips };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn latency_ms(flushes: impl IntoIterator<Item = (usize, u32)>) -> u128 {
        let mut latency = FlushLatency::default();
        flushes.into_iter().map(|(kib, ms)| latency.after(kib << 10, ms * MS)).last().expect("a flush").as_millis()
    }

    #[test]
    fn latency_is_what_the_bytes_do_not_explain() {
        let flood = |flushes: [(usize, u32); 2]| {
            [(1, flushes[0].1.min(10))].into_iter().chain(flushes.into_iter().cycle().take(20))
        };
        assert_eq!(latency_ms(flood([(600, 10), (600, 10)])), 10, "an even disk");
        assert_eq!(latency_ms(flood([(600, 10), (600, 50)])), 40, "an uneven one");
        assert_eq!(latency_ms([(1, 1), (500, 26), (1000, 51), (500, 26), (4000, 201)]), 1, "little bandwidth");
        assert_eq!(latency_ms([(1, 1), (900, 4), (500, 19), (900, 25), (500, 12)]), 1, "a busy local disk");
        let large = [(2000, 20), (4000, 70)].into_iter().cycle().take(20);
        assert_eq!(latency_ms([(1, 1), (1, 12)].into_iter().chain(large)), 1, "a flood that began with a slow flush");
        assert_eq!(latency_ms([(1, 1), (1, 1), (1, 900), (1, 1)]), 1, "one stall");
        assert!(latency_ms([(4000, 9), (64, 300), (3000, 400)]) >= 299, "a quick disk becomes slow");
        assert!(latency_ms([(1, 1), (900, 4), (1200, 400), (8000, 300), (1200, 500)]) >= 350, "the same under a flood");
        let shared = [(1, 110), (25_000, 140), (500, 120), (30_000, 160)].into_iter().cycle().take(21);
        assert_eq!(
            latency_ms([(1, 1), (1, 300), (900, 400)].into_iter().chain(shared)),
            1,
            "a shared disk after a stall"
        );
    }

    #[test]
    fn shared_flushes_of_small_writes_show_that_a_disk_has_become_slower() {
        let after_quick_disk = |flush| latency_ms([(1, 2)].into_iter().chain([flush; SMALL_FLUSHES]));
        assert_eq!(after_quick_disk((70, 10)), 10);
        assert_eq!(after_quick_disk((1280, 64)), 2, "the bytes may explain these");
    }

    /// The mean time of a write, µs, on a disk whose flushes take 10 ms. With `is_closed`, each of 64 clients writes 1 ms after its
    /// response; otherwise writes arrive at random, `gap_us` apart on average.
    fn mean_us(is_closed: bool, gap_us: u64, waits: bool) -> u64 {
        let (start, mut random, mut rendezvous) = (Instant::now(), fastrand::Rng::with_seed(1), Rendezvous::default());
        let at = |us: u64| start + Duration::from_micros(us);
        let next = |us: &mut u64, _| Some(std::mem::replace(us, *us + (-random.f64().ln() * gap_us as f64) as u64));
        let mut arrivals: VecDeque<_> = (0..if is_closed { 64 } else { 40_000 }).scan(0, next).collect();
        let (mut now, mut times) = (0, Vec::new());
        while times.len() < 20_000 {
            now = now.max(arrivals[0]);
            let mut txns = arrivals.partition_point(|us| *us <= now);
            while let wait @ 1.. = rendezvous.wait(at(now), txns).as_micros() as u64 {
                now = arrivals.get(txns).map_or(now + wait, |us| (*us).min(now + wait));
                txns = arrivals.partition_point(|us| *us <= now);
            }
            rendezvous.complete(txns);
            now += 10_000;
            times.extend(arrivals.drain(..txns).map(|us| now - us));
            rendezvous.flushed(at(now), (txns, arrivals.partition_point(|us| *us <= now)), 10 * MS * waits.into());
            arrivals.extend((0..txns as u64).filter(|_| is_closed).map(|client| now + 1000 + 10 * client));
        }
        times.iter().sum::<u64>() / times.len() as u64
    }

    #[test]
    fn clients_that_wait_for_their_responses_share_a_flush() {
        let [before, after] = [false, true].map(|waits| mean_us(true, 100, waits));
        assert!(before > 18_000 && after < 11_000, "{before} {after}");
    }

    #[test]
    fn waits_in_vain_are_forgotten_after_a_pause() {
        let (start, mut rendezvous) = (Instant::now(), Rendezvous::default());
        let mut waits_at = |ms: u32| {
            rendezvous.flushed(start + ms * MS, (64, 1), 10 * MS);
            let wait = rendezvous.wait(start + ms * MS, 1);
            rendezvous.complete(1);
            !wait.is_zero()
        };
        assert!((0..300).filter(|batch| waits_at(10 * batch)).count() < 10);
        assert!(!waits_at(3000) && waits_at(5000));
    }

    #[test]
    fn clients_with_their_own_pace_are_hardly_delayed() {
        for gap_us in [100, 1000, 5000, 10_000, 20_000, 100_000] {
            let [before, after] = [false, true].map(|waits| mean_us(false, gap_us, waits));
            assert!(after * 100 <= before * 102, "{gap_us}: {before} {after}");
        }
    }
}
