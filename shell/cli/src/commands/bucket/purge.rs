//! `vltava bucket purge`: erases what the bucket keeps of deleted topics and records, and reports what it cannot.

use super::{Source, deleted, time};
use clap::Args;
use serde_json::{Value, json};
use server::restore::{Depth, Remains, Restore, StoredTopic, TopicState};
use std::ops::Range;
use terminal::error::CliError;
use terminal::output::write_out;
use terminal::session::DryRun;
use terminal::table::{count, printable_lines, size};
use vltava_client::Offset;

/// Erase a deleted topic, or a topic's removed records, from the bucket now.
///
/// It exits with 1 if it has erased nothing, or if versions are known to remain. It does not reach replicas of the
/// bucket, or the topic's name and configs in metadata backups. All topics that have had the name are checked before
/// any is erased. To purge the copy of an undelete that no metadata backup knows yet, give its id.
///
/// On S3 it also erases noncurrent versions, even after the grace period. That needs s3:ListBucketVersions,
/// s3:GetObjectVersion and s3:DeleteObjectVersion. Purge again when an Object Lock has ended. On Google Cloud Storage
/// and Azure, erase versions and soft-deleted objects with the provider's tools.
///
/// Deleted records remain if their segment also has retained ones: delete the records up to the named offset, and purge
/// again.
///
/// Overwritten values of a compacted topic remain until its leader has compacted them and uploaded its log again. A
/// purge makes it do so after its next upload or sweep. Then purge again.
#[derive(Debug, Args)]
pub struct Purge {
    /// The name or id of the topic; a name covers its deleted predecessors too
    #[arg(value_name = "TOPIC", allow_hyphen_values = true)]
    topic: String,
    #[command(flatten)]
    source: Source,
    #[command(flatten)]
    mode: DryRun,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The result for one topic.
struct Report {
    topic: StoredTopic,
    has_deleted: bool,
    remaining_offsets: i64,
    remains: Remains,
}

impl Purge {
    pub fn run(&self) -> Result<(), CliError> {
        let plan = self.source.open(&[], Depth::Listing)?;
        let vanished = plan.vanished_topics().map_err(CliError::failed)?;
        for id in
            vanished.iter().filter(|it| it.name.is_empty()).map(|it| it.id.to_string()).filter(|id| *id != self.topic)
        {
            eprintln!(
                "note: the bucket has noncurrent versions of topic id {id}, whose name cannot be read; purge it by that id"
            );
        }
        let topics =
            deleted::select([plan.stored_topics().map_err(CliError::failed)?, vanished].concat(), &self.topic)?;
        let mut reports = self.purge(&plan, topics).map_err(CliError::failed)?;
        reports.retain(|it| it.has_deleted || !it.notes().is_empty());
        if !self.json {
            write_out(String::from_iter(reports.iter().map(|it| it.text(&plan, self.mode.dry_run))))?;
        } else if !reports.is_empty() {
            write_out(format!("{}\n", Value::from_iter(reports.iter().map(|it| it.json(self.mode.dry_run)))))?;
        }
        if reports.iter().any(|it| it.remains.has_versions()) {
            return Err(CliError::failed(
                "the versioned bucket still has the records. Repeat the purge with the permission to list and delete versions, \
                 or when Object Lock has released them",
            ));
        }
        if !reports.iter().any(|it| it.has_deleted) {
            let advice = match reports.is_empty() {
                true => "A deletion takes up to 30 s to arrive, and a tombstone up to vltava.remote.upload.interval.ms",
                false => "The report says what remains",
            };
            return Err(CliError::failed(format!(
                "nothing was erased: in the bucket, topic `{}` exists and has no removed segments. {advice}",
                self.topic
            )));
        }
        Ok(())
    }

    fn purge(&self, plan: &Restore, topics: Vec<StoredTopic>) -> Result<Vec<Report>, String> {
        // A refused command must not have erased anything.
        let mut purges = Vec::new();
        for topic in &topics {
            if topic.id.to_string() != self.topic && plan.is_unknown_copy(topic)? {
                return Err(format!(
                    "nothing was erased: {} is an undeleted copy of that name that the last metadata backup lacks. If you have \
                     just undeleted it, repeat the purge in 30 s; if no topic has that id, purge it by the id first",
                    topic.id
                ));
            }
            purges.push(plan.plan_purge(topic)?);
        }
        let mut reports = Vec::new();
        for (topic, purge) in topics.into_iter().zip(purges) {
            purge.iter().filter(|_| !self.mode.dry_run).try_for_each(|it| plan.apply_purge(it))?;
            let remains = plan.erase_remains(&topic, self.mode.dry_run)?;
            let partitions = if topic.state == TopicState::Live { plan.stored_partitions(&topic)? } else { Vec::new() };
            let remaining_offsets = partitions.iter().map(|it| it.offsets.end.minus(it.first_offset)).sum();
            reports.push(Report {
                topic,
                has_deleted: purge.is_some() || remains.versions.erased > 0,
                remaining_offsets,
                remains,
            });
        }
        Ok(reports)
    }
}

impl Report {
    fn text(&self, plan: &Restore, is_dry_run: bool) -> String {
        let (topic, versions) = (format!("topic {} ({})", self.topic.name, self.topic.id), &self.remains.versions);
        let verb = match is_dry_run {
            true => "would purge",
            false if versions.remaining > 0 || versions.unlisted.is_some() => "deleted the current objects of",
            false => "purged",
        };
        let mut lines = vec![match self.topic.state {
            _ if !self.has_deleted => format!("{topic} has no removed segments"),
            TopicState::Deleted { .. } | TopicState::Unknown => format!("{verb} {topic}"),
            TopicState::Live => format!(
                "{verb} only the removed segments of {topic}, which exists in the metadata backup of {}. The bucket still has {} of \
                 its offsets. If you have just deleted them, repeat the purge in 30 s",
                time(plan.backed_up_at),
                self.remaining_offsets
            ),
        }];
        if is_dry_run && (versions.erased > 0 || self.remains.is_versioned && versions.unlisted.is_none()) {
            lines.push("would erase the noncurrent versions too, unless they are locked".to_owned());
        } else if versions.erased > 0 {
            lines.push(format!("noncurrent versions erased: {}", versions.erased));
        }
        lines.extend(self.notes().iter().map(|note| format!("remains: {note}")));
        format!("{}\n", printable_lines(&lines.join("\n")))
    }

    fn notes(&self) -> Vec<String> {
        let Remains { versions, is_versioned, partitions } = &self.remains;
        let (remaining, bytes) = (count(versions.remaining, "noncurrent version"), size(versions.remaining_bytes));
        let mut notes = Vec::from_iter(versions.refusal.iter().map(|why| format!("{remaining} with {bytes}; {why}")));
        let condition = if *is_versioned {
            "because the bucket is versioned"
        } else {
            "if the bucket has versioning or soft delete"
        };
        notes.extend(versions.unlisted.iter().map(|why| format!("a copy of each deleted object, {condition}; {why}")));
        for (index, it) in partitions.iter().enumerate() {
            if !it.deleted.is_empty() {
                notes.push(format!(
                    "in partition {index}, the deleted records{}, whose segment stays until the log starts at offset {}",
                    at(&it.deleted),
                    it.segment_end
                ));
            }
            if it.may_have_superseded() {
                notes.push(format!(
                    "in partition {index}, {}{}{}. After a purge, the leader replaces this copy with \
                     its compacted log at its next sweep, or when it uploads a new record; then purge again",
                    if it.is_partial { "at least " } else { "" },
                    count(it.superseded, "overwritten or deleted value"),
                    it.superseded_offsets.as_ref().map(at).unwrap_or_default()
                ));
            }
        }
        notes
    }

    fn json(&self, is_dry_run: bool) -> Value {
        let versions = &self.remains.versions;
        json!({
            "topic": self.topic.name.as_str(),
            "id": self.topic.id.to_string(),
            "live": self.topic.state == TopicState::Live,
            "remaining_offsets": self.remaining_offsets,
            "erased_versions": versions.erased,
            "remaining_versions": versions.unlisted.is_none().then_some(versions.remaining),
            "remains": self.notes(),
            "dry_run": is_dry_run,
        })
    }
}

fn at(offsets: &Range<Offset>) -> String {
    format!(" at offsets {} to {}", offsets.start, offsets.end.plus(-1))
}
