//! Measures the I/O latency of each log directory, and detects slow or hung disks.

use crate::storage::write_back::WriteBack;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

/// A call that takes longer counts as slow.
const SLOW_THRESHOLD: Duration = Duration::from_millis(200);
/// The throughput of even a slow disk. A large call gets this much extra time.
const BYTES_PER_MS: u64 = 10_000;
/// A disk is slow after this many slow calls in the last minute. Every disk has an occasional one.
const SLOW_MIN: usize = 10;
const MINUTE: Duration = Duration::from_secs(60);
const REMEMBERED_MAX: usize = 1000;
/// A call that has been blocked for this long is reported while it is still running.
const STUCK_MIN: Duration = Duration::from_secs(5);

/// The type of an I/O call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Read,
    Write,
    Sync,
    /// Opening, creating, renaming and removing files.
    Names,
}

/// The metric label of each `Call`.
const CALLS: [&str; 4] = ["read", "write", "sync", "names"];

/// The number and total duration of the calls of one type.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallTotals {
    pub calls: u64,
    pub us_sum: u64,
}

/// The I/O latency statistics and the write-back backlog of one log directory.
#[derive(Debug)]
pub struct DiskLatency {
    root: PathBuf,
    /// Identifies the directory within this process, starting at 1.
    number: usize,
    totals: [(AtomicU64, AtomicU64); CALLS.len()],
    slow: Mutex<VecDeque<(Instant, Duration)>>,
    write_back: Arc<WriteBack>,
}

impl DiskLatency {
    pub fn new(root: &Path) -> Arc<DiskLatency> {
        static LAST: AtomicUsize = AtomicUsize::new(0);
        Arc::new(DiskLatency {
            root: root.to_owned(),
            number: LAST.fetch_add(1, Relaxed) + 1,
            totals: Default::default(),
            slow: Mutex::default(),
            write_back: WriteBack::new(),
        })
    }

    /// Runs and times a call that transfers `bytes` bytes.
    pub fn time<T>(&self, call: Call, bytes: u64, act: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        let result = CURRENT.with(|current| {
            current.begin(self.number, began);
            let result = act();
            current.end();
            result
        });
        self.note(call, bytes, began.elapsed());
        result
    }

    fn note(&self, call: Call, bytes: u64, took: Duration) {
        let (calls, us_sum) = &self.totals[call as usize];
        calls.fetch_add(1, Relaxed);
        us_sum.fetch_add(u64::try_from(took.as_micros()).unwrap_or(u64::MAX), Relaxed);
        if took > SLOW_THRESHOLD && took > SLOW_THRESHOLD + Duration::from_millis(bytes / BYTES_PER_MS) {
            let mut slow = self.slow.lock().unwrap_or_else(PoisonError::into_inner);
            if slow.len() == REMEMBERED_MAX {
                slow.pop_front();
            }
            slow.push_back((Instant::now(), took));
        }
    }

    /// Identifies the directory within this process. Never 0.
    pub fn number(&self) -> usize {
        self.number
    }

    pub(crate) fn write_back(&self) -> &Arc<WriteBack> {
        &self.write_back
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    pub fn totals(&self) -> impl Iterator<Item = (&'static str, CallTotals)> {
        let read = |(calls, us_sum): &(AtomicU64, AtomicU64)| CallTotals {
            calls: calls.load(Relaxed),
            us_sum: us_sum.load(Relaxed),
        };
        CALLS.into_iter().zip(self.totals.iter().map(read).collect::<Vec<_>>())
    }

    /// A warning if the disk is slow or hung.
    pub fn warning(&self, now: Instant) -> Option<String> {
        let root = self.root.display();
        if let Some(duration) = stuck(self.number, now) {
            return Some(format!(
                "the disk of {root} is hung: an I/O call has been blocked for {} s",
                duration.as_secs()
            ));
        }
        let mut slow = self.slow.lock().unwrap_or_else(PoisonError::into_inner);
        while slow.front().is_some_and(|(at, _)| now.saturating_duration_since(*at) > MINUTE) {
            slow.pop_front();
        }
        let longest = slow.iter().map(|(_, took)| *took).max()?;
        (slow.len() >= SLOW_MIN).then(|| {
            let (count, threshold) = (slow.len(), SLOW_THRESHOLD.as_millis());
            let longest = longest.as_secs_f64();
            format!("the disk of {root} is slow: {count} I/O calls in the last minute took over {threshold} ms, the longest {longest:.1} s")
        })
    }
}

/// The I/O call that a thread is executing.
#[derive(Default)]
struct CurrentCall {
    /// The directory's number, or 0 between calls.
    number: AtomicUsize,
    began_ms: AtomicU64,
}

static THREADS: Mutex<Vec<Weak<CurrentCall>>> = Mutex::new(Vec::new());
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

thread_local! {
    static CURRENT: Arc<CurrentCall> = {
        let current = Arc::new(CurrentCall::default());
        let mut threads = THREADS.lock().unwrap_or_else(PoisonError::into_inner);
        threads.retain(|thread| thread.strong_count() > 0);
        threads.push(Arc::downgrade(&current));
        current
    };
}

impl CurrentCall {
    fn begin(&self, number: usize, now: Instant) {
        self.began_ms.store(since_start(now), Relaxed);
        self.number.store(number, Relaxed);
    }

    fn end(&self) {
        self.number.store(0, Relaxed);
    }
}

fn since_start(now: Instant) -> u64 {
    u64::try_from(now.saturating_duration_since(*START).as_millis()).unwrap_or(u64::MAX)
}

/// The duration of the oldest running call to a directory, if it is at least `STUCK_MIN`.
fn stuck(number: usize, now: Instant) -> Option<Duration> {
    let threads = THREADS.lock().unwrap_or_else(PoisonError::into_inner);
    let in_call = threads.iter().filter_map(Weak::upgrade).filter(|thread| thread.number.load(Relaxed) == number);
    let began = in_call.map(|thread| thread.began_ms.load(Relaxed)).min()?;
    Some(Duration::from_millis(since_start(now).saturating_sub(began))).filter(|duration| *duration >= STUCK_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATE: Duration = Duration::from_millis(300);

    #[test]
    fn many_slow_calls_mark_a_disk_as_slow() {
        let latency = DiskLatency::new(Path::new("/data"));
        let now = Instant::now();
        latency.note(Call::Sync, 10_000_000, LATE);
        (1..SLOW_MIN).for_each(|_| latency.note(Call::Sync, 0, LATE));
        assert_eq!(latency.warning(now), None, "a large call may take its time, and the others are too few");
        latency.note(Call::Write, 0, 2 * LATE);
        let expected = "the disk of /data is slow: 10 I/O calls in the last minute took over 200 ms, the longest 0.6 s";
        assert_eq!(latency.warning(now).as_deref(), Some(expected));
        assert_eq!(latency.warning(now + 2 * MINUTE), None);
        let written = CallTotals { calls: 1, us_sum: 600_000 };
        assert_eq!(latency.totals().nth(1), Some(("write", written)));
    }

    #[test]
    fn hung_call_is_reported_while_it_blocks() {
        let (latency, other) = (DiskLatency::new(Path::new("/data")), DiskLatency::new(Path::new("/other")));
        let later = Instant::now() + 2 * STUCK_MIN;
        let warnings = latency.time(Call::Read, 0, || (latency.warning(later), other.warning(later)));
        assert!(warnings.0.is_some_and(|warnings| warnings.contains("/data is hung")) && warnings.1.is_none());
        assert_eq!(latency.warning(later), None);
    }
}
