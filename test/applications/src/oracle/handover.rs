//! Replays the handlers' writes into a store with one value for each key, to find those of a former owner.

use super::Oracle;
use crate::records::Records;
use std::collections::{BTreeMap, BTreeSet};

impl Oracle<'_> {
    pub(super) fn check_handover(&mut self) {
        if !self.plan.is("role", "handover") {
            return;
        }
        self.check_commits_advance();
        // A transaction's writes count only if it commits, which the output topic shows.
        if !self.plan.is("api", "transform") {
            self.check_store();
        }
    }

    fn check_commits_advance(&mut self) {
        let mut committed = BTreeMap::new();
        for event in self.events {
            if let ("committed", &[partition, offset]) = (event.verb, &event.numbers[..])
                && committed.insert(partition, offset) > Some(offset)
            {
                self.report("commit", event, "moves the offset back");
            }
        }
    }

    fn check_store(&mut self) {
        let (records, mut store, mut held) = (Records::of(self.plan), BTreeMap::new(), BTreeSet::new());
        // For each former owner, the store as its successor left it.
        let mut replaced = BTreeMap::new();
        for event in self.events {
            match (event.verb, &event.numbers[..]) {
                ("parked", ids) => held.extend(ids.iter().map(|id| (event.member, *id))),
                ("replaced", &[member]) => _ = replaced.insert(member, store.clone()),
                ("end", &[id]) => {
                    let Some(key) = records.key(id) else { continue };
                    store.insert(key, id);
                    let newer = replaced.get(&event.member.into()).and_then(|store| store.get(&key));
                    if let Some(newer) = newer.filter(|newer| **newer >= id)
                        && !held.remove(&(event.member, id))
                    {
                        self.report(
                            "stale",
                            event,
                            &format!("overwrites key {key}, which its new owner set to {newer}"),
                        );
                    }
                }
                _ => {}
            }
        }
    }
}
