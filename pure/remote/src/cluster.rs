//! The objects of a whole cluster: the backups of its metadata, and the deletion of topics. Every function blocks.
//!
//! A backup is a committed prefix of the metadata log, named by its offset. The highest one wins, so controllers need no fencing.

use crate::bucket::delete_where;
use crate::document::{self, Writer};
use crate::{Bucket, Error, ErrorKind, Result, keys};
use bytes::Bytes;
use std::ops::ControlFlow;
use types::{Timestamp, TopicId};

const BYTES_MAX: u64 = 4 << 30;
/// Older backups are kept in case the newest one is damaged.
const BACKUPS_KEPT: usize = 3;

/// The cluster's metadata at an offset of its log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backup {
    pub offset: i64,
    pub created_at: Timestamp,
    /// The records of a KRaft snapshot.
    pub records: Vec<Bytes>,
}

impl Backup {
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = Writer::default();
        out.line(format_args!("taken {} {}", self.offset, self.created_at.0));
        self.records.iter().for_each(|record| out.binary("record", record));
        out.finish("metadata")
    }

    /// The error describes the defect.
    pub fn decode(bytes: &[u8]) -> std::result::Result<Backup, String> {
        let mut backup = Backup::default();
        document::decode(bytes, "metadata", &mut |name, fields| {
            match name {
                "taken" => (backup.offset, backup.created_at) = (fields.next()?, Timestamp(fields.next()?)),
                "record" => backup.records.push(fields.binary()?),
                _ => {}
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
        let key = format!("{}/{:020}-{}-{writer}.metadata", directory(cluster_id), self.offset, self.created_at.0);
        bucket.put(&key, self.encode())?;
        let all = backups(bucket, cluster_id)?;
        let own = all.iter().filter(|(offset, other)| *other <= key && supersedes(*offset));
        let older: Vec<String> = own.skip(BACKUPS_KEPT).map(|(_, key)| key.clone()).collect();
        if !older.is_empty() {
            bucket.delete(&older)?;
        }
        Ok(all.first().map_or(self.offset, |(offset, _)| *offset))
    }
}

fn directory(cluster_id: &str) -> String {
    format!("{}/metadata", keys::escape(cluster_id))
}

/// The offsets and keys of a cluster's backups, newest first.
pub fn backups(bucket: &dyn Bucket, cluster_id: &str) -> Result<Vec<(i64, String)>> {
    let mut found = Vec::new();
    bucket.list(&directory(cluster_id), &mut |key, _| {
        let name = key.rsplit('/').next().and_then(|name| name.strip_suffix(".metadata"));
        found.extend(name.and_then(|name| name.split_once('-')?.0.parse().ok()).map(|offset| (offset, key.to_owned())));
        ControlFlow::Continue(())
    })?;
    found.sort_unstable_by(|one, other| other.cmp(one));
    Ok(found)
}

/// Fails with `NotFound` if the cluster has no backup in this bucket.
pub fn require_backup(bucket: &dyn Bucket, cluster_id: &str) -> Result<()> {
    if !backups(bucket, cluster_id)?.is_empty() {
        return Ok(());
    }
    let message = format!(
        "{} has no metadata backup of this cluster; vltava.remote.storage.url must name the same bucket and prefix on every node",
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
    let directory = format!("{}/{topic}", keys::topics(cluster_id));
    let mut is_deleted = false;
    bucket.list(&directory, &mut |key, _| {
        is_deleted = keys::parse(key).is_some_and(|(id, _)| was_known(id.term.metadata_offset));
        if is_deleted { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if is_deleted { delete_where(bucket, &directory, &|key| keys::parse(key).is_some()) } else { Ok(()) }
}
