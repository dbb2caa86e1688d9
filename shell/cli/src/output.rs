//! Writes to standard output, and formats names, numbers and command lines for messages.

use crate::error::CliError;
use crate::table::printable_lines;
use indicatif::HumanCount;
pub use operations::text::{name, some};
use std::io::Write;

/// Writes text to standard output, with control characters escaped. A reader that exits early, as `head` does, is not a
/// failure.
pub fn write_out(text: impl AsRef<[u8]>) -> Result<(), CliError> {
    match write_through(printable_lines(&String::from_utf8_lossy(text.as_ref())).as_bytes()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        done => Ok(done?),
    }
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

/// Quotes a command line for the shell.
pub fn shell_words(words: &[String], more: &[&str]) -> String {
    let is_plain = |word: &str| {
        !word.is_empty() && word.chars().all(|letter| letter.is_alphanumeric() || "-_./:=,@%+".contains(letter))
    };
    let quoted =
        |word: &str| if is_plain(word) { word.to_owned() } else { format!("'{}'", word.replace('\'', "'\\''")) };
    let program = words.first().map(|word| word.rsplit('/').next().unwrap_or(word));
    let rest = words.iter().skip(1).map(String::as_str);
    program.into_iter().chain(rest).chain(more.iter().copied()).map(quoted).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_quoted_for_the_shell() {
        let words = ["/usr/bin/vltava", "produce", "my rivers", "-K", "it's"].map(ToOwned::to_owned);
        assert_eq!(
            shell_words(&words, &["--from-line", "5"]),
            r"vltava produce 'my rivers' -K 'it'\''s' --from-line 5"
        );
    }
}
