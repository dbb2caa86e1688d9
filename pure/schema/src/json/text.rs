//! JSON as text, which keeps the order of keys and the spelling of numbers.

use serde::de::IgnoredAny;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The characters of a user's text that a message repeats.
const EXCERPT_CHARS_MAX: usize = 200;

/// The error is a predicate, such as "is not JSON".
pub fn check(json: &str, depth_max: usize) -> Result<(), String> {
    let mut depth = 0_usize;
    for piece in pieces(json).filter(|piece| !piece.starts_with('"')) {
        for byte in piece.bytes() {
            match byte {
                b'[' | b'{' if depth == depth_max => return Err(too_deep(depth_max)),
                b'[' | b'{' => depth += 1,
                b']' | b'}' => depth = depth.saturating_sub(1),
                _ => {}
            }
        }
    }
    serde_json::from_str::<IgnoredAny>(json).map(drop).map_err(|error| format!("is not JSON: {error}"))
}

pub fn too_deep(depth_max: usize) -> String {
    format!("is nested deeper than the limit of {depth_max} levels")
}

/// Valid JSON without its white space.
pub fn compact(json: &str) -> String {
    rewrite(json, String::push_str)
}

/// Also spells each string in one way, because clients differ in what they escape.
pub fn canonical(json: &str) -> String {
    rewrite(json, |out, string| match string.contains('\\').then(|| serde_json::from_str::<String>(string)) {
        Some(Ok(string)) => out.push_str(&literal(&string)),
        Some(Err(_)) | None => out.push_str(string),
    })
}

fn rewrite(json: &str, push_string: impl Fn(&mut String, &str)) -> String {
    let mut out = String::with_capacity(json.len());
    for piece in pieces(json) {
        if piece.starts_with('"') {
            push_string(&mut out, piece);
        } else {
            out.extend(piece.split_ascii_whitespace());
        }
    }
    out
}

/// The strings, with their quotes, and the text between them.
fn pieces(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let bytes = rest.as_bytes();
        let end = if *bytes.first()? == b'"' {
            let mut at = 1;
            while at < bytes.len() && bytes[at] != b'"' {
                at += if bytes[at] == b'\\' { 2 } else { 1 };
            }
            bytes.len().min(at + 1)
        } else {
            bytes.iter().position(|&byte| byte == b'"').unwrap_or(bytes.len())
        };
        let piece;
        (piece, rest) = rest.split_at(end);
        Some(piece)
    })
}

/// Canonical JSON of limited depth, with its keys in order.
pub fn sorted(json: &str) -> String {
    if json.starts_with('{') {
        let members: BTreeMap<String, &RawValue> = serde_json::from_str(json).expect("it was parsed before");
        let members: Vec<_> =
            members.iter().map(|(key, value)| format!("{}:{}", literal(key), sorted(value.get()))).collect();
        format!("{{{}}}", members.join(","))
    } else if json.starts_with('[') && json.contains('{') {
        let items: Vec<&RawValue> = serde_json::from_str(json).expect("it was parsed before");
        format!("[{}]", items.iter().map(|item| sorted(item.get())).collect::<Vec<_>>().join(","))
    } else {
        json.to_owned()
    }
}

fn literal(string: &str) -> String {
    serde_json::Value::from(string).to_string()
}

/// A user's text for a message: short, and on one line.
pub fn quoted(text: &str) -> String {
    literal(&excerpt(text))
}

pub fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

/// A key as a step of a JSON Pointer in a message.
pub fn step(key: &str) -> String {
    excerpt(key).replace('~', "~0").replace('/', "~1").replace(char::is_control, "\u{fffd}")
}

/// A JSON Pointer for a message. A long one loses its middle.
pub fn pointer(steps: &[String]) -> String {
    let whole: String = steps.iter().flat_map(|step| ["/", step]).collect();
    match whole.char_indices().nth_back(EXCERPT_CHARS_MAX) {
        Some((start, _)) if whole[..start].chars().count() > EXCERPT_CHARS_MAX => {
            format!("#{}{}", excerpt(&whole), &whole[start..])
        }
        Some(_) | None => format!("#{whole}"),
    }
}
