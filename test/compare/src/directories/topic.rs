//! The workload's topics: their configurations and the batches written to them.

use super::Result;
use super::client::{Client, Partition};
use super::layout::Layout;
use crate::random::Dice;
use crate::side::now_ms;
use record::{Builder, Codec, Template};
use types::{Text, Timestamp};

const DAY_MS: i64 = 86_400_000;
/// Two days. Records are about three days or about one day old, so none expires while a seed runs.
const RETENTION_MS: &str = "172800000";
/// The configurations that only some topics of a kind have.
pub const OPTIONAL_CONFIGS: [&str; 7] = [
    "segment.index.bytes",
    "compression.type",
    "message.timestamp.type",
    "preallocate",
    "segment.bytes",
    "max.message.bytes",
    "flush.messages",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    TimeRetention,
    SizeRetention,
    Compact,
    CompactDelete,
    /// Compacted, with 1 KB records in segments that roll by size.
    Bulk,
}

impl Kind {
    pub fn all(layout: &Layout) -> Vec<Kind> {
        let mut kinds = vec![Kind::Plain, Kind::Plain, Kind::TimeRetention, Kind::SizeRetention];
        if layout.compacts {
            kinds.extend([Kind::Compact, Kind::Compact, Kind::CompactDelete, Kind::Bulk]);
        }
        kinds
    }

    pub fn has_retention(self) -> bool {
        matches!(self, Kind::TimeRetention | Kind::SizeRetention | Kind::CompactDelete)
    }

    pub fn allows_delete_records(self) -> bool {
        !matches!(self, Kind::Compact | Kind::Bulk)
    }

    pub fn replicas(self, dice: &mut Dice, layout: &Layout, is_replicated: bool) -> Vec<i32> {
        let mut nodes: Vec<i32> = layout.nodes().collect();
        if dice.one_in(2) {
            nodes.reverse();
        }
        // Replicas apply retention independently, so the log start offset would depend on which one leads first.
        if self.has_retention() || !is_replicated {
            nodes.truncate(1);
        }
        nodes
    }

    fn configs(self, dice: &mut Dice, layout: &Layout) -> Vec<(&'static str, &'static str)> {
        let mut configs = match self {
            Kind::Plain => vec![("retention.ms", "-1")],
            Kind::TimeRetention => vec![("retention.ms", RETENTION_MS)],
            Kind::SizeRetention => vec![("retention.bytes", dice.pick(&["0", "1000", "4000"]))],
            Kind::Compact => vec![("cleanup.policy", "compact")],
            Kind::CompactDelete => vec![("cleanup.policy", "compact,delete"), ("retention.ms", RETENTION_MS)],
            Kind::Bulk => return vec![("cleanup.policy", "compact"), ("segment.bytes", "1048576")],
        };
        configs.push(("segment.ms", dice.pick(&["100", "60000", "200000"])));
        configs.push(("index.interval.bytes", dice.pick(&["1", "300", "4096"])));
        configs.push(("delete.retention.ms", dice.pick(&["0", "86400000"])));
        if matches!(self, Kind::Compact | Kind::CompactDelete) {
            // Small segments keep Kafka's cleaner from merging them, which leaves gaps and empty segments.
            configs.push(("internal.segment.bytes", dice.pick(&["1200", "1200", "4000"])));
        } else if dice.one_in(2) && !layout.copies_replicas() {
            // Full indexes. Kafka overflows them when it appends many batches at once, as its cleaner and fetchers do.
            configs.push(("segment.index.bytes", dice.pick(&["48", "96"])));
        }
        match dice.range(0, 7) {
            0 => configs.push(("compression.type", dice.pick(&["uncompressed", "gzip", "lz4", "zstd", "snappy"]))),
            1 => configs.push(("message.timestamp.type", "LogAppendTime")),
            2 => configs.extend([("preallocate", "true"), ("segment.bytes", "1048576")]),
            _ => {}
        }
        configs
    }
}

#[derive(Clone)]
pub struct Topic {
    pub name: Text,
    pub kind: Kind,
    pub partition_count: i32,
    /// Open transactions hold back compaction, and markers hold back retention, so only some topics have them.
    pub has_transactions: bool,
    key_count: i64,
    /// The timestamp of the next batch.
    clock_ms: i64,
    expired_batches_left: i64,
}

impl Topic {
    pub fn create(client: &mut Client, dice: &mut Dice, name: Text, kind: Kind) -> Result<Topic> {
        let partition_count = if kind == Kind::Bulk { 1 } else { dice.pick(&[1, 1, 2]) };
        let is_replicated = dice.one_in(2);
        let replicas = (0..partition_count).map(|_| kind.replicas(dice, client.layout, is_replicated)).collect();
        client.create_topic(&name, replicas, &kind.configs(dice, client.layout))?;
        Ok(Topic {
            name,
            kind,
            partition_count,
            has_transactions: dice.one_in(2),
            key_count: if kind == Kind::Bulk { 100 } else { dice.pick(&[2, 8, 40]) },
            clock_ms: now_ms() - 3 * DAY_MS,
            expired_batches_left: dice.range(1, 25),
        })
    }

    /// Its later batches have timestamps within its retention.
    pub fn end_expired_batches(&mut self) {
        self.expired_batches_left = self.expired_batches_left.min(1);
    }

    pub fn partitions(&self) -> Vec<Partition> {
        (0..self.partition_count).map(|index| Partition { topic: self.name.clone(), index }).collect()
    }

    /// A few small records with tombstones, headers and timestamps out of order.
    pub fn batch(&mut self, dice: &mut Dice, template: Template) -> Builder {
        self.expired_batches_left -= 1;
        self.clock_ms += if self.expired_batches_left == 0 { 2 * DAY_MS } else { dice.range(-10_000, 60_000) };
        let codec = if dice.one_in(2) { Codec::None } else { dice.pick(&Codec::ALL) };
        let mut batch = Builder::new(Template { codec, level: codec.default_level(), ..template });
        for _ in 0..dice.count(1, 6) {
            let key = self.key(dice);
            let value = (!dice.one_in(6)).then(|| dice.range(0, 1 << 30).to_string().repeat(dice.count(0, 12)));
            let headers: &[(&[u8], Option<&[u8]>)] = &[(b"trace", Some(b"1")), (b"flag", None)];
            let timestamp = Timestamp(self.clock_ms + dice.range(0, 3) * 500);
            let value = value.as_ref().map(String::as_bytes);
            batch.append(timestamp, Some(key.as_bytes()), value, &headers[..dice.count(0, 2)]);
        }
        batch
    }

    /// 100 records of 1 KB.
    pub fn bulk_batch(&mut self, dice: &mut Dice) -> Builder {
        let mut batch = Builder::new(Template::default());
        for _ in 0..100 {
            self.clock_ms += 1;
            let value = format!("{:010}", dice.range(0, 1 << 30)).repeat(100);
            let key = format!("key-{}", dice.range(1, self.key_count));
            batch.append(Timestamp(self.clock_ms), Some(key.as_bytes()), Some(value.as_bytes()), &[]);
        }
        batch
    }

    /// A few keys are never overwritten, so that compaction leaves records in old segments.
    fn key(&self, dice: &mut Dice) -> String {
        let key_count = if dice.one_in(20) { 1 << 30 } else { self.key_count };
        format!("key-{}", dice.range(1, key_count))
    }
}
