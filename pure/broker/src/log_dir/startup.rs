//! Plans what a starting node does with one log directory.

use super::kafka_checkpoints::File;
use super::last_run::{self, Found};
use super::{Header, IsReplicated, Joining, LastRun, MetaProperties, Scan, State, Step, replica_dirs, state};
use log::Trust;
use std::collections::{BTreeMap, BTreeSet};
use types::{NodeId, Rng, Text, TopicId, Uuid};

/// The node that all log directories must belong to.
#[derive(Clone, Debug)]
pub(crate) struct Owner {
    pub node_id: NodeId,
    pub cluster_id: Text,
    /// The metadata is in ZooKeeper. A rollback to Kafka then needs version 0 of `meta.properties`.
    pub in_zookeeper: bool,
}

/// Why a directory cannot be used. Each names the file and the remedy.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// It belongs to another node or cluster, so the configuration is wrong.
    Foreign(String),
    Damaged(String),
}

/// The plan for one directory.
pub(crate) struct Startup<'a> {
    scan: &'a Scan,
    properties: MetaProperties,
    found: Found,
    /// What the node adds to the stored header.
    header: Header,
    must_catch_up: bool,
    /// The replica directories that have lost their topic id: those for which it is known, and the new names of the others.
    topic_ids: Vec<(String, TopicId)>,
    strays: Vec<(String, String)>,
    pub last_run: LastRun,
}

impl<'a> Startup<'a> {
    pub fn plan(
        scan: &'a Scan,
        owner: &Owner,
        is_replicated: IsReplicated,
        rng: &mut Rng,
    ) -> Result<Startup<'a>, Refusal> {
        let mut found = match scan.properties(owner.node_id) {
            Some(stored) => last_run::find(scan, &stored, is_replicated).map_err(Refusal::Damaged)?,
            None => unformatted(scan)?,
        };
        found.warnings.extend(scan.restored_properties(owner.node_id).map(|_| {
            format!(
                "{} is missing or damaged; restoring it from {}",
                scan.overview.path(MetaProperties::FILE),
                state::FILE
            )
        }));
        let properties = properties(scan, owner, rng)?;
        found.state.header.node_id = Some(owner.node_id);
        found.state.header.cluster_id = owner.cluster_id.clone();
        found.state.header.directory_id = properties.directory_id().expect("it was just assigned");
        let last_run = LastRun::new(scan, found.state.clone());
        // A power loss can lose the topic id if nothing in the directory was synced. The log may belong to a deleted topic, so a
        // later topic of that name must not adopt it. Kafka with ZooKeeper may have logs without an id.
        let is_in_doubt = last_run.trust == Trust::PowerLost && !last_run.is_takeover;
        let without_id = scan.topic_replicas().filter(|dir| is_in_doubt && dir.lacks_topic_id);
        let (mut topic_ids, mut strays) = (Vec::new(), Vec::new());
        for dir in without_id.filter(|dir| replica_dirs::parse(&dir.name).is_some()) {
            types::mark!("topic-id-lost-with-power");
            match last_run.row_with_records(&dir.topic, dir.index) {
                Some(row) => topic_ids.push((dir.name.clone(), row.partition.topic)),
                None => strays.push((dir.name.clone(), replica_dirs::stray_name(&dir.name, rng.next_u64()))),
            }
        }
        let header = found.state.header.clone();
        Ok(Startup { scan, properties, found, header, must_catch_up: false, topic_ids, strays, last_run })
    }

    pub fn is_new(&self) -> bool {
        self.scan.overview.properties.is_none() && self.scan.first_log().is_none()
    }

    /// The header after the steps.
    pub fn header(&self) -> &Header {
        &self.header
    }

    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let stray = |(name, new_name): &(String, String)| {
            let (metadata, stray) = (format!("{name}/partition.metadata"), self.scan.overview.path(new_name));
            format!(
                "{} has no topic id; renamed the replica to {stray}. Delete it if it is not needed",
                self.scan.overview.path(&metadata)
            )
        };
        let present: BTreeSet<&String> = self.scan.replicas.iter().map(|dir| &dir.name).collect();
        let missing = self.last_run.closed_replicas().filter(move |name| !present.contains(name));
        let missing = missing
            .map(|name| format!("{} is missing, but had records at the last shutdown", self.scan.overview.path(&name)));
        self.found.warnings.iter().cloned().chain(self.strays.iter().map(stray)).chain(missing)
    }

    /// For the metadata directory.
    pub fn join_quorum(&mut self, must_catch_up: bool, joining: Joining) {
        self.must_catch_up = must_catch_up;
        if self.is_new() {
            self.header.joining = joining;
        }
    }

    /// For the metadata directory. The ids are not recorded while there has only ever been that one.
    pub fn record_directories(&mut self, ids: BTreeMap<Text, Uuid>, count: usize) {
        if count > 1 || !self.header.directories.is_empty() {
            self.header.directories = ids;
        }
    }

    pub fn steps(&self) -> Vec<Step> {
        let (scan, has_state_file) = (self.scan, matches!(self.scan.state_file, Some(Ok(_))));
        let state = || State { header: self.header.clone(), replicas: self.found.state.replicas.clone() };
        let mut steps = Vec::from_iter(self.must_catch_up.then_some(Step::BeginCatchUp));
        steps.extend((self.must_catch_up && !self.is_new()).then_some(Step::BeginRepair));
        if !self.is_new() && scan.overview.properties.as_ref() != Some(&self.properties) {
            steps.push(Step::WriteProperties(self.properties.clone()));
        }
        let has_leftovers = self.is_new() && (scan.state_file.is_some() || scan.markers.topics.is_some());
        if self.found.has_kafka_run {
            let replicas = scan.replicas.iter().map(|dir| dir.name.clone()).collect();
            steps.push(Step::TakeOver { state: state(), replicas });
        } else if self.header != self.found.state.header || has_leftovers {
            steps.push(Step::WriteState(state()));
        }
        if !has_state_file && !matches!(scan.checkpoints.start_offsets, File::Valid(_)) {
            steps.push(Step::CreateStartOffsets);
        }
        // A directory is new until it has this file, so it comes after everything that a new one needs.
        steps.extend(self.is_new().then(|| Step::WriteProperties(self.properties.clone())));
        steps.push(Step::RemoveShutdownMarker);
        steps.extend(self.topic_ids.iter().cloned().map(|(name, topic)| Step::RestoreTopicId { name, topic }));
        let reason = "it has no topic id";
        steps.extend(self.strays.iter().cloned().map(|(name, new_name)| Step::SetAside { name, new_name, reason }));
        steps
    }
}

/// Only a directory without logs is formatted. New ids would separate any other from its cluster.
fn unformatted(scan: &Scan) -> Result<Found, Refusal> {
    let ids = match &scan.state_file {
        Some(Ok(file)) => {
            let Header { cluster_id, directory_id, .. } = &file.state.header;
            format!("cluster.id={cluster_id}, directory.id={directory_id} and the node.id")
        }
        Some(Err(_)) | None => "the node's cluster.id and node.id".to_owned(),
    };
    match scan.first_log() {
        None => Ok(Found { state: State::default(), has_kafka_run: false, warnings: Vec::new() }),
        Some(dir) => Err(Refusal::Damaged(format!(
            "{} is missing, but the directory holds {}. Restore the file, or write it with version=1 and {ids}; nothing \
             was changed",
            scan.overview.path(MetaProperties::FILE),
            dir.name
        ))),
    }
}

/// The directory's `meta.properties` from now on.
fn properties(scan: &Scan, owner: &Owner, rng: &mut Rng) -> Result<MetaProperties, Refusal> {
    let new = MetaProperties::new(&owner.cluster_id, owner.node_id);
    let stored = scan.properties(owner.node_id).unwrap_or(new);
    let path = scan.overview.path(MetaProperties::FILE);
    let lacks = |name: &str| Refusal::Damaged(format!("{path} has no {name}"));
    let (node, ours) = (stored.node_id().ok_or_else(|| lacks("node.id"))?, owner.node_id);
    if node != ours {
        return Err(Refusal::Foreign(format!(
            "{path} belongs to node {node}, but this node's id is {ours}. To run node {node}, set node.id or \
             --node-id {node}. To run node {ours}, give it its own directory in log.dirs or --data-dir; a new node needs an \
             empty one, so move this one aside if it is left from a trial"
        )));
    }
    let (cluster, ours) = (stored.cluster_id().ok_or_else(|| lacks("cluster.id"))?, &owner.cluster_id);
    if *cluster != **ours {
        return Err(Refusal::Foreign(format!(
            "{path} belongs to cluster {cluster}, but this node belongs to cluster {ours}; check log.dirs"
        )));
    }
    let stored = if stored.directory_id().is_none() { stored.with_directory_id(Uuid::random(rng)) } else { stored };
    Ok(if owner.in_zookeeper { stored.for_zookeeper(true) } else { stored })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_dir::apply;
    use log::{Disk, DiskResult, DynDisk, ErrorKind, Fault, MemoryDisk, Operation};

    /// Whether it was a new takeover, and the trust.
    fn start(disk: &MemoryDisk) -> DiskResult<(bool, Trust)> {
        let disk = DynDisk::new(disk);
        let owner = Owner { node_id: NodeId(1), cluster_id: Text::from("c"), in_zookeeper: false };
        let scan = Scan::read(&disk)?;
        let plan = Startup::plan(&scan, &owner, &|_, _| false, &mut Rng::new(1)).unwrap();
        apply(&disk, &plan.steps())?;
        Ok((plan.found.has_kafka_run, plan.last_run.trust))
    }

    #[test]
    fn a_takeover_fails_while_a_partition_keeps_its_padding() {
        let disk = MemoryDisk::new(1);
        start(&disk).unwrap();
        disk.create_folder("t-0").unwrap();
        for (base, suffix) in [(0, "log"), (5, "log"), (5, "index"), (5, "timeindex")] {
            disk.write_small(&format!("t-0/{base:020}.{suffix}"), &vec![0; 120_000], true).unwrap();
        }
        let (path, kind) = ("t-0".to_owned(), ErrorKind::Failed);
        disk.inject(Fault { operation: Operation::Change, path, kind, after: 0, times: 1, torn_bytes: 0 });
        assert!(start(&disk).unwrap_err().message.contains("t-0"));
        assert_eq!(start(&disk), Ok((true, Trust::PowerLost)));
        assert_eq!(start(&disk), Ok((false, Trust::PowerLost)), "the next start is not a takeover");
    }

    #[test]
    fn a_power_loss_does_not_bring_back_kafkas_clean_shutdown_marker() {
        for seed in 0..20 {
            let disk = MemoryDisk::new(seed);
            start(&disk).unwrap();
            disk.write_small(".kafka_cleanshutdown", br#"{"version":0,"brokerEpoch":1}"#, true).unwrap();
            assert_eq!(start(&disk), Ok((true, Trust::Stopped)));
            disk.lose_power();
            assert_eq!(start(&disk), Ok((false, Trust::PowerLost)), "seed {seed}");
        }
    }
}
