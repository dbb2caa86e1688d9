//! Parses and applies the output templates of `consume --format`.

use std::io::Write;
use vltava_client::{Bytes, ConsumedRecord, TopicPartition};

/// The valid placeholders, for error messages.
const HELP: &str = "%k %v %K %S %h %H %t %p %o %T %% or \\n \\r \\t \\0 \\xHH \\\\; see `vltava consume --help`";

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(Vec<u8>),
    Key,
    Value,
    KeySize,
    ValueSize,
    /// A big-endian 32-bit integer, as kcat prints it.
    ValueSizeBinary,
    Headers,
    /// As kafka-console-consumer prints them.
    ConsoleHeaders,
    Topic,
    Partition,
    Offset,
    Timestamp,
    DeliveryCount,
}

/// A template such as `%p %o %k=%v`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    parts: Vec<Part>,
    null: Vec<u8>,
}

impl Template {
    pub fn parse(text: &str) -> Result<Template, String> {
        let (mut parts, mut plain) = (Vec::new(), Vec::new());
        let mut letters = text.chars();
        while let Some(letter) = letters.next() {
            if !matches!(letter, '%' | '\\') {
                plain.extend(letter.encode_utf8(&mut [0; 4]).bytes());
                continue;
            }
            let named = letters.next();
            let part = match (letter, named) {
                ('%', Some('k')) => Part::Key,
                ('%', Some('v' | 's')) => Part::Value,
                ('%', Some('K')) => Part::KeySize,
                ('%', Some('S')) => Part::ValueSize,
                ('%', Some('R')) => Part::ValueSizeBinary,
                ('%', Some('h')) => Part::Headers,
                ('%', Some('H')) => Part::ConsoleHeaders,
                ('%', Some('t')) => Part::Topic,
                ('%', Some('p')) => Part::Partition,
                ('%', Some('o')) => Part::Offset,
                ('%', Some('T')) => Part::Timestamp,
                ('%', Some('d')) => Part::DeliveryCount,
                ('%', Some('%')) => Part::Text(b"%".to_vec()),
                ('\\', Some('n')) => Part::Text(b"\n".to_vec()),
                ('\\', Some('r')) => Part::Text(b"\r".to_vec()),
                ('\\', Some('t')) => Part::Text(b"\t".to_vec()),
                ('\\', Some('0')) => Part::Text(b"\0".to_vec()),
                ('\\', Some('\\')) => Part::Text(b"\\".to_vec()),
                ('\\', Some('x')) => {
                    let digits: String = letters.by_ref().take(2).collect();
                    let byte = u8::from_str_radix(&digits, 16)
                        .map_err(|_| format!("invalid escape \\x{digits}: expected two hexadecimal digits"))?;
                    Part::Text(vec![byte])
                }
                (sign, other) => {
                    let other = other.map_or(String::new(), String::from);
                    return Err(format!("unknown placeholder {sign}{other}: expected one of {HELP}"));
                }
            };
            if let Part::Text(text) = part {
                plain.extend(text);
            } else {
                parts.extend([Part::Text(std::mem::take(&mut plain)), part]);
            }
        }
        parts.push(Part::Text(plain));
        parts.retain(|part| *part != Part::Text(Vec::new()));
        Ok(Template { parts, null: Vec::new() })
    }

    /// Ends each record with `end`, unless the template already does.
    pub fn ended(mut self, end: &[u8]) -> Template {
        if !matches!(self.parts.last(), Some(Part::Text(text)) if text.ends_with(end)) {
            self.parts.push(Part::Text(end.to_vec()));
        }
        self
    }

    /// Prints this for a key or value that is null.
    pub fn with_null(self, null: &[u8]) -> Template {
        Template { null: null.to_vec(), ..self }
    }

    pub fn has_delivery_count(&self) -> bool {
        self.parts.contains(&Part::DeliveryCount)
    }

    pub fn print(&self, partition: &TopicPartition, record: &ConsumedRecord, out: &mut Vec<u8>) {
        self.print_delivery(partition, record, 1, out);
    }

    /// Prints a record of a share group.
    pub fn print_delivery(
        &self,
        (topic, partition): &TopicPartition,
        record: &ConsumedRecord,
        delivery_count: u16,
        out: &mut Vec<u8>,
    ) {
        let size =
            |part: &Option<Bytes>| part.as_ref().map_or(-1, |bytes| i32::try_from(bytes.len()).unwrap_or(i32::MAX));
        for part in &self.parts {
            // Writing to a vector cannot fail.
            let _ = match part {
                Part::Text(text) => out.write_all(text),
                Part::Key => out.write_all(record.key.as_deref().unwrap_or(&self.null)),
                Part::Value => out.write_all(record.value.as_deref().unwrap_or(&self.null)),
                Part::KeySize => write!(out, "{}", size(&record.key)),
                Part::ValueSize => write!(out, "{}", size(&record.value)),
                Part::ValueSizeBinary => out.write_all(&size(&record.value).to_be_bytes()),
                Part::Headers => out.write_all(headers(record, "=").as_bytes()),
                Part::ConsoleHeaders if record.headers.is_empty() => out.write_all(b"NO_HEADERS"),
                Part::ConsoleHeaders => out.write_all(headers(record, ":").as_bytes()),
                Part::Topic => out.write_all(topic.as_str().as_bytes()),
                Part::Partition => write!(out, "{partition}"),
                Part::Offset => write!(out, "{}", record.offset),
                Part::Timestamp => write!(out, "{}", record.timestamp),
                Part::DeliveryCount => write!(out, "{delivery_count}"),
            };
        }
    }
}

fn headers(record: &ConsumedRecord, is: &str) -> String {
    let header = |(name, value): &(vltava_client::Text, Option<Bytes>)| match value {
        Some(value) => format!("{name}{is}{}", String::from_utf8_lossy(value)),
        None => name.to_string(),
    };
    record.headers.iter().map(header).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use vltava_client::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TimestampType};

    pub fn record(value: &'static [u8]) -> ConsumedRecord {
        let headers = vec![("a".into(), Some("b".into())), ("c".into(), None)];
        let (key, value) = (None, Some(Bytes::from_static(value)));
        let (timestamp_type, leader_epoch) = (TimestampType::CreateTime, LeaderEpoch(0));
        ConsumedRecord { offset: Offset(7), timestamp: Timestamp(9), timestamp_type, leader_epoch, key, value, headers }
    }

    fn print(template: &str) -> Result<String, String> {
        let mut out = Vec::new();
        Template::parse(template)?.ended(b"\n").print(&("t".into(), PartitionIndex(1)), &record(b"Labe"), &mut out);
        Ok(String::from_utf8(out).expect("all of it is text"))
    }

    #[test]
    fn placeholders_are_expanded() {
        assert_eq!(print("%t/%p@%o %T [%k]\\t%v %h 100%%"), Ok("t/1@7 9 []\tLabe a=b,c 100%\n".to_owned()));
        assert_eq!(print("%K %S %s\\x21\\n"), Ok("-1 4 Labe!\n".to_owned()));
        assert_eq!(print(""), Ok("\n".to_owned()));
        for bad in ["%x", "%", "\\q", "\\"] {
            assert!(print(bad).is_err(), "{bad}");
        }
    }
}
