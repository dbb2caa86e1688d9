//! Files of options as Java writes them: `.properties`. Must never know which options there are.

use std::io::Read;
use std::path::Path;
use std::str::Chars;

const FILE_BYTES_MAX: u64 = 16 << 20;

pub(super) fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let length = read.map_err(|error| error.to_string())?;
    if length as u64 > FILE_BYTES_MAX { Err(format!("it is larger than {FILE_BYTES_MAX} bytes")) } else { Ok(bytes) }
}

/// The text of a properties file with `\n` line ends. A line that is not UTF-8 is read as Latin-1, as Java does.
pub fn read(path: &Path) -> Result<String, String> {
    let bytes = read_bytes(path)?;
    if bytes.contains(&0) {
        return Err("it is UTF-16 or binary; save it as UTF-8".to_owned());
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

/// Reads `name=value` lines (`:` and blanks part them as well) with Java's comments, continued lines and escapes. A name
/// that comes twice has its last value, as in Java.
pub fn parse(text: &str) -> Result<Vec<(String, String)>, String> {
    let mut options = Vec::new();
    let text = normalize(text);
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let mut logical = line.trim_start().to_owned();
        if logical.starts_with(['#', '!']) || logical.is_empty() {
            continue;
        }
        while logical.chars().rev().take_while(|last| *last == '\\').count() % 2 == 1 {
            logical.pop();
            logical.push_str(lines.next().unwrap_or_default().trim_start());
        }
        let (name, value) = split(&logical)?;
        options.retain(|(known, _)| *known != name);
        options.push((name, value));
    }
    Ok(options)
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
        text.push(if next == '\\' { escaped(&mut rest).map_err(|why| format!("{name}: {why}"))? } else { next });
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
            let digits: String = rest.by_ref().take(4).collect();
            let number = u32::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 4);
            let wrong =
                || "a \\u escape names no character; double the backslash, or write the character in UTF-8".to_owned();
            number.and_then(char::from_u32).ok_or_else(wrong)?
        }
        Some(other) => other,
        None => '\\',
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_as_java_reads_them() {
        let text = "# a comment\n! another\n\nlinger.ms=5\n batch.size : 1 \\\n   000\nacks all\nempty=\nbare\n\
                    path=C:\\\\logs\\u00e9\nsasl.jaas.config=A required \\\n  user=\"x=y\";\nlinger.ms=7\n\
                    a\\ b\\=c=d=e";
        let read = parse(text).expect("it is right");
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
        assert!(parse("x=\\u12").expect_err("it is wrong").contains("no character"));
        assert!(parse("x=\\ud83d\\ude00").expect_err("it is wrong").contains("no character"));
    }
}
