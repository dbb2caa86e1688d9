//! Kafka's `LineMessageReader`: how the console producer turns a line into headers, key and value.

use regex_lite::Regex;
use terminal::error::CliError;
use terminal::kafka::arguments::{Properties, regex, take_flag, warn_unused};
use vltava_client::{Bytes, ProducerRecord, Text};

pub struct LineReader {
    pub topic: Text,
    /// Set if lines have a key.
    key_separator: Option<String>,
    /// Set if lines have headers.
    headers_delimiter: Option<String>,
    headers_separator: Regex,
    header_key_separator: String,
    null_marker: Option<String>,
    ignores_errors: bool,
}

impl LineReader {
    pub fn new(mut properties: Properties) -> Result<LineReader, CliError> {
        let [has_key, has_headers, ignores_errors] =
            ["parse.key", "parse.headers", "ignore.error"].map(|name| take_flag(&mut properties, name) == Some(true));
        let defaults = [
            ("key.separator", "\t"),
            ("headers.delimiter", "\t"),
            ("headers.separator", ","),
            ("headers.key.separator", ":"),
        ];
        let separators = defaults.map(|(name, default)| properties.remove(name).unwrap_or(default.to_owned()));
        let null_marker = properties.remove("null.marker");
        if null_marker.as_ref().is_some_and(|marker| separators.contains(marker)) {
            return Err(CliError::usage("null.marker must differ from every separator"));
        }
        let [key, delimiter, between, header_key] = separators;
        if delimiter == between || delimiter == header_key || between == header_key {
            return Err(CliError::usage(
                "headers.delimiter, headers.separator and headers.key.separator must all differ",
            ));
        }
        let topic = Text::from(properties.remove("topic").unwrap_or_default());
        warn_unused(&properties);
        Ok(LineReader {
            topic,
            key_separator: has_key.then_some(key),
            headers_delimiter: has_headers.then_some(delimiter),
            headers_separator: regex(&between)?,
            header_key_separator: header_key,
            null_marker,
            ignores_errors,
        })
    }

    pub fn record(&self, mut line: Bytes) -> Result<ProducerRecord, String> {
        let headers = self.take_field(&mut line, self.headers_delimiter.as_deref(), "headers delimiter")?;
        let key = self.take_field(&mut line, self.key_separator.as_deref(), "key separator")?;
        let headers = headers.map_or(Ok(Vec::new()), |headers| self.headers(&String::from_utf8_lossy(&headers)))?;
        Ok(ProducerRecord { topic: self.topic.clone(), key, value: self.nullable(line), headers, ..Default::default() })
    }

    fn nullable(&self, field: Bytes) -> Option<Bytes> {
        Some(field).filter(|field| self.null_marker.as_ref().is_none_or(|marker| field != marker))
    }

    fn take_field(&self, line: &mut Bytes, separator: Option<&str>, called: &str) -> Result<Option<Bytes>, String> {
        let Some(separator) = separator else { return Ok(None) };
        match memchr::memmem::find(line, separator.as_bytes()) {
            Some(at) => Ok(self.nullable(line.split_to(at + separator.len()).slice(..at))),
            None if self.ignores_errors => Ok(None),
            None => Err(format!("no {called} {separator:?} found (ignore.error=true accepts such lines)")),
        }
    }

    fn headers(&self, text: &str) -> Result<Vec<(Text, Option<Bytes>)>, String> {
        let mut pairs: Vec<&str> = self.headers_separator.split(text).collect();
        // As Java's `split`.
        while !text.is_empty() && pairs.last() == Some(&"") {
            pairs.pop();
        }
        let header = |pair: &str| match pair.split_once(&self.header_key_separator) {
            Some((key, _)) if self.null_marker.as_deref() == Some(key) => Err("a header key cannot be null".to_owned()),
            Some((key, value)) => Ok((Text::from(key), self.nullable(value.to_owned().into()))),
            None if self.ignores_errors => Ok((Text::from(pair), None)),
            None => Err(format!("no header key separator found in {pair:?}")),
        };
        pairs.into_iter().map(header).collect()
    }
}

/// Splits input into lines that end with LF, CR or CRLF, wherever its chunks end.
#[derive(Default)]
pub struct Lines {
    pub partial: Vec<u8>,
    after_cr: bool,
}

impl Lines {
    /// The lines that this chunk completes. An empty chunk is the end of the input.
    pub fn push(&mut self, mut chunk: Bytes) -> Vec<Bytes> {
        if chunk.is_empty() && !self.partial.is_empty() {
            return vec![std::mem::take(&mut self.partial).into()];
        }
        let mut lines = Vec::new();
        while let Some(at) = memchr::memchr2(b'\n', b'\r', &chunk) {
            let is_cr = chunk[at] == b'\r';
            let line = chunk.split_to(at + 1).slice(..at);
            if !self.partial.is_empty() {
                self.partial.extend_from_slice(&line);
                lines.push(std::mem::take(&mut self.partial).into());
            } else if is_cr || at > 0 || !self.after_cr {
                lines.push(line);
            }
            self.after_cr = is_cr;
        }
        self.partial.extend_from_slice(&chunk);
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_input_gives_the_same_lines_in_chunks_of_any_size() {
        for number in 0..3_usize.pow(7) {
            let text: String = (0..7).map(|digit| ['a', '\r', '\n'][number / 3_usize.pow(digit) % 3]).collect();
            let plain = text.replace("\r\n", "\n").replace('\r', "\n");
            for size in 1..=7 {
                let mut lines = Lines::default();
                let chunks = text.as_bytes().chunks(size).map(Bytes::copy_from_slice).chain([Bytes::new()]);
                let found: Vec<Bytes> = chunks.flat_map(|chunk| lines.push(chunk)).collect();
                assert_eq!(found, plain.lines().collect::<Vec<_>>(), "{text:?} in chunks of {size}");
            }
        }
    }
}
