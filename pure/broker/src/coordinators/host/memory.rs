//! Charges the coordinators' state to the memory budget, and refuses new state of the heaviest users when memory is scarce.

use crate::context::Context;
use crate::coordinators::host::{Host, Hosted, HostedCoordinator};
use crate::interface::metrics::HealthIssue;
use crate::interface::operation::Outcome;
use coordinator::holdings::{Growth, Holdings};
use types::memory::SETTING;
use types::{ErrorCode, PartitionIndex, Text, fair_share};

/// What a new group or transactional id is expected to take.
const NAME_BYTES: usize = 2048;
/// An owner that holds less may draw on the reserve.
const LIGHT_BYTES: usize = 16 << 10;
/// The members of an existing group may always take this fraction of the pool.
const MEMBERS_DIVISOR: usize = 64;
/// The most families of each coordinator among which the health check looks for the largest.
const COMPARED_FAMILIES_MAX: usize = 256;

impl<M: HostedCoordinator> Hosted<M> {
    pub(super) fn charge(&mut self) {
        self.memory.resize(self.machine.holdings().map_or(0, Holdings::bytes));
    }
}

impl<M: HostedCoordinator> Host<M> {
    /// The refusal of a command for whose new state there is no memory.
    pub(super) fn refusal(
        &mut self,
        context: &Context,
        partition: PartitionIndex,
        command: &M::Command,
    ) -> Option<Outcome> {
        let budget = &context.node.memory;
        if !fair_share::is_scarce(budget, M::POOL) {
            self.reserve_used = 0;
            return None;
        }
        let (fits, what) = match self.hosted.get(&partition)?.machine.growth(command)? {
            Growth::Name(name) => (self.may_grow(context, name, NAME_BYTES), M::KIND),
            Growth::Offsets { name, bytes, is_new: true } => {
                (self.may_grow(context, name, bytes.max(NAME_BYTES)), M::KIND)
            }
            // A group that exists is refused last.
            Growth::Offsets { name, bytes, is_new: false } => {
                (bytes <= budget.free(M::POOL) || self.may_grow(context, name, bytes), "offset")
            }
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

    /// Whether the owner of a name is within its allowance, or is light and can draw on the reserve. With very many owners the
    /// allowance is less than one name.
    fn may_grow(&mut self, context: &Context, name: &str, bytes: usize) -> bool {
        let (budget, shards) = (&context.node.memory, usize::from(context.node.data_shard_count()).max(1));
        let families: usize = self.holdings().map(|holdings| holdings.families().len()).sum();
        let wanted = self.family_bytes(&Text::from(fair_share::family(name))) + bytes;
        if wanted <= fair_share::allowance(budget, M::POOL, families * shards) {
            return true;
        }
        let has_reserve = wanted <= LIGHT_BYTES && self.reserve_used < fair_share::reserve(budget, M::POOL) / shards;
        self.reserve_used += if has_reserve { bytes } else { 0 };
        has_reserve
    }

    /// Warns that the pool is nearly full. Only the shards that hold a substantial part report, usually with the same text.
    pub(crate) fn memory_issue(&self, context: &Context, remedy: &str) -> Option<HealthIssue> {
        let budget = &context.node.memory;
        let substantial = budget.used(M::POOL) / 4 / usize::from(context.node.data_shard_count()).max(1);
        if !budget.is_nearly_full(M::POOL) || self.holdings().map(Holdings::bytes).sum::<usize>() < substantial {
            return None;
        }
        let compared = self.holdings().flat_map(|holdings| holdings.families().iter().take(COMPARED_FAMILIES_MAX));
        let (prefix, _) = compared.max_by_key(|(_, family)| family.bytes)?;
        let named = if prefix.is_empty() { "with random names".to_owned() } else { format!("named `{prefix}*`") };
        let usage = fair_share::describe(budget, M::POOL, &format!("{}s", M::KIND));
        Some(HealthIssue::note("client_state", format!("{usage}; those {named} take the most. {remedy}")))
    }

    fn holdings(&self) -> impl Iterator<Item = &Holdings> {
        self.machines().filter_map(M::holdings)
    }

    /// Over this shard's coordinators.
    fn family_bytes(&self, prefix: &Text) -> usize {
        self.holdings().filter_map(|holdings| holdings.families().get(prefix)).map(|family| family.bytes).sum()
    }
}
