//! The active controller's timers: fencing on session expiry, preferred leader election and delegation token expiry.

use crate::context::{Context, Deadline};
use crate::interface::Level;
use crate::interface::backup::BackupStatus;
use crate::membership::Membership;
use metadata::backup_history::{BackupId, Claim};
use metadata::controller::{Command, Reply};
use types::{NodeId, Text};

/// The delay before preferred leader election continues, if partitions are left.
const BALANCE_AGAIN_MS: u64 = 1_000;
/// The backoff before fencing is retried after the log rejected the append.
const FENCE_AGAIN_MS: u64 = 50;

impl Membership {
    /// Sets the timer for the next broker session expiry.
    pub(crate) fn schedule_sessions(&mut self, context: &mut Context) {
        let Some(controller_host) = &mut self.controller_host else {
            return;
        };
        let now = context.now.at;
        let expiry =
            controller_host.active.as_ref().and_then(|active| active.liveness.next_wake(active.machine.image()));
        let next = expiry.map(|at| if at > now { at } else { now.plus_ms(FENCE_AGAIN_MS) });
        if let Some(at) = next.filter(|at| controller_host.sessions_at.is_none_or(|planned| *at < planned)) {
            context.reset_timer(&mut controller_host.sessions_at, at, Deadline::Sessions);
            // Not for a retry, so that a controller that is always late still fences.
            if expiry == Some(at) {
                context.watch_for_pause(at);
            }
        }
    }

    /// Fences the brokers whose sessions have expired.
    pub(crate) fn end_sessions(&mut self, context: &mut Context) {
        let now = context.now.at;
        let Some(controller_host) = &mut self.controller_host else {
            return;
        };
        controller_host.sessions_at = None;
        // Without a controller listener, heartbeats arrive through the data shards and may be waiting there.
        let is_delayed = !context.node.has_controller_listener && self.shard_watchdog.is_lagging();
        let expired = match controller_host.active.as_mut().filter(|_| !is_delayed && !context.has_just_resumed()) {
            Some(active) => {
                active.liveness.renew_local_session(context.node.id, now);
                active.liveness.expired(active.machine.image(), now)
            }
            None => Vec::new(),
        };
        for (broker, epoch) in expired {
            let text = format!("fencing broker {broker}: no heartbeat within broker.session.timeout.ms");
            context.log_broker(broker, Level::Warn, text);
            self.fence(context, broker, epoch);
        }
        self.schedule_sessions(context);
    }

    pub(crate) fn claim_backups(&mut self, context: &mut Context, writer: i64, newest: Option<BackupId>) {
        if let Some(host) = self.active_host() {
            let offset = host.applied_offset().0;
            self.decide(context, &Command::ClaimBackups(Claim { writer, newest, offset }));
        }
    }

    pub(crate) fn report_backups(&mut self, context: &mut Context, status: BackupStatus) {
        if self.active_epoch().is_some() {
            let failing = (status == BackupStatus::Failing).then_some(context.node.id);
            self.decide(context, &Command::ReportBackups { failing });
            if let BackupStatus::Written { offset } = status {
                self.decide(context, &Command::BackedUp { offset });
            }
        }
    }

    /// The epoch in which this node is the active controller, if it is.
    pub(crate) fn active_epoch(&self) -> Option<types::LeaderEpoch> {
        self.active().map(|active| active.epoch)
    }

    /// Fences a dead broker, which removes it from its leaderships and ISRs.
    pub(crate) fn fence(&mut self, context: &mut Context, broker: NodeId, epoch: i64) {
        if self.is_active_controller(context) {
            self.decide(context, &Command::FenceBroker { broker, epoch });
            self.drive_quorum(context);
        }
    }

    /// Runs preferred leader election if leadership is imbalanced, and retries the elections of offline partitions.
    pub(crate) fn balance(&mut self, context: &mut Context) {
        let interval_ms =
            context.settings.unsigned(setting!("leader.imbalance.check.interval.seconds")).saturating_mul(1000);
        let mut again_ms = interval_ms.max(1000);
        if self.active().is_some() {
            self.decide(context, &Command::RetryElections);
            if context.settings.get(setting!("auto.leader.rebalance.enable")) {
                let now = context.now;
                let controller_host = self.controller_host.as_mut().expect("it was just checked");
                let (decision, _) = controller_host.decide(now, &Command::BalanceLeaders, None, &mut context.rng);
                if matches!(decision.reply, Reply::BalanceLeaders { more: true, .. }) {
                    again_ms = BALANCE_AGAIN_MS;
                }
            }
            self.drive_quorum(context);
        }
        context.set_timer(context.now.at.plus_ms(again_ms), Deadline::Balance);
    }

    /// Removes expired delegation tokens.
    pub(crate) fn end_tokens(&mut self, context: &mut Context) {
        let now = context.now.wall.0.saturating_sub_unsigned(context.time.uncertainty_ms());
        if let Some(controller_host) = self.active_host() {
            let tokens = controller_host.image().users().tokens().filter(|token| token.has_expired(now));
            let ids: Vec<Text> = tokens.map(|token| token.token_id.clone()).collect();
            if !ids.is_empty() {
                self.decide(context, &Command::RemoveTokens { ids });
                self.drive_quorum(context);
            }
        }
        let again_ms = context.settings.unsigned(setting!("delegation.token.expiry.check.interval.ms")).max(1000);
        context.set_timer(context.now.at.plus_ms(again_ms), Deadline::Tokens);
    }
}
