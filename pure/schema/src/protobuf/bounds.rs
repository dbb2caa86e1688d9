//! Limits that are checked before a file is parsed. The libraries recurse on the values of options, copy names and
//! options for each declaration that they apply to, and search ranges and extensions linearly.

use crate::{Error, limits};

/// Levels of braces and brackets. With `NAME_PARTS_MAX`, it keeps an option within prost's recursion limit of 100.
const NESTING_MAX: usize = 48;
const NAME_PARTS_MAX: usize = 32;
pub const NAME_BYTES_MAX: usize = 512;
/// The reserved or the extension ranges of one message or enum.
pub const RANGES_MAX: usize = 1000;
const RANGES_WITH_OPTIONS_MAX: usize = 8;
pub const IMPORTS_MAX: usize = 1000;
const TOKENS_MAX: usize = 300_000;
const EXTENSIONS_MAX: usize = 1000;
const POOL_BYTES: usize = 16 << 10;

/// The totals of a schema and its imports.
#[derive(Default)]
pub struct Totals {
    pub tokens: usize,
    pub declarations: usize,
    pub extensions: usize,
    /// The full names of the declarations.
    pub name_bytes: usize,
    /// The serialized descriptors.
    pub descriptor_bytes: usize,
}

impl Totals {
    /// The pool has each descriptor in two forms, and it and the model have each name several times. The fuzz crate's
    /// tests compare this with the allocator's count.
    pub fn memory_bytes(&self) -> usize {
        POOL_BYTES + 1000 * self.declarations + 100 * self.tokens + 8 * self.name_bytes + 4 * self.descriptor_bytes
    }

    pub fn check(&self) -> Result<(), Error> {
        at_most(self.tokens, TOKENS_MAX, "tokens in a schema with its imports")?;
        at_most(self.extensions, EXTENSIONS_MAX, "extensions in a schema with its imports")?;
        limits::check_memory(self.memory_bytes())
    }
}

pub fn at_most(count: usize, max: usize, what: &str) -> Result<(), Error> {
    if count > max { Err(Error(format!("the limit of {max} {what} is exceeded"))) } else { Ok(()) }
}

pub fn check_text(text: &str, totals: &mut Totals) -> Result<(), Error> {
    let (mut depth, mut name_bytes, mut name_parts) = (0_usize, 0, 0);
    let mut extension_ranges = None;
    let mut previous = "";
    for (_, token) in tokens(text) {
        totals.tokens += 1;
        match token {
            "{" | "<" | "[" => depth += 1,
            "}" | ">" | "]" => depth = depth.saturating_sub(1),
            _ => {}
        }
        at_most(depth, NESTING_MAX, "levels of nesting")?;

        if !matches!(token, "." | "(" | ")") && !matches!(previous, "." | "(") {
            (name_bytes, name_parts) = (0, 0);
        }
        if token.starts_with(is_word) {
            (name_bytes, name_parts) = (name_bytes + token.len(), name_parts + 1);
        }
        at_most(name_bytes, NAME_BYTES_MAX, "bytes in a name")?;
        at_most(name_parts, NAME_PARTS_MAX, "parts in a name")?;

        extension_ranges = match (token, extension_ranges) {
            ("[", Some(count)) => {
                at_most(count, RANGES_WITH_OPTIONS_MAX, "ranges that share options").map(|()| None)?
            }
            (",", Some(count)) => Some(count + 1),
            (";" | "=" | ":" | "{", _) => None,
            ("extensions", None) => Some(1),
            (_, count) => count,
        };
        previous = token;
    }
    totals.check()
}

/// Words, strings and punctuation with their positions. It differs from the parser only on text that the parser refuses.
pub fn tokens(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut rest = text;
    std::iter::from_fn(move || {
        loop {
            rest = rest.trim_start();
            let first = rest.chars().next()?;
            if first == '#' || rest.starts_with("//") {
                rest = rest.split_once('\n')?.1;
            } else if let Some(comment) = rest.strip_prefix("/*") {
                rest = comment.split_once("*/")?.1;
            } else {
                let length = match first {
                    '"' | '\'' => string_length(rest.as_bytes()),
                    _ if is_word(first) => rest.find(|next| !is_word(next)).unwrap_or(rest.len()),
                    _ => first.len_utf8(),
                };
                let token = (text.len() - rest.len(), &rest[..length]);
                rest = &rest[length..];
                return Some(token);
            }
        }
    })
}

pub fn is_identifier(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit()) && name.chars().all(is_word)
}

pub fn is_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_'
}

fn string_length(text: &[u8]) -> usize {
    let mut is_escaped = false;
    let end = text[1..].iter().position(|&byte| {
        let is_end = byte == b'\n' || (byte == text[0] && !is_escaped);
        is_escaped = byte == b'\\' && !is_escaped;
        is_end
    });
    end.map_or(text.len(), |end| end + 2)
}
