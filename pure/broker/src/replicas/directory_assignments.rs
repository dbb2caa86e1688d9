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

/// Most replicas that the controller is told of at once (Kafka's own bound).
const ASSIGNMENTS_MAX: usize = 2_250;
/// How soon the controller is told again of what it did not take.
const RETRY_MS: u64 = 500;

/// Replicas whose directory the controller does not know yet.
#[derive(Default)]
pub(crate) struct Assignments {
    standing: BTreeSet<TopicPartition>,
    asking: bool,
}

impl Replicas {
    /// Has the controller told where a replica is, where it believes something else.
    pub(crate) fn consider_directory(&mut self, context: &mut Context, partition: TopicPartition) {
        if self.wanted_assignment(context, partition).is_some() {
            self.assignments.standing.insert(partition);
        }
    }

    fn wanted_assignment(&self, context: &Context, partition: TopicPartition) -> Option<Uuid> {
        let (directory, assigned) = (self.target_directory(partition)?, self.assigned(context, partition));
        let is_lost = self.is_lost(partition);
        let id = if is_lost { context.image.lost_directory() } else { self.directories[directory].id };
        // Where there is no choice, nobody has to be told.
        let is_known = id == assigned || (assigned.is_zero() && self.directories.len() == 1 && !is_lost);
        let is_ours = context.image.partition(partition)?.replicas.contains(&context.node.id);
        let is_needed = !is_known || !is_lost && self.awaits_confirmation(partition);
        (is_needed && is_ours && !id.is_zero() && tracks_directories(context)).then_some(id)
    }

    /// Whether a replica serves nothing until the next start though its directory is well.
    fn is_lost(&self, partition: TopicPartition) -> bool {
        let Some(Hosted { directory, state: State::Open(replica), .. }) = self.partitions.hosted.get(&partition) else {
            return false;
        };
        replica.offline_reason().is_some() && self.is_online(*directory) && !self.reopen.contains(&partition)
    }

    /// Whether the cluster knows that a replica is or comes there.
    pub(crate) fn is_assigned_to(&self, context: &Context, partition: TopicPartition, directory: usize) -> bool {
        let id = self.directories[directory].id;
        let is_assigned = self.assigned(context, partition) == id && !self.awaits_confirmation(partition);
        id.is_zero() || !tracks_directories(context) || is_assigned
    }

    /// What the controller is to be told now, if anything.
    pub(crate) fn next_assignments(&mut self, context: &mut Context) -> Option<Command> {
        if self.assignments.asking || self.assignments.standing.is_empty() || context.stopping {
            return None;
        }
        let epoch = context.image.broker(context.node.id)?.epoch;
        let standing: Vec<TopicPartition> = self.assignments.standing.iter().copied().take(ASSIGNMENTS_MAX).collect();
        let mut assignments = Vec::new();
        for partition in standing {
            match self.wanted_assignment(context, partition) {
                Some(directory) => assignments.push((partition, directory)),
                None => drop(self.assignments.standing.remove(&partition)),
            }
        }
        if assignments.is_empty() {
            return None;
        }
        self.assignments.asking = true;
        Some(Command::AssignReplicasToDirs { broker: context.node.id, epoch, assignments })
    }

    pub(crate) fn assigned_by(&mut self, context: &mut Context, outcome: Outcome) {
        match outcome {
            Outcome::Controller(Reply::AssignReplicasToDirs(Ok(answers))) => {
                // What was refused is told again, later, where the image still asks for it; the others need not wait.
                self.assignments.asking = answers.iter().any(|(_, _, code)| !code.is_ok());
                for (partition, id, _) in answers.into_iter().filter(|(_, _, code)| code.is_ok()) {
                    self.confirm_move(partition, id);
                    // The replica may have moved or failed since the request.
                    if self.wanted_assignment(context, partition).is_none_or(|wanted| wanted == id) {
                        self.assignments.standing.remove(&partition);
                    }
                }
            }
            other => {
                let code = other.into_failure().0;
                let text = format!("AssignReplicasToDirs failed, retrying: {code}");
                context.log(Level::Debug, text);
            }
        }
        // What stands is told again, and what the image does not show by then.
        context.set_timer(context.now.at.plus_ms(RETRY_MS), Deadline::Assignments);
    }

    pub(crate) fn retry_assignments(&mut self) {
        self.assignments.asking = false;
    }
}

fn tracks_directories(context: &Context) -> bool {
    context.image.metadata_version() >= MetadataVersion::DIRECTORIES
}
