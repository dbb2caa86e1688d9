//! Gives a node a clock that a file controls, with libfaketime.

use super::{Outcome, Skipped};
use std::process::Command;

#[derive(Clone, Copy)]
pub enum Clocks {
    /// As when somebody sets the clock.
    Wall,
    /// The monotonic clock too, as when the time has really passed.
    All,
}

/// Skips the drill if the library is not installed.
pub fn library() -> Outcome<String> {
    let found = Command::new("bash").args(["-c", "ls /usr/lib*/{,*/}faketime/libfaketimeMT.so.1"]).output()?;
    let first = String::from_utf8(found.stdout)?.lines().next().map(str::to_owned);
    Ok(first.ok_or(Skipped("install libfaketime (the faketime package)".to_owned()))?)
}

/// The arguments of `env` for a node whose clock has the offset in `file`, such as `+30d`.
pub fn variables(file: &str, clocks: Clocks) -> Outcome<String> {
    Ok(format!(
        "LD_PRELOAD={} FAKETIME_TIMESTAMP_FILE={file} FAKETIME_CACHE_DURATION=1 FAKETIME_FORCE_MONOTONIC_FIX=0 \
         FAKETIME_DONT_FAKE_MONOTONIC={}",
        library()?,
        u8::from(matches!(clocks, Clocks::Wall))
    ))
}
