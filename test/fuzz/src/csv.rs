//! The CSV of `vltava produce`: any table is read back exactly, and damaged input yields only JSON objects or an error.

use crate::pick;
use data_commands::produce::csv::{CsvOptions, JsonLines};
use serde_json::{Value, json};
use std::io::Read;
use types::Rng;

const PIECES: &[&str] = &["x", "007", "ž", " ", ",", ";", "\t", "|", "\"", "\\", "\n", "\r\n"];

pub fn run(rng: &mut Rng) {
    let (separator, end) = (*pick(rng, &[",", ";", "\t", "|"]), *pick(rng, &["\n", "\r\n", "\r"]));
    let (mut text, mut expected, mut line) = (["a", "b", "c"].join(separator), Vec::new(), 1);
    for _ in 0..rng.below(5) {
        let cells = [(); 3].map(|()| (0..rng.below(4)).map(|_| *pick(rng, PIECES)).collect::<String>());
        if !cells.concat().trim().is_empty() {
            expected.push((line, json!({ "a": cells[0], "b": cells[1], "c": cells[2] })));
        }
        line += 1 + cells.concat().matches('\n').count();
        let written = cells.map(|cell| {
            let is_quoted = cell.contains(separator) || cell.contains(['"', '\n']) || rng.one_in(4);
            if is_quoted { format!("\"{}\"", cell.replace('"', "\"\"")) } else { cell }
        });
        text.extend([end, &written.join(separator)]);
    }
    text.extend(rng.one_in(2).then_some(end));
    assert_eq!(objects(text.as_bytes()), (expected, true), "{text:?}");
    let mut bytes = text.into_bytes();
    crate::damage::damage(rng, &mut bytes, 0);
    assert!(objects(&bytes).0.iter().all(|(_, value)| value.is_object()), "{bytes:?}");
}

/// The values with the indexes of their lines, and whether all input was valid.
fn objects(csv: &[u8]) -> (Vec<(usize, Value)>, bool) {
    let mut json = Vec::new();
    let is_valid = JsonLines::new(csv, CsvOptions::default()).read_to_end(&mut json).is_ok();
    let lines = json.split(|byte| *byte == b'\n').enumerate().filter(|(_, line)| !line.is_empty());
    (lines.map(|(index, line)| (index, serde_json::from_slice(line).expect("a line is JSON"))).collect(), is_valid)
}

#[cfg(test)]
mod tests {
    #[test]
    fn tables_are_read_back_exactly() {
        (0..5_000).for_each(|seed| super::run(&mut types::Rng::new(seed)));
    }
}
