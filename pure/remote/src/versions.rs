//! Erases the versions that a versioned bucket keeps of deleted objects. Every function blocks.

use crate::offline::{Objects, Plan, STAGED};
use crate::{Error, ErrorKind, Manifest, ObjectId, Parallel, Result, cluster, keys};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use types::{Text, TopicId};

/// A request fails with `ErrorKind::Denied` if the store or the credentials do not allow it.
pub trait Versions: Sync {
    /// Whether a response has shown that versioning is enabled.
    fn are_enabled(&self) -> bool;
    /// Visits, page by page, the delete markers and noncurrent versions below `directory`. `visit` may erase them.
    fn list(&self, directory: &str, visit: &mut dyn FnMut(Vec<Version>) -> Result<ControlFlow<()>>) -> Result<()>;
    /// As `Bucket::list_directories`, including those that have only such versions.
    fn list_directories(&self, directory: &str) -> Result<Vec<String>>;
    fn get(&self, version: &Version) -> Result<Bytes>;
    fn erase(&self, version: &Version) -> Result<()>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    pub key: String,
    pub id: String,
    /// `None` for a delete marker.
    pub bytes: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erasure {
    pub erased: u64,
    pub remaining: u64,
    pub remaining_bytes: u64,
    /// Why the first of those was not erased.
    pub refusal: Option<String>,
    /// Why the versions could not be listed.
    pub unlisted: Option<String>,
}

pub struct Eraser<'a> {
    pub versions: &'a dyn Versions,
    pub parallel: Parallel,
    /// It only counts.
    pub is_dry_run: bool,
    pub erasure: Erasure,
}

impl Eraser<'_> {
    /// For a topic that no longer exists.
    pub fn erase_topic(&mut self, cluster_id: &str, topic: TopicId) -> Result<()> {
        let deletions = format!("{}/{topic}", cluster::deleted_directory(cluster_id));
        let directories = [cluster::topic_directory(cluster_id, topic), deletions];
        let is_ours = |key: &str| keys::parse(key).is_some() || key.ends_with(".metadata");
        directories
            .iter()
            .try_for_each(|directory| self.erase(directory, &|it| it.bytes.is_some() && is_ours(&it.key)))?;
        // Without its marker, a remaining version would become current again.
        if self.erasure.remaining > 0 || self.erasure.unlisted.is_some() {
            return Ok(());
        }
        directories.iter().try_for_each(|directory| self.erase(directory, &|it| it.bytes.is_none() && is_ours(&it.key)))
    }

    /// For a partition that exists. If an object that it needs was deleted by mistake, a version is the only copy, and stays.
    pub fn erase_removed(&mut self, objects: Objects<'_>, plan: &Plan) -> Result<()> {
        if let Some(damage) = plan.damage().into_iter().next() {
            self.erasure.unlisted.get_or_insert(damage.reason);
            return Ok(());
        }
        let live = BTreeSet::from_iter(plan.manifest.extents.iter().map(|it| it.id));
        // A plan does not list its pages, which hold no records.
        let is_removed =
            |(id, suffix): (ObjectId, &str)| suffix != "page" && Some(id) < plan.source && !live.contains(&id);
        self.erase(&objects.keys.segments(), &|it| it.bytes.is_some() && keys::parse(&it.key).is_some_and(is_removed))
    }

    fn erase(&mut self, directory: &str, is_wanted: &dyn Fn(&Version) -> bool) -> Result<()> {
        let Eraser { versions, parallel, is_dry_run, ref mut erasure } = *self;
        let listed = versions.list(directory, &mut |mut page| {
            page.retain(is_wanted);
            let results = parallel.map(&page, |version| if is_dry_run { Ok(()) } else { versions.erase(version) });
            for (version, result) in page.iter().zip(results) {
                match (version.bytes, or_refusal(result)?) {
                    (None, _) => {}
                    (Some(_), Ok(())) => erasure.erased += 1,
                    (Some(bytes), Err(why)) => {
                        erasure.remaining += 1;
                        erasure.remaining_bytes = erasure.remaining_bytes.saturating_add(bytes);
                        erasure.refusal.get_or_insert(why);
                    }
                }
            }
            Ok(ControlFlow::Continue(()))
        });
        erasure.unlisted = erasure.unlisted.take().or(or_refusal(listed)?.err());
        Ok(())
    }
}

/// The topics that have objects or versions, or none if versions cannot be listed.
pub fn topics(versions: &dyn Versions, cluster_id: &str) -> Result<Vec<TopicId>> {
    let all = or_refusal(versions.list_directories(&keys::topics(cluster_id)))?.unwrap_or_default();
    Ok(all.iter().filter_map(|name| TopicId::parse(name)).collect())
}

/// The name of a topic without objects, which is empty if its first manifest cannot be read. `None` if it is newer than `metadata_offset`, or
/// has only delete markers.
pub fn topic_name(
    versions: &dyn Versions,
    cluster_id: &str,
    topic: TopicId,
    metadata_offset: u64,
) -> Result<Option<Text>> {
    let mut name = None;
    versions.list(&cluster::topic_directory(cluster_id, topic), &mut |page| {
        for version in page.iter().filter(|it| it.bytes.is_some()) {
            match keys::parse(&version.key) {
                Some((id, _)) if id.term.metadata_offset > metadata_offset && id.term.metadata_offset != STAGED => {}
                Some((_, keys::MANIFEST)) if version.bytes <= Some(crate::manifest::BYTES_MAX) => {
                    let manifest = or_refusal(versions.get(version))?.and_then(|bytes| Manifest::decode(&bytes));
                    name = Some(manifest.unwrap_or_default().topic);
                    return Ok(ControlFlow::Break(()));
                }
                Some(_) => name = Some(Text::default()),
                None => {}
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(name)
}

/// Separates a refusal, the inner error, from an outage.
fn or_refusal<T>(result: Result<T>) -> Result<Result<T, String>> {
    match result {
        Err(Error { kind: ErrorKind::Denied, message }) => Ok(Err(message)),
        other => other.map(Ok),
    }
}
