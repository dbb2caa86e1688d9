//! JSON with its members in order and its numbers as written, neither of which `serde_json::Value` keeps.

use super::fault::{Fault, fault};
use crate::limits::{PAYLOAD_DEPTH_MAX, SCHEMA_DEPTH_MAX};
use serde::de::IgnoredAny;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Bounds the memory of a document, at 32 to 56 bytes for a value.
const VALUES_MAX: usize = 1 << 21;

pub enum Json<'a> {
    Null,
    Boolean(bool),
    Number(&'a str),
    String(Cow<'a, str>),
    Array(Box<[Json<'a>]>),
    Object(Box<[Member<'a>]>),
}

pub type Member<'a> = (Cow<'a, str>, Json<'a>);

impl<'a> Json<'a> {
    /// As in Java, a schema may have comments, and a repeated key keeps its first position and its last value.
    pub fn parse_schema(text: &'a str) -> Result<Json<'a>, Fault> {
        Scanner { text, position: 0, values: 0, depth_max: SCHEMA_DEPTH_MAX, is_schema: true }.document()
    }

    /// Each level of a value may be wrapped in an object that names a union's branch.
    pub fn parse_value(text: &'a str) -> Result<Json<'a>, Fault> {
        Scanner { text, position: 0, values: 0, depth_max: 2 * PAYLOAD_DEPTH_MAX + 2, is_schema: false }.document()
    }

    pub fn members(&self) -> &[Member<'a>] {
        if let Json::Object(members) = self { members } else { &[] }
    }

    pub fn get(&self, key: &str) -> Option<&Json<'a>> {
        self.members().iter().find(|member| member.0 == key).map(|member| &member.1)
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Json::String(text) = self { Some(text) } else { None }
    }

    pub fn as_integer<T: TryFrom<i64>>(&self) -> Option<T> {
        if let Json::Number(text) = self { text.parse::<i64>().ok()?.try_into().ok() } else { None }
    }

    pub fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    /// The text that Java's Jackson prints.
    pub fn printed(&self, is_sorted: bool) -> String {
        let mut out = String::new();
        self.print(is_sorted, &mut out);
        out
    }

    fn print(&self, is_sorted: bool, out: &mut String) {
        match self {
            Json::Null => out.push_str("null"),
            Json::Boolean(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number("-0") => out.push('0'),
            Json::Number(text) => match text.parse::<f64>() {
                Ok(number) if number.is_finite() && !is_integer(text) => out.push_str(&java_double(number)),
                _ => out.push_str(text),
            },
            Json::String(text) => quote(text, out),
            Json::Array(items) => {
                out.push('[');
                for item in items {
                    separate(out);
                    item.print(is_sorted, out);
                }
                out.push(']');
            }
            Json::Object(members) => {
                let mut members = Vec::from_iter(members);
                if is_sorted {
                    members.sort_by(|left, right| left.0.cmp(&right.0));
                }
                out.push('{');
                for (name, value) in members {
                    key(name, out);
                    value.print(is_sorted, out);
                }
                out.push('}');
            }
        }
    }
}

pub fn is_integer(number: &str) -> bool {
    !number.contains(['.', 'e', 'E'])
}

/// The JSON for a double in Java, which uses strings for those that are not finite.
pub fn java_double(number: f64) -> String {
    if let Some(name) = non_finite_name(number) {
        return format!("\"{name}\"");
    }
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

pub fn non_finite_name(number: f64) -> Option<&'static str> {
    let infinity = if number > 0.0 { "Infinity" } else { "-Infinity" };
    (!number.is_finite()).then_some(if number.is_nan() { "NaN" } else { infinity })
}

/// Writes a comma, unless an array or object has just started.
pub fn separate(out: &mut String) {
    if !out.ends_with(['[', '{']) {
        out.push(',');
    }
}

pub fn key(name: &str, out: &mut String) {
    separate(out);
    quote(name, out);
    out.push(':');
}

pub fn quote(text: &str, out: &mut String) {
    out.push('"');
    escape(text, out);
    out.push('"');
}

pub fn escape(text: &str, out: &mut String) {
    text.chars().for_each(|character| escape_character(character, out));
}

/// Avro's JSON for bytes is a string with one code point for each.
pub fn escape_bytes(bytes: &[u8], out: &mut String) {
    for &byte in bytes {
        if byte < 0x7f { escape_character(char::from(byte), out) } else { escape_code(u32::from(byte), out) }
    }
}

fn escape_character(character: char, out: &mut String) {
    match character {
        '"' => out.push_str("\\\""),
        '\\' => out.push_str("\\\\"),
        '\u{8}' => out.push_str("\\b"),
        '\t' => out.push_str("\\t"),
        '\n' => out.push_str("\\n"),
        '\u{c}' => out.push_str("\\f"),
        '\r' => out.push_str("\\r"),
        '\0'..' ' => escape_code(u32::from(character), out),
        _ => out.push(character),
    }
}

fn escape_code(code: u32, out: &mut String) {
    write!(out, "\\u{code:04X}").expect("a string takes any text");
}

struct Scanner<'a> {
    text: &'a str,
    position: usize,
    values: usize,
    depth_max: usize,
    is_schema: bool,
}

impl<'a> Scanner<'a> {
    fn document(mut self) -> Result<Json<'a>, Fault> {
        let value = self.value(0)?;
        // Java allows no comment after the schema.
        self.is_schema = false;
        if self.peek().is_some() { Err(self.expected("the end of the text")) } else { Ok(value) }
    }

    fn value(&mut self, depth: usize) -> Result<Json<'a>, Fault> {
        self.values += 1;
        if self.values > VALUES_MAX {
            return Err(fault!("the JSON has more than {VALUES_MAX} values"));
        }
        match self.peek() {
            Some(b'[' | b'{') if depth == self.depth_max => {
                Err(fault!("the JSON is nested more than {} levels deep", self.depth_max))
            }
            Some(b'[') => Ok(Json::Array(self.list(b']', |scanner| scanner.value(depth + 1))?.into())),
            Some(b'{') => {
                let members = self.list(b'}', |scanner| scanner.member(depth + 1))?;
                Ok(Json::Object(if self.is_schema { without_repeats(members) } else { members }.into()))
            }
            Some(b'"') => Ok(Json::String(self.string()?)),
            _ => self.literal(),
        }
    }

    fn list<T>(&mut self, end: u8, item: impl Fn(&mut Self) -> Result<T, Fault>) -> Result<Vec<T>, Fault> {
        self.position += 1;
        let mut items = Vec::new();
        while !self.take(end) {
            if !items.is_empty() && !self.take(b',') {
                return Err(self.expected(if end == b']' { "',' or ']'" } else { "',' or '}'" }));
            }
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn member(&mut self, depth: usize) -> Result<Member<'a>, Fault> {
        if self.peek() != Some(b'"') {
            return Err(self.expected("a key in double quotes"));
        }
        let key = self.string()?;
        if self.take(b':') { Ok((key, self.value(depth)?)) } else { Err(self.expected("':'")) }
    }

    fn string(&mut self) -> Result<Cow<'a, str>, Fault> {
        let (start, mut end, mut is_plain) = (self.position, self.position + 1, true);
        loop {
            match self.text.as_bytes().get(end) {
                None => return Err(self.expected("a string that ends")),
                Some(b'"') => break,
                Some(b'\\') => (end, is_plain) = (end + 2, false),
                Some(byte) => (end, is_plain) = (end + 1, is_plain && *byte >= b' '),
            }
        }
        let text = if is_plain {
            Cow::Borrowed(&self.text[start + 1..end])
        } else {
            let text = serde_json::from_str::<String>(&self.text[start..=end]);
            Cow::Owned(text.map_err(|_| self.expected("a string with valid escapes and no control characters"))?)
        };
        self.position = end + 1;
        Ok(text)
    }

    fn literal(&mut self) -> Result<Json<'a>, Fault> {
        let rest = self.rest();
        let length = rest.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(byte)).count();
        let value = match &rest[..length] {
            "null" => Json::Null,
            "true" => Json::Boolean(true),
            "false" => Json::Boolean(false),
            // Only a number is left. Skipping it checks its grammar and not its range.
            word if serde_json::from_str::<IgnoredAny>(word).is_ok() => Json::Number(word),
            _ => return Err(self.expected("a value")),
        };
        self.position += length;
        Ok(value)
    }

    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.position += usize::from(is_next);
        is_next
    }

    /// The next byte after white space and comments.
    fn peek(&mut self) -> Option<u8> {
        loop {
            let rest = self.rest();
            self.position += match rest.as_bytes() {
                [b' ' | b'\t' | b'\n' | b'\r', ..] => 1,
                [b'/', b'/', ..] if self.is_schema => rest.find(['\n', '\r']).unwrap_or(rest.len()),
                [b'/', b'*', ..] if self.is_schema => match rest[2..].find("*/") {
                    Some(length) => length + 4,
                    None => return Some(b'/'),
                },
                bytes => return bytes.first().copied(),
            };
        }
    }

    fn rest(&self) -> &'a str {
        &self.text[self.position..]
    }

    #[cold]
    fn expected(&self, what: &str) -> Fault {
        let before = &self.text[..self.position];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|&character| character != '\n').count() + 1;
        fault!("invalid JSON at line {line}, column {column}: expected {what}")
    }
}

fn without_repeats(members: Vec<Member<'_>>) -> Vec<Member<'_>> {
    let mut positions = BTreeMap::new();
    let mut kept = Vec::with_capacity(members.len());
    for member in members {
        match *positions.entry(member.0.clone()).or_insert(kept.len()) {
            position if position < kept.len() => kept[position] = member,
            _ => kept.push(member),
        }
    }
    kept
}
