//! Finds at most one cause for each node, and puts what it does to the quorum and the partitions beneath it.

use super::addresses::{self, START_VOTERS};
use super::{Cluster, Evidence, Fault, Finding, Node, PROBLEM, Probe, issues};
use crate::conditions::MAINTENANCE;
use crate::error::is_denial;
use crate::health::{is_nearly_full, is_silent};
use crate::text::{count, name, size, some};
use std::collections::{BTreeMap, BTreeSet};
use vltava_client::{Error, NodeId, TopicPartition};

pub(super) type Causes = BTreeMap<NodeId, Finding>;

const START: &str = "start it, or restart it if it hangs, and check its log. If its machine or disk is lost, replace it \
                     under the same node id (docs/disks.md)";
/// The worst first.
const STATES: [&str; 3] =
    ["offline, without a leader", "under min.insync.replicas, rejecting acks=all", "under-replicated"];

pub(super) fn findings(evidence: &Evidence, cluster: &Cluster) -> Vec<Finding> {
    let mut lost = lost_quorum(cluster);
    let voters = cluster.quorum().into_iter().flat_map(|quorum| &quorum.voters).map(|voter| voter.node);
    // Kafka before 4.0 does not list fenced brokers.
    let partitions = cluster.metadata.topics.iter().flat_map(|topic| &topic.partitions);
    let brokers = BTreeSet::from_iter(partitions.flat_map(|it| &it.replicas).chain(cluster.nodes.keys()).copied());
    let cause = |id| Some((id, of_node(evidence, cluster, id, brokers.contains(&id))?));
    let mut causes: Causes = brokers.iter().copied().chain(voters).filter_map(cause).collect();
    let mut others = of_disks(cluster, &mut causes);
    others.extend(issues::findings(evidence, cluster, &mut causes, lost.is_some()));
    add_missing_voters(cluster, &mut causes);
    others.extend(of_partitions(cluster, &mut causes));
    if let Some(lost) = &mut lost {
        let silent = causes.extract_if(.., |id, _| !cluster.nodes.get(id).is_some_and(|node| node.responds));
        silent.for_each(|(_, cause)| lost.absorb(cause));
    }
    lost.or_else(|| unknown_quorum(cluster)).into_iter().chain(causes.into_values()).chain(others).collect()
}

/// One broker that reaches a controller refutes it.
fn lost_quorum(cluster: &Cluster) -> Option<Finding> {
    let reported = Node::any_has_controller(&cluster.nodes);
    let has_controller = match &cluster.quorum {
        Some(Ok(quorum)) => quorum.leader.is_some(),
        Some(Err(Error::Unsupported)) => reported.unwrap_or(cluster.metadata.controller.is_some()),
        Some(Err(Error::TimedOut { .. })) => reported.unwrap_or(false),
        Some(Err(_)) | None => reported.unwrap_or(true),
    };
    let (responding, all) = (cluster.nodes.values().filter(|node| node.responds).count(), cluster.nodes.len());
    let what = format!(
        "there is no active controller for the brokers that respond ({responding} of {all}): they reach no majority of the \
         metadata quorum, so no leader is elected, and what they report may be outdated"
    );
    (!has_controller).then(|| Finding::new(PROBLEM, "the controller", what).state("is unavailable").fix(START_VOTERS))
}

fn unknown_quorum(cluster: &Cluster) -> Option<Finding> {
    let error = cluster.quorum.as_ref()?.as_ref().err().filter(|error| **error != Error::Unsupported)?;
    let is_denied = error.code().is_some_and(is_denial);
    let fix = if is_denied { "use a principal with Describe on the cluster" } else { START_VOTERS };
    let what = format!("failed to describe the metadata quorum, so this is only one broker's view: {error}");
    Some(Finding::new(PROBLEM, "the controller", what).state("is unknown").fix(fix))
}

fn of_node(evidence: &Evidence, cluster: &Cluster, id: NodeId, is_broker: bool) -> Option<Finding> {
    if let Some(it) = cluster.conditions.get(id) {
        let finding = Finding::new(it.condition != MAINTENANCE, format!("node {id}"), &it.message);
        let end = format!("restart it, or run `vltava broker maintenance end {id}`");
        return Some(match finding.is_problem {
            true => finding.state(format!("is {}", it.condition)).fix("remove the cause, and it returns by itself"),
            false => finding.state("is in maintenance").fix(end),
        });
    }
    let (node, about) = (cluster.nodes.get(&id), format!("broker {id}"));
    let responds = node.is_some_and(|node| node.responds);
    if node.map_or(is_broker, |node| node.is_fenced) {
        let is_running = responds || evidence.brokers.get(&id).and_then(Probe::fault) == Some(Fault::NoMetadata);
        let (state, fix) = match is_running {
            true => ("is running", "wait if it has just started; otherwise check its connection to the controller"),
            false => ("is down", START),
        };
        let what = format!(
            "it {state} and fenced: its heartbeats do not arrive, or it has not caught up with the metadata log"
        );
        return Some(Finding::new(PROBLEM, about, what).state(state).fix(fix));
    }
    let fix = "check that it is running, and that its `advertised.listeners` is reachable from this machine";
    let silent = Finding::new(PROBLEM, about, "it did not respond in time").state("does not respond").fix(fix);
    let mut finding = addresses::of_broker(evidence, id).or((is_broker && !responds).then_some(silent))?;
    let has_controller = lost_quorum(cluster).or_else(|| unknown_quorum(cluster)).is_none();
    if !responds && has_controller && cluster.nodes.values().any(|other| other.responds) {
        let led = cluster.metadata.topics.iter().flat_map(|it| &it.partitions).filter(|it| it.leader == Some(id));
        finding.effects.push(format!(
            "the cluster counts it as alive, so clients on this machine cannot use the {} that it leads; `vltava broker \
             maintenance start {id}` moves leadership away",
            count(led.count(), "partition")
        ));
    }
    Some(finding)
}

fn add_missing_voters(cluster: &Cluster, causes: &mut Causes) {
    let Some(quorum) = cluster.quorum() else { return };
    let missing = Vec::from_iter(quorum.voters.iter().filter(|voter| is_silent(quorum, voter)).map(|voter| voter.node));
    let (all, active) = (quorum.voters.len(), quorum.voters.len() - missing.len());
    let spare = count(active.saturating_sub(all / 2 + 1), "more failure");
    for id in missing {
        let own = Finding::new(PROBLEM, format!("node {id}"), "this voter does not fetch the metadata log");
        let cause = causes.entry(id).or_insert(own.state("is missing from the quorum").fix(START));
        cause.effects.push(format!("the metadata quorum has {active} of {all} voters, and tolerates {spare}"));
    }
}

/// An offline directory is its broker's cause, unless that has one.
fn of_disks(cluster: &Cluster, causes: &mut Causes) -> Vec<Finding> {
    let mut found = Vec::new();
    for (id, dir) in cluster.nodes.iter().flat_map(|(id, node)| node.dirs.iter().map(move |dir| (*id, dir))) {
        let space = dir.usable_bytes.zip(dir.total_bytes);
        if !dir.error.is_ok() {
            let what = format!("log directory {} is offline: {}", dir.path, dir.error);
            let finding = Finding::new(PROBLEM, format!("broker {id}"), what).state("has an offline log directory");
            let finding = finding.fix("replace the disk and restart the broker");
            causes.entry(id).and_modify(|_| found.push(finding.clone())).or_insert(finding);
        } else if let Some((free, all)) = space.filter(|(free, all)| is_nearly_full(*free, *all)) {
            let what = format!("the disk of {} is nearly full: {} of {} are free", dir.path, size(free), size(all));
            let fix = "reduce retention.ms, run `vltava topic delete-records`, or enlarge the disk";
            found.push(Finding::new(PROBLEM, format!("broker {id}"), what).state("has a nearly full disk").fix(fix));
        }
    }
    found
}

/// Lists each partition in its worst state beneath the nodes that it lacks. Returns what no cause explains.
fn of_partitions(cluster: &Cluster, causes: &mut Causes) -> Option<Finding> {
    let lists = [&cluster.health.leaderless, &cluster.health.under_min_isr, &cluster.health.under_replicated];
    let lists: [BTreeSet<&TopicPartition>; 3] = lists.map(BTreeSet::from_iter);
    let (mut affected, mut lagging) = (BTreeMap::<_, Vec<String>>::new(), BTreeSet::new());
    for (topic, it) in cluster.metadata.topics.iter().flat_map(|it| std::iter::repeat(&it.name).zip(&it.partitions)) {
        let partition = (topic.clone(), it.index);
        let Some(state) = lists.iter().position(|list| list.contains(&partition)) else { continue };
        let added = cluster.health.moves.get(&partition).map_or(&[][..], |moving| &moving.adding);
        let missing =
            it.replicas.iter().filter(|id| it.leader.is_none() || !it.isr.contains(id) && !added.contains(id));
        let (explained, rest): (Vec<NodeId>, Vec<NodeId>) = missing.partition(|id| causes.contains_key(id));
        // No replica can catch up without a leader.
        let is_unexplained = explained.is_empty() || it.leader.is_some() && !rest.is_empty();
        lagging.extend(rest.into_iter().filter(|_| is_unexplained));
        for owner in explained.into_iter().map(Some).chain(is_unexplained.then_some(None)) {
            affected.entry((owner, state)).or_default().push(name(&partition));
        }
    }
    let brokers = some(lagging.iter().map(|id| format!("broker {id}")));
    let mut fix =
        format!("wait for a broker that has just started, or else check its log, disks and network: {brokers}");
    if affected.contains_key(&(None, 0)) {
        fix += ". If a partition stays offline because its records are lost, `vltava cluster elect-leaders TOPIC --unclean \
                --dry-run` shows what electing a leader would give up";
    }
    let mut rest = Finding::new(PROBLEM, "partitions", "replicas on running brokers are not in sync").fix(fix);
    for ((owner, state), names) in affected {
        let cause = owner.and_then(|id| causes.get_mut(&id)).unwrap_or(&mut rest);
        // Maintenance excuses only under-replication.
        cause.is_problem |= state < STATES.len() - 1;
        cause.effects.push(format!(
            "{} {}: {}",
            count(names.len(), "partition"),
            STATES[state],
            some(names.into_iter())
        ));
    }
    (!rest.effects.is_empty()).then(|| rest.state("lack replicas"))
}
