//! Combines state batches. For each offset the batch with the highest delivery count wins, then the highest state, so
//! the result does not depend on the order of writes and a repeated write changes nothing.

use super::StateBatch;
use types::Offset;

impl StateBatch {
    pub(super) fn is_valid(&self) -> bool {
        Offset::ZERO <= self.first_offset && self.first_offset <= self.last_offset && self.last_offset.0 < i64::MAX
    }

    fn rank(&self) -> (i16, i8) {
        (self.delivery_count, self.delivery_state)
    }
}

/// Sorted, disjoint and maximal batches from `start` on, for batches in any order. Drops invalid ones.
pub(super) fn normalize(batches: &[StateBatch], start: Offset) -> Vec<StateBatch> {
    if batches.iter().all(StateBatch::is_valid) && batches.is_sorted_by(|a, b| a.last_offset < b.first_offset) {
        return merge(batches, &[], start);
    }
    if batches.len() == 1 {
        return Vec::new();
    }
    let (left, right) = batches.split_at(batches.len() / 2);
    merge(&normalize(left, start), &normalize(right, start), start)
}

/// Combines two sorted lists of disjoint batches, from `start` on.
pub(super) fn merge(left: &[StateBatch], right: &[StateBatch], start: Offset) -> Vec<StateBatch> {
    let mut merged: Vec<StateBatch> = Vec::new();
    let (mut lists, mut at) = ([left, right], start);
    loop {
        for list in &mut lists {
            while list.first().is_some_and(|batch| batch.last_offset < at) {
                *list = &list[1..];
            }
        }
        let heads = lists.iter().filter_map(|list| list.first());
        let Some(first_offset) = heads.clone().map(|batch| batch.first_offset.max(at)).min() else { return merged };
        let covers = |batch: &StateBatch| batch.first_offset <= first_offset;
        let boundary = |batch: &StateBatch| if covers(batch) { batch.last_offset } else { batch.first_offset.plus(-1) };
        let last_offset = heads.clone().map(boundary).min().expect("a list has a head");
        let winner = heads.filter(|batch| covers(batch)).max_by_key(|batch| batch.rank()).expect("a head starts here");
        match merged.last_mut() {
            Some(last) if last.last_offset.next() == first_offset && last.rank() == winner.rank() => {
                last.last_offset = last_offset;
            }
            _ => merged.push(StateBatch { first_offset, last_offset, ..*winner }),
        }
        at = last_offset.next();
    }
}
