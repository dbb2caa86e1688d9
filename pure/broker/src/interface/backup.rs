//! The job that backs up the cluster's metadata and deletes the objects of deleted topics.

use metadata::Image;
use remote::cluster::{self, Backup};
use std::sync::Arc;
use types::{Text, Timestamp};

pub struct BackupJob {
    pub(crate) storage: Arc<remote::Storage>,
    pub(crate) cluster_id: Text,
    pub(crate) image: Arc<Image>,
    pub(crate) now: Timestamp,
    pub(crate) deletes_topics: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum BackedUp {
    /// The cluster has no lineage yet, and the bucket has no backup under its id.
    BucketIsUnused,
    /// The bucket has backups of another cluster with this id. Nothing was written or deleted.
    BucketIsForeign,
    Done {
        offset: i64,
        /// Higher than `offset` if another controller or cluster is ahead. Nothing was deleted then.
        newest_offset: i64,
    },
}

impl BackupJob {
    /// The backup comes first, so that a restore never finds a topic whose objects are gone.
    pub(crate) fn run(self) -> remote::Result<BackedUp> {
        let BackupJob { storage, cluster_id, image, now, deletes_topics } = self;
        let (bucket, offset) = (&*storage.bucket, image.offset);
        let backups = cluster::backups(bucket, &cluster_id)?;
        let lineage = match image.bucket_lineage() {
            None if backups.is_empty() => return Ok(BackedUp::BucketIsUnused),
            Some(own) if backups.iter().all(|(_, key)| cluster::lineage(key) == Some(own)) => own,
            None | Some(_) => return Ok(BackedUp::BucketIsForeign),
        };
        let newest_offset =
            match backups.first() {
                Some((newest, _)) if *newest >= offset => *newest,
                Some(_) | None => Backup { offset, created_at: now, records: image.encoded_snapshot().collect() }
                    .write(bucket, &cluster_id, lineage)?,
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
