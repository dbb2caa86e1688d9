//! Makes untrusted text safe to print. Shared with Vltava's broker and tools; not part of this crate's stable API.

/// Escapes, in JSON's notation, the characters with which a client could forge a line or control a terminal.
#[must_use]
pub fn escape_controls(text: &str, except: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        // Line separators and bidirectional overrides.
        let changes_layout = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match character {
            _ if !(character.is_control() || changes_layout) || except.contains(&character) => escaped.push(character),
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            _ => escaped.push_str(&format!("\\u{:04x}", u32::from(character))),
        }
    }
    escaped
}

/// The first `chars_max` characters, followed by `ellipsis` if there are more.
#[must_use]
pub fn shortened(text: &str, chars_max: usize, ellipsis: &str) -> String {
    text.char_indices().nth(chars_max).map_or_else(|| text.to_owned(), |(end, _)| format!("{}{ellipsis}", &text[..end]))
}
