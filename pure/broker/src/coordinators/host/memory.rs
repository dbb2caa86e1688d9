//! Charges the coordinators' state to the memory budget, and refuses new state of the heaviest users when memory is scarce.
//!
//! A coordinator partition stays unloaded if it would take all stored state above 80 % of the budget. Its clients
//! retry, and listing groups fails, until enough is deleted.

use crate::context::Context;
use crate::coordinators::host::{Host, Hosted, HostedCoordinator};
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::Outcome;
use coordinator::holdings::{Growth, Holdings};
use types::fair_share::{self, Application};
use types::memory::{Budget, Pool, SETTING};
use types::{ErrorCode, PartitionIndex, TopicPartition};

/// What a new group or transactional id is expected to take.
const NAME_BYTES: usize = 2048;
/// The default retention of offsets and of transactional ids.
const LIFETIME_MS: u64 = 7 * 24 * 3_600_000;
/// The members of an existing group may always take this fraction of the pool.
const MEMBERS_DIVISOR: usize = 64;
/// Coordinators stop loading when stored state takes this much of the budget, and resume below the second percentage.
const UNLOADED_PERCENT: usize = 80;
const RELOADED_PERCENT: usize = 70;
/// The most families of each coordinator among which the health check looks for the largest.
const COMPARED_FAMILIES_MAX: usize = 256;

impl<M: HostedCoordinator> Hosted<M> {
    pub(super) fn charge(&mut self) {
        self.memory.resize(self.machine.holdings().map_or(0, Holdings::bytes));
    }
}

impl<M: HostedCoordinator> Host<M> {
    /// The refusal of a command for whose new state the scarce pool has no room.
    pub(crate) fn refusal(
        &mut self,
        context: &Context,
        partition: PartitionIndex,
        command: &M::Command,
        principal: &str,
    ) -> Option<Outcome> {
        let budget = &context.node.memory;
        let (fits, what) = match self.active(partition)?.growth(command)? {
            Growth::Name(name) => (self.may_grow(context, Application::of(principal, name), NAME_BYTES), M::KIND),
            Growth::Offsets { name, bytes, is_new: true } => {
                (self.may_grow(context, Application::of(principal, name), bytes.max(NAME_BYTES)), M::KIND)
            }
            // A group that exists is refused last.
            Growth::Offsets { name, bytes, is_new: false } => (
                bytes <= budget.free(M::POOL) || self.may_grow(context, Application::of(principal, name), bytes),
                "offset",
            ),
            Growth::Member { group_bytes } => {
                (group_bytes <= (budget.free(M::POOL) / 2).max(budget.max(M::POOL) / MEMBERS_DIVISOR), "member")
            }
        };
        if fits {
            return None;
        }
        budget.count_refusal(M::POOL);
        let message = format!("the coordinator has no memory for a new {what}; delete unused ones, or raise {SETTING}");
        // Java and librdkafka look the coordinator up again and retry, with every API that can get here.
        Some(Outcome::refused(ErrorCode::COORDINATOR_NOT_AVAILABLE, message))
    }

    fn may_grow(&mut self, context: &Context, application: Application, bytes: usize) -> bool {
        let (budget, shards) = (&context.node.memory, usize::from(context.node.data_shard_count()).max(1));
        let size = fair_share::reserve(budget, M::POOL);
        let fits = bytes <= size / 4 && self.reserve.admits(application, size / shards);
        if fits {
            self.reserve.take(application, bytes);
        }
        fits
    }

    /// Gives up loading a coordinator while the loaded state endangers the process, as after the budget was lowered. That frees
    /// its memory, so the others finish, and an operator can delete their state.
    pub(super) fn unload_if_too_large(&mut self, context: &Context, partition: TopicPartition) -> bool {
        self.hosted.get_mut(&partition.partition).into_iter().for_each(Hosted::charge);
        let is_too_large = fills_budget(&context.node.memory, M::POOL, UNLOADED_PERCENT);
        if is_too_large {
            self.hosted.remove(&partition.partition);
            self.unloaded.insert(partition.partition, partition);
        }
        is_too_large
    }

    /// Renews the reserve, and returns a coordinator to load again if there is room now.
    pub(crate) fn review_memory(&mut self, context: &Context) -> Option<TopicPartition> {
        self.reserve.renew(&context.node.memory, M::POOL, context.now.at, LIFETIME_MS);
        let has_room = !fills_budget(&context.node.memory, M::POOL, RELOADED_PERCENT);
        has_room.then(|| self.unloaded.pop_first())?.map(|(_, partition)| partition)
    }

    /// Warns that the pool is nearly full. Only the shards that hold a substantial part report, usually with the same text.
    pub(crate) fn memory_issue(&self, context: &Context, remedy: &str) -> Option<HealthIssue> {
        let budget = &context.node.memory;
        if !self.unloaded.is_empty() {
            let text = format!(
                "the stored {}s exceed the memory budget ({SETTING}), so only some are loaded. The others follow when there is \
                 room. {remedy}",
                M::KIND
            );
            return Some(HealthIssue::note("client_state", text));
        }
        let substantial = budget.used(M::POOL) / 4 / usize::from(context.node.data_shard_count()).max(1);
        if !budget.is_nearly_full(M::POOL) || self.holdings().map(Holdings::bytes).sum::<usize>() < substantial {
            return None;
        }
        let compared = self.holdings().flat_map(|holdings| holdings.families().iter().take(COMPARED_FAMILIES_MAX));
        let (pattern, _) = compared.max_by_key(|(_, family)| family.bytes)?;
        let named = if *pattern == "*" { "with random names".to_owned() } else { format!("named `{pattern}`") };
        let usage = fair_share::describe(budget, M::POOL, &format!("{}s", M::KIND));
        Some(HealthIssue::note("client_state", format!("{usage}; those {named} take the most. {remedy}")))
    }

    fn holdings(&self) -> impl Iterator<Item = &Holdings> {
        self.machines().filter_map(M::holdings)
    }
}

/// Whether all stored state exceeds a percentage of the budget, and the pool has at least a quarter of that.
fn fills_budget(budget: &Budget, pool: Pool, percent: usize) -> bool {
    let stored = budget.used_by(&[Pool::Partitions, Pool::Producers, Pool::Groups, Pool::Transactions, Pool::Registry]);
    stored.min(budget.used(pool).saturating_mul(4)) > budget.bytes() / 100 * percent
}
