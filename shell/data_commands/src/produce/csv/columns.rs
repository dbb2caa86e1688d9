//! Converts the cells of a CSV row to a JSON object. No type is guessed, because that would change ids such as `007`.

use super::CsvOptions;
use serde_json::Number;
use std::collections::BTreeSet;
use terminal::output::some;
use terminal::table::count;

const HEADER_HINT: &str = "if there is a title above the header, use --csv-header-line";

#[derive(Clone, Copy)]
enum Type {
    Text,
    Number,
    Boolean,
}

/// A column without a name must be empty. Spreadsheets save those for cells that only have a format.
pub struct Columns(Vec<(String, Type)>);

impl Columns {
    pub fn new(names: &[String], options: &CsvOptions) -> Result<Columns, String> {
        let mut columns: Vec<_> = names.iter().map(|name| (name.trim().to_owned(), Type::Text)).collect();
        let mut seen = BTreeSet::new();
        if let Some((name, _)) = columns.iter().find(|(name, _)| !name.is_empty() && !seen.insert(name)) {
            return Err(format!("two columns are named `{name}`: rename one"));
        }
        for (wanted, kind) in [(&options.numbers, Type::Number), (&options.booleans, Type::Boolean)] {
            for name in wanted {
                let missing =
                    || format!("there is no column `{name}` among [{}]; {HEADER_HINT}", some(names.iter().cloned()));
                columns.iter_mut().find(|(known, _)| known == name).ok_or_else(missing)?.1 = kind;
            }
        }
        Ok(Columns(columns))
    }

    pub fn object(&self, cells: &[String], separator: Option<u8>) -> Result<Vec<u8>, String> {
        self.check_shape(cells)?;
        let mut json = Vec::new();
        for ((name, kind), cell) in self.0.iter().zip(cells).filter(|((name, _), _)| !name.is_empty()) {
            json.push(if json.is_empty() { b'{' } else { b',' });
            quote(name, &mut json);
            json.push(b':');
            let problem = |why| format!("column `{name}` has `{cell:.40}`: {why}");
            match (kind, cell.trim()) {
                (Type::Text, text) if is_rounded(text) => {
                    return Err(problem(
                        "a spreadsheet has rounded it: format the column as text there, or use --csv-numbers",
                    ));
                }
                (Type::Text, _) => quote(cell, &mut json),
                (Type::Number | Type::Boolean, "") => json.extend(b"null"),
                (Type::Number, text) => json.extend(number(text, separator).map_err(problem)?.bytes()),
                (Type::Boolean, text) => json.extend(boolean(text).map_err(problem)?.bytes()),
            }
        }
        json.push(b'}');
        Ok(json)
    }

    fn check_shape(&self, cells: &[String]) -> Result<(), String> {
        let named = self.0.iter().rposition(|(name, _)| !name.is_empty()).map_or(0, |last| last + 1);
        // Even an empty extra cell may have been pushed there by an unquoted separator.
        if !(named..=self.0.len()).contains(&cells.len()) {
            let (expected, found) = (count(self.0.len(), "cell"), cells.len());
            return Err(format!(
                "expected {expected}, found {found}: check the quotes and --csv-separator; {HEADER_HINT}"
            ));
        }
        let pairs =
            || self.0.iter().zip(cells).map(|((name, _), cell)| (name, cell.trim_start_matches('\u{feff}').trim()));
        if let Some(index) = pairs().position(|(name, cell)| name.is_empty() && !cell.is_empty()) {
            return Err(format!("column {} has a value but no name: name it; {HEADER_HINT}", index + 1));
        }
        if named > 1 && pairs().all(|(name, cell)| name == cell) {
            return Err("the row repeats the header: remove it".to_owned());
        }
        Ok(())
    }
}

/// As Excel saves an id of twelve or more digits: `1.23457E+15`.
fn is_rounded(text: &str) -> bool {
    text.split_once("E+").is_some_and(|(digits, exponent)| {
        exponent.parse::<u8>().is_ok_and(|it| it >= 11) && digits.replace(',', ".").parse::<f64>().is_ok()
    })
}

fn quote(text: &str, json: &mut Vec<u8>) {
    serde_json::to_writer(json, text).expect("a string can be written to a vector");
}

fn number(text: &str, separator: Option<u8>) -> Result<&str, &'static str> {
    text.parse::<Number>().map_err(|_| "expected a number such as -1234.5, without grouping or units")?;
    // Spreadsheets separate cells with semicolons in the locales that group thousands with a point, and with tabs in any.
    let is_grouped = |(whole, fraction): (&str, &str)| whole != "0" && whole.len() <= 3 && fraction.len() == 3;
    if matches!(separator, Some(b';' | b'\t')) && text.trim_start_matches('-').split_once('.').is_some_and(is_grouped) {
        return Err("the point may group thousands: remove it, or save the file with commas between the cells");
    }
    Ok(text)
}

fn boolean(text: &str) -> Result<&'static str, &'static str> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "1" => Ok("true"),
        "false" | "no" | "0" => Ok("false"),
        _ => Err("expected true, false, yes, no, 1 or 0"),
    }
}
