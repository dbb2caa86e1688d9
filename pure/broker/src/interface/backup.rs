//! The job that backs up the cluster's metadata and deletes the objects of deleted topics.

use metadata::Image;
use metadata::backup_history::BackupId;
use remote::cluster::{self, Backup};
use std::sync::Arc;
use types::{Text, Timestamp};

pub struct BackupJob {
    pub(crate) storage: Arc<remote::Storage>,
    pub(crate) cluster_id: Text,
    pub(crate) image: Arc<Image>,
    pub(crate) writer: i64,
    pub(crate) now: Timestamp,
    pub(crate) deletes_topics: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum BackedUp {
    /// The metadata does not name this writer yet, or the newest backup is not this cluster's. Nothing was written or deleted.
    Unclaimed { writer: i64, newest: Option<BackupId> },
    Done {
        offset: i64,
        /// Higher than `offset` if another controller or cluster is ahead. Nothing was deleted then.
        newest_offset: i64,
    },
}

/// What the controller publishes about its backups.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackupStatus {
    Written,
    /// At least twice in a row.
    Failing,
}

impl BackupJob {
    /// The backup comes first, so that a restore never finds a topic whose objects are gone.
    pub(crate) fn run(self) -> remote::Result<BackedUp> {
        let BackupJob { storage, cluster_id, image, writer, now, deletes_topics } = self;
        let (bucket, offset) = (&*storage.bucket, image.offset);
        let id =
            |(offset, key): &(i64, String)| BackupId { offset: *offset, writer: cluster::writer(key).unwrap_or(-1) };
        let newest = cluster::backups(bucket, &cluster_id)?.first().map(id);
        if image.backup_writer() != Some(writer) || newest.is_some_and(|newest| !image.owns_backup(newest)) {
            return Ok(BackedUp::Unclaimed { writer, newest });
        }
        let newest_offset =
            match newest {
                Some(newest) if newest.offset >= offset => newest.offset,
                Some(_) | None => Backup { offset, created_at: now, records: image.encoded_snapshot().collect() }
                    .write(bucket, &cluster_id, writer, &|older| image.descends_from(older))?,
            };
        if deletes_topics && newest_offset == offset {
            let was_known = |offset: u64| i64::try_from(offset).is_ok_and(|offset| image.descends_from(offset));
            for topic in cluster::topics(bucket, &cluster_id)?.into_iter().filter(|topic| image.topic(*topic).is_none())
            {
                cluster::delete_topic(bucket, &cluster_id, topic, &was_known)?;
            }
        }
        Ok(BackedUp::Done { offset, newest_offset })
    }
}
