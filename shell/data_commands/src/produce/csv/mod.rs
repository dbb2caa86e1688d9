//! `vltava produce --from-csv`: reads CSV as JSON Lines. Each object is on the line where its row starts, so that
//! errors and `--from-line` count the lines of the file.

mod columns;
mod rows;

use clap::{Args, ValueEnum};
use columns::Columns;
use rows::{Rows, invalid};
use std::collections::VecDeque;
use std::io::{self, Read};

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "CSV")]
pub struct CsvOptions {
    /// Send each row of CSV as a JSON object of strings, named by the header
    #[arg(long, conflicts_with_all = ["from_json", "whole", "exact", "as_kafka", "delimiter"])]
    #[arg(conflicts_with_all = ["key_separator", "headers_separator", "null_marker"])]
    pub from_csv: bool,
    /// The cell separator [default: the header's comma, semicolon, tab or |]
    #[arg(long = "csv-separator", value_name = "CHAR", value_parser = separator, requires = "from_csv")]
    separator: Option<u8>,
    /// The line of the header; earlier lines are skipped
    #[arg(long = "csv-header-line", value_name = "N", requires = "from_csv")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    header_line: Option<u64>,
    /// The column names of a file without a header
    #[arg(long = "csv-columns", value_name = "NAMES", value_delimiter = ',', requires = "from_csv")]
    #[arg(conflicts_with = "header_line")]
    columns: Vec<String>,
    /// Send these columns as numbers; an empty cell is null
    #[arg(long = "csv-numbers", value_name = "NAMES", value_delimiter = ',', requires = "from_csv")]
    numbers: Vec<String>,
    /// Send these columns as booleans; an empty cell is null
    #[arg(long = "csv-booleans", value_name = "NAMES", value_delimiter = ',', requires = "from_csv")]
    booleans: Vec<String>,
    /// What to do with a row that starts with a label such as Total [default: stop]
    #[arg(long = "csv-totals", value_name = "ACTION", requires = "from_csv")]
    totals: Option<Totals>,
    /// Rows that end before this line are not converted, so that `--from-line` can skip a bad one.
    #[arg(skip)]
    pub from_line: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Totals {
    Skip,
    Send,
}

fn is_total(cells: &[String]) -> bool {
    let label = cells.iter().map(|cell| cell.trim().trim_end_matches(':')).find(|cell| !cell.is_empty());
    label.is_some_and(|label| {
        ["total", "totals", "subtotal", "grand total", "sum"].iter().any(|it| it.eq_ignore_ascii_case(label))
    })
}

fn separator(text: &str) -> Result<u8, String> {
    match super::escaped(text)?.as_bytes() {
        [byte] if !b"\"\r\n\0".contains(byte) => Ok(*byte),
        _ => Err("expected one ASCII character, such as ; or \\t".to_owned()),
    }
}

pub struct JsonLines<R> {
    rows: Rows<R>,
    options: CsvOptions,
    columns: Option<Columns>,
    out: VecDeque<u8>,
    /// The end of the input or an error, which follows the lines in `out`.
    end: Option<io::Result<()>>,
}

impl<R: Read> JsonLines<R> {
    /// `input` has no byte-order mark.
    pub fn new(input: R, options: CsvOptions) -> JsonLines<R> {
        JsonLines { rows: Rows::new(input, options.separator), options, columns: None, out: VecDeque::new(), end: None }
    }

    /// Returns false at the end of the input.
    fn convert_row(&mut self) -> io::Result<bool> {
        let (before, separator) = (self.rows.lines, self.rows.separator);
        if self.options.header_line.is_some_and(|line| before + 1 < line) {
            if !self.rows.skip_line()? {
                return Err(invalid("the input ends before --csv-header-line"));
            }
        } else {
            let Some(cells) = self.rows.row()? else { return Ok(false) };
            if cells.iter().all(|cell| cell.trim().is_empty()) {
                self.rows.separator = separator;
            } else if before > 0 || cells != ["sep=", ""] {
                // That line is how Excel names the separator, which has now been detected.
                self.convert(&cells).map_err(invalid)?;
            }
        }
        self.out.extend((before..self.rows.lines).map(|_| b'\n'));
        Ok(true)
    }

    fn convert(&mut self, cells: &[String]) -> Result<(), String> {
        if self.columns.is_none() && !self.options.columns.is_empty() {
            self.columns = Some(Columns::new(&self.options.columns, &self.options)?);
        }
        if let Some(columns) = &self.columns {
            match (is_total(cells), self.options.totals) {
                _ if self.rows.lines < self.options.from_line => {}
                (true, None) => return Err("the row looks like a total: add --csv-totals skip, or send".to_owned()),
                (true, Some(Totals::Skip)) => {
                    terminal::notice!("skipped line {}, which looks like a total", self.rows.lines)
                }
                (true, Some(Totals::Send)) | (false, _) => self.out.extend(columns.object(cells, self.rows.separator)?),
            }
            return Ok(());
        }
        let is_data = |cell: &&String| cell.contains(char::is_numeric) && !cell.contains(char::is_alphabetic);
        if let Some(cell) = cells.iter().find(is_data).filter(|_| self.options.header_line.is_none()) {
            return Err(format!(
                "`{cell:.40}` does not look like a column name: use --csv-header-line, or --csv-columns if there is no header"
            ));
        }
        self.rows.is_padded = cells.len() > 1 && cells[1..].iter().all(|name| name.starts_with(' '));
        self.columns = Some(Columns::new(cells, &self.options)?);
        Ok(())
    }
}

impl<R: Read> Read for JsonLines<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.end.is_none()
            && (self.out.is_empty() || self.out.len() < buffer.len() && self.rows.has_buffered_line())
        {
            self.end = self.convert_row().map(|has_more| (!has_more).then_some(())).transpose();
        }
        if self.out.is_empty() {
            self.end.replace(Ok(())).transpose()?;
        }
        self.out.read(buffer)
    }
}
