//! Which metadata backups in the bucket are from this cluster's own past.
//!
//! A cluster id and an offset do not show that: a copy of the cluster, or one whose disks were rolled back, has the same id and uses
//! the same offsets for other records. So each active controller records a writer id before its first backup, and names its backups
//! by it.
//!
//! A controller's first record ends the range of offsets that its predecessor may have backed up. If the newest backup
//! is outside those ranges, the cluster only reads the bucket.

use crate::config::Settings;
use crate::{Image, Record, cluster_state, remote_storage};
use bytes::Bytes;
use types::{NodeId, Timestamp};

/// The recent writers, oldest first, as `ID:LAST_OFFSET,...`. The current one has `i64::MAX`.
const WRITERS: &str = "vltava.remote.writers";
/// Not counting the writer of the newest backup, which is always kept.
const WRITERS_MAX: usize = 16;
/// The controller whose backups fail. Brokers report it, because clients and `vltava doctor` may not reach that node.
const FAILING: &str = "vltava.remote.backup.failing";
/// The offset of a backup that the latest writer has completed.
const BACKED_UP: &str = "vltava.remote.backed.up";
/// The metadata offset at which the last restore gave every partition a manifest.
const RESTORED_AT: &str = "vltava.remote.restored.at";
/// The time of the last restore, also a read-only one.
const RESTORED_MS: &str = "vltava.remote.restored.ms";
/// Followed by a number from 0: the last metadata offset that each recovery or restore knew of its predecessor.
const FORKED_AT: &str = "vltava.remote.forked.at";
/// How far the metadata offsets skip ahead at such a fork.
pub const FORK_OFFSETS: i64 = 1_000_000_000;

/// From the name of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupId {
    pub offset: i64,
    pub writer: i64,
}

/// The active controller wants to write backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The id that it will name them by.
    pub writer: i64,
    /// The newest backup in the bucket.
    pub newest: Option<BackupId>,
    /// The last committed offset.
    pub offset: i64,
}

#[derive(Clone, Copy)]
struct Writer {
    id: i64,
    last_offset: i64,
}

impl Image {
    /// False until a controller has found no other cluster with this id in the bucket. Nothing is written before that.
    #[must_use]
    pub fn has_used_bucket(&self) -> bool {
        cluster_state::get_text(self, WRITERS).is_some()
    }

    /// The id under which backups may be written now.
    #[must_use]
    pub fn backup_writer(&self) -> Option<i64> {
        self.writers().last().filter(|writer| writer.last_offset == i64::MAX).map(|writer| writer.id)
    }

    /// Whether the active controller has yet to begin writing backups. A Kafka controller leaves the previous writer in place.
    #[must_use]
    pub fn lacks_backup_writer(&self, controller: Option<NodeId>) -> bool {
        self.backup_writer().is_none() || controller.is_some_and(|id| self.is_kafka_controller(id))
    }

    /// A bucket whose backups are all below this offset is another one, or an older copy.
    #[must_use]
    pub fn backed_up_offset(&self) -> Option<i64> {
        cluster_state::get_long(self, BACKED_UP)
    }

    /// Manifests from below this offset belong to a cluster that this one has replaced. Zero if there is none.
    #[must_use]
    pub fn restored_offset(&self) -> u64 {
        cluster_state::get_long(self, RESTORED_AT).map_or(0, i64::unsigned_abs)
    }

    /// When the cluster was last restored from a bucket.
    #[must_use]
    pub fn restored_at(&self) -> Option<Timestamp> {
        cluster_state::get_long(self, RESTORED_MS).map(Timestamp)
    }

    /// Whether the current writer has completed a backup.
    #[must_use]
    pub fn has_current_backup(&self) -> bool {
        let ended = self.writers().map(|writer| writer.last_offset).filter(|offset| *offset < i64::MAX).max();
        self.backup_writer().is_some() && self.backed_up_offset() > ended
    }

    /// The controller whose backups have failed, until any controller has written one.
    #[must_use]
    pub fn failing_backup_node(&self) -> Option<NodeId> {
        cluster_state::get_long(self, FAILING)?.try_into().ok().map(NodeId)
    }

    /// Whether this cluster has written the backup, or has replaced its writer by a recovery or restore.
    #[must_use]
    pub fn owns_backup(&self, backup: BackupId) -> bool {
        self.owns_backup_up_to(backup, self.offset)
    }

    fn owns_backup_up_to(&self, backup: BackupId, offset: i64) -> bool {
        let has_written = |writer: Writer| writer.id == backup.writer && backup.offset <= writer.last_offset;
        let has_replaced = |fork: i64| backup.offset < fork.saturating_add(FORK_OFFSETS);
        self.has_used_bucket()
            && (backup.offset <= offset && self.writers().any(has_written) || self.forks().any(has_replaced))
    }

    /// Whether this image descends from the one at `offset`. A topic that existed then and is absent now was deleted.
    #[must_use]
    pub fn descends_from(&self, offset: i64) -> bool {
        let is_lost = |fork: i64| (fork + 1..fork.saturating_add(FORK_OFFSETS)).contains(&offset);
        offset <= self.offset && !self.forks().any(is_lost)
    }

    /// The offsets at which the cluster was recovered or restored, oldest first.
    pub fn forks(&self) -> impl Iterator<Item = i64> {
        (0..).map_while(|number: usize| cluster_state::get_long(self, &format!("{FORKED_AT}.{number}")))
    }

    /// Only a restored cluster has a bucket and topics before any broker has registered.
    #[must_use]
    pub fn is_newly_restored(&self) -> bool {
        let has_topics_only = self.topic_count() > 0 && self.brokers().next().is_none();
        has_topics_only && self.has_used_bucket() && self.forks().next().is_some()
    }

    fn writers(&self) -> impl Iterator<Item = Writer> {
        let entries = cluster_state::get_text(self, WRITERS).into_iter().flat_map(|text| text.split(','));
        entries.filter_map(|entry| {
            let (id, last_offset) = entry.split_once(':')?;
            Some(Writer { id: id.parse().ok()?, last_offset: last_offset.parse().ok()? })
        })
    }
}

/// Makes the claim's writer the current one if the newest backup in the bucket is this cluster's. Otherwise the bucket becomes read-only.
pub(crate) fn claim(image: &Image, settings: &Settings, claim: Claim) -> Vec<Record> {
    let Claim { writer: id, newest, offset } = claim;
    let is_owned = newest.is_none_or(|backup| image.owns_backup_up_to(backup, offset));
    if is_owned && image.backup_writer() == Some(id) || !is_owned && !image.has_used_bucket() {
        return Vec::new();
    }
    let mut writers = Vec::from_iter(ended_writers(image, offset));
    writers.extend(is_owned.then_some(Writer { id, last_offset: i64::MAX }));
    let is_kept = |(number, writer): &(usize, &Writer)| {
        number + WRITERS_MAX >= writers.len() || newest.is_some_and(|backup| backup.writer == writer.id)
    };
    let record = writers_record(writers.iter().enumerate().filter(is_kept).map(|(_, writer)| *writer));
    remote_storage::protect(image, settings)
        .filter(|_| !is_owned)
        .into_iter()
        .chain([record])
        .chain(remote_storage::default_grace_record(image))
        .collect()
}

/// For metadata that continues from a copy that ends at `offset`. A newer backup in the bucket is then not this
/// cluster's.
#[must_use]
pub fn end_writer_record(image: &Image, offset: i64) -> Option<Record> {
    image.has_used_bucket().then(|| writers_record(ended_writers(image, offset)))
}

fn ended_writers(image: &Image, offset: i64) -> impl Iterator<Item = Writer> {
    image.writers().map(move |writer| Writer { last_offset: writer.last_offset.min(offset), ..writer })
}

fn writers_record(writers: impl Iterator<Item = Writer>) -> Record {
    let entries = Vec::from_iter(writers.map(|writer| format!("{}:{}", writer.id, writer.last_offset)));
    cluster_state::text_record(WRITERS, Some(entries.join(",").into()))
}

pub(crate) fn failing_record(image: &Image, node: Option<NodeId>) -> Option<Record> {
    (image.failing_backup_node() != node).then(|| cluster_state::long_record(FAILING, node.map(|node| node.0.into())))
}

/// Only a writer's first backup is recorded, because each record causes another.
pub(crate) fn backed_up_record(image: &Image, offset: i64) -> Option<Record> {
    (!image.has_current_backup() && image.backed_up_offset() != Some(offset))
        .then(|| cluster_state::long_record(BACKED_UP, Some(offset)))
}

/// An operator who makes the bucket writable accepts it as it is, even without the earlier backups.
pub(crate) fn acceptance_record(image: &Image, records: &[Record]) -> Option<Record> {
    let enables = |record: &Record| matches!(record, Record::Config(config) if config.name == remote_storage::READ_ONLY && !config.value.as_deref().is_some_and(remote_storage::is_true));
    (records.iter().any(enables) && image.backed_up_offset().is_some())
        .then(|| cluster_state::long_record(BACKED_UP, None))
}

/// For a restore of `image` from a bucket whose newest backup is at `newest`: all metadata in between is lost.
#[must_use]
pub fn fork_records(image: &Image, newest: i64) -> Vec<Record> {
    let offsets = std::iter::successors(Some(image.offset), |at| {
        (*at < newest).then(|| at.saturating_add(FORK_OFFSETS - 1).min(newest))
    });
    offsets
        .zip(image.forks().count()..)
        .map(|(offset, number)| cluster_state::long_record(&format!("{FORKED_AT}.{number}"), Some(offset)))
        .collect()
}

/// Makes the backup that a restore writes the restored cluster's own.
#[must_use]
pub fn restored_records(image: &Image, backup: BackupId) -> [Record; 3] {
    let writers = ended_writers(image, image.offset).chain([Writer { id: backup.writer, last_offset: backup.offset }]);
    [
        writers_record(writers),
        cluster_state::long_record(BACKED_UP, Some(backup.offset)),
        cluster_state::long_record(RESTORED_AT, Some(backup.offset)),
    ]
}

/// Tells the schema registry that it may have issued ids that the restored cluster lacks. The time always exceeds that of an
/// earlier restore of `image`, even if the clock is behind.
#[must_use]
pub fn restore_time_record(image: &Image, now: Timestamp) -> Record {
    let earliest = image.restored_at().map_or(0, |Timestamp(previous)| previous.saturating_add(1));
    cluster_state::long_record(RESTORED_MS, Some(now.0.max(earliest)))
}

/// Records that the metadata after `offset` is lost, so that the objects of topics created then are never deleted.
#[must_use]
pub fn fork_record(image: &Image, offset: i64) -> Record {
    cluster_state::long_record(&format!("{FORKED_AT}.{}", image.forks().count()), Some(offset))
}

/// Whether an encoded record names a writer, as a cluster does from its first use of a bucket on.
#[must_use]
pub fn names_writer(record: &Bytes) -> bool {
    let is_writers = |record| matches!(record, Record::Config(config) if config.name == WRITERS);
    remote_storage::mentions(record, WRITERS) && Record::decode(record.clone()).is_ok_and(is_writers)
}

#[cfg(test)]
mod tests {
    use super::{BackupId, Claim, Image, NodeId, Record, Settings, claim, end_writer_record};

    #[test]
    fn a_kafka_controller_is_no_backup_writer() {
        let (mut image, kafka) = (Image::default(), crate::RegisterControllerRecord::default());
        let controllers = [None, Some(NodeId(1)), Some(NodeId(kafka.controller_id))];
        assert_eq!(controllers.map(|id| image.lacks_backup_writer(id)), [true; 3]);
        let mut records = claim(&image, &Settings::default(), Claim { writer: 7, newest: None, offset: 0 });
        records.push(Record::RegisterController(kafka));
        image.apply_all(&records).unwrap();
        assert_eq!(controllers.map(|id| image.lacks_backup_writer(id)), [false, false, true]);
    }

    #[test]
    fn metadata_from_an_older_copy_does_not_own_later_backups_of_its_writer() {
        let mut image = Image::default();
        let claimed = claim(&image, &Settings::default(), Claim { writer: 7, newest: None, offset: 0 });
        image.apply_all(&claimed).unwrap();
        let ended = end_writer_record(&image, 50);
        image.apply_all(&ended).unwrap();
        image.offset = 1_000_000;
        assert_eq!([50, 51].map(|offset| image.owns_backup(BackupId { offset, writer: 7 })), [true, false]);
    }
}
