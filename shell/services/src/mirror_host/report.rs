//! Reduces the status of this broker's links to metrics and health warnings.

use mirror::status::{LinkStatus, PartitionState, PartitionStatus, summary};
use server::mirroring::{LinkMetrics, Report};
use std::time::{Duration, Instant};

/// How long a restart of the worker stays a warning.
const FAILURE_SHOWN: Duration = Duration::from_secs(300);
const STATES: [(&str, PartitionState); 4] = [
    ("waiting", PartitionState::Waiting),
    ("copying", PartitionState::Copying),
    ("failing", PartitionState::Failing),
    ("stopped", PartitionState::Stopped),
];

pub fn of(links: &[LinkStatus], failed_at: Option<Instant>) -> Report {
    let failure = failed_at.filter(|at| at.elapsed() < FAILURE_SHOWN).map(|at| {
        let text = format!(
            "the mirror worker failed {} s ago and was restarted. See this broker's log",
            at.elapsed().as_secs()
        );
        ("mirror_worker", text)
    });
    Report {
        links: links.iter().map(metrics).collect(),
        warnings: links.iter().flat_map(warnings).chain(failure).collect(),
    }
}

fn metrics(link: &LinkStatus) -> LinkMetrics {
    let lags = link.partitions.iter().filter_map(PartitionStatus::lag_offsets);
    LinkMetrics {
        name: link.name.clone(),
        is_paused: link.is_paused,
        lag_ms: link.lag_ms(),
        lag_offsets: lags.map(i64::unsigned_abs).fold(0, u64::saturating_add),
        remaining_ms: link.remaining_ms,
        safe_point_age_ms: link.supervisor.as_ref().and_then(|it| it.safe_point_age_ms),
        copied_bytes: link.copied_bytes,
        partitions: STATES.map(|(name, state)| (name, in_state(link, state).count())).into(),
    }
}

fn warnings(link: &LinkStatus) -> impl Iterator<Item = (&'static str, String)> {
    let describe =
        |it: &PartitionStatus| format!("{}-{}: {}", it.topic, it.partition, it.problem.as_deref().unwrap_or_default());
    let partitions = |state| Vec::from_iter(in_state(link, state).map(describe));
    let found = [
        ("mirror_stopped", " has stopped copying", partitions(PartitionState::Stopped)),
        ("mirror_failing", " fails to copy", partitions(PartitionState::Failing)),
        ("mirror_link", ":", link.supervisor.as_ref().map(|it| it.problems.clone()).unwrap_or_default()),
    ];
    found.into_iter().filter(|(.., problems)| !problems.is_empty()).map(|(kind, verb, problems)| {
        // `/health` has one line per warning, and a problem may quote the source.
        let (name, problems) = (&link.name, summary(&problems).replace(char::is_control, " "));
        (
            kind,
            format!("mirror link {name}{verb} {}. Run `vltava mirror describe {name}`", problems.trim_end_matches('.')),
        )
    })
}

fn in_state(link: &LinkStatus, state: PartitionState) -> impl Iterator<Item = &PartitionStatus> {
    link.partitions.iter().filter(move |partition| partition.state == state)
}
