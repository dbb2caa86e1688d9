//! Writes to standard output, and formats names, numbers and command lines for messages.

use crate::error::CliError;
use crate::table::printable_lines;
use indicatif::HumanCount;
pub use operations::text::{joined, listed, name, shell_words, some};
use serde_json::Value;
use std::io::Write;

/// Writes text to standard output, with control characters escaped. A reader that exits early, as `head` does, is not a
/// failure.
pub fn write_out(text: impl AsRef<[u8]>) -> Result<(), CliError> {
    match write_through(printable_lines(&String::from_utf8_lossy(text.as_ref())).as_bytes()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        done => Ok(done?),
    }
}

/// Prints the JSON value on one line with `--json`, and otherwise the text.
pub fn print(is_json: bool, json: impl FnOnce() -> Value, text: impl FnOnce() -> String) -> Result<(), CliError> {
    write_out(if is_json { format!("{}\n", json()) } else { text() })
}

/// Writes bytes unchanged, such as records, and leaves a closed pipe to the caller.
pub fn write_through(bytes: &[u8]) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush())
}

/// A number with commas between thousands.
pub fn grouped(number: u64) -> String {
    HumanCount(number).to_string()
}
