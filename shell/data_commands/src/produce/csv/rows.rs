//! Splits CSV into rows and cells.
//!
//! The `csv` crate accepts any input, so that a stray quote silently merges rows. This parser refuses it.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};

const SEPARATORS: &[u8] = b",;\t|";
const ROW_BYTES_MAX: usize = 16 << 20;
const CELLS_MAX: usize = 1 << 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Unquoted,
    Quoted,
    /// After a quote that ends the cell, unless another follows.
    Closed,
}

pub struct Rows<R> {
    input: BufReader<R>,
    /// `None` until a row has one.
    pub separator: Option<u8>,
    /// The line ends read so far, including those in cells.
    pub lines: u64,
    /// Whether spaces after a separator are layout instead of data.
    pub is_padded: bool,
    previous: u8,
}

impl<R: Read> Rows<R> {
    pub fn new(input: R, separator: Option<u8>) -> Rows<R> {
        Rows { input: BufReader::with_capacity(64 << 10, input), separator, lines: 0, is_padded: false, previous: 0 }
    }

    /// Whether another line is buffered, so that reading it is unlikely to block.
    pub fn has_buffered_line(&self) -> bool {
        self.input.buffer().iter().skip(1).any(|byte| matches!(byte, b'\r' | b'\n'))
    }

    /// Returns false at the end of the input.
    pub fn skip_line(&mut self) -> io::Result<bool> {
        let before = self.lines;
        while self.lines == before && self.byte()?.is_some() {}
        Ok(self.lines > before)
    }

    pub fn row(&mut self) -> io::Result<Option<Vec<String>>> {
        let (mut cells, mut cell, mut state) = (Vec::new(), Vec::new(), State::Unquoted);
        let is_detecting = self.separator.is_none();
        for _ in 0..ROW_BYTES_MAX {
            let follows_return = self.previous == b'\r';
            match (state, self.byte()?) {
                (_, Some(0)) => return Err(invalid("the input is binary or UTF-16: save it as CSV in UTF-8")),
                (State::Quoted, None) => return Err(invalid("a quote is never closed")),
                (State::Quoted, Some(b'"')) => state = State::Closed,
                (State::Quoted, Some(byte)) | (State::Closed, Some(byte @ b'"')) => {
                    cell.push(byte);
                    state = State::Quoted;
                }
                (_, Some(b'\n')) if follows_return => {}
                (State::Unquoted, None) if cells.is_empty() && cell.is_empty() => return Ok(None),
                (_, None | Some(b'\r' | b'\n')) => {
                    cells.push(text(cell)?);
                    return Ok(Some(cells));
                }
                (_, Some(byte)) if self.separator == Some(byte) || is_detecting && SEPARATORS.contains(&byte) => {
                    self.check_separator(byte, cells.len())?;
                    cells.push(text(std::mem::take(&mut cell))?);
                    state = State::Unquoted;
                }
                (State::Closed, Some(_)) => {
                    return Err(invalid("text follows a closing quote: write a quote inside a cell as \"\""));
                }
                (State::Unquoted, Some(b'"')) if cell.iter().rev().all(|byte| *byte == b' ') => {
                    cell.clear();
                    state = State::Quoted;
                }
                (State::Unquoted, Some(b' ')) if self.is_padded && cell.is_empty() => {}
                (State::Unquoted, Some(byte)) => cell.push(byte),
            }
        }
        Err(invalid(format!("the row exceeds {ROW_BYTES_MAX} bytes: check for a quote that is never closed")))
    }

    fn check_separator(&mut self, byte: u8, cells: usize) -> io::Result<()> {
        let [first, found] = [*self.separator.get_or_insert(byte), byte].map(char::from);
        if first != found {
            return Err(invalid(format!("both {first:?} and {found:?} could separate the cells: use --csv-separator")));
        }
        if cells >= CELLS_MAX { Err(invalid(format!("the row has more than {CELLS_MAX} cells"))) } else { Ok(()) }
    }

    fn byte(&mut self) -> io::Result<Option<u8>> {
        let next = loop {
            match self.input.fill_buf() {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                filled => break filled?.first().copied(),
            }
        };
        if let Some(byte) = next {
            self.input.consume(1);
            self.lines += u64::from(byte == b'\r' || byte == b'\n' && self.previous != b'\r');
            self.previous = byte;
        }
        Ok(next)
    }
}

fn text(cell: Vec<u8>) -> io::Result<String> {
    String::from_utf8(cell)
        .map_err(|_| invalid("the text is not UTF-8: save it as CSV in UTF-8, or convert it with iconv"))
}

pub fn invalid(problem: impl AsRef<str>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, terminal::table::printable(problem.as_ref()))
}
