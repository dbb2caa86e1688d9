//! Compares what producers were told with what the output topic has.

use super::Oracle;
use crate::history::Event;
use crate::records::Records;
use std::collections::BTreeMap;

struct Sent<'a> {
    index: usize,
    lane: i64,
    outcome: Option<&'a Event<'a>>,
    is_forbidden: bool,
    copies: Vec<&'a [i64]>,
}

impl<'a> Oracle<'a> {
    pub(super) fn check_producing(&mut self) {
        let mut sends = self.check_outcomes();
        self.check_stored(&mut sends);
        if self.has(&["hang", "error"]) || self.has(&["lossy"]) && self.may_retry() {
            return;
        }
        for sent in sends.values().filter(|sent| !sent.is_forbidden) {
            if let Some(acked) = sent.outcome.filter(|event| is_promise(event))
                && !sent.copies.iter().any(|copy| copy.starts_with(&acked.numbers))
            {
                self.report("loss", acked, "is not stored there");
            }
        }
    }

    fn check_outcomes(&mut self) -> BTreeMap<i64, Sent<'a>> {
        let may_time_out = self.plan.is("max.block.ms", "20") || self.plan.is("delivery.timeout.ms", "300");
        let may_fail = may_time_out || self.is_disturbed && self.plan.is("acks", "0");
        let mut sends = BTreeMap::new();
        for (index, event) in self.events.iter().enumerate() {
            match (event.verb, &event.numbers[..]) {
                ("send", &[id, lane]) => {
                    sends.insert(id, Sent { index, lane, outcome: None, is_forbidden: false, copies: Vec::new() });
                }
                ("acked" | "accepted" | "failed" | "unsent" | "aborted", [id, ..]) => {
                    let sent = sends.get_mut(id).expect("an outcome follows its send");
                    sent.is_forbidden |= matches!(event.verb, "unsent" | "aborted");
                    if event.verb != "aborted" && sent.outcome.replace(event).is_some() {
                        self.report("duplicate", event, "is a second outcome");
                    }
                    if event.verb == "failed" && !may_fail {
                        self.report("error", event, "has no cause");
                    }
                }
                ("flushed", _) if sends.values().any(|sent| sent.outcome.is_none()) => {
                    self.report("flush", event, "precedes the outcome of a send");
                }
                _ => {}
            }
        }
        sends
    }

    fn check_stored(&mut self, sends: &mut BTreeMap<i64, Sent<'a>>) {
        let is_exact =
            !self.may_retry() || self.plan.is("enable.idempotence", "true") || self.plan.is("api", "transform");
        let uses_keys = !self.plan.is("partitioner", "class") && !self.plan.is("partitioner.ignore.keys", "true");
        let (records, mut latest, mut partitions) = (Records::of(self.plan), BTreeMap::new(), BTreeMap::new());
        for event in self.events {
            let ("stored", &[id, partition, _]) = (event.verb, &event.numbers[..]) else { continue };
            let Some(sent) = sends.get_mut(&id).filter(|sent| !sent.is_forbidden) else {
                self.report("phantom", event, "was cancelled, refused, aborted or never sent");
                continue;
            };
            sent.copies.push(&event.numbers);
            // A request that timed out can still arrive, after later ones.
            let is_acked = sent.outcome.is_some_and(is_promise);
            if is_exact && sent.copies.len() > 1 {
                self.report("duplicate", event, "is a second copy");
            } else if is_exact && is_acked && latest.insert((partition, sent.lane), sent.index) > Some(sent.index) {
                self.report("order", event, "follows a record that was sent later");
            }
            if uses_keys && records.key(id).is_some_and(|key| *partitions.entry(key).or_insert(partition) != partition)
            {
                self.report("order", event, "is not in the partition of its key");
            }
        }
    }

    fn may_retry(&self) -> bool {
        self.is_disturbed || self.plan.is("request.timeout.ms", "200")
    }
}

fn is_promise(outcome: &Event<'_>) -> bool {
    matches!(outcome.verb, "acked" | "accepted")
}
