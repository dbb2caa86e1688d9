//! Paths and data formats of the log, snapshot and controller znodes.

use bytes::Bytes;
use quorum::{Endpoint, LeaderView, SnapshotId, Voter};
use serde_json::{Value, json};
use types::codec::{DecodeError, Reader, Writer};
use types::{LeaderEpoch, NodeId, Offset, Uuid};

pub const LOG: &str = "/vltava/log";
pub const SNAPSHOTS: &str = "/vltava/snapshots";
pub(crate) const POINTER: &str = "/vltava/snapshot";
pub(crate) const CONTROLLER: &str = "/controller";
pub const EPOCH: &str = "/controller_epoch";
/// The epoch of the last Vltava controller. If it is below `EPOCH`, Kafka has run since.
pub const MARK: &str = "/vltava/epoch";
pub(crate) const BROKERS: &str = "/brokers/ids";
/// The znodes that must exist before a broker starts, with their initial data.
pub const REQUIRED_ZNODES: [(&str, &str); 18] = [
    ("/brokers", ""),
    (BROKERS, ""),
    ("/brokers/topics", ""),
    ("/brokers/seqid", ""),
    ("/config", ""),
    ("/config/topics", ""),
    ("/config/brokers", ""),
    ("/config/clients", ""),
    ("/config/users", ""),
    ("/config/changes", ""),
    ("/admin", ""),
    ("/admin/delete_topics", ""),
    (EPOCH, "0"),
    ("/vltava", ""),
    (LOG, ""),
    (SNAPSHOTS, ""),
    (POINTER, ""),
    (MARK, "0"),
];

const FORMAT: i8 = 0;
/// The format of the end marker.
const END_FORMAT: i8 = 1;
/// The maximum data size of a znode. ZooKeeper closes the connection of a client that sends more than a megabyte.
pub const NODE_BYTES_MAX: usize = 400 << 10;
/// The path and data of a znode in Kafka's layout, which cannot be split: the default `jute.maxbuffer` less the rest of a request.
pub const ZNODE_BYTES_MAX: usize = (1 << 20) - 2048;
const OFFSETS_PER_TAKEOVER: i64 = 1_000_000_000;
/// The bytes before the records.
const HEAD_BYTES: usize = 9;

/// The znode of the batch that starts at `base`.
pub(crate) fn batch_path(base: Offset) -> String {
    format!("{LOG}/{:020}", base.0)
}

/// A part of a batch that is too large for one znode.
pub(crate) fn batch_part_path(base: Offset, epoch: LeaderEpoch, part: usize) -> String {
    format!("{LOG}/{:020}-{epoch}-{part}", base.0)
}

pub(crate) fn snapshot_part_path(id: SnapshotId, part: usize) -> String {
    format!("{SNAPSHOTS}/{:020}-{}-{part}", id.end_offset.0, id.epoch)
}

pub(crate) fn broker_path(node: NodeId) -> String {
    format!("{BROKERS}/{node}")
}

/// Whether a child of `LOG` is a batch, rather than a part of one.
pub(crate) fn is_batch(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_digit())
}

/// The epoch of a batch or end marker.
pub(crate) fn epoch_of_batch(data: &[u8]) -> Option<LeaderEpoch> {
    Some(LeaderEpoch(i32::from_be_bytes(*data.get(1..)?.first_chunk()?)))
}

/// The offset at the start of the name of a child of `LOG` or `SNAPSHOTS`.
pub(crate) fn offset_of(name: &str) -> Option<Offset> {
    name.split('-').next()?.parse().ok().map(Offset)
}

/// A batch as stored in its znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Batch {
    pub epoch: LeaderEpoch,
    /// The number of further znodes that hold its records; 0 if they are inline.
    pub parts: usize,
    pub records: Vec<Bytes>,
}

impl Batch {
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.i8(FORMAT);
        writer.i32(self.epoch.0);
        writer.i32(i32::try_from(self.parts).expect("few"));
        write_records(&mut writer, &self.records);
        writer.buffer.freeze()
    }

    /// The data of its znode, which omits records that are stored in parts.
    pub fn znode(&self) -> Bytes {
        if self.parts > 0 { Batch { records: Vec::new(), ..*self }.encode() } else { self.encode() }
    }

    pub fn decode(data: Bytes) -> Result<Batch, DecodeError> {
        let mut reader = Reader::new(data);
        expect_format(&mut reader, FORMAT)?;
        let (epoch, parts) = (LeaderEpoch(reader.i32()?), length(&mut reader)?);
        Ok(Batch { epoch, parts, records: read_records(&mut reader)? })
    }
}

fn expect_format(reader: &mut Reader, expected: i8) -> Result<(), DecodeError> {
    match reader.i8()? {
        format if format == expected => Ok(()),
        format => Err(DecodeError::UnknownVersion { version: format.into() }),
    }
}

/// The end marker, which takes the place of the next batch after a migration to KRaft and lists the initial voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct End {
    pub epoch: LeaderEpoch,
    pub voters: Vec<Voter>,
}

impl End {
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.i8(END_FORMAT);
        writer.i32(self.epoch.0);
        writer.length(true, Some(self.voters.len()));
        for Voter { id, directory, endpoint } in &self.voters {
            writer.i32(id.0);
            writer.uuid(*directory);
            writer.put_text(true, Some(&endpoint.host));
            writer.u16(endpoint.port);
        }
        writer.buffer.freeze()
    }

    /// `None` if the znode is a batch.
    pub fn decode(data: &Bytes) -> Option<Result<End, DecodeError>> {
        (data.first() == Some(&END_FORMAT.to_be_bytes()[0])).then(|| {
            let mut reader = Reader::new(data.clone());
            expect_format(&mut reader, END_FORMAT)?;
            let epoch = LeaderEpoch(reader.i32()?);
            let voters = reader.list(true, |reader| {
                let (id, directory) = (NodeId(reader.i32()?), reader.uuid()?);
                Ok(Voter { id, directory, endpoint: Endpoint { host: reader.text(true)?, port: reader.u16()? } })
            })?;
            Ok(End { epoch, voters })
        })
    }
}

/// Adds a broker's KRaft voter identity to the registration that Kafka's tools read.
pub(crate) fn register(registration: &[u8], as_voter: &Voter) -> Bytes {
    let Voter { directory, endpoint, .. } = as_voter;
    let mut value: Value = serde_json::from_slice(registration).unwrap_or_else(|_| json!({}));
    value["voter"] =
        json!({ "directory": directory.to_string(), "host": endpoint.host.as_str(), "port": endpoint.port });
    Bytes::from(value.to_string())
}

/// The KRaft voter identity in a broker's registration, if it has one.
pub(crate) fn voter(id: NodeId, registration: &[u8]) -> Option<Voter> {
    let value: Value = serde_json::from_slice(registration).ok()?;
    let known = value.get("voter")?;
    let text = |name: &str| known.get(name)?.as_str();
    let endpoint = Endpoint { host: text("host")?.into(), port: u16::try_from(known.get("port")?.as_u64()?).ok()? };
    Some(Voter { id, directory: Uuid::parse(text("directory")?)?, endpoint })
}

pub(crate) fn write_records(writer: &mut Writer, records: &[Bytes]) {
    records.iter().for_each(|record| writer.bytes(false, record));
}

pub(crate) fn read_records(reader: &mut Reader) -> Result<Vec<Bytes>, DecodeError> {
    let mut records = Vec::new();
    while reader.remaining() > 0 {
        let length = length(reader)?;
        records.push(reader.take(length)?);
    }
    Ok(records)
}

fn length(reader: &mut Reader) -> Result<usize, DecodeError> {
    let (at, length) = (reader.position(), reader.i32()?);
    usize::try_from(length).map_err(|_| DecodeError::BadLength { at, length: length.into() })
}

/// Encodes the records and splits the bytes into parts.
pub(crate) fn in_parts(records: &[Bytes], part_bytes: usize) -> Vec<Bytes> {
    let mut writer = Writer::default();
    write_records(&mut writer, records);
    let all = writer.buffer.freeze();
    all.chunks(part_bytes).map(|part| all.slice_ref(part)).collect()
}

pub(crate) fn from_parts(parts: &[Bytes]) -> Result<Vec<Bytes>, DecodeError> {
    read_records(&mut Reader::new(Bytes::from(parts.concat())))
}

/// The encoded size of a batch of these records.
pub(crate) fn encoded_bytes(records: &[Bytes]) -> usize {
    HEAD_BYTES + records.iter().map(|record| 4 + record.len()).sum::<usize>()
}

/// The newest snapshot, and the end offset of the previous one, from which the log is still retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pointer {
    pub id: SnapshotId,
    pub parts: usize,
    pub before: Offset,
}

impl Pointer {
    pub fn encode(&self) -> Bytes {
        let Pointer { id, parts, before } = self;
        Bytes::from(format!("{} {} {parts} {before}", id.end_offset, id.epoch))
    }

    /// `None` if there is no snapshot yet.
    pub fn decode(data: &[u8]) -> Option<Pointer> {
        let mut words = std::str::from_utf8(data).ok()?.split(' ');
        let id = SnapshotId {
            end_offset: Offset(words.next()?.parse().ok()?),
            epoch: LeaderEpoch(words.next()?.parse().ok()?),
        };
        Some(Pointer { id, parts: words.next()?.parse().ok()?, before: Offset(words.next()?.parse().ok()?) })
    }
}

/// The znodes of a log that starts with this state. The last one, the pointer, exists already, and setting it commits
/// the log.
#[must_use]
pub fn begin_with(records: &[Bytes]) -> Vec<(String, Bytes)> {
    begin_after(0, records)
}

/// As `begin_with`, for a cluster whose last controller had this epoch. Each takeover begins in a higher range of offsets, so
/// that brokers with a local copy of an earlier log do not take the new one for a restored backup.
#[must_use]
pub fn begin_after(controller_epoch: i64, records: &[Bytes]) -> Vec<(String, Bytes)> {
    let start = Offset(controller_epoch.saturating_mul(OFFSETS_PER_TAKEOVER));
    let id = SnapshotId { end_offset: after(start, records.len()), epoch: LeaderEpoch(0) };
    let (mut nodes, pointer) = snapshot_nodes(id, Offset::ZERO, records);
    nodes.push((POINTER.to_owned(), pointer));
    nodes
}

/// The parts of a snapshot by their paths, and the data of its pointer.
pub(crate) fn snapshot_nodes(id: SnapshotId, before: Offset, records: &[Bytes]) -> (Vec<(String, Bytes)>, Bytes) {
    let parts = in_parts(records, NODE_BYTES_MAX);
    let pointer = Pointer { id, parts: parts.len(), before };
    let parts = parts.into_iter().enumerate().map(|(part, data)| (snapshot_part_path(id, part), data));
    (parts.collect(), pointer.encode())
}

/// The content of `/controller`: Kafka's fields plus Vltava's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Controller {
    pub view: LeaderView,
    /// A unique id of this election.
    pub attempt: String,
}

impl Controller {
    pub fn encode(&self, wall_ms: i64) -> Bytes {
        let endpoint = self.view.endpoint.as_ref().expect("a candidate has an endpoint");
        let value = json!({
            "version": 2,
            "brokerid": self.view.leader.map_or(-1, |leader| leader.0),
            "timestamp": wall_ms.to_string(),
            "kraftControllerEpoch": -1,
            "epoch": self.view.epoch.0,
            "host": endpoint.host.as_str(),
            "port": endpoint.port,
            "attempt": self.attempt,
        });
        Bytes::from(value.to_string())
    }

    /// `None` if the controller is not a Vltava broker.
    pub fn decode(data: &[u8]) -> Option<Controller> {
        let value: Value = serde_json::from_slice(data).ok()?;
        let number = |name: &str| value.get(name)?.as_i64().and_then(|number| i32::try_from(number).ok());
        let text = |name: &str| value.get(name)?.as_str();
        let endpoint = Endpoint { host: text("host")?.into(), port: u16::try_from(number("port")?).ok()? };
        let (leader, epoch) = (Some(NodeId(number("brokerid")?)), LeaderEpoch(number("epoch")?));
        let view = LeaderView { leader, epoch, endpoint: Some(endpoint) };
        Some(Controller { view, attempt: text("attempt")?.to_owned() })
    }
}

/// The offset after this many records.
pub(crate) fn after(from: Offset, records: usize) -> Offset {
    Offset(from.0.saturating_add(i64::try_from(records).unwrap_or(i64::MAX)))
}
