//! Keeps the most recent log lines in memory, for bug reports.

use std::collections::VecDeque;
use std::io;
use std::sync::{Mutex, PoisonError};
use tracing::{Level, Metadata};

const BYTES_MAX: usize = 256 << 10;
/// A longer line is cut, so that a client's long names cannot replace the whole log at once.
const LINE_BYTES_MAX: usize = 2 << 10;
/// The lines of libraries may have credentials in them.
const OWN_CRATES: [&str; 6] = ["server", "registry", "web_console", "operations", "vltava", "vltava_client"];

/// Logging is process-wide.
static RECENT: Mutex<Ring> = Mutex::new(Ring(VecDeque::new()));

/// Whole lines, oldest first.
struct Ring(VecDeque<u8>);

impl Ring {
    fn push(&mut self, line: &[u8]) {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = &line[..line.len().min(LINE_BYTES_MAX)];
        self.0.reserve_exact(BYTES_MAX - self.0.len());
        while self.0.len() + line.len() >= BYTES_MAX {
            let first = self.0.iter().position(|byte| *byte == b'\n').map_or(self.0.len(), |end| end + 1);
            self.0.drain(..first);
        }
        self.0.extend(line);
        self.0.push_back(b'\n');
    }
}

/// Takes one whole line in each write.
pub(super) struct Writer;

impl io::Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        RECENT.lock().unwrap_or_else(PoisonError::into_inner).push(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether a line is kept: those of Vltava's own crates at `info` and above, whatever the log level of the process.
pub(super) fn keeps(line: &Metadata<'_>) -> bool {
    *line.level() <= Level::INFO && line.target().split("::").next().is_some_and(|name| OWN_CRATES.contains(&name))
}

pub(super) fn text() -> String {
    let bytes = Vec::from(RECENT.lock().unwrap_or_else(PoisonError::into_inner).0.clone());
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_whole_lines_stay_within_the_limit() {
        let mut ring = Ring(VecDeque::new());
        for number in 0..10_000 {
            ring.push(format!("line {number} {}\n", "x".repeat(number % 7 * 500)).as_bytes());
        }
        assert!(ring.0.len() > BYTES_MAX - LINE_BYTES_MAX - 2 && ring.0.capacity() == BYTES_MAX);
        let text = String::from_utf8(ring.0.into()).expect("it is ASCII");
        assert!(text.lines().all(|line| line.starts_with("line ") && line.len() <= LINE_BYTES_MAX));
        assert!(text.lines().last().is_some_and(|line| line.starts_with("line 9999 ")));
    }
}
