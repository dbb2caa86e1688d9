//! `vltava restore`: rebuilds a cluster, or some of its topics, from the bucket on an empty node.
//!
//! The node has the id 1, unless `--node-id` or the configuration names another.

use crate::commands::bucket::{Source, inspect, inspect_to_apply, time, title};
use clap::Args;
use serde_json::{Value, json};
use server::config::{Config, Options};
use server::inspect::RETENTION_PAUSED;
use server::restore::{self, Depth, GroupChanges, Mode, PartitionReport, Selection};
use std::collections::BTreeSet;
use std::path::PathBuf;
use terminal::error::CliError;
use terminal::output::{joined, listed, print, some};
use terminal::table::{Table, count, printable, size};
use types::group_by;
use vltava_client::{NodeId, Text, Timestamp};

/// Rebuild a cluster, or some of its topics, from its bucket on one empty node.
///
/// The restored node can be any broker of the original cluster, or a dedicated controller. Topics keep their ids, and
/// with --replace so does the cluster. Topics that are not compacted are served from the bucket at once, while the
/// replicas of those that are not tiered download them. Retention, compaction and the expiry of group offsets stay
/// paused until you delete the dynamic config vltava.log.retention.paused.
///
/// Until you delete that config, you can repeat the restore, for example after missing objects have arrived. Stop the
/// restored cluster, and do a dry run, which names the original's last point. Then restore into empty directories with
/// that --point. That keeps everything that the original uploaded, even after the point, and leaves out what the first
/// restored cluster wrote.
///
/// Only the dry run and --force read all records. If you skip both, a flipped bit shows only when a consumer reaches
/// it. The dry run exits with 1 if an object is missing, corrupt or archived. With --force, consumers skip the missing
/// offsets, so a transaction may be incomplete, and a compacted key may have an older value. A partition whose uploads
/// never caught up starts empty.
///
/// A restore needs --newest or --force if the cluster has transactions or groups but never had a restore point, if a
/// topic was compacted after the point, or if a commit was uploaded after the backup but is dated before its point.
///
/// With --read-only, the cluster has the newest records and group offsets, and with --topic no group offsets. It takes
/// no --point, aborts no transactions, skips no damage, and cannot tier or back up new records.
#[derive(Debug, Args)]
#[command(after_help = "Without --replace or --read-only this is a dry run that reads every object.
Afterwards, start this node, then the other brokers with empty directories and --join.

Examples:
  vltava restore --from s3://backups/kafka
  vltava restore --config server.properties --replace
  vltava restore --from s3://backups/kafka --data-dir scratch \\
    --topic rivers --brokers 1 --read-only")]
pub struct Restore {
    #[command(flatten)]
    source: Source,
    /// The new node's data directories, as given to `serve`
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The new node's id, as given to `serve`
    #[arg(long, value_name = "ID")]
    node_id: Option<i32>,
    /// List the restore points
    #[arg(long, conflicts_with_all = ["replace", "read_only", "point"])]
    list: bool,
    /// Return the metadata and the partitions to this restore point [default: the latest]
    #[arg(long, value_name = "POINT")]
    point: Option<i64>,
    /// Keep the newest transactions and group offsets, although their output may be incomplete
    #[arg(long)]
    newest: bool,
    /// In a dry run, read only what the restore itself would
    #[arg(long, conflicts_with_all = ["replace", "read_only"])]
    quick: bool,
    /// Restore only this topic; may be repeated
    #[arg(long, value_name = "TOPIC", conflicts_with = "replace")]
    topic: Vec<String>,
    /// Spread the replicas over these brokers [default: the original assignments]
    #[arg(long, value_name = "ID,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    brokers: Vec<i32>,
    /// Restore, and take over the bucket: the original cluster is gone for good
    #[arg(long, conflicts_with = "read_only")]
    replace: bool,
    /// Restore a cluster that never writes to the bucket: the original may still run
    #[arg(long)]
    read_only: bool,
    /// The original has stopped, although something accepts connections at its addresses
    #[arg(long)]
    original_stopped: bool,
    /// Leave out what is missing or corrupt, and restore the rest
    #[arg(long)]
    force: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// What was found, and what was done about it.
struct Report {
    plan: restore::Restore,
    partitions: Vec<PartitionReport>,
    groups: GroupChanges,
    node: NodeId,
    applied: Option<Mode>,
}

impl Restore {
    pub fn run(self) -> Result<(), CliError> {
        let config = self.source.config(Options {
            data_dir: self.data_dir.clone(),
            node_id: self.node_id,
            ..Options::default()
        })?;
        let brokers = self.brokers.iter().copied().map(NodeId).collect::<BTreeSet<_>>().into_iter().collect();
        let selection = Selection {
            cluster_id: self.source.cluster_id.clone(),
            topics: self.topic.iter().cloned().collect(),
            brokers,
            settings: config.settings.clone(),
        };
        let options = restore::Options {
            point: self.point.map(Timestamp),
            is_consistent: !self.newest && !self.read_only,
            depth: if self.quick || self.mode().is_some() && !self.force { Depth::Indexes } else { Depth::Records },
            ..Default::default()
        };
        let mut plan = restore::open(&config, selection, options).map_err(CliError::failed)?;
        if self.list {
            return self.list_points(&plan);
        }
        let mut partitions = if self.mode().is_some() { inspect_to_apply(&mut plan)? } else { inspect(&plan)? };
        plan.return_needed_records(&mut partitions).map_err(CliError::failed)?;
        let groups = GroupChanges::of(&partitions);
        plan.notes.extend(partitions.iter().filter_map(PartitionReport::open_transaction));
        plan.notes.extend(partitions.iter().flat_map(PartitionReport::skipped));
        plan.notes.extend(titles(&partitions, |it| it.is_pending).map(|titles| {
            format!(
                "the uploads of these partitions had never caught up, so they may lack any number of records: {titles}"
            )
        }));
        let mut report = Report { plan, partitions, groups, node: config.settings.node_id(), applied: None };
        let result = self.apply(&config, &mut report);
        print(self.json, || report.json(), || report.text(result.is_ok()))?;
        result
    }

    /// `None` for a dry run.
    fn mode(&self) -> Option<Mode> {
        self.replace.then_some(Mode::Replace).or(self.read_only.then_some(Mode::ReadOnly))
    }

    fn list_points(&self, plan: &restore::Restore) -> Result<(), CliError> {
        let mut table = Table::new("point, backed_up_at=METADATA, complete_at=RECORDS, >topics, damage");
        for it in plan.points().map_err(CliError::failed)? {
            table.row(json!([
                it.created_at.0.to_string(),
                time(it.created_at),
                it.complete_at.map(time),
                it.topics.as_ref().ok(),
                it.topics.as_ref().err()
            ]));
        }
        print(self.json, || table.json(), || table.to_string())
    }

    fn apply(&self, config: &Config, report: &mut Report) -> Result<(), CliError> {
        if let Some(obstacle) = report.obstacle().filter(|_| !self.force) {
            return Err(CliError::failed(obstacle));
        }
        let Some(mode) = self.mode() else { return Ok(()) };
        if config.zookeeper.is_some() {
            let advice = match mode {
                Mode::Replace => {
                    "of every node. If ZooKeeper has kept its data, you need no restore: start the brokers, and run \
                     `vltava cluster elect-leaders --unclean TOPIC...`"
                }
                Mode::ReadOnly => "of the copy, and leave the original cluster as it is",
            };
            return Err(CliError::failed(format!(
                "a restored cluster has its metadata in a quorum; nothing was changed. Remove zookeeper.connect from the configuration \
                 {advice}"
            )));
        }
        let running = if mode == Mode::Replace && !self.original_stopped {
            restore::running_brokers(&report.plan)
        } else {
            Vec::new()
        };
        if !running.is_empty() {
            return Err(CliError::failed(format!(
                "the original cluster seems to be running at {}; nothing was changed. Stop it, or use --read-only. If something else \
                 listens there, add --original-stopped",
                joined(&running, ", ")
            )));
        }
        restore::apply(config, report.node, &report.plan, &report.partitions, mode).map_err(CliError::failed)?;
        report.applied = Some(mode);
        Ok(())
    }
}

impl Report {
    /// What `--force` accepts.
    fn obstacle(&self) -> Option<String> {
        let damaged = self.partitions.iter().filter(|partition| !partition.damage.is_empty()).count();
        if let Some(backup) = self.plan.damaged_backups.first() {
            Some(format!(
                "{backup}; nothing was changed. Put it back, or add --force to restore older topics, configs and ACLs"
            ))
        } else if damaged > 0 {
            Some(format!(
                "objects of {} are missing or corrupt; nothing was changed. Put them back or, if they are archived, \
                 restore their storage class. Otherwise add --force to restore the rest",
                count(damaged, "partition")
            ))
        } else if let Some(titles) = titles(&self.partitions, PartitionReport::may_be_missing) {
            Some(format!(
                "the bucket has no records of {titles}, whose uploads had never caught up; nothing was changed. If another copy \
                 of the bucket has their objects, put them back. Otherwise add --force to restore them empty"
            ))
        } else if self.plan.lacks_restore_point() {
            let cause = "the backup has no restore point, so the last transactions may be restored in part, and groups may skip \
                         records whose output is lost";
            Some(format!("{cause}; nothing was changed. Choose an earlier --point, or accept that with --newest"))
        } else if let Some(titles) = titles(&self.partitions, PartitionReport::has_backdated_commit) {
            Some(format!(
                "a clock was set back after the restore point, so transactions in {titles} may be restored in part; nothing was \
                 changed. Choose an earlier --point, use --newest, or add --force"
            ))
        } else {
            let it = self.partitions.iter().find(|it| it.may_lack_compacted_values())?;
            Some(format!(
                "{} was compacted after the restore point, so keys may lack their values of that time; nothing was changed. \
                 Choose an earlier --point, use --newest, or add --force",
                title(it)
            ))
        }
    }

    fn may_lack_input(&self, partition: &PartitionReport) -> bool {
        (self.plan.has_transactions() || self.plan.has_groups())
            && self.plan.rolls_back_after().is_some_and(|at| partition.deleted_at() > Some(at))
    }

    fn transactions_note(&self) -> Option<String> {
        let Some(at) = self.plan.rolls_back_after() else {
            let note = "each partition gets its newest records, so the last transactions may be restored in part";
            return self.plan.has_transactions().then(|| note.to_owned());
        };
        self.partitions.iter().find_map(PartitionReport::rolled_back)?;
        Some(format!(
            "transactions that were committed after {} may be incomplete, so they are aborted in every partition, \
             with their group offsets; --newest keeps what is there of them",
            time(at)
        ))
    }

    fn group_notes(&self) -> Vec<String> {
        let Some(at) = self.plan.rolls_back_after().map(time) else {
            let note = "groups keep their newest offsets, so they may skip records whose output is not restored";
            return Vec::from_iter(self.plan.has_groups().then(|| note.to_owned()));
        };
        let rewound = format!("these groups return to their offsets of {at}, and read the later records again");
        let restarted =
            format!("these groups read partitions from the start, because the bucket has no offsets of {at} for them");
        let changes = [(rewound, &self.groups.rewound), (restarted, &self.groups.restarted)];
        let changes = changes.into_iter().filter(|(_, groups)| !groups.is_empty());
        changes
            .map(|(what, groups)| format!("{what}: {}", some(groups.iter().map(|it| printable(it)))))
            .chain([format!(
                "a group that began after {at} may have no offsets; reset it unless it starts at the earliest"
            )])
            .collect()
    }

    fn json(&self) -> Value {
        let partition = |it: &PartitionReport| {
            let damage = it
                .damage
                .iter()
                .map(|it| json!({ "start": it.offsets.start.0, "end": it.offsets.end.0, "reason": it.reason }));
            json!({
                "topic": it.topic.as_str(), "partition": it.partition.partition.0, "start": it.offsets.start.0, "end": it.offsets.end.0,
                "size_bytes": it.bytes, "uploaded_at": it.uploaded_at.map(time), "lost_records": it.lost_records,
                "damage": damage.collect::<Value>(), "aborted_transactions": it.rolled_back().map_or(0, |(count, _)| count),
                "aborted_from": it.rolled_back().map(|(_, first)| first.0), "deleted_after_point": self.may_lack_input(it),
            })
        };
        let names = |groups: &BTreeSet<Text>| groups.iter().map(Text::as_str).collect::<Value>();
        let kept = self.plan.kept_configs(&self.partitions);
        let kept = kept.iter().map(|it| json!({ "topic": it.topic.as_str(), "name": it.name, "value": it.value }));
        let (acls, credentials, quotas) = self.plan.security_counts();
        json!({
            "cluster": self.plan.cluster_id, "backed_up_at": time(self.plan.backed_up_at), "node": self.node.0,
            "applied": self.applied.is_some(), "read_only": self.applied == Some(Mode::ReadOnly),
            "retention_paused": self.applied.is_some(), "point": self.plan.backed_up_at.0.to_string(),
            "complete_at": self.plan.complete_at().map(time), "consistent": self.plan.rolls_back_after().is_some(),
            "brokers": self.plan.brokers().iter().map(|id| id.0).collect::<Value>(),
            "acls": acls, "credentials": credentials, "quotas": quotas, "offsets_ahead": self.groups.offsets_ahead, "notes": self.plan.notes,
            "rewound_groups": names(&self.groups.rewound), "restarted_groups": names(&self.groups.restarted),
            "kept_configs": kept.collect::<Value>(), "partitions": self.partitions.iter().map(partition).collect::<Value>(),
        })
    }

    fn text(&self, has_succeeded: bool) -> String {
        let mut table = Table::new("topic, >partition, >start, >end, >size, uploaded, missing");
        let mut notes = self.plan.notes.clone();
        notes.extend(self.transactions_note());
        notes.extend(self.group_notes());
        for it in self.partitions.iter().filter(|it| self.may_lack_input(it)) {
            let effect = match it.needed_from {
                Some(first) => format!("; those from offset {first} on return, because a group resumes there"),
                None => {
                    ", which transactions or offset commits that are not restored may have consumed; `vltava bucket \
                         undelete` brings them back within the grace period"
                        .to_owned()
                }
            };
            notes.push(format!("{}: records were deleted after the restore point{effect}", title(it)));
        }
        // Most partitions of `__consumer_offsets` never get a record.
        for it in self
            .partitions
            .iter()
            .filter(|it| !it.topic.starts_with("__") || it.uploaded_at.is_some() || !it.damage.is_empty())
        {
            let damaged = it.damage.iter().map(|damage| match damage.offsets.is_empty() {
                true => "the manifest".to_owned(),
                false => format!("offsets {} to {}", damage.offsets.start, damage.offsets.end.plus(-1)),
            });
            let aborted =
                it.rolled_back().map(|(number, first)| format!("{} from offset {first}", count(number, "transaction")));
            let never = || if it.has_damaged_manifest() { "unknown" } else { "never" }.to_owned();
            let lost =
                (it.lost_records > 0).then(|| format!("at least {} after the end", count(it.lost_records, "record")));
            let pending = it.is_pending.then(|| "an unknown number of records".to_owned());
            let missing: Vec<String> = damaged.chain(aborted).chain(lost.or(pending)).collect();
            let (index, uploaded) = (it.partition.partition.0, it.uploaded_at.map_or_else(never, time));
            table.row(json!([
                it.topic.as_str(),
                index,
                it.offsets.start.0,
                it.offsets.end.0,
                size(it.bytes),
                uploaded,
                missing.join(", ")
            ]));
            notes.extend(it.damage.iter().map(|damage| format!("{}-{index}: {}", it.topic, damage.reason)));
        }
        let configs = self.plan.kept_configs(&self.partitions).into_iter();
        let kept = group_by(configs.map(|config| (format!("{}={}", config.name, config.value), config.topic)));
        notes.extend(kept.iter().map(|(config, topics)| {
            let topics = joined(topics, ", ");
            format!("the original brokers applied {config}, which becomes a config of these topics: {topics}")
        }));
        if self.groups.offsets_ahead > 0 {
            let fate = match self.applied {
                Some(Mode::Replace) => "lowered to it",
                Some(Mode::ReadOnly) => "kept, so their consumers apply auto.offset.reset",
                None => "--replace lowers them",
            };
            notes.push(format!(
                "committed offsets beyond the end of their partition: {} ({fate})",
                self.groups.offsets_ahead
            ));
        }
        let (acls, credentials, quotas) = self.plan.security_counts();
        let notes: String = notes.iter().map(|note| format!("note: {note}\n")).collect();
        format!(
            "cluster {}: metadata of {}, with {}, {} and {}\n\n{table}\nRecords that were written after a partition's last upload are lost.\n{notes}{}",
            self.plan.cluster_id,
            time(self.plan.backed_up_at),
            count(acls, "ACL"),
            count(credentials, "SCRAM credential"),
            count(quotas, "quota"),
            if has_succeeded { self.next_steps() } else { String::new() }
        )
    }

    fn next_steps(&self) -> String {
        if self.applied.is_none() {
            return "\nDry run: nothing was changed. Add --replace if the original cluster is gone, or --read-only.\n"
                .to_owned();
        }
        let others: Vec<NodeId> = self.plan.brokers().into_iter().filter(|id| *id != self.node).collect();
        let join = format!(
            "Then start these brokers with the same bucket, empty directories and --join: {}.\n",
            joined(&others, ", ")
        );
        format!(
            "\nRestored node {}. Start it with the original settings, including vltava.remote.storage.url: configuration files are not restored.\n{}\
             \nRetention, compaction and deletions in the bucket are PAUSED. Check the records and the topics' retention, then confirm:\n  \
             vltava config delete --broker default {RETENTION_PAUSED}\n",
            self.node,
            if others.is_empty() { "" } else { &join }
        )
    }
}

/// Names the first few of the selected partitions, if there are any.
fn titles(partitions: &[PartitionReport], is_selected: impl Fn(&PartitionReport) -> bool) -> Option<String> {
    listed(partitions.iter().filter(|it| is_selected(it)).map(title))
}
