//! What Vltava stores about a log directory besides Kafka's files, and the state file that holds it.
//!
//! The file is text: a version line, one line per fact, and a last line with the CRC-32C of everything before it.

use super::{CheckpointRow, Freshness, kafka_checkpoints, markers};
use log::{DiskResult, DynDisk, SegmentList, Summary};
use std::collections::BTreeMap;
use std::fmt::Write;
use types::{NodeId, Offset, PartitionIndex, Text, TopicPartition, Uuid};

pub(super) const FILE: &str = ".vltava_state";
const VERSION: &str = "version 1";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct State {
    pub header: Header,
    pub replicas: Vec<CheckpointRow>,
}

/// The part of the state that does not describe a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Header {
    /// Copies from `meta.properties`, which has no checksum.
    pub cluster_id: Text,
    pub directory_id: Uuid,
    pub node_id: Option<NodeId>,
    pub recovery: Recovery,
    /// Only in the metadata directory, like `directories`.
    pub joining: Joining,
    /// The ids of all log directories by path, to tell an unavailable or replaced directory from a removed one.
    pub directories: BTreeMap<Text, Uuid>,
}

/// How far the directory's logs are recovered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Recovery {
    /// The next start must assume a power loss.
    #[default]
    Pending,
    /// As `Pending`, and Kafka wrote the logs last.
    Takeover,
    /// While the kernel has this boot id, the page cache holds every write.
    Done(Uuid),
}

/// What the node has yet to do to become a voter of the metadata quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Joining {
    #[default]
    Settled,
    /// It has joined a cluster, and has neither become a voter nor found that enough others vote.
    Newcomer,
    /// It may have removed its former directory from the voter set, and has not added the new one.
    Replacing,
}

/// A decoded state file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StateFile {
    pub state: State,
    /// The checksum of the `log-start-offset-checkpoint` that was on disk when this file was written. The state file is written
    /// first, so a crash can leave that older checkpoint beside it.
    pub previous_start_offsets_crc: u32,
}

/// Why a state file cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unreadable {
    Damaged,
    UnknownFormat,
}

impl State {
    /// Stores the state durably, and removes the markers of an older release. Kafka's checkpoints are not written.
    pub(super) fn write(&self, disk: &DynDisk) -> DiskResult<()> {
        super::write(disk, FILE, &self.encode(kafka_checkpoints::start_offsets_crc(disk)?))?;
        markers::remove(disk)
    }

    fn encode(&self, previous_start_offsets_crc: u32) -> Vec<u8> {
        let Header { cluster_id, directory_id, node_id, recovery, joining, directories } = &self.header;
        let recovery = match recovery {
            Recovery::Pending => "pending".to_owned(),
            Recovery::Takeover => "takeover".to_owned(),
            Recovery::Done(boot_id) => boot_id.to_string(),
        };
        let mut text = format!("{VERSION}\nowner {directory_id} {}\nrecovery {recovery}\n", quote(cluster_id));
        let mut line = |line: std::fmt::Arguments<'_>| writeln!(text, "{line}").expect("a string accepts every write");
        node_id.iter().for_each(|id| line(format_args!("node {id}")));
        line(format_args!("joining {}", name(&JOINING, *joining)));
        line(format_args!("previous {previous_start_offsets_crc:08x}"));
        directories.iter().for_each(|(path, id)| line(format_args!("directory {id} {}", quote(path))));
        for row in &self.replicas {
            let CheckpointRow {
                topic, partition, log_start_offset, recovery_point, high_watermark, cleaned_to, ..
            } = row;
            line(format_args!(
                "replica {topic} {} {} {log_start_offset} {recovery_point} {high_watermark} {cleaned_to} {} {} {}",
                partition.partition,
                partition.topic,
                name(&FRESHNESS, row.freshness),
                row.summary.map_or_else(|| "-".to_owned(), |summary| summary.encode()),
                row.segments.encode(),
            ));
        }
        let checksum = checksum_line(text.as_bytes());
        (text + &checksum).into_bytes()
    }
}

impl StateFile {
    pub fn decode(bytes: &[u8]) -> Result<StateFile, Unreadable> {
        let (body, checksum) = bytes.split_at(bytes.len().saturating_sub(checksum_line(&[]).len()));
        if checksum != checksum_line(body).as_bytes() {
            return Err(Unreadable::Damaged);
        }
        let mut lines = std::str::from_utf8(body).unwrap_or_default().lines();
        let mut file = StateFile { state: State::default(), previous_start_offsets_crc: 0 };
        let is_known = lines.next() == Some(VERSION) && lines.all(|line| file.decode_line(line).is_some());
        if is_known { Ok(file) } else { Err(Unreadable::UnknownFormat) }
    }

    fn decode_line(&mut self, line: &str) -> Option<()> {
        let header = &mut self.state.header;
        match line.split_once(' ')? {
            ("owner", rest) => (header.directory_id, header.cluster_id) = id_and_text(rest)?,
            ("node", id) => header.node_id = Some(NodeId(id.parse().ok()?)),
            ("recovery", "pending") => header.recovery = Recovery::Pending,
            ("recovery", "takeover") => header.recovery = Recovery::Takeover,
            ("recovery", boot_id) => header.recovery = Recovery::Done(Uuid::parse(boot_id)?),
            ("joining", word) => header.joining = named(&JOINING, word)?,
            ("previous", crc) => self.previous_start_offsets_crc = u32::from_str_radix(crc, 16).ok()?,
            ("directory", rest) => header.directories.extend([id_and_text(rest).map(|(id, path)| (path, id))?]),
            ("replica", rest) => self.state.replicas.push(decode_row(rest)?),
            _ => return None,
        }
        Some(())
    }
}

fn decode_row(text: &str) -> Option<CheckpointRow> {
    // The segment list is the rest of the line.
    let mut words = text.splitn(10, ' ');
    let (topic, index) = (Text::from(words.next()?), PartitionIndex(words.next()?.parse().ok()?));
    let partition = TopicPartition { topic: Uuid::parse(words.next()?)?, partition: index };
    let mut offset = || words.next()?.parse().ok().map(Offset);
    let (log_start_offset, recovery_point, high_watermark, cleaned_to) = (offset()?, offset()?, offset()?, offset()?);
    Some(CheckpointRow {
        log_start_offset,
        recovery_point,
        high_watermark,
        cleaned_to,
        freshness: named(&FRESHNESS, words.next()?)?,
        summary: Summary::decode(words.next()?),
        // An earlier release ignores the list, and drops it before it changes the log.
        segments: words.next().and_then(SegmentList::decode).unwrap_or_default(),
        ..CheckpointRow::empty(0, topic, partition)
    })
}

const JOINING: [(Joining, &str); 3] =
    [(Joining::Settled, "settled"), (Joining::Newcomer, "newcomer"), (Joining::Replacing, "replacing")];
const FRESHNESS: [(Freshness, &str); 5] = [
    (Freshness::Running, "running"),
    (Freshness::Closed, "closed"),
    (Freshness::Unopened, "unopened"),
    (Freshness::Replaced, "replaced"),
    (Freshness::Rebuilt, "rebuilt"),
];

fn name<T: Copy + PartialEq>(names: &[(T, &'static str)], value: T) -> &'static str {
    names.iter().find(|(known, _)| *known == value).expect("every variant has a name").1
}

fn named<T: Copy>(names: &[(T, &str)], name: &str) -> Option<T> {
    names.iter().find(|(_, known)| *known == name).map(|(value, _)| *value)
}

/// A path may contain any character, so it is a JSON string.
fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn id_and_text(rest: &str) -> Option<(Uuid, Text)> {
    let (id, quoted) = rest.split_once(' ')?;
    Some((Uuid::parse(id)?, Text::from(serde_json::from_str::<String>(quoted).ok()?)))
}

fn checksum_line(body: &[u8]) -> String {
    format!("crc32c {:08x}\n", record::crc32c(body))
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    fn random(rng: &mut Rng) -> State {
        let pick = |rng: &mut Rng| usize::try_from(rng.below(3)).unwrap();
        let row = |rng: &mut Rng| {
            let partition = TopicPartition { topic: Uuid::random(rng), partition: PartitionIndex(7) };
            let mut offset = || Offset(i64::try_from(rng.below(1 << 62)).unwrap());
            CheckpointRow {
                log_start_offset: offset(),
                recovery_point: offset(),
                high_watermark: offset(),
                cleaned_to: offset(),
                freshness: FRESHNESS[usize::try_from(rng.below(5)).unwrap()].0,
                summary: rng.one_in(2).then(Summary::default),
                segments: SegmentList::decode(["1", "1 9,2:0,3:7", "1 0,0:0"][pick(rng)]).unwrap(),
                ..CheckpointRow::empty(0, Text::from("a.b-c"), partition)
            }
        };
        let paths = ["/data", "/with space", "/line\nreplica \"\\ č"];
        let header = Header {
            cluster_id: Text::from(paths[pick(rng)]),
            directory_id: Uuid::random(rng),
            node_id: rng.one_in(2).then_some(NodeId(7)),
            recovery: [Recovery::Pending, Recovery::Takeover, Recovery::Done(Uuid::random(rng))][pick(rng)],
            joining: JOINING[pick(rng)].0,
            directories: paths[pick(rng)..].iter().map(|path| (Text::from(*path), Uuid::random(rng))).collect(),
        };
        State { header, replicas: (0..rng.below(4)).map(|_| row(rng)).collect() }
    }

    #[test]
    fn a_state_survives_encoding_and_any_truncation_or_flipped_bit_is_detected() {
        for seed in 0..30 {
            let state = random(&mut Rng::new(seed));
            let bytes = state.encode(0xc0ffee);
            assert_eq!(StateFile::decode(&bytes), Ok(StateFile { state, previous_start_offsets_crc: 0xc0ffee }));
            for at in 0..bytes.len() {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << (seed % 8);
                assert!(
                    StateFile::decode(&flipped).is_err() && StateFile::decode(&bytes[..at]).is_err(),
                    "{seed} {at}"
                );
            }
        }
    }

    #[test]
    fn another_version_is_not_taken_for_damage() {
        let body = "version 2\n";
        let error = StateFile::decode(format!("{body}{}", checksum_line(body.as_bytes())).as_bytes()).unwrap_err();
        assert_eq!(error, Unreadable::UnknownFormat);
    }
}
