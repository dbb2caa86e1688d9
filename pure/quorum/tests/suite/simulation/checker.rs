//! Checks safety invariants using only the nodes' outputs.

use quorum::{Call, Entry, FetchResponse, LeaderView, ReplicaKey, Response, Vote};
use std::collections::BTreeMap;
use types::{LeaderEpoch, NodeId, Offset};

#[derive(Default)]
pub struct Checker {
    /// Every committed controller record that was delivered to any node.
    committed: BTreeMap<Offset, Entry>,
    /// The highest offset delivered to any node.
    end: Offset,
    /// The leader of each epoch.
    leaders: BTreeMap<LeaderEpoch, NodeId>,
    /// The vote of each replica in each epoch.
    votes: BTreeMap<(ReplicaKey, LeaderEpoch), ReplicaKey>,
    /// The records that a leader acknowledged to its caller.
    acknowledged: BTreeMap<Offset, Entry>,
    /// The highest high watermark that each epoch's leader has sent.
    high_watermarks: BTreeMap<LeaderEpoch, Offset>,
}

impl Checker {
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.len()
    }

    pub fn epochs(&self) -> usize {
        self.leaders.len()
    }

    /// Checks that the records from `from` to `to` match those delivered to all other nodes.
    pub fn applied(&mut self, node: NodeId, from: Offset, to: Offset, entries: &[Entry]) {
        assert!(from < to, "node {node} was given offsets {from} to {to}");
        for entry in entries {
            assert!(entry.offset >= from && entry.offset < to, "node {node}: {entry:?} is outside of {from} to {to}");
            match self.committed.get(&entry.offset) {
                Some(known) => assert_eq!(known, entry, "node {node} was given another record"),
                None => {
                    let offset = entry.offset;
                    assert!(offset >= self.end, "node {node} was given {offset}, which others did not have");
                    self.committed.insert(offset, entry.clone());
                }
            }
        }
        let expected = self.committed.range(from..to).count();
        assert_eq!(entries.len(), expected, "node {node} was given {from} to {to} with records missing or twice");
        self.end = self.end.max(to);
    }

    /// A snapshot holds what was committed below its end and nothing else.
    pub fn loaded(&self, node: NodeId, end: Offset, entries: &[Entry]) {
        assert!(end <= self.end, "node {node} was given a snapshot of what was never committed");
        let expected: Vec<&Entry> = self.committed.range(..end).map(|(_, entry)| entry).collect();
        assert!(entries.iter().eq(expected), "node {node}: its snapshot at {end} differs");
    }

    pub fn acknowledge(&mut self, entry: Entry) {
        self.acknowledged.insert(entry.offset, entry);
    }

    pub fn leads(&mut self, node: NodeId, epoch: LeaderEpoch) {
        let known = *self.leaders.entry(epoch).or_insert(node);
        assert_eq!(known, node, "two nodes lead epoch {epoch}");
    }

    pub fn on_leader_view(&mut self, view: &LeaderView) {
        if let Some(leader) = view.leader {
            self.leads(leader, view.epoch);
        }
    }

    /// A candidate's vote request implies its vote for itself.
    pub fn on_request(&mut self, call: &Call) {
        if let Call::Vote(vote) = call
            && !vote.pre_vote
        {
            self.votes_for(vote.candidate, vote.epoch, vote.candidate);
        }
    }

    pub fn on_vote_response(&mut self, voter: ReplicaKey, vote: &Vote, response: &Response) {
        if let Response::Vote(vote_response) = response
            && vote_response.granted
            && !vote.pre_vote
        {
            self.votes_for(voter, vote.epoch, vote.candidate);
        }
    }

    /// Kafka's followers exit if a leader sends a lower high watermark than an earlier one did.
    pub fn fetched(&mut self, response: &FetchResponse) {
        let (epoch, sent) = (response.leader.epoch, response.high_watermark);
        if response.error.is_ok() && sent != Offset::NONE {
            let highest = self.high_watermarks.range(..=epoch).map(|(_, offset)| *offset).max();
            assert!(highest <= Some(sent), "the leader of epoch {epoch} sends high watermark {sent} after {highest:?}");
            self.high_watermarks.insert(epoch, sent);
        }
    }

    fn votes_for(&mut self, voter: ReplicaKey, epoch: LeaderEpoch, candidate: ReplicaKey) {
        let known = *self.votes.entry((voter, epoch)).or_insert(candidate);
        assert_eq!(known, candidate, "{voter:?} voted twice in epoch {epoch}");
    }

    /// Checks that a fully caught-up node has every acknowledged record.
    pub fn finish(&self, node: NodeId, applied: Offset, state: &[Entry]) {
        assert!(applied >= self.end, "node {node} has {applied} of {}", self.end);
        assert!(state.iter().eq(self.committed.values()), "node {node} ends with another state");
        for (offset, entry) in &self.acknowledged {
            assert_eq!(self.committed.get(offset), Some(entry), "an acknowledged record is lost");
        }
    }
}
