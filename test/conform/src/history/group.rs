//! Tracks and checks one group's consumed offsets, start positions and commits in one partition.

use super::names::{Name, Names};
use super::ranges::Ranges;
use super::{Anomaly, Findings};
use std::collections::{HashMap, VecDeque};

#[derive(Default)]
pub struct Group {
    pub seen: Ranges,
    /// For each assignment: its time, the member, and the first offset that it received.
    pub starts: Vec<(u64, Name, i64)>,
    commits: Vec<Commit>,
    /// By client and offset: the commits without an acknowledgement.
    open: HashMap<(Name, i64), VecDeque<usize>>,
}

struct Commit {
    offset: i64,
    from: u64,
    /// `u64::MAX` without an acknowledgement, because the commit may be applied much later.
    done: u64,
}

impl Group {
    pub fn committing(&mut self, who: Name, offset: i64, at: u64) {
        self.open.entry((who, offset)).or_default().push_back(self.commits.len());
        self.commits.push(Commit { offset, from: at, done: u64::MAX });
    }

    /// Of several equal commits, the oldest counts as acknowledged: which one stays in doubt cannot be known.
    pub fn committed(&mut self, who: Name, offset: i64, at: u64) {
        let oldest = self.open.get_mut(&(who, offset)).and_then(VecDeque::pop_front);
        match oldest.and_then(|index| self.commits.get_mut(index)) {
            Some(commit) => commit.done = at,
            None => self.commits.push(Commit { offset, from: at, done: at }),
        }
    }

    /// Checks that no member starts below the commits that may still be in effect.
    pub fn judge(&self, name: &str, names: &Names, findings: &mut Findings) {
        for (assigned_at, who, start) in &self.starts {
            let done = self.commits.iter().filter(|commit| commit.done < *assigned_at);
            let Some(replaced) = done.map(|commit| commit.from).max() else { continue };
            let standing = self.commits.iter().filter(|commit| commit.done >= replaced);
            let lowest = standing.map(|commit| commit.offset).min();
            if let Some(lowest) = lowest.filter(|lowest| start < lowest) {
                let text = || format!("{name}: {lowest} was committed, and {} begins at {start}", names.name(*who));
                findings.add(Anomaly::CommitLost, text);
            }
        }
    }
}
