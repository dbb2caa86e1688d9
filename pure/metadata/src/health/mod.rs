//! Health codes: the `kind` of each issue that a node reports, and of each reason not to stop it.
//!
//! A code has one definition, in `table`. The broker's log, its authorization of messages, the stop check,
//! `vltava doctor` and `docs/health-checks.md` all read it. To add a check, define its code, return a `HealthIssue`
//! from the module that has the state, and regenerate the page as `reference` says.

#[cfg(test)]
mod reference;
mod table;

#[derive(Clone, Copy, Debug)]
pub struct Code {
    /// A stable identifier, which alerts and scripts match.
    pub kind: &'static str,
    pub effect: Effect,
    pub meaning: &'static str,
    pub remedy: &'static str,
    pub names: Names,
    /// If set, the shard logs the message when it begins, and this when it ends.
    pub recovery: Option<&'static str>,
    traits: &'static [Trait],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The node is not ready. The check that reports the issue may still make it a warning.
    Failure,
    Warning,
    /// It appears only in the stop check and in maintenance.
    StopReason,
}

/// What a message can name that a caller may not be authorized to describe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    Nothing,
    /// Topics, but only in words of the form `TOPIC-PARTITION`, which can be hidden one by one.
    Partitions,
    Topics,
    TopicsAndGroups,
    /// The default, also for an unknown code.
    Anything,
}

/// How the stop check and `vltava doctor` treat a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trait {
    /// Work that a stop would interrupt, or that may leave the node with the only copy of some records.
    DelaysStop,
    /// The server finds it outside the shards, so DescribeHealth may lack it and only `/health` has it.
    HttpOnly,
    /// A symptom of a node that is not a full member of the cluster.
    Membership,
    /// More traffic makes it worse.
    Overload,
    /// A warning that needs an operator, or means that a partition is unavailable.
    Severe,
    /// One broker's part of what another rule of the diagnosis reports for the whole cluster.
    Summarized,
    /// The same, for a rule that runs only if the workload was inspected.
    SummarizedByWorkload,
}

pub fn codes() -> impl Iterator<Item = &'static Code> {
    table::SECTIONS.iter().flat_map(|(_, codes)| *codes)
}

/// `None` for a code of a newer release.
#[must_use]
pub fn find(kind: &str) -> Option<&'static Code> {
    codes().find(|code| code.kind == kind)
}

#[must_use]
pub fn has(kind: &str, wanted: Trait) -> bool {
    find(kind).is_some_and(|code| code.traits.contains(&wanted))
}

const fn failure(kind: &'static str) -> Code {
    Code { kind, effect: Effect::Failure, meaning: "", remedy: "", names: Names::Anything, recovery: None, traits: &[] }
}

const fn warning(kind: &'static str) -> Code {
    Code { effect: Effect::Warning, ..failure(kind) }
}

const fn stop_reason(kind: &'static str) -> Code {
    Code { effect: Effect::StopReason, ..failure(kind) }
}

impl Code {
    const fn means(self, meaning: &'static str) -> Code {
        Code { meaning, ..self }
    }

    const fn remedy(self, remedy: &'static str) -> Code {
        Code { remedy, ..self }
    }

    const fn names(self, names: Names) -> Code {
        Code { names, ..self }
    }

    const fn logs_recovery(self, message: &'static str) -> Code {
        Code { recovery: Some(message), ..self }
    }

    const fn traits(self, traits: &'static [Trait]) -> Code {
        Code { traits, ..self }
    }
}
