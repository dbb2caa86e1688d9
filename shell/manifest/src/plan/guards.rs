//! The settings whose change can cost data, and the direction in which it does.

use crate::selection::Risk;

pub const PROTECTION: &str = metadata::deletion_protection::TOPIC_SETTING;
pub const POLICY: &str = "cleanup.policy";
pub const MIN_ISR: &str = "min.insync.replicas";

pub struct Guard {
    /// The topic setting, if there is one.
    pub topic: &'static str,
    /// The cluster default, if there is one.
    pub default: &'static str,
    rule: Rule,
    pub risk: Risk,
}

#[derive(Clone, Copy)]
enum Rule {
    /// A limit that this cleanup policy enforces. A negative value is no limit.
    Retention(&'static str),
    /// Lower is worse, down to this value.
    Higher(i64),
    Lower,
    /// As `Lower`. The highest value is also reported if there is none, and any value but 1 then ends the wait for the disk.
    FlushMessages,
    /// The safe value.
    Switch(bool),
    Policy,
}

const fn guard(topic: &'static str, default: &'static str, rule: Rule, risk: Risk) -> Guard {
    Guard { topic, default, rule, risk }
}

pub const GUARDS: &[Guard] = &[
    guard(POLICY, "log.cleanup.policy", Rule::Policy, Risk::DataLoss),
    guard("retention.ms", "log.retention.ms", Rule::Retention("delete"), Risk::DataLoss),
    guard("retention.bytes", "log.retention.bytes", Rule::Retention("delete"), Risk::DataLoss),
    guard("delete.retention.ms", "log.cleaner.delete.retention.ms", Rule::Retention("compact"), Risk::DataLoss),
    guard("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", Rule::Retention("compact"), Risk::DataLoss),
    guard("remote.storage.enable", "", Rule::Switch(true), Risk::DataLoss),
    guard("", "vltava.remote.deletion.grace.ms", Rule::Higher(0), Risk::Durability),
    guard("vltava.remote.backup.enable", "vltava.log.remote.backup.enable", Rule::Switch(true), Risk::Durability),
    guard("unclean.leader.election.enable", "unclean.leader.election.enable", Rule::Switch(false), Risk::Durability),
    guard(MIN_ISR, MIN_ISR, Rule::Higher(1), Risk::Durability),
    guard("flush.messages", "log.flush.interval.messages", Rule::FlushMessages, Risk::Durability),
    guard("flush.ms", "log.flush.interval.ms", Rule::Lower, Risk::Durability),
    guard(PROTECTION, "", Rule::Switch(true), Risk::Unprotect),
    guard("", metadata::deletion_protection::BROKER_SETTING, Rule::Switch(true), Risk::Unprotect),
];

impl Guard {
    /// Whether the change can be for the worse, for a topic that will have this cleanup policy. `None` is an unknown value,
    /// for which the worst is assumed. A removed setting has one, because each broker then uses its own configuration.
    pub fn is_weakened(&self, [before, after]: [Option<&str>; 2], policy: Option<&str>) -> bool {
        let number = |text: Option<&str>| text?.parse::<i64>().ok();
        let has = |list: &str, word: &str| list.split(',').any(|it| it.trim() == word);
        match self.rule {
            Rule::Retention(enforcer) => {
                let limit = |text| number(text).map(|it| if it < 0 { i64::MAX } else { it });
                policy.is_none_or(|it| has(it, enforcer))
                    && limit(after).unwrap_or(0) < limit(before).unwrap_or(i64::MAX)
            }
            Rule::Higher(lowest) => {
                number(after).unwrap_or(lowest) < number(before).filter(|it| *it >= lowest).unwrap_or(i64::MAX)
            }
            Rule::Lower => number(after).unwrap_or(i64::MAX) > number(before).unwrap_or(0),
            Rule::FlushMessages => match (number(before), number(after)) {
                (_, Some(1)) => false,
                (Some(i64::MAX), after) => after.is_some(),
                (before, after) => after.unwrap_or(i64::MAX) > before.unwrap_or(0),
            },
            Rule::Switch(safe) => {
                let is_safe = |text: &str| text.eq_ignore_ascii_case("true") == safe;
                // Without a cluster default, a switch that is not reported is off.
                before.map_or(!self.default.is_empty(), is_safe) && !after.is_some_and(is_safe)
            }
            Rule::Policy => ["delete", "compact"]
                .iter()
                .any(|word| after.is_none_or(|it| has(it, word)) && !before.is_some_and(|it| has(it, word))),
        }
    }

    pub fn consequence(&self) -> &'static str {
        if self.risk == Risk::DataLoss { "can delete records" } else { "can weaken the protection of records" }
    }
}
