//! Warns when the schema registry, which the shell runs, has nearly filled its pool of the memory budget.

use crate::context::Context;
use crate::interface::metrics::HealthIssue;
use types::fair_share;
use types::memory::Pool;

pub(super) fn registry_memory(context: &Context) -> Option<HealthIssue> {
    let budget = &context.node.memory;
    budget.is_nearly_full(Pool::Registry).then(|| {
        let usage = fair_share::describe(budget, Pool::Registry, "schemas");
        HealthIssue::note("client_state", format!("{usage}. Permanently delete unused subjects and versions"))
    })
}
