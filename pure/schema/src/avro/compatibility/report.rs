//! Describes the failures of a comparison, each with its field and with the path that Java reports.

use super::{Cause, Checker, Pair, Step, missing_symbols};
use crate::Incompatibility;
use crate::avro::fault::Excerpt;
use crate::avro::model::{Kind, Type};
use crate::limits::INCOMPATIBILITIES_MAX;
use std::collections::BTreeSet;

const PATH_STEPS_MAX: usize = 32;
const SYMBOLS_MAX: usize = 10;

/// A named type that many fields use is reported at the first of them.
pub fn describe(checker: &Checker<'_>, root: usize) -> Vec<Incompatibility> {
    let mut found = Vec::new();
    let mut reported = BTreeSet::new();
    let mut path = Vec::new();
    // Not recursive: a chain of failures can be longer than the comparison was deep.
    let mut stack = vec![(root, checker.failures[root].causes.iter())];
    while let Some((failure, causes)) = stack.last_mut().filter(|_| found.len() < INCOMPATIBILITIES_MAX) {
        match causes.next() {
            Some(&Cause::Within(step, inner)) => {
                let failure = &checker.failures[inner];
                let is_record = |of: &Type| matches!(of.kind, Kind::Record(_));
                let has_fields =
                    is_record(&checker.reader[failure.pair.reader]) && is_record(&checker.writer[failure.pair.writer]);
                if !has_fields || reported.insert(inner) {
                    path.push(step);
                    stack.push((inner, failure.causes.iter()));
                }
            }
            Some(cause) => found.push(incompatibility(checker, checker.failures[*failure].pair, cause, &path)),
            None => {
                stack.pop();
                path.pop();
            }
        }
    }
    found
}

fn incompatibility<'a>(checker: &Checker<'a>, pair: Pair, cause: &Cause<'a>, path: &[Step<'a>]) -> Incompatibility {
    let (kind, mut description) = sentence(checker, pair, cause, path);
    // Java stops at the union, but what a user has to change is the field within it.
    let (mut pair, mut cause, mut path) = (pair, cause, path.to_vec());
    let mut is_nested = false;
    while let Cause::Branch { closest: Some(inner) } | Cause::Within(_, inner) = cause {
        if let Cause::Within(step, _) = cause {
            path.push(*step);
        }
        let failure = &checker.failures[*inner];
        (pair, cause, is_nested) = (failure.pair, &failure.causes[0], true);
    }
    if is_nested {
        description = format!("{description}. {}", sentence(checker, pair, cause, &path).1);
    }
    Incompatibility { kind, description }
}

fn sentence(checker: &Checker<'_>, pair: Pair, cause: &Cause<'_>, path: &[Step<'_>]) -> (&'static str, String) {
    let (reader, writer) = (&checker.reader[pair.reader], &checker.writer[pair.writer]);
    let (read, written) = (Excerpt(reader.label()), Excerpt(writer.label()));
    match (cause, &reader.kind, &writer.kind) {
        (Cause::Name, ..) => (
            "NAME_MISMATCH",
            format!("{} has the name '{read}' in the reader and '{written}' in the writer", place(path, "/name")),
        ),
        (Cause::Size, Kind::Fixed(read), Kind::Fixed(written)) => (
            "FIXED_SIZE_MISMATCH",
            format!("{} has {read} bytes in the reader and {written} in the writer", place(path, "/size")),
        ),
        (Cause::Symbols, Kind::Enum(reader), Kind::Enum(writer)) => {
            let mut missing = missing_symbols(reader, writer).map(|symbol| Excerpt(symbol).to_string());
            let mut symbols = Vec::from_iter(missing.by_ref().take(SYMBOLS_MAX));
            symbols.extend(missing.next().map(|_| "...".to_owned()));
            let (place, symbols) = (place(path, "/symbols"), symbols.join(", "));
            ("MISSING_ENUM_SYMBOLS", format!("{place} lacks the writer's symbols [{symbols}] in the reader"))
        }
        (&Cause::MissingDefault(position, field), ..) => {
            let (names, pointer) = locate(&[path, &[Step::Field(position, field)]].concat());
            // Java takes this for a comparison of the enum with the writer's record.
            let is_enum = matches!(&checker.reader[field.type_id].kind, Kind::Enum(inner) if inner.default.is_some());
            let (kind, pointer) = match pointer.strip_suffix("/type") {
                Some(pointer) if !is_enum => ("READER_FIELD_MISSING_DEFAULT_VALUE", pointer),
                _ => ("TYPE_MISMATCH", &*pointer),
            };
            let problem = match field.default {
                None => "has no default in the reader and is missing in the writer",
                Some(_) => "is missing in the writer, and its default is not of its type, or of a union's first branch",
            };
            (kind, format!("The field '{names}' at path '{pointer}' {problem}"))
        }
        (Cause::Branch { .. }, ..) => (
            "MISSING_UNION_BRANCH",
            format!("{} has no branch in the reader that reads the writer's {written}", place(path, "")),
        ),
        (Cause::Type | Cause::Size | Cause::Symbols | Cause::Within(..), ..) => (
            "TYPE_MISMATCH",
            format!("{} is {read} in the reader, which cannot read the writer's {written}", place(path, "")),
        ),
    }
}

fn place(path: &[Step<'_>], suffix: &str) -> String {
    let (names, pointer) = locate(path);
    let pointer = if pointer.is_empty() && suffix.is_empty() { "/".to_owned() } else { pointer + suffix };
    if names.is_empty() {
        format!("The type at path '{pointer}'")
    } else {
        format!("The field '{names}' at path '{pointer}'")
    }
}

/// The names of the fields, and the JSON pointer.
fn locate(path: &[Step<'_>]) -> (String, String) {
    let omitted = path.len().saturating_sub(PATH_STEPS_MAX);
    let mut names = Vec::new();
    let mut pointer = String::from(if omitted > 0 { "..." } else { "" });
    for step in &path[omitted..] {
        pointer += &match step {
            Step::Field(position, field) => {
                names.push(Excerpt(&field.name).to_string());
                format!("/fields/{position}/type")
            }
            Step::Items => "/items".to_owned(),
            Step::Values => "/values".to_owned(),
            Step::Branch(index) => format!("/{index}"),
        };
    }
    (names.join("."), pointer)
}
