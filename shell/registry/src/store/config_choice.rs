//! Chooses between the node's client configuration and the plaintext one that it also has while a cluster is being secured.

use std::time::Duration;
use tokio::time::Instant;

/// A failure need not mean that a node lacks TLS, and that node may have restarted since. Trying again can delay a request.
const FALLBACK_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConfigChoice {
    Preferred,
    Fallback { until: Instant },
}

impl ConfigChoice {
    /// The choice for an attempt that begins `now`.
    pub fn at(self, now: Instant) -> ConfigChoice {
        match self {
            ConfigChoice::Fallback { until } if now < until => self,
            ConfigChoice::Preferred | ConfigChoice::Fallback { .. } => ConfigChoice::Preferred,
        }
    }

    /// The choice after this one has failed.
    pub fn other(self, now: Instant) -> ConfigChoice {
        match self {
            ConfigChoice::Preferred => ConfigChoice::Fallback { until: now + FALLBACK_MAX },
            ConfigChoice::Fallback { .. } => ConfigChoice::Preferred,
        }
    }

    /// Its position in `Node::client_configs`.
    pub fn index(self) -> usize {
        usize::from(self != ConfigChoice::Preferred)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fallback_ends_with_a_failure_or_with_time() {
        let now = Instant::now();
        let fallback = ConfigChoice::Preferred.other(now);
        let later = [fallback.at(now + FALLBACK_MAX / 2), fallback.at(now + FALLBACK_MAX), fallback.other(now)];
        assert_eq!(later.map(ConfigChoice::index), [1, 0, 0]);
    }
}
