//! Log levels of this process, which Kafka's tools can change at runtime (KIP-412). Changes last until the process
//! exits.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

types::named_enum! {
    /// Kafka's log levels, from least to most verbose.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    #[repr(u8)]
    pub enum LogLevel {
        Off = "OFF",
        Fatal = "FATAL",
        Error = "ERROR",
        Warn = "WARN",
        Info = "INFO",
        Debug = "DEBUG",
        Trace = "TRACE",
    }
}

impl LogLevel {
    /// Parses an uppercase level name, as in Kafka. `OFF` is not accepted.
    pub(crate) fn named(name: &str) -> Option<LogLevel> {
        LogLevel::ALL[1..].iter().copied().find(|level| level.name() == name)
    }

    fn of(code: u8) -> Option<LogLevel> {
        LogLevel::ALL.get(usize::from(code)).copied()
    }
}

/// The root logger.
pub(crate) const ROOT: &str = "root";
/// Logs each request, at DEBUG and TRACE. The logged duration measures waiting, such as for replication, fsync or
/// another shard, so a request that is handled in one step shows 0 ms.
pub(crate) const REQUESTS: &str = "kafka.request.logger";
/// The code of a logger whose level was not changed.
const UNCHANGED: u8 = u8::MAX;

/// Shared by all shards and the logging backend, which checks it for each line.
#[derive(Debug)]
pub struct Loggers {
    given: LogLevel,
    root: AtomicU8,
    requests: AtomicU8,
}

impl Default for Loggers {
    fn default() -> Loggers {
        Loggers::new(LogLevel::Info)
    }
}

impl Loggers {
    #[must_use]
    pub const fn new(given: LogLevel) -> Loggers {
        Loggers { given, root: AtomicU8::new(UNCHANGED), requests: AtomicU8::new(UNCHANGED) }
    }

    /// The root level, if it was changed at runtime.
    pub fn changed(&self) -> Option<LogLevel> {
        LogLevel::of(self.root.load(Relaxed))
    }

    pub(crate) fn logs_requests(&self) -> bool {
        LogLevel::of(self.requests.load(Relaxed)).is_some_and(|level| level >= LogLevel::Debug)
    }

    /// All loggers with their levels.
    pub(crate) fn levels(&self) -> [(&'static str, LogLevel); 2] {
        let requests = LogLevel::of(self.requests.load(Relaxed)).unwrap_or(LogLevel::Warn);
        [(REQUESTS, requests), (ROOT, self.changed().unwrap_or(self.given))]
    }

    /// Sets a level. `None` restores the level at startup.
    pub(crate) fn set(&self, name: &str, level: Option<LogLevel>) {
        let logger = if name == REQUESTS { &self.requests } else { &self.root };
        logger.store(level.map_or(UNCHANGED, |level| level as u8), Relaxed);
    }
}
