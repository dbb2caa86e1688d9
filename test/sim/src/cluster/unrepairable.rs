//! The cases in which the fault model lets flipped bits on one machine keep a partition without a leader. The damaged replica has
//! the longest log, and either the only copy of a damaged batch (F1), or all others have compacted that differently (F6).
//!
//! They are recognized from the disks, the list of flips and the metadata. Such a partition gets the time for which an election waits for a
//! repair. With F6 it may stay without a leader. With F1 it may only if the other members of the ISR and the ELR cannot show that
//! the batch was uncommitted. The operator then restores those batches. All other checks apply as before: the wait must not have
//! lost a record.

use super::damage::Flip;
use super::flips::{Flips, batches, directory};
use super::replica_dump::{checkpointed, expect_none, newest_state, state_in};
use super::{Cluster, OFFSETS, RECOVERY_MS, TRANSACTIONS, node};
use crate::actors::LEADERLESS_MS;
use crate::scenario::Sim;
use log::MemoryDisk;
use record::Header;
use types::Offset;

/// How long an election waits for the repair of a damaged replica that has more records than the others.
const REPAIR_WAIT_MS: u64 = 30_000;
/// The disks are examined this long after the faults, before the operator of a lost disk would elect uncleanly.
const EXAMINATION_MS: u64 = LEADERLESS_MS - 1_000;

/// Why no other replica can replace a damaged batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    OnlyCopy,
    CompactedDifferently,
}

/// A batch, with the path of its segment and its position there.
struct Batch {
    place: (String, usize),
    header: Header,
    bytes: Vec<u8>,
}

impl Batch {
    fn segment_base(&self) -> Offset {
        let base = self.place.0.strip_suffix(".log").and_then(|path| path.rsplit_once('/')?.1.parse().ok());
        Offset(base.expect("it is in a segment"))
    }
}

impl Cluster {
    /// Waits until the cluster is healthy after the faults, with an operator's help where the fault model allows that.
    pub(super) fn recover(&mut self, world: &mut Sim) {
        let Some(flips) = &self.flips else { return self.wait_until_healthy(world) };
        let name = |flip: &Flip| directory(&flip.path).to_owned();
        let has = |problems: &[String], state: String| problems.iter().any(|it| it.contains(&state));
        let is_leaderless = |problems: &[String], flip: &Flip| has(problems, format!(" {} has leader -1 ", name(flip)));
        // The damage is examined before an election can end the wait, and a new copy replace it.
        let problems = self.await_health(world, EXAMINATION_MS);
        if problems.is_empty() {
            return;
        }
        let leaderless = flips.all.iter().rev().filter(|flip| is_leaderless(&problems, flip));
        let mut blocking =
            Vec::from_iter(leaderless.filter_map(|flip| Some((flip, self.obstacle(world, flips, flip)?))));
        if blocking.is_empty() {
            return self.expect_health(world, RECOVERY_MS - EXAMINATION_MS);
        }
        types::mark!("unrepairable-batch-delays-election");
        let is_excused = |problem: &String| {
            !problem.contains(" has leader ")
                || blocking.iter().any(|(flip, _)| problem.contains(&format!(" {} ", name(flip))))
        };
        self.scenario.oracle.borrow_mut().awaiting_repair = blocking.iter().map(|(flip, _)| name(flip)).collect();
        let mut problems = self.await_health(world, RECOVERY_MS - EXAMINATION_MS);
        problems.retain(|problem| !is_excused(problem));
        expect_none(world, &problems);
        let problems = self.await_health(world, REPAIR_WAIT_MS);
        self.scenario.oracle.borrow_mut().awaiting_repair.clear();
        blocking.retain(|(flip, _)| is_leaderless(&problems, flip) && flip.remains());
        blocking.retain(|(flip, obstacle)| match obstacle {
            Obstacle::OnlyCopy => may_be_committed(world, flips, flip) == Some(true),
            Obstacle::CompactedDifferently => true,
        });
        types::mark!("only-copy-may-be-committed", blocking.iter().any(|(_, it)| *it == Obstacle::OnlyCopy));
        if blocking.is_empty() {
            return self.expect_health(world, 0);
        }
        world.trace.say(world.now().at, format_args!("the operator restores {} batches", blocking.len()));
        blocking.iter().for_each(|(flip, _)| flip.undo(&flip.disk));
        self.restart_and_wait(world, flips.victim);
    }

    fn obstacle(&self, world: &Sim, flips: &Flips, flip: &Flip) -> Option<Obstacle> {
        let name = directory(&flip.path);
        let topic = name.rsplit_once('-').map_or("", |(topic, _)| topic);
        let is_compacted = [OFFSETS, TRANSACTIONS].contains(&topic)
            || self.scenario.oracle.borrow().natures.get(topic).is_some_and(|it| it.compacted);
        if !flip.remains() {
            return None;
        }
        let own = restored_log(flips, flip);
        let at = own.iter().position(|it| it.place == (flip.path.clone(), flip.position))?;
        let others = world.processes.iter().enumerate().filter(|(process, _)| *process != flips.victim);
        // One that has run all along knows whether it lacks committed records, if it is in the ISR or the ELR.
        let state = newest_state(world, name)?;
        let others =
            others.map(|(at, it)| (log_of(&it.program.disks, name), it.ends() == 0 && state.counts_on(node(at))));
        let others = Vec::from_iter(others);
        let longest = others.iter().map(|(log, _)| end_of(log)).max();
        let is_disproved = others.iter().any(|(_, is_complete)| *is_complete);
        let mut sources =
            others.iter().map(|(log, _)| log).filter(|log| end_of(log) >= own[at].header.next_offset()).peekable();
        let is_compacted_away = is_compacted
            && others.iter().all(|(other, _)| continues(&own, other))
            && sources.peek().is_some()
            && sources.all(|other| is_compacted_differently(&own, at, other));
        let is_only_copy = others.iter().all(|(other, _)| has_ended_or_diverged(other, &own[at].header));
        let obstacle =
            is_compacted_away.then_some(Obstacle::CompactedDifferently).or(is_only_copy.then_some(Obstacle::OnlyCopy));
        obstacle.filter(|_| !is_disproved && Some(end_of(&own)) > longest)
    }
}

/// Whether the other replicas in the ISR and the ELR may have lost the damaged batch after its commit. Two would not both have.
/// One may have if its log ends before the batch, and the partition has had no leader since it restarted.
fn may_be_committed(world: &Sim, flips: &Flips, flip: &Flip) -> Option<bool> {
    let name = directory(&flip.path);
    let state = newest_state(world, name)?;
    let own = restored_log(flips, flip);
    let damaged = &own.iter().find(|it| it.place == (flip.path.clone(), flip.position))?.header;
    let others = || world.processes.iter().enumerate().filter(|(process, _)| *process != flips.victim);
    if others().any(|(_, it)| has_committed_another(&it.program.disks, name, damaged)) {
        return Some(false);
    }
    match Vec::from_iter(others().filter(|(process, _)| state.counts_on(node(*process))))[..] {
        [] => Some(true),
        [(_, only)] => {
            let at_start = state_in(only.first_shard()?.first_image.as_ref()?, name)?;
            let other = log_of(&only.program.disks, name);
            let is_shared = |last: &Batch| !has_ended_or_diverged(&own, &last.header);
            let is_continued =
                continues(&own, &other) && end_of(&other) <= damaged.base_offset && other.last().is_none_or(is_shared);
            Some(is_continued && only.ends() > 0 && at_start.leader_epoch == state.leader_epoch)
        }
        _ => Some(false),
    }
}

/// Whether a replica has a batch of another epoch in the place of `batch`, below its checkpointed high watermark.
fn has_committed_another(disks: &[MemoryDisk], name: &str, batch: &Header) -> bool {
    let checkpoints =
        disks.iter().flat_map(MemoryDisk::files).filter(|(path, _)| path == "replication-offset-checkpoint");
    let high_watermark = checkpoints.filter_map(|(_, bytes)| checkpointed(name, &bytes)).max();
    let log = log_of(disks, name);
    end_of(&log).min(high_watermark.unwrap_or_default()) > batch.base_offset && has_ended_or_diverged(&log, batch)
}

/// The damaged replica's batches without the flips.
fn restored_log(flips: &Flips, flip: &Flip) -> Vec<Batch> {
    let restored = flip.disk.deep_copy(0);
    flips.all.iter().rev().for_each(|flip| flip.undo(&restored));
    log_of(&[restored], directory(&flip.path))
}

/// Whether `log` has never had this batch, or has truncated it.
fn has_ended_or_diverged(log: &[Batch], batch: &Header) -> bool {
    let same_place = log.iter().map(|it| &it.header).find(|it| it.next_offset() > batch.base_offset);
    same_place.is_none_or(|it| it.base_offset <= batch.base_offset && it.leader_epoch != batch.leader_epoch)
}

/// Whether `own` has newer records than `other`, and no older leader wrote them.
fn continues(own: &[Batch], other: &[Batch]) -> bool {
    let next = own.iter().find(|it| it.header.next_offset() > end_of(other));
    next.is_some_and(|next| other.last().is_none_or(|last| last.header.leader_epoch <= next.header.leader_epoch))
}

/// Whether `other` has other batches than `own[at]` between the offsets of its neighbors, and only compaction explains that: the
/// batches that both have are from the same leader, and one of the two logs lacks records, or has a delete horizon that changes the size.
fn is_compacted_differently(own: &[Batch], at: usize, other: &[Batch]) -> bool {
    let Batch { header, bytes, .. } = &own[at];
    let start = end_of(&own[..at]).max(own[0].segment_base()).max(other[0].segment_base());
    let end = own.get(at + 1).map_or(header.next_offset(), |it| it.header.base_offset).min(end_of(other));
    let between =
        Vec::from_iter(other.iter().filter(|it| it.header.next_offset() > start && it.header.base_offset < end));
    let overlaps = |it: &Header| it.base_offset < header.next_offset() && header.base_offset < it.next_offset();
    let records: i64 = between.iter().map(|it| i64::from(it.header.record_count)).sum();
    let records_of = |it: &Header| (it.base_offset, it.next_offset(), it.record_count);
    let is_resized = |it: &&Batch| {
        let has_other_horizon = it.header.delete_horizon() != header.delete_horizon();
        records_of(&it.header) == records_of(header) && has_other_horizon && it.bytes.len() != bytes.len()
    };
    let is_resized = between.iter().any(is_resized) && !takes_any_size(own, at);
    let lacks_records = records.min(header.record_count.into()) < end.minus(start);
    between.iter().all(|it| !overlaps(&it.header) || it.header.leader_epoch == header.leader_epoch)
        && (lacks_records || is_resized)
        && !between.iter().map(|it| &it.bytes).eq([bytes])
}

/// Whether a batch ends its segment, and the log has all records from there on. A copy of any size can then replace it.
fn takes_any_size(log: &[Batch], at: usize) -> bool {
    let is_complete =
        |pair: &[Batch]| pair[0].header.next_offset() == pair[1].header.base_offset && !pair[1].header.lacks_records();
    log.get(at + 1).is_none_or(|next| next.place.0 != log[at].place.0) && log[at..].windows(2).all(is_complete)
}

fn end_of(log: &[Batch]) -> Offset {
    log.last().map_or(Offset::ZERO, |it| it.header.next_offset())
}

/// The batches of a replica, in the order of their offsets.
fn log_of(disks: &[MemoryDisk], name: &str) -> Vec<Batch> {
    let mut log = Vec::new();
    let files = disks.iter().flat_map(MemoryDisk::files);
    for (path, content) in files.filter(|(path, _)| directory(path) == name && path.ends_with(".log")) {
        let mut position = 0;
        for (header, bytes) in batches(&content) {
            log.push(Batch { place: (path.clone(), position), header, bytes: bytes.to_vec() });
            position += bytes.len();
        }
    }
    log.sort_by_key(|it| it.header.base_offset);
    log
}
