//! Ends the copy of promoted topics, which needs no source: aborts their open transactions and opens them for writes.

use super::{Supervisor, title};
use crate::copier::batches::Continuation;
use crate::peer::{Append, LocalLog, Route};
use crate::requests::Action;
use crate::status::{FailoverPlan, PartitionLoss, summary};
use crate::{Name, Phase, Promotion, Result, worker};
use std::collections::{BTreeMap, BTreeSet};
use types::{Offset, Text};

/// The other brokers may apply the new phase a little later.
const ATTEMPT_PAUSES_MS: [u64; 3] = [50, 100, 200];

type Logs = BTreeMap<Name, (Route, LocalLog)>;

impl Supervisor {
    /// Promotes each topic in `Phase::Stopping` whose partitions are all available.
    pub(super) async fn close(&mut self) -> Result<()> {
        let mut topics = self.topics(|phase| matches!(phase, Phase::Stopping(_)));
        if topics.is_empty() {
            return Ok(());
        }
        let (mut logs, mut failures) = self.describe(&topics, true).await;
        for pause_ms in ATTEMPT_PAUSES_MS {
            if !failures.is_empty() {
                self.host.sleep(pause_ms).await;
                (logs, failures) = self.describe(&topics, true).await;
            }
        }
        let ids = logs.iter().map(|(name, (route, _))| (name.clone(), route.topic_id.to_string())).collect();
        self.update_checkpoints(ids, &|name, it| {
            let offsets = logs[name].1.offsets;
            (it.final_end, it.final_stable) =
                (it.final_end.or(Some(offsets.end)), it.final_stable.or(Some(offsets.stable)));
        })
        .await?;
        failures.extend(self.abort_transactions(&logs).await);
        failures.keys().for_each(|(topic, _)| drop(topics.take(topic)));
        let failing_over = self.topics(|phase| phase == Phase::Stopping(Promotion::Failover));
        logs.retain(|(topic, _), _| topics.contains(topic) && failing_over.contains(topic));
        if !logs.is_empty() {
            let offsets =
                logs.into_iter().map(|(name, (_, log))| (name, Offset(log.offsets.start)..Offset(log.offsets.end)));
            self.settle_groups(&offsets.collect()).await?;
        }
        if !topics.is_empty() {
            let names = Vec::from_iter(topics.iter().map(Text::to_string));
            // Before the change, which ends this supervisor.
            self.host.log(false, &format!("mirror link {}: promoting {}", self.link.name, summary(&names)));
            self.local.alter(&self.link, Action::Advance(topics.into_iter().collect())).await?;
        }
        let failures =
            Vec::from_iter(failures.iter().map(|(name, why)| format!("cannot promote {}: {why}", title(name))));
        if failures.is_empty() { Ok(()) } else { Err(summary(&failures).into()) }
    }

    /// Returns the logs that are available, and why the others are not.
    pub(super) async fn describe(&self, topics: &BTreeSet<Text>, is_closing: bool) -> (Logs, BTreeMap<Name, String>) {
        let ((led, leaderless), mut logs) = (self.partitions(topics), Logs::new());
        let mut failures =
            BTreeMap::from_iter(leaderless.into_iter().map(|name| (name, "it has no leader".to_owned())));
        for (log, (name, route)) in self.local.describe_logs(&led, is_closing).await.into_iter().zip(led) {
            match log {
                Ok(log) => drop(logs.insert(name, (route, log))),
                Err(error) => drop(failures.insert(name, error.message)),
            }
        }
        (logs, failures)
    }

    /// No coordinator here knows these transactions, so they would block `read_committed` consumers for ever.
    async fn abort_transactions(&self, logs: &Logs) -> Vec<(Name, String)> {
        let open = logs.iter().filter(|(_, (_, log))| !log.open_transactions.is_empty());
        let appends = Vec::from_iter(open.map(|(name, (route, log))| {
            let mut markers = Continuation::new(Offset(log.offsets.end), route.leader_epoch);
            markers.abort(&log.open_transactions, self.host.now().wall);
            Append { name: name.clone(), route: *route, records: markers.bytes.into(), arrivals: Vec::new() }
        }));
        let results = self.local.append(&appends, true).await.into_iter().zip(appends);
        let failure = |(result, append): (Result<LocalLog>, Append)| match result {
            Ok(log) => {
                (!log.open_transactions.is_empty()).then(|| (append.name, "it has more open transactions".to_owned()))
            }
            Err(error) => Some((append.name, error.message)),
        };
        results.filter_map(failure).collect()
    }

    /// A replica with an uncommitted tail of the copy may be elected right after a failover. The next round retries a failure.
    pub(super) async fn abort_leftovers(&self) {
        let failed_over = self.topics(|phase| phase == Phase::Promoted(Promotion::Failover));
        self.abort_transactions(&self.describe(&failed_over, true).await.0).await;
    }

    pub(crate) async fn plan_failover(&mut self, named: &[String]) -> Result<FailoverPlan> {
        let topics = self.selection(named)?;
        let (logs, failures) = self.describe(&topics, false).await;
        let link = worker::gather(&self.local, Some(&self.link.name)).await.pop().unwrap_or_default();
        let statuses = BTreeMap::from_iter(link.partitions.iter().map(|it| ((it.topic.as_str(), it.partition), it)));
        let checkpoints = self.checkpoints().await?;
        let newest_ms = checkpoints
            .values()
            .map(|it| it.evidence)
            .chain(link.partitions.iter().map(|it| it.evidence))
            .filter_map(|it| it.complete_at_ms)
            .max();
        let loss = |name: &Name| {
            let (status, checkpoint) = (statuses.get(&(name.0.as_str(), name.1.0)), checkpoints.get(name));
            let log = logs.get(name).map(|(_, log)| log);
            let stored = checkpoint.filter(|it| log.is_none_or(|log| it.end <= log.offsets.end));
            let evidence = status
                .filter(|it| it.log.is_some())
                .map(|it| it.evidence)
                .or(stored.map(|it| it.evidence))
                .unwrap_or_default();
            PartitionLoss {
                topic: name.0.to_string(),
                partition: name.1.0,
                safe_offset: checkpoint.and_then(|it| it.safe).map(|(offset, _)| offset),
                log: log.map(|log| log.offsets).or(status.and_then(|it| it.log)),
                source_end: status.and_then(|it| it.source_end).max(checkpoint.and_then(|it| it.source_end)),
                // A deleted topic has received nothing since.
                complete_at_ms: if evidence.is_deleted { newest_ms } else { evidence.complete_at_ms },
                open_transactions: log.map_or(0, |log| log.open_transactions.len()),
            }
        };
        let partitions = BTreeSet::from_iter(logs.keys().chain(failures.keys())).into_iter().map(loss).collect();
        let supervisor = link.supervisor.unwrap_or_default();
        let mut warnings = supervisor.problems;
        if !supervisor.has_compared_groups {
            warnings.extend(self.used_groups().await);
        }
        if self.may_lack_history().await? {
            warnings
                .push("groups skip any unread records that the link's start time or retention has left out".to_owned());
        }
        let diverged = link.topics.into_iter().filter(|it| it.is_diverged && topics.contains(&*it.name));
        let diverged = Vec::from_iter(diverged.map(|it| it.name));
        if !diverged.is_empty() && !self.link.spec.keeps_history() {
            let warning =
                "an unfinished failback has turned retention off, so set retention.ms and retention.bytes again";
            warnings.push(format!("{warning}: {}", summary(&diverged)));
        }
        Ok(FailoverPlan { partitions, warnings })
    }

    /// After a trial under its real group id, an application would resume behind what the trial has read.
    async fn used_groups(&self) -> Option<String> {
        let used = match self.local.local_groups(&self.link.spec).await {
            Ok(groups) => Vec::from_iter(groups.values().filter(|it| !it.is_simple).map(|it| format!("{:?}", it.id))),
            Err(error) => return Some(error.message),
        };
        let warning = "these groups have had members here, and may be further here than in the source";
        (!used.is_empty()).then(|| format!("{warning}: {}", summary(&used)))
    }
}
