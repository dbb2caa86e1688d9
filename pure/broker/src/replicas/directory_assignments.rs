//! Reports the log directory of each replica to the controller (AssignReplicasToDirs, KIP-858).

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::operation::Outcome;
use crate::replicas::Replicas;
use crate::replicas::partitions::{Hosted, State};
use metadata::MetadataVersion;
use metadata::controller::{Command, Reply};
use std::collections::BTreeSet;
use types::{TopicPartition, Uuid};

/// The most replicas in one request (Kafka's limit).
const ASSIGNMENTS_MAX: usize = 2_250;
/// The backoff before rejected assignments are sent again.
const RETRY_MS: u64 = 500;

/// Replicas whose directory the controller does not know yet.
#[derive(Default)]
pub(crate) struct Assignments {
    pending: BTreeSet<TopicPartition>,
    in_flight: bool,
}

impl Replicas {
    /// Queues an assignment if the metadata has the replica in another directory.
    pub(crate) fn consider_directory(&mut self, context: &mut Context, partition: TopicPartition) {
        if self.wanted_assignment(context, partition).is_some() {
            self.assignments.pending.insert(partition);
        }
    }

    fn wanted_assignment(&self, context: &Context, partition: TopicPartition) -> Option<Uuid> {
        let (directory, assigned) = (self.target_directory(partition)?, self.assigned(context, partition));
        let is_lost = self.is_lost(partition);
        let id = if is_lost { context.image.lost_directory() } else { self.directories[directory].id };
        // With a single directory there is nothing to report.
        let is_known = id == assigned || (assigned.is_zero() && self.directories.len() == 1 && !is_lost);
        let is_ours = context.image.partition(partition)?.replicas.contains(&context.node.id);
        let is_needed = !is_known || !is_lost && self.awaits_confirmation(partition);
        (is_needed && is_ours && !id.is_zero() && tracks_directories(context)).then_some(id)
    }

    /// Whether a replica is offline until the next start although its directory is online.
    fn is_lost(&self, partition: TopicPartition) -> bool {
        let Some(Hosted { directory, state: State::Open(replica), .. }) = self.partitions.hosted.get(&partition) else {
            return false;
        };
        replica.offline_reason().is_some() && self.is_online(*directory) && !self.reopen.contains(&partition)
    }

    /// Whether the metadata assigns the replica to `directory`.
    pub(crate) fn is_assigned_to(&self, context: &Context, partition: TopicPartition, directory: usize) -> bool {
        let id = self.directories[directory].id;
        let is_assigned = self.assigned(context, partition) == id && !self.awaits_confirmation(partition);
        id.is_zero() || !tracks_directories(context) || is_assigned
    }

    /// The next request to the controller, if any.
    pub(crate) fn next_assignments(&mut self, context: &mut Context) -> Option<Command> {
        if self.assignments.in_flight || self.assignments.pending.is_empty() || context.stopping {
            return None;
        }
        let epoch = context.image.broker(context.node.id)?.epoch;
        let pending: Vec<TopicPartition> = self.assignments.pending.iter().copied().take(ASSIGNMENTS_MAX).collect();
        let mut assignments = Vec::new();
        for partition in pending {
            match self.wanted_assignment(context, partition) {
                Some(directory) => assignments.push((partition, directory)),
                None => drop(self.assignments.pending.remove(&partition)),
            }
        }
        if assignments.is_empty() {
            return None;
        }
        self.assignments.in_flight = true;
        Some(Command::AssignReplicasToDirs { broker: context.node.id, epoch, assignments })
    }

    pub(crate) fn assigned_by(&mut self, context: &mut Context, outcome: Outcome) {
        match outcome {
            Outcome::Controller(Reply::AssignReplicasToDirs(Ok(results))) => {
                // Rejected assignments are retried after the backoff if the image still requires them. Otherwise there
                // is no need to wait.
                self.assignments.in_flight = results.iter().any(|(_, _, code)| !code.is_ok());
                for (partition, id, _) in results.into_iter().filter(|(_, _, code)| code.is_ok()) {
                    self.confirm_move(partition, id);
                    // The replica may have moved or failed since the request.
                    if self.wanted_assignment(context, partition).is_none_or(|wanted| wanted == id) {
                        self.assignments.pending.remove(&partition);
                    }
                }
            }
            other => {
                let code = other.into_failure().0;
                let text = format!("AssignReplicasToDirs failed, retrying: {code}");
                context.log(Level::Debug, text);
            }
        }
        // Retries the pending assignments that the image does not show by then.
        context.set_timer(context.now.at.plus_ms(RETRY_MS), Deadline::Assignments);
    }

    pub(crate) fn retry_assignments(&mut self) {
        self.assignments.in_flight = false;
    }
}

fn tracks_directories(context: &Context) -> bool {
    context.image.metadata_version() >= MetadataVersion::DIRECTORIES
}
