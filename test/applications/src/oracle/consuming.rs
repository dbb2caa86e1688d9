//! Compares what handlers did with the input topic and the committed offsets.

use super::Oracle;
use crate::history::Event;
use crate::records::Records;
use std::collections::{BTreeMap, BTreeSet};

struct Input<'a> {
    event: &'a Event<'a>,
    partition: i64,
    offset: i64,
    /// What must be handled in order: a key with `process`, and otherwise a partition.
    lane: i64,
    previous: Option<i64>,
}

type Inputs<'a> = BTreeMap<i64, Input<'a>>;

impl<'a> Oracle<'a> {
    pub(super) fn check_consuming(&mut self) {
        let inputs = self.inputs();
        self.check_progress(&inputs);
        self.check_holds(&inputs);
        if self.plan.is("api", "process") {
            self.check_concurrency(&inputs);
        }
        if !self.is_disturbed {
            self.check_repeats(&inputs);
        }
    }

    fn inputs(&self) -> Inputs<'a> {
        let (records, is_by_key, mut last) = (Records::of(self.plan), self.plan.is("api", "process"), BTreeMap::new());
        let input = |event: &'a Event<'a>| {
            let ("input", &[id, partition, offset]) = (event.verb, &event.numbers[..]) else { return None };
            let lane = records.key(id).filter(|_| is_by_key).unwrap_or(partition);
            Some((id, Input { event, partition, offset, lane, previous: last.insert(lane, id) }))
        };
        self.events.iter().filter_map(input).collect()
    }

    /// What holds through every fault.
    fn check_progress(&mut self, inputs: &Inputs<'_>) {
        let (mut unfinished, mut committed) = (BTreeMap::from_iter(inputs), BTreeMap::new());
        for event in self.events {
            match (event.verb, &event.numbers[..]) {
                ("begin", [id]) if !inputs.contains_key(id) => self.report("phantom", event, "is aborted or too old"),
                ("begin", [id]) if inputs[id].previous.is_some_and(|id| unfinished.contains_key(&id)) => {
                    self.report("order", event, "overtakes an unfinished record");
                }
                ("end", [id]) => _ = unfinished.remove(id),
                ("committed", &[partition, offset]) => {
                    committed.insert(partition, offset);
                    if unfinished.values().any(|input| input.partition == partition && input.offset < offset) {
                        self.report("commit", event, "is past unfinished work");
                    }
                }
                _ => {}
            }
        }
        let is_clean = !self.has(&["disturbed", "rewind", "killed", "hang", "error"]);
        for (id, input) in inputs {
            if unfinished.contains_key(id) {
                self.report("loss", input.event, "was never handled");
            } else if is_clean && committed.get(&input.partition) <= Some(&input.offset) {
                self.report("commit", input.event, "is not committed after a clean shutdown");
            }
        }
    }

    fn check_holds(&mut self, inputs: &Inputs<'_>) {
        let mut held = BTreeSet::new();
        for event in self.events {
            match (event.verb, &event.numbers[..]) {
                ("hold", &[partition]) => _ = held.insert((event.member, partition)),
                ("release", &[partition]) => _ = held.remove(&(event.member, partition)),
                ("begin", [id]) if inputs.get(id).is_some_and(|it| held.contains(&(event.member, it.partition))) => {
                    self.report("listener", event, "precedes the end of `assigned` or of a pause");
                }
                _ => {}
            }
        }
    }

    fn check_concurrency(&mut self, inputs: &Inputs<'_>) {
        let (mut running, mut last, limit) = (Vec::new(), BTreeMap::new(), self.plan.number("limit"));
        for event in self.events {
            match (event.verb, event.numbers.first().and_then(|id| inputs.get_key_value(id))) {
                ("begin", Some((id, input))) => {
                    // A member that was expelled works on until it finds out.
                    let conflicts = |member| member == event.member || !self.is_disturbed;
                    if running.iter().any(|&(member, lane)| lane == input.lane && conflicts(member)) {
                        self.report("order", event, "runs beside another record of its key");
                    }
                    if last.insert(input.lane, *id) < input.previous && !self.is_disturbed {
                        self.report("order", event, "skips a record of its key");
                    }
                    running.push((event.member, input.lane));
                    if running.iter().filter(|(member, _)| *member == event.member).count() > limit {
                        self.report("limit", event, "exceeds the concurrency limit");
                    }
                }
                ("end" | "abandon", Some((_, input))) => running.retain(|it| *it != (event.member, input.lane)),
                ("killed", _) => running.retain(|(member, _)| *member != event.member),
                _ => {}
            }
        }
    }

    fn check_repeats(&mut self, inputs: &Inputs<'_>) {
        let mut begun = BTreeMap::new();
        for (index, event) in self.events.iter().enumerate() {
            match (event.verb, event.numbers.first().and_then(|id| inputs.get_key_value(id))) {
                ("abandon", Some((id, _))) => _ = begun.remove(id),
                ("begin", Some((id, input))) => {
                    let Some(first) = begun.insert(id, index) else { continue };
                    if !self.may_repeat(input, first..index) {
                        self.report("duplicate", event, "repeats without a cause, or from below the committed offset");
                    }
                }
                _ => {}
            }
        }
    }

    /// Whether the member of the first `begin` rewound before the record was committed. It may log that after the second.
    fn may_repeat(&self, input: &Input<'_>, begins: std::ops::Range<usize>) -> bool {
        let later = &self.events[begins.start..];
        let is_rewind = |it: &Event<'_>| it.member == later[0].member && matches!(it.verb, "rewind" | "killed");
        let commits =
            |it: &Event<'_>| it.verb == "committed" && it.numbers[0] == input.partition && it.numbers[1] > input.offset;
        later.iter().position(is_rewind).is_some_and(|rewind| !later[..rewind.min(begins.len())].iter().any(commits))
    }
}
