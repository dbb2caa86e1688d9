//! Parses Java `.properties` files, independently of the options that they contain.

use std::io::Read;
use std::path::Path;
use std::str::Chars;

const FILE_BYTES_MAX: u64 = 16 << 20;

pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    read_at_most(path, FILE_BYTES_MAX)?.ok_or_else(|| format!("the file is larger than {FILE_BYTES_MAX} bytes"))
}

/// The content of a file, or `None` if it is larger than `bytes_max`.
pub(crate) fn read_at_most(path: &Path, bytes_max: u64) -> Result<Option<Vec<u8>>, String> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes));
    let length = read.map_err(|error| error.to_string())?;
    Ok((length as u64 <= bytes_max).then_some(bytes))
}

/// The text of a properties file with `\n` line ends. A line that is not UTF-8 is read as Latin-1, as Java does.
pub fn read_properties_text(path: &Path) -> Result<String, String> {
    let bytes = read_bytes(path)?;
    if bytes.contains(&0) {
        return Err("the file is UTF-16 or binary; save it as UTF-8".to_owned());
    }
    let decode = |line: &[u8]| {
        String::from_utf8(line.to_vec()).unwrap_or_else(|_| line.iter().copied().map(char::from).collect())
    };
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    Ok(normalize(&bytes.split_inclusive(|byte| matches!(byte, b'\r' | b'\n')).map(decode).collect::<String>()))
}

fn normalize(text: &str) -> String {
    text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n")
}

/// One entry of a properties file.
#[non_exhaustive]
pub struct Property {
    /// The line where it starts, counted from 1.
    pub line: usize,
    /// The key, unescaped.
    pub name: String,
    /// The value, unescaped.
    pub value: String,
}

/// The names and values. As in Java, the last value of a repeated name wins.
pub fn parse_options(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut options = Vec::new();
    for Property { name, value, .. } in parse_properties(text)? {
        options.retain(|(known, _)| *known != name);
        options.push((name, value));
    }
    Ok(options)
}

/// Parses Java's properties syntax. An error has the line number and quotes nothing, because any text may be part of a secret.
pub fn parse_properties(text: &str) -> Result<Vec<Property>, String> {
    let mut entries = Vec::new();
    let text = normalize(text);
    let mut lines = text.lines().zip(1..);
    while let Some((first, line)) = lines.next() {
        let mut logical = first.trim_start().to_owned();
        if logical.starts_with(['#', '!']) || logical.is_empty() {
            continue;
        }
        while logical.chars().rev().take_while(|last| *last == '\\').count() % 2 == 1 {
            logical.pop();
            logical.push_str(lines.next().map_or("", |(next, _)| next.trim_start()));
        }
        let (name, value) = split(&logical).map_err(|why| format!("line {line}: {why}"))?;
        if has_absorbed_secret(&name, &value) {
            return Err(format!(
                "line {line}: the value contains another setting, which is a secret; put that on its own line, with no backslash before it"
            ));
        }
        entries.push(Property { line, name, value });
    }
    Ok(entries)
}

/// Whether an unknown name has the form of a setting, so that a message may quote it.
#[must_use]
pub fn is_setting_name(name: &str) -> bool {
    name.contains('.') && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'))
}

/// A stray backslash or a lost line break moves a secret into a value that errors and DescribeConfigs would show.
fn has_absorbed_secret(name: &str, value: &str) -> bool {
    const SECRETS: [&str; 8] = [
        "store.password",
        "key.password",
        "sasl.password",
        "http.password",
        "jaas.config",
        "keystore.key",
        "secret.key",
        "client.secret",
    ];
    let is_assigned = |secret: &&str| value.split(secret).skip(1).any(|rest| rest.trim_start().starts_with('='));
    let is_secret = ["jaas", "password", "secret"].iter().any(|word| name.contains(word));
    !is_secret && SECRETS.iter().any(is_assigned)
}

fn split(line: &str) -> Result<(String, String), String> {
    let (mut name, mut rest) = (String::new(), line.chars());
    loop {
        let before = rest.clone();
        match rest.next() {
            None => break,
            Some('\\') => name.push(escaped(&mut rest)?),
            Some('=' | ':' | ' ' | '\t' | '\u{c}') => {
                rest = before;
                break;
            }
            Some(plain) => name.push(plain),
        }
    }
    let value = rest.as_str().trim_start_matches([' ', '\t', '\u{c}']);
    let value = value.strip_prefix(['=', ':']).unwrap_or(value).trim_start_matches([' ', '\t', '\u{c}']);
    let (mut text, mut rest) = (String::new(), value.chars());
    while let Some(next) = rest.next() {
        text.push(if next == '\\' { escaped(&mut rest)? } else { next });
    }
    Ok((name, text))
}

fn escaped(rest: &mut Chars<'_>) -> Result<char, String> {
    Ok(match rest.next() {
        Some('t') => '\t',
        Some('n') => '\n',
        Some('r') => '\r',
        Some('f') => '\u{c}',
        Some('u') => {
            let first = code_unit(rest);
            // The decoder reads a second escape only after a high surrogate.
            let second = std::iter::from_fn(|| {
                *rest = rest.as_str().strip_prefix("\\u")?.chars();
                code_unit(rest)
            });
            let decoded = first.and_then(|first| char::decode_utf16([first].into_iter().chain(second)).next()?.ok());
            let invalid = || "invalid \\u escape; double the backslash, or write the character in UTF-8".to_owned();
            decoded.ok_or_else(invalid)?
        }
        Some(other) => other,
        None => '\\',
    })
}

fn code_unit(rest: &mut Chars<'_>) -> Option<u16> {
    let digits: String = rest.take(4).collect();
    u16::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_are_parsed_as_in_java() {
        let text = "# a comment\n! another\n\nlinger.ms=5\n batch.size : 1 \\\n   000\nacks all\nempty=\nbare\n\
                    path=C:\\\\logs\\u00e9\nsasl.jaas.config=A required \\\n  user=\"x=y\";\nlinger.ms=7\n\
                    a\\ b\\=c=d=e";
        let read = parse_options(text).expect("it is right");
        let expected = [
            ("batch.size", "1 000"),
            ("acks", "all"),
            ("empty", ""),
            ("bare", ""),
            ("path", "C:\\logs\u{e9}"),
            ("sasl.jaas.config", "A required user=\"x=y\";"),
            ("linger.ms", "7"),
            ("a b=c", "d=e"),
        ];
        assert_eq!(read, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert!(parse_options("x=\\u12").expect_err("it is wrong").contains("invalid \\u escape"));
        assert_eq!(parse_options("x=\\ud83d\\ude00\\u0041\\u0042").expect("it is a surrogate pair")[0].1, "😀AB");
        for unpaired in ["x=\\ud83d", "x=\\ud83d\\u0041", "x=\\ude00"] {
            assert!(parse_options(unpaired).expect_err(unpaired).contains("invalid \\u escape"));
        }
    }
}
