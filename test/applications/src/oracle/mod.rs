//! Judges a history. It reads no clock, so a slow machine cannot change a verdict.

mod consuming;
mod handover;
mod producing;
#[cfg(test)]
mod tests;

use crate::history::{self, Event};
use crate::plan::Plan;
use std::collections::BTreeMap;

/// Half of the bulk load, which has buffers of 1 MiB.
const HEAP_BYTES_MAX: i64 = 12 << 20;

/// The number of violations in each class, and the first one.
pub type Violations = BTreeMap<&'static str, (usize, String)>;

struct Oracle<'a> {
    plan: &'a Plan,
    events: &'a [Event<'a>],
    is_disturbed: bool,
    violations: Violations,
}

pub fn judge(plan: &Plan, history: &str) -> Violations {
    let events = Vec::from_iter(history::parse(history));
    let is_disturbed = events.iter().any(|event| event.verb == "disturbed");
    let mut oracle = Oracle { plan, events: &events, is_disturbed, violations: Violations::new() };
    for event in &events {
        match (event.verb, &event.numbers[..]) {
            ("error", _) => oracle.report("error", event, "is unexpected"),
            ("hang", _) => oracle.report("hang", event, "reached the time limit"),
            ("expelled", _) if !is_disturbed => oracle.report("membership", event, "has no cause"),
            ("memory", &[bytes]) if bytes > HEAP_BYTES_MAX => oracle.report("memory", event, "exceeds the limit"),
            _ => {}
        }
    }
    oracle.check_producing();
    oracle.check_consuming();
    oracle.check_handover();
    oracle.violations
}

impl Oracle<'_> {
    fn report(&mut self, class: &'static str, event: &Event<'_>, why: &str) {
        self.violations.entry(class).or_insert_with(|| (0, format!("`{}` {why}", event.line))).0 += 1;
    }

    fn has(&self, verbs: &[&str]) -> bool {
        self.events.iter().any(|event| verbs.contains(&event.verb))
    }
}
