//! What deleting objects leaves of purged records: noncurrent versions, and the records in segments that are still needed.

use super::{Restore, StoredTopic, TopicState, partitions_of};
use remote::offline::{Plan, Retained};
use remote::versions::{self, Eraser, Erasure};
use types::TopicId;

#[derive(Clone, Debug, Default)]
pub struct Remains {
    pub versions: Erasure,
    /// Versioning is known to be enabled, so versions that could not be listed exist.
    pub is_versioned: bool,
    /// For each partition of a topic that exists.
    pub partitions: Vec<Retained>,
}

impl Remains {
    #[must_use]
    pub fn has_versions(&self) -> bool {
        self.versions.remaining > 0 || self.is_versioned && self.versions.unlisted.is_some()
    }
}

impl Restore {
    /// The deleted topics of which a versioned bucket has only noncurrent versions.
    pub fn vanished_topics(&self) -> Result<Vec<StoredTopic>, String> {
        let Some(stored) = self.bucket.versions() else { return Ok(Vec::new()) };
        let mut ids = versions::topics(stored, &self.cluster_id).map_err(|error| error.message)?;
        ids.retain(|id| self.image.topic(*id).is_none());
        let describe = |&id: &TopicId| {
            if self.has_objects(id)? {
                return Ok(None);
            }
            let name = versions::topic_name(stored, &self.cluster_id, id, self.image.offset.unsigned_abs());
            name.map(|name| name.map(|name| StoredTopic::without_objects(id, name))).map_err(|error| error.message)
        };
        self.options.parallel.map(&ids, describe).into_iter().filter_map(Result::transpose).collect()
    }

    /// Completes the purge of a topic that `plan_purge` has accepted: erases the versions, and asks for new uploads of compacted logs.
    pub fn erase_remains(&self, topic: &StoredTopic, is_dry_run: bool) -> Result<Remains, String> {
        let (parallel, mut partitions) = (self.options.parallel, Vec::new());
        let mut eraser = self.bucket.versions().map(|versions| Eraser {
            versions,
            parallel,
            is_dry_run,
            erasure: Erasure::default(),
        });
        if topic.state == TopicState::Live {
            // One at a time, because each may hold all its keys in memory.
            for partition in partitions_of(topic.id, topic.partition_count) {
                let target = self.stored_target(topic, partition);
                partitions.push(self.with_objects(partition, |objects| {
                    eraser.iter_mut().try_for_each(|it| it.erase_removed(objects, &Plan::read(objects, target)?))?;
                    Retained::find(objects, target)
                })?);
            }
        } else if let Some(eraser) = &mut eraser {
            eraser.erase_topic(&self.cluster_id, topic.id).map_err(|error| error.message)?;
        }
        if !is_dry_run {
            partitions.iter().try_for_each(|it| it.request_rebuild(&*self.bucket)).map_err(|error| error.message)?;
        }
        let is_versioned = eraser.as_ref().is_some_and(|it| it.versions.are_enabled());
        Ok(Remains { versions: eraser.map(|it| it.erasure).unwrap_or_default(), is_versioned, partitions })
    }
}
