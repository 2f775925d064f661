//! The replay cache. An eavesdropper could resend a token, so each token is accepted only once.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::time::WallTime;

/// The most logins within twice the allowed clock difference, so 10 minutes by default. They need about 40 MB.
const LOGINS_MAX: usize = 1 << 20;

/// The last bytes of an encrypted authenticator. They are a signature, so nobody can make another token with the same ones.
pub(super) type TokenTag = [u8; 16];

/// Remembers tokens until their time is outside of the allowed clock difference. All acceptors of a service share one.
#[derive(Debug, Default)]
pub struct ReplayCache {
    /// Each token's expiry and its tag.
    tokens: Mutex<BTreeSet<(WallTime, TokenTag)>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Remembered {
    New,
    Replay,
    Full,
}

impl ReplayCache {
    pub(super) fn remember(&self, wall: WallTime, expires_at: WallTime, tag: TokenTag) -> Remembered {
        let mut tokens = self.tokens.lock();
        while tokens.first().is_some_and(|(expires_at, _)| *expires_at < wall) {
            tokens.pop_first();
        }
        if tokens.contains(&(expires_at, tag)) {
            return Remembered::Replay;
        }
        if tokens.len() >= LOGINS_MAX {
            return Remembered::Full;
        }
        tokens.insert((expires_at, tag));
        Remembered::New
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_remembered_until_it_expires() {
        let cache = ReplayCache::default();
        assert_eq!(
            cache.remember(WallTime::from_unix_millis(1000), WallTime::from_unix_millis(2000), [1; 16]),
            Remembered::New
        );
        assert_eq!(
            cache.remember(WallTime::from_unix_millis(1000), WallTime::from_unix_millis(2000), [2; 16]),
            Remembered::New
        );
        assert_eq!(
            cache.remember(WallTime::from_unix_millis(2000), WallTime::from_unix_millis(2000), [1; 16]),
            Remembered::Replay
        );
        assert_eq!(
            cache.remember(WallTime::from_unix_millis(2001), WallTime::from_unix_millis(3000), [3; 16]),
            Remembered::New
        );
        assert_eq!(cache.tokens.lock().len(), 1);
    }
}
