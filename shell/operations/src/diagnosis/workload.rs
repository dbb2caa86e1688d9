//! Rules for what runs on a cluster: clients, groups, transactions, mirror links, moves and retention.

use super::{Cluster, Finding, NOTE, PROBLEM, Workload};
use crate::mirror::Summary;
use crate::text::{count_as, listed, name, seconds, shell_words, some};
use crate::usage::offenders;
use metadata::config::RETENTION_PAUSED;
use metadata::health::Trait;
use vltava_client::{ConfigEntry, ConfigSource, NodeId};

/// A larger clock skew affects timestamps, transaction timeouts and retention.
const SKEW_MS_MAX: u64 = 2000;
/// The start of the obstacles that only mean that a migration or an upgrade is not finished.
const PLAN_PAUSED: &str = "nothing moves ";
/// A link's first copy may be further behind, as long as it is catching up.
const BEHIND_MS_MAX: u64 = 5 * 60 * 1000;
const LINK_PROBLEMS_SHOWN: usize = 5;

pub(super) fn findings(cluster: &Cluster, workload: &Workload) -> Vec<Finding> {
    let mut found = Vec::from_iter(cluster.nodes.iter().filter_map(|(id, node)| paused_retention(*id, &node.configs)));
    found.extend(cluster.quorum().and_then(|it| it.leader).into_iter().flat_map(|id| of_controller(id, workload)));
    if let Some(usage) = &workload.usage {
        let is_overloaded =
            cluster.nodes.values().flat_map(|it| it.issues.iter().flatten()).any(|it| it.has(Trait::Overload));
        let dominant = offenders::dominant(usage).into_iter().filter(|_| is_overloaded);
        let clients = offenders::faulty(usage).into_iter().chain(dominant).chain(usage.racks.advice());
        found.extend(clients.map(|it| Finding::new(it.is_problem, it.about, it.what).fix(it.fix)));
    }
    found.extend(of_leader_racks(cluster, workload));
    found.extend(workload.links.iter().map(of_link));
    found.extend(of_consumers(workload));
    found
}

fn of_controller(id: NodeId, Workload { clock_skew_ms, plan, .. }: &Workload) -> Vec<Finding> {
    let (about, mut found) = (format!("controller {id}"), Vec::new());
    if clock_skew_ms.unsigned_abs() > SKEW_MS_MAX {
        let side = if *clock_skew_ms > 0 { "ahead of" } else { "behind" };
        let what = format!("its clock is {} {side} this machine's", seconds(Some(clock_skew_ms.unsigned_abs())));
        let fix = "synchronize both clocks with NTP; record timestamps and retention depend on them";
        found.push(Finding::new(PROBLEM, &about, what).fix(fix));
    }
    let obstacle = plan.iter().flat_map(|plan| &plan.obstacles).find(|it| !it.starts_with(PLAN_PAUSED));
    found.extend(obstacle.map(|first| Finding::new(PROBLEM, &about, format!("{first}; see `vltava cluster plan`"))));
    if plan.iter().flat_map(|plan| &plan.moves).any(|it| it.reason == "healing" && it.state == "advised") {
        let what = "replicas have been offline for vltava.healing.delay.ms, and could be restored elsewhere";
        found.push(Finding::new(NOTE, about, what).fix("see `vltava cluster plan`, and set vltava.healing.mode=on"));
    }
    found
}

fn paused_retention(id: NodeId, configs: &[ConfigEntry]) -> Option<Finding> {
    let config = configs.iter().find(|config| config.name == RETENTION_PAUSED)?;
    let is_true = |value: &Option<String>| value.as_ref().is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let is_in_file = config.synonyms.iter().any(|(_, it, source)| *source == ConfigSource::BrokerFile && is_true(it));
    let broker = if config.source == ConfigSource::Broker { id.to_string() } else { "default".to_owned() };
    let fix = match is_in_file {
        true => format!("to resume them, restart the broker without {RETENTION_PAUSED}"),
        false => format!("to resume them, run `vltava config delete --broker {broker} {RETENTION_PAUSED}`"),
    };
    let what = "retention and compaction are paused, so disk usage only grows";
    (is_in_file || is_true(&config.value)).then(|| Finding::new(NOTE, format!("broker {id}"), what).fix(fix))
}

fn of_leader_racks(cluster: &Cluster, Workload { leader_racks: racks, .. }: &Workload) -> Option<Finding> {
    let unmet = listed(cluster.metadata.topics.iter().filter_map(|topic| {
        let rack = racks.by_topic.get(&topic.name)?;
        let is_unmet = topic.partitions.iter().any(|partition| racks.replica(&topic.name, partition).is_none());
        is_unmet.then(|| format!("{} ({rack})", topic.name))
    }))?;
    let what = format!("partitions have no replica in their vltava.leader.rack: {unmet}");
    let fix = "compare the rack with `vltava broker list`, then run `vltava cluster balance`";
    Some(Finding::new(NOTE, "topics", what).fix(fix))
}

/// A link's first problem is the cause of its lag.
fn of_link(it: &Summary) -> Finding {
    let [lag, remaining, age] = [it.lag_ms, it.remaining_ms, it.safe_point_age_ms].map(seconds);
    let delay = it.delayed_by.as_ref().map(|why| format!(" (delayed by: {why})")).unwrap_or_default();
    let state = match it.state {
        "promoted" => "all its topics are promoted".to_owned(),
        state => format!("{state}: lag {lag}, time remaining {remaining}, safe point age {age}{delay}"),
    };
    let is_behind = it.safe_point_age_ms > Some(BEHIND_MS_MAX) && it.remaining_ms.is_none_or(|ms| ms == 0);
    let is_problem = !it.problems.is_empty() || is_behind && !["promoted", "paused"].contains(&it.state);
    let fix = match (it.state, &it.link) {
        (_, link) if is_problem => Some(format!("see `vltava mirror describe {link} --partitions`")),
        ("promoted", link) => Some(format!("run `vltava mirror remove {link}` once the source is retired")),
        ("paused", link) => Some(format!("run `vltava mirror resume {link}` before the source deletes records")),
        _ => None,
    };
    let mut effects = Vec::from_iter(it.problems.iter().take(LINK_PROBLEMS_SHOWN).cloned().chain([state]));
    let finding = Finding::new(is_problem, format!("mirror link {}", it.link), effects.remove(0));
    Finding { effects, fix, ..finding }
}

fn of_consumers(workload: &Workload) -> Vec<Finding> {
    let (mut found, minutes) = (Vec::new(), Workload::OPEN_MINUTES_MAX);
    for id in &workload.old_transactions {
        let what = format!("open for more than {minutes} minutes, which blocks read_committed consumers");
        let describe = shell_words(&[], &["vltava", "transaction", "describe", id]);
        let fix = format!("find its client with `{describe}`, or end it with `vltava transaction abort`");
        found.push(Finding::new(PROBLEM, format!("transaction {id}"), what).fix(fix));
    }
    for id in &workload.unready_groups {
        let what = "it assigns no tasks, because its topics are missing or have mismatched partition counts";
        let fix = "create its source topics; the application's log names the cause";
        found.push(Finding::new(NOTE, format!("group {id}"), what).fix(fix));
    }
    for (id, missed) in workload.missed.iter().filter(|(_, missed)| !missed.is_empty()) {
        let forms =
            ["record was deleted before the group consumed it", "records were deleted before the group consumed them"];
        let what = format!("{}, in {}", count_as(missed.values().sum::<i64>(), forms), some(missed.keys().map(name)));
        let fix = "reduce the consumer lag, or increase the topic's retention.ms and retention.bytes";
        found.push(Finding::new(PROBLEM, format!("group {id}"), what).fix(fix));
    }
    for (id, partitions) in workload.beyond_end.iter().filter(|(_, partitions)| !partitions.is_empty()) {
        let names = some(partitions.iter().map(name));
        let what = format!("its offset is beyond the end of {names}, as after a loss, so it can skip new records");
        let fix =
            "stop the producers and consumers, and run `vltava group reset-offsets --to-latest` for those partitions";
        // Only a note, because an application may commit any number as its offset.
        found.push(Finding::new(NOTE, format!("group {id}"), what).fix(fix));
    }
    found
}
