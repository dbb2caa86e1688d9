//! Rate-limits warnings about connections to one line per cause and interval, so that clients cannot flood the log.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Each cause is logged at most once per interval.
const INTERVAL: Duration = Duration::from_secs(10);
/// The most causes that are tracked at a time.
const CAUSES_MAX: usize = 64;

#[derive(Default)]
pub struct LogLimiter {
    causes: HashMap<String, Logged>,
}

struct Logged {
    at: Instant,
    suppressed: u64,
}

impl LogLimiter {
    /// Logs that a connection was closed or refused, unless the same cause was logged recently.
    pub fn closed(&mut self, now: Instant, peer: SocketAddr, cause: &str) {
        if let Some(suppressed) = self.is_due(now, cause) {
            tracing::warn!(peer = %peer, "closed the connection from {peer}: {cause}{}", more(suppressed));
        }
    }

    /// Logs a line that is not about a single connection, unless it was logged recently.
    pub fn warn(&mut self, now: Instant, line: &str) {
        if let Some(suppressed) = self.is_due(now, line) {
            tracing::warn!("{line}{}", more(suppressed));
        }
    }

    /// If a line is due, the number of lines that were suppressed since the last one.
    fn is_due(&mut self, now: Instant, cause: &str) -> Option<u64> {
        if let Some(logged) = self.causes.get_mut(cause) {
            if now.saturating_duration_since(logged.at) < INTERVAL {
                logged.suppressed += 1;
                return None;
            }
            logged.at = now;
            return Some(std::mem::take(&mut logged.suppressed));
        }
        if self.causes.len() >= CAUSES_MAX {
            self.causes.retain(|_, logged| now.saturating_duration_since(logged.at) < INTERVAL);
        }
        if self.causes.len() >= CAUSES_MAX {
            return None;
        }
        self.causes.insert(cause.to_owned(), Logged { at: now, suppressed: 0 });
        Some(0)
    }
}

fn more(suppressed: u64) -> String {
    match suppressed {
        0 => String::new(),
        count => format!(" ({count} similar messages suppressed)"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cause_is_logged_once_per_interval_with_the_suppressed_count() {
        let mut log_limiter = LogLimiter::default();
        let start = Instant::now();
        assert_eq!(log_limiter.is_due(start, "too large"), Some(0));
        assert_eq!(log_limiter.is_due(start, "too large"), None);
        assert_eq!(log_limiter.is_due(start, "too large"), None);
        assert_eq!(log_limiter.is_due(start, "half"), Some(0));
        assert_eq!(log_limiter.is_due(start + INTERVAL, "too large"), Some(2));
    }

    #[test]
    fn causes_are_bounded() {
        let mut log_limiter = LogLimiter::default();
        let start = Instant::now();
        for cause in 0..1000 {
            let _ = log_limiter.is_due(start, &cause.to_string());
        }
        assert_eq!(log_limiter.causes.len(), CAUSES_MAX);
        assert_eq!(log_limiter.is_due(start + INTERVAL, "new"), Some(0));
    }
}
