//! Reads the input of `produce` ahead, in blocks of whole records, from a file, pipe or terminal.
//!
//! Text files are normalized, because editors add byte-order marks and line endings that are not data. Piped input is
//! unchanged, because it may be the output of `vltava consume`.

use super::csv::{CsvOptions, JsonLines};
use encoding_rs::{Encoding, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;
use memchr::memmem::FinderRev;
use std::fs::File;
use std::io::{Cursor, ErrorKind, IsTerminal, Read, Seek};
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use terminal::error::CliError;
use terminal::table::size;
use tokio::sync::mpsc;
use vltava_client::Bytes;

/// The maximum line length: above any broker's limit, but too small to exhaust memory.
const LINE_BYTES_MAX: usize = 256 << 20;
/// The size of each read, and the number of blocks that are read ahead.
const BLOCK_BYTES: usize = 256 << 10;
const BLOCKS_MAX: usize = 16;
/// How long to wait for a line that was entered just before the stop.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(50);

/// Which bytes are stripped from the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Normalization {
    /// Nothing.
    Exact,
    /// A byte-order mark, carriage returns before the ends of lines, and empty lines at the end.
    TextFile,
    /// As in kafka-console-producer: a carriage return before any line ending.
    Kafka,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    File,
    Pipe,
    Terminal,
}

pub struct Input {
    pub source: Source,
    pub normalization: Normalization,
    /// The input size in bytes, if it is known.
    pub total: Option<u64>,
    blocks: mpsc::Receiver<std::io::Result<Bytes>>,
    stop: Arc<AtomicBool>,
}

impl Input {
    /// Starts reading on a dedicated thread, because a read from a terminal or pipe may block indefinitely. Without a
    /// delimiter, the whole input is one record.
    pub fn open(
        file: Option<&Path>,
        delimiter: Option<&str>,
        normalization: Option<Normalization>,
        csv: &CsvOptions,
    ) -> Result<Input, CliError> {
        let mut input = match file {
            None => File::from(std::io::stdin().as_fd().try_clone_to_owned()?),
            Some(path) => {
                File::open(path).map_err(|error| CliError::usage(format!("--file {}: {error}", path.display())))?
            }
        };
        let known = input.metadata()?;
        if known.is_dir() {
            let name = file.map_or("standard input".to_owned(), |path| format!("--file {}", path.display()));
            return Err(CliError::usage(format!("{name} is a directory")));
        }
        let source = match (known.is_file(), input.is_terminal()) {
            (true, _) => Source::File,
            (false, true) => Source::Terminal,
            (false, false) => Source::Pipe,
        };
        let normalization = normalization.unwrap_or(if source == Source::File {
            Normalization::TextFile
        } else {
            Normalization::Exact
        });
        let mut total = known.is_file().then(|| known.len().saturating_sub(input.stream_position().unwrap_or(0)));
        let reader: Box<dyn Read + Send> = match normalization {
            Normalization::Exact => Box::new(input),
            Normalization::TextFile | Normalization::Kafka => {
                let (text, is_other) = plain_text(input)?;
                total = total.filter(|_| !is_other && !csv.from_csv);
                if csv.from_csv {
                    Box::new(JsonLines::new(text, csv.clone()))
                } else if source == Source::File && delimiter == Some("\n") {
                    with_line_feeds(text)?
                } else {
                    text
                }
            }
        };
        let (sender, blocks) = mpsc::channel(BLOCKS_MAX);
        let stop = Arc::new(AtomicBool::new(false));
        let mut reading = BlockReader {
            reader,
            end: delimiter.map(|delimiter| FinderRev::new(delimiter).into_owned()),
            stop: stop.clone(),
            // Prompt only in an interactive session.
            prompts: source == Source::Terminal && std::io::stderr().is_terminal(),
        };
        std::thread::spawn(move || {
            // If the receiver is gone, it has failed and reports its own error.
            if let Err(error) = reading.run(&sender) {
                let _ = sender.blocking_send(Err(error));
            }
        });
        Ok(Input { source, normalization, total, blocks, stop })
    }

    pub async fn next(&mut self) -> Option<std::io::Result<Bytes>> {
        self.blocks.recv().await
    }

    /// Stops reading, and returns the next block that was already read.
    pub async fn rest(&mut self) -> Option<std::io::Result<Bytes>> {
        self.stop.store(true, Ordering::Relaxed);
        tokio::time::timeout(DRAIN_TIMEOUT, self.blocks.recv()).await.ok().flatten()
    }
}

struct BlockReader {
    reader: Box<dyn Read + Send>,
    end: Option<FinderRev<'static>>,
    stop: Arc<AtomicBool>,
    prompts: bool,
}

impl BlockReader {
    fn run(&mut self, sender: &mpsc::Sender<std::io::Result<Bytes>>) -> std::io::Result<()> {
        let (mut block, mut filled) = (Vec::new(), 0);
        while !self.stop.load(Ordering::Relaxed) {
            if self.prompts {
                eprint!("> ");
            }
            block.resize(filled + BLOCK_BYTES, 0);
            let count = match self.reader.read(&mut block[filled..]) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                done => done?,
            };
            let before = filled;
            filled += count;
            block.truncate(filled);
            let whole = match self.last_end(&block, before) {
                _ if count == 0 => filled,
                Some(end) => end,
                None if filled > LINE_BYTES_MAX => {
                    let limit = size(LINE_BYTES_MAX as u64);
                    let problem = format!("the record exceeds the limit of {limit}: check the input and --delimiter");
                    return Err(std::io::Error::other(problem));
                }
                None => continue,
            };
            let rest = block.split_off(whole);
            if (whole > 0 && sender.blocking_send(Ok(block.into())).is_err()) || count == 0 {
                return Ok(());
            }
            (filled, block) = (rest.len(), rest);
        }
        Ok(())
    }

    /// The position after the last delimiter. The first `before` bytes contain no complete one.
    fn last_end(&self, block: &[u8], before: usize) -> Option<usize> {
        let end = self.end.as_ref()?;
        // A delimiter may start in the previously read bytes.
        let fresh = before.saturating_sub(end.needle().len() - 1);
        end.rfind(&block[fresh..]).map(|at| fresh + at + end.needle().len())
    }
}

/// The text of a file in UTF-8 and without its byte-order mark, and whether it was in another encoding.
fn plain_text(input: File) -> std::io::Result<(Box<dyn Read + Send>, bool)> {
    let mut head = Vec::new();
    (&input).take(3).read_to_end(&mut head)?;
    let from = |place: usize| Cursor::new(head[place..].to_vec()).chain(input);
    Ok(match head[..] {
        [0xef, 0xbb, 0xbf] => (Box::new(from(3)), false),
        [0xff, 0xfe, ..] => (Box::new(decoded(from(0), UTF_16LE)), true),
        [0xfe, 0xff, ..] => (Box::new(decoded(from(0), UTF_16BE)), true),
        _ => (Box::new(from(0)), false),
    })
}

/// Converts a stream to UTF-8, without its byte-order mark. Invalid input becomes U+FFFD.
fn decoded(input: impl Read, encoding: &'static Encoding) -> impl Read {
    DecodeReaderBytesBuilder::new().encoding(Some(encoding)).build(input)
}

/// Converts the line ends of a text that begins with only carriage returns, as some spreadsheets on macOS save it.
fn with_line_feeds(mut text: Box<dyn Read + Send>) -> std::io::Result<Box<dyn Read + Send>> {
    let mut head = Vec::new();
    text.by_ref().take(BLOCK_BYTES as u64).read_to_end(&mut head)?;
    // An editor may have added a final line feed, and the block may end in half of a CRLF.
    let judged = match &head[..] {
        [rest @ .., last] if head.len() == BLOCK_BYTES && *last != b'\n' => rest,
        [rest @ .., b'\r', b'\n'] | [rest @ .., b'\n'] if head.len() < BLOCK_BYTES => rest,
        whole => whole,
    };
    let is_plain = judged.iter().all(|byte| *byte >= b' ' || matches!(byte, b'\r' | b'\t'));
    let has_returns = judged.contains(&b'\r');
    let whole = Cursor::new(head).chain(text);
    Ok(if is_plain && has_returns { Box::new(CarriageReturns(whole)) } else { Box::new(whole) })
}

struct CarriageReturns<R>(R);

impl<R: Read> Read for CarriageReturns<R> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = self.0.read(buffer)?;
        buffer[..count].iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns one byte per read, so that every character is split.
    struct ByteByByte(Vec<u8>);

    impl Read for ByteByByte {
        fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
            if self.0.is_empty() {
                return Ok(0);
            }
            out[0] = self.0.remove(0);
            Ok(1)
        }
    }

    #[test]
    fn utf16_is_decoded_across_split_reads() {
        let text = "Vltava\r\nČertovka 🌊\n";
        let bytes = |put: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(put).collect::<Vec<u8>>();
        for (bytes, encoding) in [(bytes(u16::to_le_bytes), UTF_16LE), (bytes(u16::to_be_bytes), UTF_16BE)] {
            let mut read = String::new();
            decoded(ByteByByte(bytes), encoding).read_to_string(&mut read).expect("it is UTF-8");
            assert_eq!(read, text);
        }
        let mut half = Vec::new();
        decoded(ByteByByte(vec![b'a', 0, 0x3c, 0xd8, b'x']), UTF_16LE).read_to_end(&mut half).expect("it ends");
        assert_eq!(half, "a\u{fffd}".as_bytes(), "truncation is indicated");
    }
}
