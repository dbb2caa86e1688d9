//! Reports the records that a share partition gives up or loses: in counters at once, and in the log at a bounded rate.

use super::Shares;
use super::hosted::Hosted;
use super::partition::{Losses, SharePartition, Tally};
use crate::context::Context;
use crate::interface::Level;
use crate::interface::metrics::{HealthIssue, ShareCounters};
use coordinator::share_state::Key;
use types::Instant;

/// The shortest time between two reports of one share partition while it is in memory.
const INTERVAL_MS: u64 = 60_000;
/// How long health warns of records that are gone for good.
const WARNING_MS: u64 = 3_600_000;

#[derive(Default)]
pub(super) struct Reports {
    unlogged: Losses,
    quiet_until: Option<Instant>,
}

/// The last time that records of a shard were lost, and the message.
pub(super) type LastLoss = Option<(Instant, String)>;

impl Reports {
    pub fn due_at(&self) -> Option<Instant> {
        self.quiet_until.filter(|_| !self.unlogged.is_empty())
    }
}

impl Hosted {
    pub fn count_losses(&mut self, counters: &mut ShareCounters) {
        let losses = self.state.as_mut().map(SharePartition::take_losses).unwrap_or_default();
        counters.exhausted = counters.exhausted.saturating_add(losses.exhausted.records);
        counters.discarded = counters.discarded.saturating_add(losses.discarded.records);
        counters.removed = counters.removed.saturating_add(losses.removed.records);
        self.reports.unlogged.merge(losses);
    }

    pub fn log_losses_when_due(&mut self, context: &mut Context, last_loss: &mut LastLoss) {
        if self.reports.quiet_until.is_none_or(|at| at <= context.now.at) {
            self.log_losses(context, last_loss);
        }
    }

    pub fn log_losses(&mut self, context: &mut Context, last_loss: &mut LastLoss) {
        if self.reports.unlogged.is_empty() {
            return;
        }
        let Losses { rejected, exhausted, discarded, removed } = std::mem::take(&mut self.reports.unlogged);
        self.reports.quiet_until = Some(context.now.at.plus_ms(INTERVAL_MS));
        let mut given_up = rejected;
        given_up.merge(exhausted);
        let config = self.state.as_ref().or(self.earlier.as_ref()).map(SharePartition::config);
        let topic = config.and_then(|config| config.dead_letter_topic.as_ref());
        if given_up.records > 0 {
            let outcome = match topic {
                Some(topic) => format!("; `vltava group dead-letters` lists them from topic {topic:?}"),
                None if discarded.records > 0 => "; the group has no dead-letter topic".to_owned(),
                None => String::new(),
            };
            let what = format!("{} rejected, {} out of deliveries{outcome}", rejected.records, exhausted.records);
            warn(context, &self.key, "gave up", given_up, &what);
        }
        if discarded.records > 0 && (topic.is_some() || discarded.records > given_up.records) {
            let why =
                "they could not be copied to the dead-letter topic. Read them from the source topic while it has them";
            let text = warn(context, &self.key, "discarded", discarded, why);
            *last_loss = Some((context.now.at, text));
        }
        if removed.records > 0 {
            let why = "retention or DeleteRecords removed them before they were acknowledged. Add workers, or raise \
                       the topic's retention";
            let text = warn(context, &self.key, "lost up to", removed, why);
            *last_loss = Some((context.now.at, text));
        }
    }
}

impl Shares {
    pub(super) fn lost_records_issue(&self, now: Instant) -> Option<HealthIssue> {
        let (_, text) = self.last_loss.as_ref().filter(|(at, _)| now.ms_since(*at) < WARNING_MS)?;
        Some(HealthIssue::note("share_records_lost", text.clone()))
    }
}

/// Logs what has happened to some records, and returns the message.
fn warn(context: &mut Context, key: &Key, verb: &str, Tally { records, first, last }: Tally, detail: &str) -> String {
    let (group, source) = (&key.group, context.title(key.partition));
    let text =
        format!("share group {group:?} {verb} {records} record(s) of {source} at offsets {first} to {last}: {detail}");
    context.log_partition(key.partition, Level::Warn, text.clone());
    text
}
