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
pub struct BackedUp {
    pub(crate) offset: i64,
    /// Higher than `offset` if another controller or cluster is ahead. Nothing was deleted then.
    pub(crate) newest_offset: i64,
}

impl BackupJob {
    /// The backup comes first, so that a restore never finds a topic whose objects are gone.
    pub(crate) fn run(self) -> remote::Result<BackedUp> {
        let BackupJob { storage, cluster_id, image, now, deletes_topics } = self;
        let (bucket, offset) = (&*storage.bucket, image.offset);
        let newest_offset = match cluster::backups(bucket, &cluster_id)?.first() {
            Some((newest, _)) if *newest >= offset => *newest,
            Some(_) | None => Backup { offset, created_at: now, records: image.encoded_snapshot().collect() }
                .write(bucket, &cluster_id)?,
        };
        if deletes_topics && newest_offset == offset {
            let was_known = |offset: u64| i64::try_from(offset).is_ok_and(|offset| image.descends_from(offset));
            for topic in cluster::topics(bucket, &cluster_id)?.into_iter().filter(|topic| image.topic(*topic).is_none())
            {
                cluster::delete_topic(bucket, &cluster_id, topic, &was_known)?;
            }
        }
        Ok(BackedUp { offset, newest_offset })
    }
}
