//! Finds sick brokers, so that the controller can demote them. `metadata::condition` has what follows from that.
//!
//! A broker with a hung disk or a bad network link may still send heartbeats, so it is not fenced. Yet every commit
//! waits for it, until it leaves the ISRs after `replica.lag.time.max.ms`. A *demotion* moves its leaderships, and
//! takes it out of the ISRs much sooner.
//!
//! | Step | Where | Module |
//! |---|---|---|
//! | Sample who is being waited for | Every shard | `sampler` |
//! | Sum that up over a window, and report it | Shard 0 | `reporter` |
//! | Probe the listeners of other brokers | Shard 0 | `probes` |
//! | Compare the brokers | The active controller | `judgement` |
//! | Demote a broker, and let it return | The active controller | `supervisor` |
//!
//! The samples come from the replication that runs anyway, so a sound cluster sends no reports. The controller also
//! sees from the heartbeats who does not apply the metadata log.
//!
//! The judgement can be wrong, so a demotion never costs a partition its leader or a copy that it needs. Only an
//! in-sync replica takes over, and the demoted one stays in an ISR that would otherwise have fewer than two members, or
//! fewer than `min.insync.replicas`. A broker must also stand out from the others, so an overload of the whole cluster
//! demotes nobody.
//!
//! # Example
//!
//! Broker 3 of three hangs. Brokers 1 and 2 report that they are waiting for it, and not for each other. When a wait
//! reaches the default timeout of 1.5 s, the controller demotes 3. A partition with the ISR {3, 1, 2} continues with
//! {1, 2}. One with {3, 1} gets 1 as its leader, but keeps waiting for 3.
//!
//! The demotion ends when 3 restarts, or when it has caused no delay and has responded to the others' probes for
//! `vltava.demotion.quiet.ms`. If it is soon demoted again, that period doubles, up to 64 times the setting.
//!
//! # A leader that cannot be reached
//!
//! A leader whose ports are blocked takes its followers for slow. If `replica.lag.time.max.ms` is no longer than the
//! timeout, it would remove them from the ISR before its demotion, and leave no replica that could take over. So the
//! controller does not let it remove the last ones while they report a wait for it that `pending_waits_ms` includes,
//! and at least two brokers do.

mod health;
mod judgement;
mod probes;
mod reporter;
mod sampler;
mod supervisor;

pub(crate) use health::{describe, health_issues};
pub(crate) use probes::Probes;
pub(crate) use reporter::Reporter;
pub(crate) use sampler::Sampler;
pub(crate) use supervisor::{Supervisor, has_completed_maintenance};

use crate::context::Context;
use metadata::condition::Policy;
use std::ops::Range;

/// The time over which delays add up.
const WINDOW_MS: u64 = 10_000;
/// A demotion that would come this long after `replica.lag.time.max.ms` is not worth delaying writes for.
const SHRINK_DELAY_MS_MAX: u64 = 30_000;
/// The time to sample, report and confirm a wait.
const JUDGEMENT_MS: u64 = 2_000;

/// The waits for a leader that are long enough to explain a follower's lag, and may yet get that leader demoted. With the
/// default settings there are none, because a demotion comes long before any follower leaves the ISR.
pub(crate) fn pending_waits_ms(context: &Context, policy: &Policy) -> Range<u64> {
    let lag_max_ms = context.settings.unsigned(setting!("replica.lag.time.max.ms"));
    let judged_ms = policy.timeout_ms.saturating_add(policy.timeout_ms / 4 + JUDGEMENT_MS);
    let latest_ms = lag_max_ms.saturating_add(SHRINK_DELAY_MS_MAX);
    let is_soon = policy.is_enabled && policy.timeout_ms.saturating_add(JUDGEMENT_MS) <= latest_ms;
    if is_soon { lag_max_ms / 4..judged_ms.min(latest_ms) } else { 0..0 }
}
