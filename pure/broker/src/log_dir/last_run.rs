//! Decides from a scan what the last run left behind: who ran, which offsets hold, and how much recovery is needed.

use super::kafka_checkpoints::{File, START_OFFSETS};
use super::scan::ReplicaDir;
use super::state::{self, StateFile, Unreadable};
use super::{CheckpointRow, Freshness, MetaProperties, Recovery, Scan, State, replica_dirs};
use log::Trust;
use metadata::controller::LastStop;
use std::collections::BTreeMap;
use types::{Offset, PartitionIndex, Text, TopicPartition, Uuid};

/// What the last run left behind in one directory.
#[derive(Clone, Debug)]
pub(crate) struct LastRun {
    /// How far the files can be trusted without a scan.
    pub trust: Trust,
    /// Whether records may be lost. A clean shutdown syncs them all, but not the indexes, so after a reboot this is better than `trust`.
    pub stop: LastStop,
    /// Kafka wrote the logs last, and not all of them are recovered yet.
    pub is_takeover: bool,
    /// From the clean shutdown marker, whether Kafka or Vltava wrote it.
    pub broker_epoch: Option<i64>,
    /// The state file was damaged or missing, so the rows come from Kafka's checkpoints and have no summaries.
    pub is_rebuilt: bool,
    rows: BTreeMap<(Text, PartitionIndex), CheckpointRow>,
}

impl LastRun {
    /// For an unreadable directory.
    pub fn none() -> LastRun {
        LastRun {
            trust: Trust::PowerLost,
            stop: LastStop::PowerLost,
            is_takeover: false,
            broker_epoch: None,
            is_rebuilt: false,
            rows: BTreeMap::new(),
        }
    }

    pub(super) fn new(scan: &Scan, state: State) -> LastRun {
        let shutdown = scan.overview.shutdown;
        let trust = match state.header.recovery == Recovery::Done(scan.boot_id) {
            // Kafka syncs its indexes too before it writes the marker.
            _ if shutdown.is_kafka() => Trust::Stopped,
            true if shutdown.is_vltava() => Trust::Stopped,
            true => Trust::Killed,
            false => Trust::PowerLost,
        };
        // Releases without a state file did not sync their logs at a shutdown.
        let is_synced = shutdown.is_vltava()
            && matches!((&scan.state_file, state.header.recovery), (Some(Ok(_)), Recovery::Done(_)));
        types::mark!("reboot-after-clean-shutdown", trust == Trust::PowerLost && is_synced);
        let stop = match trust {
            Trust::Stopped => LastStop::Clean,
            Trust::Killed => LastStop::Killed,
            Trust::PowerLost if is_synced => LastStop::Clean,
            Trust::PowerLost => LastStop::PowerLost,
        };
        let keyed = |mut row: CheckpointRow| {
            if row.freshness == Freshness::Closed && !shutdown.is_vltava() {
                row.freshness = Freshness::Running;
            }
            ((row.topic.clone(), row.partition.partition), row)
        };
        LastRun {
            trust,
            stop,
            is_takeover: state.header.recovery == Recovery::Takeover,
            broker_epoch: shutdown.broker_epoch(),
            is_rebuilt: !matches!(scan.state_file, Some(Ok(_))) && !has_markers(scan) && !has_kafka_run(scan),
            rows: state.replicas.into_iter().map(keyed).collect(),
        }
    }

    /// The directory names of the replicas that had records at a clean shutdown.
    pub(super) fn closed_replicas(&self) -> impl Iterator<Item = String> {
        let closed = self.rows.values().filter(|row| row.is_final() && row.recovery_point > Offset::ZERO);
        closed.map(|row| replica_dirs::name(&row.topic, row.partition.partition))
    }

    /// The row of a replica's directory, whichever topic had that name, if the state file saw records in it.
    pub fn row_with_records(&self, topic: &Text, index: PartitionIndex) -> Option<&CheckpointRow> {
        let row = self.rows.get(&(topic.clone(), index)).filter(|row| row.summary.is_some())?;
        (row.recovery_point.max(row.high_watermark) > Offset::ZERO).then_some(row)
    }

    /// The checkpointed offsets of a partition, unless they belong to a deleted topic of the same name.
    pub fn row(&self, directory: usize, topic: &Text, partition: TopicPartition) -> Option<CheckpointRow> {
        let row = self.rows.get(&(topic.clone(), partition.partition))?;
        let is_same_topic = row.partition.topic == partition.topic || row.partition.topic.is_zero();
        types::mark!("checkpoint-of-earlier-topic", !is_same_topic);
        is_same_topic.then(|| CheckpointRow { directory, partition, ..row.clone() })
    }
}

/// The state that a directory's files describe.
pub(super) struct Found {
    pub state: State,
    /// Kafka has run since Vltava last did. It neither updates nor removes Vltava's files, so they are outdated.
    pub has_kafka_run: bool,
    pub warnings: Vec<String>,
}

/// Whether another broker has a replica of the partition, from which this one can learn its log start offset.
pub(crate) type IsReplicated<'a> = &'a dyn Fn(&str, PartitionIndex) -> bool;

/// The error names the damaged file and the remedy.
pub(super) fn find(scan: &Scan, properties: &MetaProperties, is_replicated: IsReplicated) -> Result<Found, String> {
    let has_kafka_run = has_kafka_run(scan);
    let malformed = |name| format!("{} is malformed, and will be rewritten", scan.overview.path(name));
    let mut warnings: Vec<String> = scan.checkpoints.malformed().map(malformed).collect();
    let mut header = match &scan.state_file {
        Some(Ok(file)) if !has_kafka_run => {
            check_owner(scan, properties, file)?;
            let mut state = file.state.clone();
            if let Some(warning) = check_agreement(scan, file, is_replicated)? {
                // As after a power loss, its replicas lead again only after they have followed or won a comparison.
                state.header.recovery = Recovery::Pending;
                state
                    .replicas
                    .iter_mut()
                    .filter(|row| row.is_final())
                    .for_each(|row| row.freshness = Freshness::Running);
                warnings.push(warning);
            }
            return Ok(Found { state, has_kafka_run, warnings });
        }
        Some(Ok(file)) => file.state.header.clone(),
        Some(Err(Unreadable::UnknownFormat)) if !has_kafka_run => {
            return Err(format!(
                "{} has a format that this release does not know. Restore it, or delete it to rebuild it from Kafka's checkpoint files",
                scan.overview.path(state::FILE)
            ));
        }
        Some(Err(_)) | None => scan.markers.header.clone(),
    };
    if has_kafka_run {
        header.recovery = Recovery::Takeover;
    }
    warnings.extend(check_start_offsets(scan, header.recovery, is_replicated)?);
    let mut replicas = match scan.markers.topic_ids(&scan.replicas).filter(|_| !has_kafka_run) {
        Some(ids) => scan.checkpoints.rows(|(topic, _)| ids.get(topic).copied()),
        None => {
            let id_of = |dir: &ReplicaDir| dir.topic_id.unwrap_or(Uuid::ZERO);
            let ids: BTreeMap<_, _> =
                scan.topic_replicas().map(|dir| ((dir.topic.clone(), dir.index), id_of(dir))).collect();
            // Without the state file, only these rows show that a replica is missing.
            let of_missing = (!has_kafka_run && !has_markers(scan)).then_some(Uuid::ZERO);
            scan.checkpoints.rows(|key| ids.get(key).copied().or(of_missing))
        }
    };
    if !has_kafka_run && !has_markers(scan) && !replicas.is_empty() {
        replicas
            .iter_mut()
            .filter(|row| row.log_start_offset > Offset::ZERO)
            .for_each(|row| row.freshness = Freshness::Rebuilt);
        let path = scan.overview.path(state::FILE);
        let problem = if scan.state_file.is_some() { "damaged" } else { "missing" };
        warnings.push(format!("{path} is {problem}; rebuilding it from Kafka's checkpoint files"));
    }
    Ok(Found { state: State { header, replicas }, has_kafka_run, warnings })
}

fn has_markers(scan: &Scan) -> bool {
    scan.markers.has_run || scan.markers.topics.is_some()
}

fn has_kafka_run(scan: &Scan) -> bool {
    let shutdown = scan.overview.shutdown;
    if shutdown.is_kafka() || shutdown.is_vltava() {
        return shutdown.is_kafka();
    }
    let has_left_traces = match &scan.state_file {
        // It died during its shutdown, after it had trimmed the indexes.
        Some(Ok(file)) => {
            let was_closed = file.state.replicas.iter().any(|row| row.freshness == Freshness::Closed);
            was_closed && !raised_start_offsets(scan, file).is_empty()
        }
        Some(Err(_)) => false,
        None => !has_markers(scan) && scan.replicas.iter().any(|dir| dir.is_created_by_kafka),
    };
    has_left_traces || scan.replicas.iter().any(|dir| dir.has_padded_indexes)
}

/// The replicas whose log start offset is higher in Kafka's checkpoint than in the state file, with those two offsets.
fn raised_start_offsets<'a>(scan: &'a Scan, file: &StateFile) -> Vec<(&'a ReplicaDir, Offset, Offset)> {
    let is_newer = scan.checkpoints.start_offsets_crc != file.previous_start_offsets_crc;
    let Some(listed) = scan.checkpoints.start_offsets.offsets().filter(|listed| is_newer && !listed.is_empty()) else {
        return Vec::new();
    };
    let rows = file.state.replicas.iter().filter(|row| row.log_start_offset > Offset::ZERO);
    let stored: BTreeMap<_, _> =
        rows.map(|row| ((&row.topic, row.partition.partition), row.log_start_offset)).collect();
    let raised = |dir: &'a ReplicaDir| {
        let checkpointed = *listed.get(&(dir.topic.clone(), dir.index))?;
        let stored = stored.get(&(&dir.topic, dir.index)).copied().unwrap_or(Offset::ZERO);
        (checkpointed > stored).then_some((dir, checkpointed, stored))
    };
    scan.topic_replicas().filter_map(raised).collect()
}

fn check_owner(scan: &Scan, properties: &MetaProperties, file: &StateFile) -> Result<(), String> {
    let (overview, header) = (&scan.overview, &file.state.header);
    let state_path = overview.path(state::FILE);
    if properties.cluster_id() != Some(&header.cluster_id) || properties.directory_id() != Some(header.directory_id) {
        return Err(format!(
            "{} does not have cluster.id={} and directory.id={}, which {state_path} records. Correct it, or delete {state_path} \
             if you changed the ids on purpose",
            overview.path(MetaProperties::FILE),
            header.cluster_id,
            header.directory_id
        ));
    }
    Ok(())
}

/// A checksum cannot show that the state file is outdated, but Kafka's files can. Either choice could hide or expose records, so
/// only a leader or the operator can make it. Returns a warning if the leaders will.
fn check_agreement(scan: &Scan, file: &StateFile, is_replicated: IsReplicated) -> Result<Option<String>, String> {
    let raised = raised_start_offsets(scan, file);
    let describe = |(dir, checkpointed, stored): &(&ReplicaDir, Offset, Offset)| {
        let [checkpoint, state] = [START_OFFSETS, state::FILE].map(|name| scan.overview.path(name));
        let replica = replica_dirs::name(&dir.topic, dir.index);
        format!("{checkpoint} has the log start offset {checkpointed} for {replica}, but {state} has {stored}")
    };
    match raised.iter().find(|(dir, ..)| !is_replicated(&dir.topic, dir.index)).map(describe) {
        Some(conflict) => Err(format!(
            "{conflict}. Delete the second file if it comes from a backup or Kafka has run here since; otherwise delete the first"
        )),
        None => Ok(raised.first().map(describe).map(|conflict| format!("{conflict}; the other replicas will decide"))),
    }
}

/// Without a state file, only this checkpoint keeps deleted records deleted. Returns a warning if it is not needed.
fn check_start_offsets(scan: &Scan, recovery: Recovery, is_replicated: IsReplicated) -> Result<Option<String>, String> {
    let path = scan.overview.path(START_OFFSETS);
    // Earlier releases create the file only with their first checkpoint.
    let is_before_first_checkpoint =
        scan.markers.has_run && scan.markers.topics.as_ref().is_none_or(BTreeMap::is_empty);
    let problem = match scan.checkpoints.start_offsets {
        _ if scan.topic_replicas().next().is_none() => return Ok(None),
        File::Valid(_) => return Ok(None),
        File::Blank if recovery == Recovery::Takeover || is_before_first_checkpoint => {
            return Ok(Some(format!("{path} is missing or empty, so each log starts at its first segment")));
        }
        File::Blank => "missing or empty",
        File::Malformed => "malformed",
    };
    if recovery == Recovery::Pending && scan.topic_replicas().all(|dir| is_replicated(&dir.topic, dir.index)) {
        return Ok(Some(format!(
            "{path} is {problem}, so the replicas take their log start offsets from their leaders"
        )));
    }
    Err(format!(
        "{path} is {problem}, and there is no {} to replace it, so deleted records could become visible again. Restore the \
         file, or accept that with `printf '0\\n0\\n' > {path}`",
        state::FILE
    ))
}
