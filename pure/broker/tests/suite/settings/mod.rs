//! Shows that every active setting has its effect in each scope where it is accepted.
//!
//! A case measures something on a running cluster. The result must be in the expected range with the setting, and outside
//! it without. Dynamic values are set after the topic exists, so they must apply without a restart.

/// A protocol message with the given fields, and defaults for the others.
macro_rules! message {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        wire::$($name)::+ { $($field $(: $value)?,)* ..Default::default() }
    };
}

mod cleaner_throttle;
mod consumer_groups;
mod coordinators;
mod coverage;
pub mod fixture;
mod quorum;
mod remote_storage;
mod replication;
mod requests;
mod share_groups;
mod share_partitions;
mod storage;
mod streams_groups;

use fixture::Fixture;
use metadata::config::{ResourceKind, UpdateMode, find};
use std::ops::RangeInclusive;

struct Case {
    /// `NAME=VALUE` pairs that are tried one at a time and have the same effect.
    settings: &'static str,
    /// Settings of the brokers or the topic that all runs share.
    given: &'static str,
    brokers: usize,
    expected: RangeInclusive<i64>,
    measure: fn(&mut Fixture) -> i64,
}

fn case(settings: &'static str, expected: RangeInclusive<i64>, measure: fn(&mut Fixture) -> i64) -> Case {
    Case { settings, given: "", brokers: 1, expected, measure }
}

fn error(code: types::ErrorCode) -> RangeInclusive<i64> {
    code.0.into()..=code.0.into()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Scope {
    File,
    EachBroker,
    ClusterDefault,
    Topic,
    /// The group `g`.
    Group,
    Subscription,
}

fn scopes(name: &str) -> Vec<Scope> {
    let mut scopes = match find(ResourceKind::Broker, name).map(|definition| definition.mode) {
        None => Vec::new(),
        Some(UpdateMode::ReadOnly) => vec![Scope::File],
        Some(UpdateMode::PerBroker) => vec![Scope::File, Scope::EachBroker],
        // The controller rejects a value for one broker.
        Some(UpdateMode::ClusterWide) if name == "min.insync.replicas" => vec![Scope::File, Scope::ClusterDefault],
        Some(UpdateMode::ClusterWide) => vec![Scope::File, Scope::EachBroker, Scope::ClusterDefault],
    };
    scopes.extend(find(ResourceKind::Topic, name).map(|_| Scope::Topic));
    scopes.extend(find(ResourceKind::Group, name).map(|_| Scope::Group));
    scopes.extend(find(ResourceKind::ClientMetrics, name).map(|_| Scope::Subscription));
    assert!(!scopes.is_empty(), "{name} is not a setting");
    scopes
}

fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split_whitespace().map(|pair| pair.split_once('=').expect("NAME=VALUE"))
}

impl Case {
    fn given(self, given: &'static str) -> Case {
        Case { given, ..self }
    }

    fn brokers(self, brokers: usize) -> Case {
        Case { brokers, ..self }
    }

    fn run(&self, tried: Option<(Scope, (&str, &str))>) -> i64 {
        let all: Vec<_> = pairs(self.given).map(|pair| (scopes(pair.0)[0], pair)).chain(tried).collect();
        let file = all.iter().filter(|(scope, _)| *scope == Scope::File).map(|(_, pair)| *pair);
        let mut fixture = Fixture::start(self.brokers, &file.collect::<Vec<_>>());
        for (scope, (name, value)) in all {
            match scope {
                Scope::File => {}
                Scope::EachBroker => {
                    (1..=self.brokers).for_each(|id| fixture.alter(ResourceKind::Broker, &id.to_string(), name, value));
                }
                Scope::ClusterDefault => fixture.alter(ResourceKind::Broker, "", name, value),
                Scope::Topic => fixture.alter(ResourceKind::Topic, "t", name, value),
                Scope::Group => fixture.alter(ResourceKind::Group, "g", name, value),
                Scope::Subscription => fixture.alter(ResourceKind::ClientMetrics, "all", name, value),
            }
        }
        (self.measure)(&mut fixture)
    }
}

fn check(cases: &[Case]) {
    let mut failures = Vec::new();
    for case in cases {
        let runs = pairs(case.settings).flat_map(|pair| scopes(pair.0).into_iter().map(move |scope| (scope, pair)));
        for tried in runs.map(Some).chain([None]) {
            let result = std::panic::catch_unwind(|| case.run(tried)).ok();
            if result.is_none_or(|result| case.expected.contains(&result) != tried.is_some()) {
                let run = tried.map_or(format!("without {}", case.settings), |tried| format!("with {tried:?}"));
                failures.push(format!("{run}: measured {result:?}; the effect is {:?}", case.expected));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
