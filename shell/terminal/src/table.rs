//! Renders rows as a text table that fits the terminal, or as JSON objects.

use crate::output::joined;
pub use operations::text::{count, count_as, printable, printable_lines, shortened, size};
use serde_json::{Map, Value};
use std::fmt;
use std::ops::Range;

/// The indentation of columns that wrap onto another line of their row.
const FOLD: usize = 4;
/// The minimum terminal width that is assumed.
const LINE_MIN: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Text,
    Number,
    /// A number that text output formats as a size.
    Bytes,
    OnlyJson,
    OnlyText,
}

#[derive(Debug)]
pub struct Table {
    columns: Vec<(Kind, String, String)>,
    rows: Vec<Vec<Value>>,
}

impl Table {
    /// `columns` is separated by `, `. Each column is its JSON name, followed by `=TITLE` if its heading differs. The
    /// prefix `>` marks a number, `#` a size in bytes, `-` a JSON-only column and `+` a text-only column.
    pub fn new(columns: &str) -> Table {
        let column = |column: &str| {
            let kinds = [('>', Kind::Number), ('#', Kind::Bytes), ('-', Kind::OnlyJson), ('+', Kind::OnlyText)];
            let kind =
                kinds.into_iter().find(|(mark, _)| column.starts_with(*mark)).map_or(Kind::Text, |(_, kind)| kind);
            let bare = column.trim_start_matches(['>', '#', '-', '+']);
            let (name, title) = bare.split_once('=').unwrap_or((bare, bare));
            (kind, name.to_owned(), title.trim_end_matches("_bytes").replace('_', " ").to_uppercase())
        };
        Table { columns: columns.split(", ").map(column).collect(), rows: Vec::new() }
    }

    /// Takes a cell for each column, as a JSON array.
    pub fn row(&mut self, cells: Value) {
        let Value::Array(cells) = cells else { unreachable!("rows are given as arrays") };
        debug_assert_eq!(cells.len(), self.columns.len(), "a cell for each column");
        self.rows.push(cells);
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The table as text, or `empty` if it has no rows.
    pub fn text_or(&self, empty: &str) -> String {
        if self.is_empty() { empty.to_owned() } else { self.to_string() }
    }

    pub fn json(&self) -> Value {
        let object = |row: &Vec<Value>| {
            let cells = self.columns.iter().zip(row).filter(|((kind, ..), _)| *kind != Kind::OnlyText);
            cells.map(|((_, name, _), cell)| (name.clone(), cell.clone())).collect::<Map<_, _>>()
        };
        self.rows.iter().map(object).map(Value::Object).collect()
    }

    /// Renders lines of at most `line_max` characters without truncating: columns that do not fit move to another line
    /// of their row, and a cell that is longer than a line wraps.
    fn fit(&self, line_max: Option<usize>) -> String {
        let seen = || self.columns.iter().enumerate().filter(|(_, (kind, ..))| *kind != Kind::OnlyJson);
        let line = |row: &Vec<Value>| seen().map(|(place, (kind, ..))| plain(*kind, &row[place])).collect();
        let titles = seen().map(|(_, (_, _, title))| title.clone()).collect();
        let lines: Vec<Vec<String>> = std::iter::once(titles).chain(self.rows.iter().map(line)).collect();
        let is_text: Vec<bool> = seen().map(|(_, (kind, ..))| !matches!(kind, Kind::Number | Kind::Bytes)).collect();
        let room = line_max.unwrap_or(usize::MAX).max(LINE_MIN);
        let width = |place: usize| lines.iter().map(|line| line[place].chars().count()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..is_text.len()).map(|place| width(place).min(room - FOLD)).collect();
        let mut text = String::new();
        for line in lines {
            for (fold, places) in folds(&widths, room).into_iter().enumerate() {
                let cells: Vec<(usize, Vec<String>)> =
                    places.map(|place| (place, pieces(&line[place], widths[place]))).collect();
                let height = cells.iter().map(|(_, pieces)| pieces.len()).max().unwrap_or(0);
                for row in 0..height {
                    let cell = |(place, pieces): &(usize, Vec<String>)| {
                        let (width, piece) = (widths[*place], pieces.get(row).map_or("", String::as_str));
                        if is_text[*place] { format!("{piece:<width$}") } else { format!("{piece:>width$}") }
                    };
                    let cells: Vec<String> = cells.iter().map(cell).collect();
                    let indent = if fold > 0 { FOLD } else { 0 };
                    text.push_str(format!("{:indent$}{}", "", cells.join("  ")).trim_end());
                    text.push('\n');
                }
            }
        }
        text
    }
}

/// The range of columns on each line of a row.
fn folds(widths: &[usize], room: usize) -> Vec<Range<usize>> {
    let (mut folds, mut first, mut filled) = (Vec::new(), 0, 0);
    for (place, width) in widths.iter().enumerate() {
        if place > first && filled + 2 + width > room {
            folds.push(first..place);
            (first, filled) = (place, FOLD + width);
        } else {
            filled += if place > first { 2 + width } else { *width };
        }
    }
    folds.push(first..widths.len());
    folds
}

/// Splits a text into pieces of the column's width.
fn pieces(text: &str, width: usize) -> Vec<String> {
    let letters: Vec<char> = text.chars().collect();
    letters.chunks(width.max(1)).map(|piece| piece.iter().collect()).collect()
}

/// Formats a cell as text, with a dash for a missing value.
fn plain(kind: Kind, cell: &Value) -> String {
    match cell {
        Value::Number(bytes) if kind == Kind::Bytes => size(bytes.as_u64().unwrap_or(0)),
        Value::Array(list) if !list.is_empty() => joined(list.iter().map(|cell| plain(kind, cell)), ","),
        Value::String(text) if !text.is_empty() || kind == Kind::OnlyText => printable(text),
        Value::Number(number) => number.to_string(),
        Value::Bool(is_so) => if *is_so { "yes" } else { "no" }.to_owned(),
        Value::Null | Value::String(_) | Value::Array(_) | Value::Object(_) => "-".to_owned(),
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let terminal = console::Term::stdout();
        let columns = terminal.size_checked().filter(|_| terminal.is_term()).map(|(_, columns)| usize::from(columns));
        f.write_str(&self.fit(columns))
    }
}

/// One line for each name and its value, with the values aligned at `width`.
pub fn fields(width: usize, rows: &[(&str, String)]) -> String {
    rows.iter().map(|(name, value)| format!("{name:<width$}{}\n", printable(value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn columns_are_aligned() {
        let mut table = Table::new("name, #size_bytes, -id, +isr=IN SYNC");
        table.row(json!(["a", 5, 1, [1, 2]]));
        table.row(json!(["over the hills", 1_500_000, 2, []]));
        let lines = "NAME               SIZE  IN SYNC\na                   5 B  1,2\nover the hills  1.4 MiB  -\n";
        assert_eq!(table.fit(None), lines);
        let objects = json!([{ "name": "a", "size_bytes": 5, "id": 1 }, { "name": "over the hills", "size_bytes": 1_500_000, "id": 2 }]);
        assert_eq!(table.json(), objects);
        assert_eq!([size(1023), size(1024), size(1 << 30)], ["1023 B", "1.0 KiB", "1.0 GiB"]);
    }
    #[test]
    fn narrow_terminal_wraps_instead_of_truncating() {
        let mut table = Table::new("topic, >partitions, address, host");
        for name in ["orders.of.the.northern.warehouse.v1", "orders.of.the.northern.warehouse.v2"] {
            table.row(json!([name, 12, "kafka-1.example.com:9092", "a"]));
        }
        let head = "TOPIC                                PARTITIONS\n    ADDRESS                   HOST\n";
        let row = |name: &str| format!("{name}          12\n    kafka-1.example.com:9092  a\n");
        let rows = row("orders.of.the.northern.warehouse.v1") + &row("orders.of.the.northern.warehouse.v2");
        assert_eq!(table.fit(Some(50)), format!("{head}{rows}"));
        assert!(table.fit(Some(80)).lines().all(|line| line.len() <= 80));
        let narrow = table.fit(Some(30));
        assert!(narrow.lines().all(|line| line.len() <= 30), "{narrow}");
        assert!(narrow.contains("orders.of.the.northern.war\n") && narrow.contains("\nehouse.v2\n"), "{narrow}");
        assert!(narrow.contains("    kafka-1.example.com:9092\n"), "{narrow}");
    }
}
