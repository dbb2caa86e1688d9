//! The objects of a whole cluster: the backups of its metadata, and the deletion of topics. Every function blocks.
//!
//! A backup is a committed prefix of the metadata log, named by its offset. The highest one wins, so controllers need no fencing.
//!
//! A backup has the line `taken OFFSET TIME`, a line `record BASE64` for each record of a KRaft snapshot, and the lines
//! of its `inventory`. `WRITER` in its name is the time at which the controller became active
//! (`metadata::backup_history`). Older backups stay as restore points, and so do those that a recovery or restore has
//! passed over. The backup of a deleted topic has only that topic, and the grace period counts from its time.

use crate::bucket::delete_where;
use crate::document::{self, Writer};
use crate::{Bucket, Error, ErrorKind, Inventory, Result, age_ms, keys};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use types::{Timestamp, TopicId, group_by};

const BYTES_MAX: u64 = 4 << 30;
/// Older backups are kept in case the newest one is damaged.
const BACKUPS_KEPT: usize = 3;
/// Besides those, this many restore points are spread over the grace period.
const POINTS_KEPT: u64 = 24;
/// Their distance while retention is paused.
const PAUSED_POINT_MS: u64 = 3_600_000;

/// The cluster's metadata at an offset of its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backup {
    pub offset: i64,
    pub created_at: Timestamp,
    /// The records of a KRaft snapshot.
    pub records: Vec<Bytes>,
    pub inventory: Inventory,
}

impl Backup {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.line(format_args!("taken {} {}", self.offset, self.created_at.0));
        self.records.iter().for_each(|record| out.binary("record", record));
        self.inventory.encode(&mut out);
        out.finish("metadata")
    }

    /// The error describes the defect.
    pub fn decode(bytes: &[u8]) -> Result<Backup, String> {
        let mut backup = Backup::default();
        document::decode(bytes, "metadata", &mut |name, fields| {
            match name {
                "taken" => (backup.offset, backup.created_at) = (fields.next()?, Timestamp(fields.next()?)),
                "record" => backup.records.push(fields.binary()?),
                _ => backup.inventory.decode(name, fields)?,
            }
            Ok(())
        })?;
        Ok(backup)
    }

    pub fn read(bucket: &dyn Bucket, key: &str) -> Result<Backup> {
        document::read(bucket, key, BYTES_MAX, Backup::decode)
    }

    /// Uploads it, and deletes the older ones whose offsets it `supersedes`. Returns the offset of the newest backup, which is
    /// higher if another controller is ahead.
    pub fn write(
        &self,
        bucket: &dyn Bucket,
        cluster_id: &str,
        writer: i64,
        supersedes: &dyn Fn(i64) -> bool,
    ) -> Result<i64> {
        let key = self.put(bucket, cluster_id, writer)?;
        let all = backups(bucket, cluster_id)?;
        prune(bucket, &all, &key, 0, supersedes)?;
        Ok(all.first().map_or(self.offset, |(offset, _)| *offset))
    }

    /// Returns its key.
    pub fn put(&self, bucket: &dyn Bucket, cluster_id: &str, writer: i64) -> Result<String> {
        let key = format!("{}/{:020}-{}-{writer}.metadata", directory(cluster_id), self.offset, self.created_at.0);
        bucket.put(&key, self.encode()).map(|()| key)
    }

    /// Stores the metadata of a deleted topic, which starts its grace period. Returns its key.
    pub fn put_deletion(&self, bucket: &dyn Bucket, cluster_id: &str, topic: TopicId) -> Result<String> {
        let key =
            format!("{}/{topic}/{:020}-{}.metadata", deleted_directory(cluster_id), self.offset, self.created_at.0);
        bucket.put(&key, self.encode()).map(|()| key)
    }
}

/// Deletes the backups before `newest` whose offsets it `supersedes`, except a few. Without an end to the grace period, it deletes
/// only those of its own writer.
pub fn prune(
    bucket: &dyn Bucket,
    all: &[(i64, String)],
    newest: &str,
    grace_ms: u64,
    supersedes: &dyn Fn(i64) -> bool,
) -> Result<()> {
    let (now, is_paused) = (created_at(newest), grace_ms == u64::MAX);
    let distance_ms = if is_paused { PAUSED_POINT_MS } else { grace_ms.div_ceil(POINTS_KEPT) };
    let own = Vec::from_iter(
        all.iter().filter(|(offset, key)| key.as_str() <= newest && supersedes(*offset)).skip(BACKUPS_KEPT),
    );
    let (mut slots, mut older) = (BTreeSet::new(), Vec::new());
    for (_, key) in own.into_iter().rev().filter(|(_, key)| !is_paused || writer(key) == writer(newest)) {
        let is_point =
            age_ms(now, created_at(key)) < grace_ms && slots.insert(created_at(key).0.unsigned_abs() / distance_ms);
        older.extend((!is_point).then(|| key.clone()));
    }
    if older.is_empty() { Ok(()) } else { bucket.delete(&older) }
}

/// The time in the key of a backup.
#[must_use]
pub fn created_at(key: &str) -> Timestamp {
    let time = key.rsplit('/').next().and_then(|name| name.split(['-', '.']).nth(1)?.parse().ok());
    Timestamp(time.unwrap_or(0))
}

/// The directory with all objects of a cluster.
#[must_use]
pub fn root_directory(cluster_id: &str) -> String {
    keys::root(cluster_id)
}

pub(crate) fn deleted_directory(cluster_id: &str) -> String {
    format!("{}/deleted", keys::root(cluster_id))
}

/// The offsets and keys of what `Backup::put_deletion` has stored, newest first.
pub fn deletions(bucket: &dyn Bucket, cluster_id: &str) -> Result<BTreeMap<TopicId, Vec<(i64, String)>>> {
    let with_topic = |(offset, key): (i64, String)| Some((TopicId::parse(key.rsplit('/').nth(1)?)?, (offset, key)));
    Ok(group_by(list_backups(bucket, &deleted_directory(cluster_id))?.into_iter().filter_map(with_topic)))
}

fn directory(cluster_id: &str) -> String {
    format!("{}/metadata", keys::root(cluster_id))
}

/// The offsets and keys of a cluster's backups, newest first.
pub fn backups(bucket: &dyn Bucket, cluster_id: &str) -> Result<Vec<(i64, String)>> {
    list_backups(bucket, &directory(cluster_id))
}

fn list_backups(bucket: &dyn Bucket, directory: &str) -> Result<Vec<(i64, String)>> {
    let mut found = Vec::new();
    bucket.list(directory, &mut |key, _| {
        let name = key.rsplit('/').next().and_then(|name| name.strip_suffix(".metadata"));
        found.extend(name.and_then(|name| name.split_once('-')?.0.parse().ok()).map(|offset| (offset, key.to_owned())));
        ControlFlow::Continue(())
    })?;
    found.sort_unstable_by(|one, other| other.cmp(one));
    Ok(found)
}

/// Fails with `NotFound` if the cluster has no backup in this bucket.
pub fn require_backup(bucket: &dyn Bucket, cluster_id: &str) -> Result<()> {
    require_backup_from(bucket, cluster_id, 0)
}

/// The same if all its backups are below `offset`, as in an older copy of the bucket.
pub fn require_backup_from(bucket: &dyn Bucket, cluster_id: &str, offset: i64) -> Result<()> {
    let what = match backups(bucket, cluster_id)?.first() {
        Some((newest, _)) if *newest >= offset => return Ok(()),
        Some(_) => "only outdated metadata backups",
        None => "no metadata backup",
    };
    let message = format!(
        "{} has {what} of this cluster; vltava.remote.storage.url must name the same bucket and prefix on every node",
        bucket.describe(&directory(cluster_id))
    );
    Err(Error { kind: ErrorKind::NotFound, message })
}

/// The writer id in the key of a backup.
#[must_use]
pub fn writer(key: &str) -> Option<i64> {
    key.strip_suffix(".metadata")?.rsplit_once('-')?.1.parse().ok()
}

/// The ids of the clusters that have a backup in the bucket.
pub fn clusters(bucket: &dyn Bucket) -> Result<Vec<String>> {
    let mut found = Vec::new();
    for id in bucket.list_directories("")?.iter().filter_map(|name| keys::unescape(name)) {
        found.extend((!backups(bucket, &id)?.is_empty()).then_some(id));
    }
    Ok(found)
}

/// The topics that have objects.
pub fn topics(bucket: &dyn Bucket, cluster_id: &str) -> Result<Vec<TopicId>> {
    Ok(bucket.list_directories(&keys::topics(cluster_id))?.iter().filter_map(|name| TopicId::parse(name)).collect())
}

/// Deletes the objects of a topic that the caller's metadata lacks, if it was deleted.
///
/// The metadata may be outdated, and the topic newer. `was_known` says whether the metadata descends from an offset. Every key has
/// one at which the topic existed.
pub fn delete_topic(
    bucket: &dyn Bucket,
    cluster_id: &str,
    topic: TopicId,
    was_known: &dyn Fn(u64) -> bool,
) -> Result<()> {
    match has_metadata_offset(bucket, cluster_id, topic, was_known)? {
        true => delete_where(bucket, &topic_directory(cluster_id, topic), &|key| keys::parse(key).is_some()),
        false => Ok(()),
    }
}

/// Whether any key of the topic has a metadata offset that `matches`.
pub fn has_metadata_offset(
    bucket: &dyn Bucket,
    cluster_id: &str,
    topic: TopicId,
    matches: &dyn Fn(u64) -> bool,
) -> Result<bool> {
    has_object(bucket, &topic_directory(cluster_id, topic), &|id, _| matches(id.term.metadata_offset))
}

/// The highest metadata offset in the keys of a topic, apart from those of an undeleted copy.
pub fn newest_metadata_offset(bucket: &dyn Bucket, cluster_id: &str, topic: TopicId) -> Result<i64> {
    let mut newest = 0;
    for partition in partitions(bucket, cluster_id, topic)?.into_iter().map(types::PartitionIndex) {
        let keys = crate::PartitionKeys::new(cluster_id, types::TopicPartition { topic, partition });
        let offset = crate::view::Listing::read(bucket, &keys)?.newest_term().map_or(0, |term| term.metadata_offset);
        newest = newest.max(if offset == crate::offline::STAGED { 0 } else { offset.try_into().unwrap_or(0) });
    }
    Ok(newest)
}

/// Whether any leader has claimed a partition. None does so in a bucket without backups.
pub fn has_claim(bucket: &dyn Bucket, cluster_id: &str) -> Result<bool> {
    has_object(bucket, &keys::topics(cluster_id), &|_, suffix| suffix == keys::CLAIM)
}

/// The partitions of a topic that have objects.
pub fn partitions(bucket: &dyn Bucket, cluster_id: &str, topic: TopicId) -> Result<BTreeSet<i32>> {
    Ok(bucket
        .list_directories(&topic_directory(cluster_id, topic))?
        .iter()
        .filter_map(|name| name.parse().ok())
        .collect())
}

pub(crate) fn topic_directory(cluster_id: &str, topic: TopicId) -> String {
    format!("{}/{topic}", keys::topics(cluster_id))
}

pub(crate) fn has_object(
    bucket: &dyn Bucket,
    directory: &str,
    matches: &dyn Fn(crate::ObjectId, &str) -> bool,
) -> Result<bool> {
    let mut is_found = false;
    bucket.list(directory, &mut |key, _| {
        is_found = keys::parse(key).is_some_and(|(id, suffix)| matches(id, suffix));
        if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    Ok(is_found)
}
