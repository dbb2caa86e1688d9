//! The message formatters and deserializers that ship with Kafka, for the console consumer.
//!
//! Unlike in Kafka, `print.epoch` prints the leader epoch, null fields bypass the deserializer, and strings must be
//! UTF-8.

use super::coordinator_records::{self, RecordType};
use terminal::error::CliError;
use terminal::kafka::arguments::{Properties, take_flag, warn_unused};
use terminal::kafka::output::java_float;
use vltava_client::{Bytes, ConsumedRecord, PartitionIndex, TimestampType};

pub enum Formatter {
    Default(Layout),
    NoOp,
    Coordinator(&'static [RecordType]),
}

impl Formatter {
    /// Classes are known by their names in Kafka 4 and in Kafka 3.
    pub fn new(class: Option<&str>, properties: Properties) -> Result<Formatter, CliError> {
        let Some(class) = class else { return Layout::new(properties).map(Formatter::Default) };
        let is_kafkas = class.starts_with("org.apache.kafka.tools.consumer.") || class.starts_with("kafka.tools.");
        let formatter = match class.rsplit('.').next().filter(|_| is_kafkas) {
            Some("DefaultMessageFormatter" | "LoggingMessageFormatter") => return Formatter::new(None, properties),
            Some("NoOpMessageFormatter") => Formatter::NoOp,
            Some("OffsetsMessageFormatter") => Formatter::Coordinator(coordinator_records::OFFSETS),
            Some("GroupMetadataMessageFormatter") => Formatter::Coordinator(coordinator_records::GROUPS),
            Some("TransactionLogMessageFormatter") => Formatter::Coordinator(coordinator_records::TRANSACTIONS),
            _ => {
                return Err(CliError::usage(format!(
                    "cannot load the Java class {class}. Built in are org.apache.kafka.tools.consumer.\
                     {{Default,Logging,NoOp,Offsets,GroupMetadata,TransactionLog}}MessageFormatter; for another, use \
                     Kafka's own kafka-console-consumer"
                )));
            }
        };
        warn_unused(&properties);
        Ok(formatter)
    }

    /// Only share consumers have a delivery count.
    pub fn write(
        &self,
        partition: PartitionIndex,
        record: &ConsumedRecord,
        delivery_count: Option<u16>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        match (self, &record.key) {
            (Formatter::Default(layout), _) => layout.write(partition, record, delivery_count, out)?,
            (Formatter::Coordinator(types), Some(key)) => {
                let json = coordinator_records::to_json(types, key, record.value.as_deref());
                out.extend(json.ok_or("it is not a valid record of this formatter's topic")?.bytes());
            }
            (Formatter::NoOp | Formatter::Coordinator(_), _) => {}
        }
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Column {
    Timestamp,
    Partition,
    Offset,
    Delivery,
    Epoch,
    Headers,
    Key,
    Value,
}

const COLUMNS: [(&str, Column); 8] = [
    ("print.timestamp", Column::Timestamp),
    ("print.partition", Column::Partition),
    ("print.offset", Column::Offset),
    ("print.delivery", Column::Delivery),
    ("print.epoch", Column::Epoch),
    ("print.headers", Column::Headers),
    ("print.key", Column::Key),
    ("print.value", Column::Value),
];

/// `None` if the bytes are not of its type.
type Deserializer = fn(&[u8]) -> Option<String>;

pub struct Layout {
    columns: Vec<Column>,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key: Option<Deserializer>,
    value: Option<Deserializer>,
    header: Option<Deserializer>,
}

impl Layout {
    fn new(mut properties: Properties) -> Result<Layout, CliError> {
        let mut columns = COLUMNS.to_vec();
        columns.retain(|(name, column)| take_flag(&mut properties, name).unwrap_or(*column == Column::Value));
        let mut text = |name: &str, default: &str| properties.remove(name).unwrap_or(default.to_owned());
        let layout = Layout {
            columns: columns.into_iter().map(|(_, column)| column).collect(),
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            key: deserializer(&text("key.deserializer", ""))?,
            value: deserializer(&text("value.deserializer", ""))?,
            header: deserializer(&text("headers.deserializer", ""))?,
        };
        let is_utf8 = |charset: &str| charset.replace('-', "").eq_ignore_ascii_case("utf8");
        if let Some((name, _)) = properties.iter().find(|(name, value)| name.ends_with(".encoding") && !is_utf8(value))
        {
            return Err(CliError::usage(format!(
                "{name}: only UTF-8 is supported; print the bytes and convert them with iconv"
            )));
        }
        properties.retain(|name, _| !name.ends_with(".encoding"));
        warn_unused(&properties);
        Ok(layout)
    }

    fn write(
        &self,
        partition: PartitionIndex,
        record: &ConsumedRecord,
        delivery_count: Option<u16>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        for (count, column) in (1..).zip(&self.columns) {
            match column {
                Column::Timestamp => {
                    let kind = if record.timestamp_type == TimestampType::CreateTime { "Create" } else { "LogAppend" };
                    out.extend(format!("{kind}Time:{}", record.timestamp.0).bytes());
                }
                Column::Partition => out.extend(format!("Partition:{partition}").bytes()),
                Column::Offset => out.extend(format!("Offset:{}", record.offset).bytes()),
                Column::Delivery => match delivery_count {
                    Some(count) => out.extend(format!("Delivery:{count}").bytes()),
                    None => out.extend(b"Delivery:NOT_PRESENT"),
                },
                Column::Epoch if record.leader_epoch.0 < 0 => out.extend(b"Epoch:NOT_PRESENT"),
                Column::Epoch => out.extend(format!("Epoch:{}", record.leader_epoch).bytes()),
                Column::Headers if record.headers.is_empty() => out.extend(b"NO_HEADERS"),
                Column::Headers => {
                    for (at, (key, value)) in record.headers.iter().enumerate() {
                        out.extend(format!("{}{key}:", if at > 0 { &self.headers_separator } else { "" }).bytes());
                        self.write_field(self.header, value.as_ref(), out)?;
                    }
                }
                Column::Key => self.write_field(self.key, record.key.as_ref(), out)?,
                Column::Value => self.write_field(self.value, record.value.as_ref(), out)?,
            }
            out.extend(if count < self.columns.len() { &self.key_separator } else { &self.line_separator }.as_bytes());
        }
        Ok(())
    }

    fn write_field(
        &self,
        deserializer: Option<Deserializer>,
        field: Option<&Bytes>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        match (field, deserializer) {
            (None, _) => out.extend(self.null_literal.as_bytes()),
            (Some(bytes), None) => out.extend_from_slice(bytes),
            (Some(bytes), Some(read)) => {
                let text =
                    read(bytes).ok_or_else(|| format!("the deserializer cannot read its {} bytes", bytes.len()))?;
                out.extend(text.as_bytes());
            }
        }
        Ok(())
    }
}

fn deserializer(class: &str) -> Result<Option<Deserializer>, CliError> {
    let name =
        class.strip_prefix("org.apache.kafka.common.serialization.").and_then(|name| name.strip_suffix("Deserializer"));
    let read: Deserializer = match name {
        _ if class.is_empty() => return Ok(None),
        Some("ByteArray" | "ByteBuffer") => return Ok(None),
        Some("String") => |bytes| Some(String::from_utf8_lossy(bytes).into_owned()),
        Some("Short") => |bytes| Some(i16::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Integer") => |bytes| Some(i32::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Long") => |bytes| Some(i64::from_be_bytes(bytes.try_into().ok()?).to_string()),
        Some("Float") => |bytes| Some(java_float(f32::from_be_bytes(bytes.try_into().ok()?))),
        Some("Double") => |bytes| Some(java_float(f64::from_be_bytes(bytes.try_into().ok()?))),
        Some("Boolean") => |bytes| matches!(bytes, [0 | 1]).then(|| (bytes == [1]).to_string()),
        Some("UUID") => uuid,
        Some("Bytes") => |bytes| Some(bytes.iter().map(printable).collect()),
        _ => {
            return Err(CliError::usage(format!(
                "cannot load the Java class {class}. Built in are org.apache.kafka.common.serialization.\
                 {{String,Short,Integer,Long,Float,Double,Boolean,UUID,Bytes,ByteArray,ByteBuffer}}Deserializer"
            )));
        }
    };
    Ok(Some(read))
}

fn uuid(bytes: &[u8]) -> Option<String> {
    let text = std::str::from_utf8(bytes).ok()?;
    let is_hex = bytes.iter().all(|byte| byte.is_ascii_hexdigit() || *byte == b'-');
    (is_hex && text.split('-').map(str::len).eq([8, 4, 4, 4, 12])).then(|| text.to_lowercase())
}

fn printable(byte: &u8) -> String {
    if matches!(byte, b' '..=b'~') && *byte != b'\\' { char::from(*byte).to_string() } else { format!("\\x{byte:02X}") }
}
