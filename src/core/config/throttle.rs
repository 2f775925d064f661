//! The weights of new connections in the token bucket.

use super::ThrottleConfig;

/// How many tokens a new connection takes from the bucket, by kind of session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SessionWeights {
    /// A new global session. The size of the bucket and its refill are multiplied by this weight.
    pub global: u32,
    /// A new local session.
    pub local: u32,
    /// A session whose client connects again.
    pub renew: u32,
}

impl ThrottleConfig {
    /// The effective weights. As in Apache, 0 and negative numbers mean the default, and no session weighs less than a local
    /// one.
    #[must_use]
    pub fn weights(&self) -> SessionWeights {
        if !self.weighted {
            return SessionWeights { global: 1, local: 1, renew: 1 };
        }
        let weight = |set: i32, default: i32, least: i32| {
            let weight = if set <= 0 { default } else { set.max(least) };
            weight.unsigned_abs()
        };
        SessionWeights {
            global: weight(self.global_weight, GLOBAL_WEIGHT, self.local_weight),
            local: weight(self.local_weight, LOCAL_WEIGHT, 1),
            renew: weight(self.renew_weight, RENEW_WEIGHT, self.local_weight),
        }
    }
}

const GLOBAL_WEIGHT: i32 = 3;
const LOCAL_WEIGHT: i32 = 1;
const RENEW_WEIGHT: i32 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_are_corrected_as_in_apache() {
        let weights = |weighted, global_weight, local_weight, renew_weight| {
            let config =
                ThrottleConfig { weighted, global_weight, local_weight, renew_weight, ..ThrottleConfig::default() };
            let SessionWeights { global, local, renew } = config.weights();
            (global, local, renew)
        };
        assert_eq!(weights(false, 9, 9, 9), (1, 1, 1));
        assert_eq!(weights(true, 3, 1, 2), (3, 1, 2));
        assert_eq!(weights(true, 0, -4, 0), (3, 1, 2));
        assert_eq!(weights(true, 2, 5, 1), (5, 5, 5));
    }
}
