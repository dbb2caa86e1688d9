//! The job that backs up the cluster's metadata and deletes the objects of deleted topics.

use crate::interface::backup::{BackedUp, BackupJob, BackupTask};
use metadata::Record;
use metadata::backup_history::BackupId;
use metadata::config::ResourceKind;
use remote::cluster::{self, Backup};
use remote::{ErrorKind, Inventory, Result};
use types::{Timestamp, TopicId};

/// A topic that has objects but no metadata, and the keys that record its deletion, newest first.
type Deletion = (TopicId, Vec<String>);

impl BackupJob {
    pub(crate) fn run(mut self) -> Result<BackedUp> {
        match self.task.take() {
            Some(task) => self.back_up(task),
            // A bucket that had backups and now has none may only be unmounted.
            None if self.storage.has_seen_backup()
                && cluster::backups(&*self.storage.bucket, &self.cluster_id)?.is_empty() =>
            {
                Ok(BackedUp::Checked)
            }
            None => self.check_bucket().map(|()| BackedUp::Checked),
        }
    }

    fn check_bucket(&self) -> Result<()> {
        self.storage.check_backup(&self.cluster_id, self.image.backed_up_offset().unwrap_or(0))
    }

    /// The backup precedes the deletions, so that a restore never finds a topic whose objects are gone.
    fn back_up(&self, task: BackupTask) -> Result<BackedUp> {
        let BackupTask { writer, now, slowest_clock, mut inventory, deletes_topics, grace_ms } = task;
        let (bucket, cluster_id, image, offset) =
            (&*self.storage.bucket, &*self.cluster_id, &self.image, self.image.offset);
        let all = cluster::backups(bucket, cluster_id)?;
        let newest =
            all.first().map(|(offset, key)| BackupId { offset: *offset, writer: cluster::writer(key).unwrap_or(-1) });
        self.check_lost_backups(newest)?;
        if image.backup_writer() != Some(writer) || newest.is_some_and(|newest| !image.owns_backup(newest)) {
            return Ok(BackedUp::Unclaimed { writer, newest });
        }
        let previous = self.previous(&all)?;
        // A leader that has not reported to this controller has still uploaded what it reported to the last.
        for (partition, uploaded) in
            previous.inventory.partitions.iter().filter(|(it, _)| image.partition(**it).is_some())
        {
            inventory.partitions.entry(*partition).or_insert(*uploaded);
        }
        for (partition, backlog) in previous.inventory.backlogs.iter().filter(|(it, _)| inventory.pending.contains(it))
        {
            inventory.backlogs.entry(*partition).or_insert(*backlog);
        }
        if inventory.complete_at.is_none() {
            // The previous point stays, and it did not cover these topics.
            inventory.excluded.extend(previous.inventory.excluded.iter().filter(|id| image.topic(**id).is_some()));
        }
        types::mark!(
            "clock-before-restore-point",
            inventory.complete_at.is_none() && previous.inventory.complete_at >= Some(slowest_clock)
        );
        // A clock that was set back gives new transactions a time before the previous point.
        let complete_at = inventory.complete_at.or(previous.inventory.complete_at.filter(|at| *at < slowest_clock));
        let deletions = if deletes_topics { self.record_deletions(&previous, now, grace_ms)? } else { Vec::new() };
        // Backups of one offset are ordered by their times, and the clock may have been set back.
        let after = all
            .first()
            .filter(|(newest, _)| *newest == offset)
            .map(|(_, key)| Timestamp(cluster::created_at(key).0.saturating_add(1)));
        drop(previous);
        let mut backup = Backup {
            offset,
            created_at: after.unwrap_or(now).max(now),
            records: image.encoded_snapshot().collect(),
            inventory: Inventory { complete_at, ..inventory },
        };
        // Other nodes exit without a controller's first backup, so that must survive the loss of one object.
        if !image.has_current_backup() {
            backup.put(bucket, cluster_id, writer)?;
            backup.created_at = Timestamp(backup.created_at.0.saturating_add(1));
        }
        let key = backup.put(bucket, cluster_id, writer)?;
        self.storage.note_backup(offset);
        let all = cluster::backups(bucket, cluster_id)?;
        cluster::prune(bucket, &all, &key, grace_ms, &|older| image.descends_from(older))?;
        let newest_offset = all.first().map_or(offset, |(offset, _)| *offset);
        let oldest_deletion =
            if newest_offset == offset { self.delete_topics(deletions, now, grace_ms)? } else { None };
        Ok(BackedUp::Done { offset, newest_offset, complete_at, oldest_deletion })
    }

    /// Lost backups are written again only into a bucket that has this cluster's partitions and is not an older copy.
    fn check_lost_backups(&self, newest: Option<BackupId>) -> Result<()> {
        if newest.map(|it| it.offset) >= self.image.backed_up_offset()
            || self.image.topic_count() == 0 && self.storage.has_seen_backup()
            || (newest.is_none() || self.storage.has_seen_backup())
                && cluster::has_claim(&*self.storage.bucket, &self.cluster_id)?
        {
            return Ok(());
        }
        self.check_bucket().map_err(|error| remote::Error {
            message: format!("{error}. If the bucket is lost, see \"Replace a lost bucket\" in docs/tiered-storage.md"),
            ..error
        })
    }

    /// The newest intact backup of this cluster's own past, or an empty one.
    fn previous(&self, all: &[(i64, String)]) -> Result<Backup> {
        for (_, key) in all.iter().filter(|(offset, _)| self.image.descends_from(*offset)) {
            match Backup::read(&*self.storage.bucket, key) {
                Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) => {}
                read => return read,
            }
        }
        Ok(Backup::default())
    }

    fn was_known(&self, offset: u64) -> bool {
        i64::try_from(offset).is_ok_and(|offset| self.image.descends_from(offset))
    }

    /// Starts the grace period of each newly deleted topic.
    fn record_deletions(&self, previous: &Backup, now: Timestamp, grace_ms: u64) -> Result<Vec<Deletion>> {
        let (bucket, cluster_id, offset) = (&*self.storage.bucket, &*self.cluster_id, self.image.offset);
        let mut recorded = cluster::deletions(bucket, cluster_id)?;
        for topic in cluster::topics(bucket, cluster_id)? {
            recorded.entry(topic).or_default();
        }
        let mut deletions = Vec::new();
        for (topic, all) in recorded.into_iter().filter(|(topic, _)| self.image.topic(*topic).is_none()) {
            // A restore may have undone an earlier deletion.
            let is_recorded = all.first().is_some_and(|(offset, _)| self.image.descends_from(*offset));
            let mut keys = Vec::from_iter(all.into_iter().map(|(_, key)| key));
            if !is_recorded && !cluster::has_metadata_offset(bucket, cluster_id, topic, &|it| self.was_known(it))? {
                continue;
            }
            if !is_recorded && grace_ms > 0 {
                let deletion = Backup {
                    offset,
                    created_at: now,
                    records: topic_records(previous, topic),
                    inventory: previous.inventory.of_topic(topic),
                };
                keys.insert(0, deletion.put_deletion(bucket, cluster_id, topic)?);
            }
            deletions.push((topic, keys));
        }
        Ok(deletions)
    }

    /// Returns the earliest of the deletions that have to wait.
    fn delete_topics(&self, deletions: Vec<Deletion>, now: Timestamp, grace_ms: u64) -> Result<Option<Timestamp>> {
        let mut waiting = Vec::new();
        for (topic, keys) in deletions {
            let deleted_at = keys.first().map_or(now, |key| cluster::created_at(key));
            if remote::age_ms(now, deleted_at) < grace_ms {
                waiting.push(deleted_at);
                continue;
            }
            cluster::delete_topic(&*self.storage.bucket, &self.cluster_id, topic, &|_| true)?;
            self.storage.bucket.delete(&keys)?;
        }
        Ok(waiting.into_iter().min())
    }
}

/// A topic's name, partitions and configs.
fn topic_records(backup: &Backup, id: TopicId) -> Vec<bytes::Bytes> {
    let decoded = || backup.records.iter().filter_map(|bytes| Some((bytes, Record::decode(bytes.clone()).ok()?)));
    let name = decoded().find_map(|(_, record)| match record {
        Record::Topic(topic) if topic.topic_id == id => Some(topic.name),
        _ => None,
    });
    let own = decoded().filter(|(_, record)| match record {
        Record::Topic(topic) => topic.topic_id == id,
        Record::Partition(partition) => partition.topic_id == id,
        Record::Config(config) => {
            config.resource_type == ResourceKind::Topic.code() && Some(&config.resource_name) == name.as_ref()
        }
        _ => false,
    });
    own.map(|(bytes, _)| bytes.clone()).collect()
}
