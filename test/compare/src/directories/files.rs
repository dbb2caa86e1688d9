//! Direct access to the data directories: copies, simulated reboots, and counts of what a history left on disk.

use super::layout::Layout;
use super::{Result, wait_for};
use record::Batches;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;
use std::{fmt, fs};
use types::Uuid;

pub fn failed(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

pub fn write(path: &Path, contents: impl AsRef<[u8]>) -> Result<()> {
    fs::write(path, contents).map_err(failed(path))
}

fn run(command: &mut Command) -> Result<()> {
    let status = command.status().map_err(|error| format!("cannot start {command:?}: {error}"))?;
    if status.success() { Ok(()) } else { Err(format!("{command:?} ended with {status}")) }
}

/// Replaces `to`. Keeps modification times, by which Kafka ages empty segments, and sparse indexes.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        fs::remove_dir_all(to).map_err(failed(to))?;
    }
    run(Command::new("cp").arg("-a").arg(from).arg(to))
}

fn log_dirs(layout: &Layout) -> impl Iterator<Item = PathBuf> {
    layout.nodes().flat_map(|node| layout.log_dirs(node))
}

/// Changes the kernel boot id that Vltava recorded, so that it recovers as after a reboot.
pub fn simulate_reboot(layout: &Layout) -> Result<()> {
    let dirs = log_dirs(layout).chain(layout.nodes().filter_map(|node| layout.metadata_dir(node)));
    let other_boot = Uuid([0x5a; 16]).to_string();
    for dir in dirs {
        let state = dir.join(".vltava_state");
        if let Ok(text) = fs::read_to_string(&state) {
            let is_boot = |line: &str| line.strip_prefix("recovery ").and_then(Uuid::parse).is_some();
            let change =
                |line: &str| if is_boot(line) { format!("recovery {other_boot}\n") } else { format!("{line}\n") };
            let body: String = text.lines().filter(|line| !line.starts_with("crc32c ")).map(change).collect();
            write(&state, format!("{body}crc32c {:08x}\n", record::crc32c(body.as_bytes())))?;
        }
    }
    Ok(())
}

/// Waits until Kafka has checkpointed its log start offsets. A kill before that would undo DeleteRecords.
pub fn wait_for_kafka_checkpoint(layout: &Layout) -> Result<()> {
    // The first checkpoint that appears may have been computed earlier.
    for _ in 0..2 {
        let since = SystemTime::now();
        let is_fresh = |dir: &PathBuf| {
            let modified = fs::metadata(dir.join("log-start-offset-checkpoint")).and_then(|file| file.modified());
            modified.is_ok_and(|modified| modified > since)
        };
        let all_fresh = || layout.nodes().all(|node| layout.log_dirs(node).iter().any(is_fresh));
        wait_for("Kafka's log start offset checkpoint", || Ok(all_fresh().then_some(())))?;
    }
    Ok(())
}

/// Shows that the histories produce the log shapes they are meant to.
#[derive(Clone, Copy, Default)]
pub struct Coverage {
    segments: usize,
    /// Empty segments other than the active one.
    empty_segments: usize,
    /// Segments that end before the next one's base offset.
    gaps: usize,
}

impl Coverage {
    pub fn add(&mut self, layout: &Layout) {
        for partition in log_dirs(layout).flat_map(|dir| entries(&dir)) {
            let base_offset = |path: &Path| path.file_name()?.to_str()?.strip_suffix(".log")?.parse::<i64>().ok();
            let files = entries(&partition).into_iter();
            let segments: Vec<(i64, PathBuf)> = files.filter_map(|path| Some((base_offset(&path)?, path))).collect();
            self.segments += segments.len();
            for ((_, path), (next_base, _)) in segments.iter().zip(segments.iter().skip(1)) {
                let bytes = fs::read(path).unwrap_or_default();
                match Batches::new(&bytes).map_while(std::result::Result::ok).last() {
                    Some((header, _)) => self.gaps += usize::from(header.next_offset().0 < *next_base),
                    None => self.empty_segments += 1,
                }
            }
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} segments ({} empty, {} before a gap)", self.segments, self.empty_segments, self.gaps)
    }
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
