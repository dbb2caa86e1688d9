//! Reports the log directory of each replica to the controller (AssignReplicasToDirs, KIP-858).

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::operation::Outcome;
use crate::replicas::directories::{Directories, assigned};
use crate::replicas::futures::Move;
use crate::replicas::state::{Cause, Missing};
use crate::replicas::table::Table;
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

impl Assignments {
    /// Queues an assignment if the metadata has the replica in another directory.
    pub(super) fn consider(
        &mut self,
        context: &Context,
        directories: &Directories,
        table: &Table,
        partition: TopicPartition,
    ) {
        if wanted(context, directories, table, partition).is_some() {
            self.pending.insert(partition);
        }
    }

    /// The next request to the controller, if any.
    pub(super) fn next(&mut self, context: &Context, directories: &Directories, table: &Table) -> Option<Command> {
        if self.in_flight || self.pending.is_empty() || context.stopping {
            return None;
        }
        let epoch = context.image.broker(context.node.id)?.epoch;
        let mut assignments = Vec::new();
        for partition in self.pending.iter().copied().take(ASSIGNMENTS_MAX).collect::<Vec<_>>() {
            match wanted(context, directories, table, partition) {
                Some(directory) => assignments.push((partition, directory)),
                None => drop(self.pending.remove(&partition)),
            }
        }
        self.in_flight = !assignments.is_empty();
        self.in_flight.then_some(Command::AssignReplicasToDirs { broker: context.node.id, epoch, assignments })
    }

    /// Returns the moving partitions whose assignment has changed.
    pub(super) fn on_response(
        &mut self,
        context: &mut Context,
        directories: &Directories,
        table: &mut Table,
        outcome: Outcome,
    ) -> Vec<TopicPartition> {
        // Retries the pending assignments that the image does not show by then.
        context.set_timer_in(RETRY_MS, Deadline::Assignments);
        let mut moving = Vec::new();
        let Outcome::Controller(Reply::AssignReplicasToDirs(Ok(results))) = outcome else {
            context.log(Level::Debug, format!("AssignReplicasToDirs failed, retrying: {}", outcome.into_failure().0));
            return moving;
        };
        // Rejected assignments are retried after the backoff if the image still requires them. Otherwise there is no need to
        // wait.
        self.in_flight = results.iter().any(|(_, _, code)| !code.is_ok());
        for (partition, id, _) in results.into_iter().filter(|(_, _, code)| code.is_ok()) {
            if let Some((_, current)) = table.moving(partition) {
                current.confirm(directories[current.destination()].id == id);
                moving.push(partition);
            }
            // The replica may have moved or failed since the request.
            if wanted(context, directories, table, partition).is_none_or(|wanted| wanted == id) {
                self.pending.remove(&partition);
            }
        }
        moving
    }

    pub fn end_backoff(&mut self) {
        self.in_flight = false;
    }
}

/// The directory to report for a replica, unless the controller knows it.
fn wanted(context: &Context, directories: &Directories, table: &Table, partition: TopicPartition) -> Option<Uuid> {
    let (entry, moving) = (table.hosted(partition)?, table.peek_move(partition));
    let directory = moving.filter(|moving| moving.has_caught_up()).map_or(entry.directory(), Move::destination);
    let assigned = assigned(context, partition);
    let is_given_up = context.image.partition(partition)?.directory(context.node.id) == Some(metadata::GIVEN_UP);
    let id = match entry.state().cause() {
        Some(Cause::Damaged) if is_given_up => return None,
        Some(Cause::Missing(Missing::Unreported)) => metadata::MISSING,
        Some(Cause::Missing(Missing::Reported | Missing::GivenUp)) => return None,
        // It is offline although its directory is not.
        Some(Cause::Failed | Cause::Unrecovered | Cause::Damaged) if directories.is_online(directory) => metadata::LOST,
        // With a single directory there is nothing to report.
        _ if assigned.is_zero() && !is_given_up && directories.iter().len() == 1 => return None,
        _ => directories[directory].id,
    };
    let is_ours = context.image.partition(partition)?.replicas.contains(&context.node.id);
    let is_needed = id != assigned || moving.is_some_and(Move::awaits_confirmation);
    (is_needed && is_ours && !id.is_zero() && tracks_directories(context)).then_some(id)
}

/// Whether the metadata assigns the replica to the destination of its move.
pub(super) fn is_assigned_to(
    context: &Context,
    directories: &Directories,
    partition: TopicPartition,
    moving: &Move,
) -> bool {
    let id = directories[moving.destination()].id;
    id.is_zero() || !tracks_directories(context) || assigned(context, partition) == id && !moving.awaits_confirmation()
}

fn tracks_directories(context: &Context) -> bool {
    context.image.metadata_version() >= MetadataVersion::DIRECTORIES
}
