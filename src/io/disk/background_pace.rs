//! Throttles snapshot writes and backup reads while clients send requests. At full speed, this work would compete with them for
//! disk and CPU. A backup is throttled only as far as the load calls for.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use zkd_core::pulse::Pulse;

/// The initial rate of background work while clients are being served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackgroundSpeed {
    /// For the server's own snapshots, which keep the log short, and for the command `snapshot`, whose caller waits.
    Normal,
    /// For the snapshot of a backup. Few log flushes coincide with one of its writes.
    SlowWrites,
    /// For the downloads of a backup. Reads take less of a disk's time, but the receiver may compress on the same machine.
    SlowReads,
    /// For a backup that reads the log, and has to catch up with it however fast it grows.
    CatchingUp,
}

impl BackgroundSpeed {
    const fn bytes_per_second(self) -> u64 {
        match self {
            Self::Normal => 16 << 20,
            Self::SlowWrites => 2 << 20,
            Self::SlowReads | Self::CatchingUp => 4 << 20,
        }
    }

    /// After this time the rate has doubled, after twice the time it has tripled, and so on: a large database must not take
    /// forever.
    const fn doubled_after(self) -> Duration {
        Duration::from_secs(match self {
            Self::Normal => 30,
            Self::SlowWrites | Self::SlowReads | Self::CatchingUp => 120,
        })
    }
}

/// Bytes that may be read unthrottled for each byte appended to the log. A backup reads each byte twice, to find it and to send
/// it.
const CATCH_UP_FACTOR: u64 = 4;
/// The most bytes that one pause accounts for.
const STEP_BYTES: usize = 32 << 10;
/// Clients are considered idle if nothing has arrived for this long.
const QUIET: Duration = Duration::from_millis(100);
/// Up to this load, in operations per second, a backup runs at full speed.
const LIGHT_LOAD: f64 = 200.0;
/// From this load on, it is throttled in full.
const FULL_LOAD: f64 = 1000.0;
/// The log's growth by this many bytes counts as one operation.
const BYTES_PER_OPERATION: u64 = 16 << 10;

/// Measures the load that clients put on a server.
#[derive(Clone, Debug)]
struct LoadMeter {
    /// When the current measurement began, and the counters of requests, flushes and the log's growth then.
    since: Instant,
    counted: [u64; 3],
    /// In operations per second. `None` until the first measurement has ended.
    load: Option<f64>,
}

impl LoadMeter {
    /// A follower without clients has no requests, but the leader's writes wait for its flushes.
    fn counters(pulse: &Pulse) -> [u64; 3] {
        [pulse.requests(), pulse.flushes(), pulse.logged_bytes() / BYTES_PER_OPERATION]
    }

    /// The share of the full pause that the load calls for.
    fn share(&mut self, pulse: &Pulse, now: Instant) -> f64 {
        let elapsed = now - self.since;
        if elapsed >= QUIET {
            let counters = Self::counters(pulse);
            let growth = counters.iter().zip(self.counted).map(|(new, old)| new.wrapping_sub(old));
            let load = growth.max().unwrap_or_default() as f64 / elapsed.as_secs_f64();
            // The load falls only slowly: clients that this work has stalled send fewer requests.
            self.load = Some(load.max(0.8 * self.load.unwrap_or_default()));
            self.since = now;
            self.counted = counters;
        }
        let above_light = self.load.unwrap_or(FULL_LOAD) - LIGHT_LOAD;
        (above_light / (FULL_LOAD - LIGHT_LOAD)).clamp(0.0, 1.0).powi(2)
    }
}

/// Tells background work when to pause.
#[derive(Clone, Debug)]
pub struct BackgroundPace {
    pulse: Arc<Pulse>,
    speed: BackgroundSpeed,
    began: Instant,
    /// The requests of clients, and the bytes of the log, when they last grew.
    activity: u64,
    active_at: Instant,
    /// When the bytes so far would be complete at the throttled rate.
    due: Instant,
    /// How much of the log's growth has been spent on unthrottled reads, as a value of [`Pulse::logged_bytes`].
    caught_up: u64,
    meter: LoadMeter,
}

impl BackgroundPace {
    /// For work that begins `now`.
    #[must_use]
    pub fn new(pulse: &Arc<Pulse>, speed: BackgroundSpeed, now: Instant) -> Self {
        let caught_up = pulse.logged_bytes();
        let activity = activity(pulse);
        let meter = LoadMeter { since: now, counted: LoadMeter::counters(pulse), load: None };
        Self { pulse: Arc::clone(pulse), speed, began: now, activity, active_at: now, due: now, caught_up, meter }
    }

    /// Pauses after `bytes` more were read, in short steps: growth of the log in the meantime shortens the pause.
    pub fn sleep_after(&mut self, bytes: usize) {
        for done in (0..bytes).step_by(STEP_BYTES) {
            thread::sleep(self.rest_after(STEP_BYTES.min(bytes - done), Instant::now()));
        }
    }

    /// How long to pause after `bytes` more were written or sent.
    pub fn rest_after(&mut self, bytes: usize, now: Instant) -> Duration {
        let activity = activity(&self.pulse);
        if activity != self.activity {
            (self.activity, self.active_at) = (activity, now);
        }
        // Time spent on the work itself is deducted from the pause; time without clients is not.
        self.due = self.due.max(now - QUIET.min(now - self.began));
        if now - self.active_at >= QUIET {
            self.due = now;
            return Duration::ZERO;
        }
        let mut bytes = bytes as u64;
        if self.speed == BackgroundSpeed::CatchingUp {
            let grown = self.pulse.logged_bytes().saturating_sub(self.caught_up).min(bytes / CATCH_UP_FACTOR);
            self.caught_up += grown;
            bytes -= grown * CATCH_UP_FACTOR;
        }
        let faster = 1.0 + (now - self.began).as_secs_f64() / self.speed.doubled_after().as_secs_f64();
        let share = if self.speed == BackgroundSpeed::Normal { 1.0 } else { self.meter.share(&self.pulse, now) };
        self.due += Duration::from_secs_f64(share * bytes as f64 / (self.speed.bytes_per_second() as f64 * faster));
        self.due.saturating_duration_since(now)
    }
}

fn activity(pulse: &Pulse) -> u64 {
    pulse.requests().wrapping_add(pulse.logged_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PIECE: usize = 1 << 20;

    /// How many seconds it takes to send this many MiB at up to 100 MiB/s, if clients send this many requests per second.
    fn seconds(mib: usize, requests: f64) -> f64 {
        let (pulse, began) = (Arc::new(Pulse::default()), Instant::now());
        let (mut pace, mut now) = (BackgroundPace::new(&pulse, BackgroundSpeed::SlowReads, began), began);
        for _ in 0..mib {
            now += Duration::from_millis(10);
            pulse.count_requests(((now - began).as_secs_f64() * requests) as u64 - pulse.requests());
            now += pace.rest_after(PIECE, now);
        }
        (now - began).as_secs_f64()
    }

    #[test]
    fn a_backup_rests_only_under_load() {
        for light in [0.0, 20.0, 200.0] {
            assert!(seconds(200, light) < 2.5, "{} s beside {light} requests/s", seconds(200, light));
        }
        let busy = seconds(40, 1100.0);
        assert!((8.0..10.5).contains(&busy), "{busy} s for 40 MiB");
    }

    #[test]
    fn a_backup_reads_the_log_slowly_but_faster_than_it_grows() {
        // At 500 MiB/s, two pauses take half of the time in which the log grows by one response.
        for (growth_mib, factor) in [(1.0, 3.0), (20.0, 3.0), (200.0, 3.0), (500.0, 2.0)] {
            let (pulse, began) = (Arc::new(Pulse::default()), Instant::now());
            let (mut pace, mut now) = (BackgroundPace::new(&pulse, BackgroundSpeed::CatchingUp, began), began);
            for _ in 0..16 * PIECE / STEP_BYTES {
                pulse.count_requests(100);
                let logged = ((now - began).as_secs_f64() * growth_mib * PIECE as f64) as u64;
                pulse.count_logged(logged - pulse.logged_bytes());
                now += pace.rest_after(STEP_BYTES, now);
            }
            let read_mib = 16.0 / (now - began).as_secs_f64();
            assert!(
                (factor * growth_mib..5.0 + 5.0 * growth_mib).contains(&read_mib),
                "{read_mib} beside {growth_mib} MiB/s"
            );
        }
    }

    #[test]
    fn a_large_database_does_not_take_for_ever() {
        let (small, large) = (seconds(200, 4000.0), seconds(20_000, 4000.0));
        assert!(large < small * 25.0, "a hundred times the size: {small} s, {large} s");
    }
}
