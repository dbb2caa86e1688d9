//! The batches that take the place of records which the operator gives up.
//!
//! A transaction that has lost its marker would share the outcome of its producer's next one, so the marker is written again.
//! The transaction indexes have the aborts, and the producer snapshots show in which segment any other transaction has ended.
//! For each producer's last batch before a hole:
//!
//! | Its transaction | Marker in the hole |
//! |---|---|
//! | Is in a transaction index | An abort at its old offset, if the hole has that |
//! | May have ended in the hole, whose transaction index is lost | An abort, because aborted records must stay invisible |
//! | Has ended otherwise | A commit, unless the producer's next batch is committed too |
//! | Is not known to have ended | None |

use crate::disk::{DiskFile, Open};
use crate::error::Error;
use crate::log::snapshot_files;
use crate::names;
use crate::producers::read_marker;
use crate::recovery::{Recovery, Trust};
use crate::repair::hole::Hole;
use crate::repair::survey::Survey;
use crate::segment::batches::read_batch;
use crate::segment::damage::DamagedRange;
use crate::segment::leftovers::Contents;
use crate::segment::list::SegmentList;
use crate::segment::scan::Scan;
use crate::segment::walk::reach;
use crate::segment::{log_path, txn_index};
use bytes::Bytes;
use record::{Builder, EndTransaction, Header, Template};
use std::collections::BTreeMap;
use std::ops::Range;
use types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Timestamp};

const NEXT_DECIDES: &str = "that producer's next marker decides it";

pub(super) struct Filler<'a> {
    pub recovery: &'a Recovery,
    pub contents: &'a Contents,
    pub list: &'a SegmentList,
    pub survey: &'a Survey,
    /// Ascending, and with the damaged tail.
    pub holes: &'a [Hole],
}

/// What the transaction indexes and the producer snapshots say.
struct Outcomes {
    /// The first offset of each aborted transaction, by its producer and the offset of its marker.
    aborts: BTreeMap<(ProducerId, Offset), Offset>,
    /// The offsets whose transaction index is lost.
    unindexed: Vec<Range<Offset>>,
    /// The first offset of each open transaction, by the offset of the snapshot.
    open: BTreeMap<Offset, BTreeMap<ProducerId, Offset>>,
}

#[derive(PartialEq, Eq)]
enum Outcome {
    Aborted {
        marker: Offset,
    },
    Committed,
    /// It may have been aborted at this offset or later.
    Lost {
        from: Offset,
    },
    Open,
}

/// A transactional batch that a hole separates from its producer's next batch.
struct Interrupted {
    batch: Header,
    /// A marker for it must precede this offset.
    limit: Offset,
    /// The next batch is a commit marker, or committed.
    is_followed_by_commit: bool,
}

impl Filler<'_> {
    /// By their offsets. The log ends at `end` afterwards.
    pub fn batches(&self, end: Offset, notes: &mut Vec<String>) -> Result<BTreeMap<Offset, Bytes>, Error> {
        let Some(first) = self.given_up(Offset::ZERO..end).next() else { return Ok(BTreeMap::new()) };
        let outcomes = self.outcomes(first.start..end)?;
        let lost = outcomes.aborts.keys().filter(|(_, at)| self.given_up(*at..at.next()).next().is_some());
        let mut batches = BTreeMap::from_iter(lost.map(|(id, at)| (*at, self.marker(*at, *id, None, false))));
        for it in self.interrupted(first.start..end, &outcomes)? {
            let id = it.batch.producer_id;
            let (from, commit) = match outcomes.of(&it.batch) {
                Outcome::Aborted { marker: at } => {
                    batches.entry(at).and_modify(|marker| *marker = self.marker(at, id, Some(&it.batch), false));
                    continue;
                }
                Outcome::Lost { from } => (from, false),
                Outcome::Committed if !it.is_followed_by_commit => (it.batch.next_offset(), true),
                Outcome::Committed => continue,
                Outcome::Open => {
                    notes.push(format!("{} is open or has lost its marker, so {NEXT_DECIDES}", describe(&it.batch)));
                    continue;
                }
            };
            let offsets = || self.given_up(from..it.limit).flat_map(|hole| hole.start.0..hole.end.0).map(Offset);
            let free = offsets().find(|at| !batches.contains_key(at));
            batches.extend(free.map(|at| (at, self.marker(at, id, Some(&it.batch), commit))));
            if !commit && offsets().next().is_some() {
                let effect = if free.is_some() { "it was aborted" } else { NEXT_DECIDES };
                notes.push(format!("{} has lost its outcome, so {effect}", describe(&it.batch)));
            }
        }
        // As after a compaction, an empty batch lets a segment reach the next one, and readers the end of the log.
        for Hole { segment, offsets, .. } in self.holes.iter().filter(|hole| hole.is_at_end) {
            if self.given_up(offsets.clone()).next().is_none() || offsets.end > reach(*segment) {
                continue;
            }
            let mut builder = Builder::new(self.template(offsets.end.plus(-1)));
            builder.append(self.time(offsets.end.plus(-1)).unwrap_or(self.recovery.now.wall), None, None, &[]);
            let header = Header::parse(&builder.finish()).expect("it was just built");
            batches.entry(header.base_offset).or_insert(record::empty_batch(&header));
        }
        Ok(batches)
    }

    /// The parts of `offsets` that are in holes with retained offsets.
    fn given_up(&self, offsets: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        let Range { start, end } = offsets;
        let later = &self.holes[self.holes.partition_point(|hole| hole.offsets.end <= start.max(self.survey.start))..];
        let within = later.iter().map(|hole| &hole.offsets).take_while(move |it| it.start < end);
        within.map(move |it| it.start.max(start)..it.end.min(end)).filter(|it| !it.is_empty())
    }

    fn outcomes(&self, offsets: Range<Offset>) -> Result<Outcomes, Error> {
        let (mut aborts, mut unconfirmed) = (BTreeMap::new(), BTreeMap::new());
        let listed = self.list.0.iter().filter(|it| it.aborted_digest.is_some_and(|digest| digest != 0));
        unconfirmed.extend(listed.map(|it| (it.base, it)));
        for base in &self.contents.aborted {
            let (entries, _) = txn_index::read_all(self.recovery.partition_dir(), *base)?;
            let listed = unconfirmed.get(base).and_then(|it| it.aborted_digest);
            if listed.is_some_and(|digest| txn_index::begins_with(&entries, digest)) {
                unconfirmed.remove(base);
            }
            let later = entries.iter().filter(|it| it.last_offset >= offsets.start);
            aborts.extend(later.map(|it| ((it.producer_id, it.last_offset), it.first_offset)));
        }
        // A segment that has vanished before it was listed may have had an index.
        let is_listed =
            |offset| self.list.floor(offset).is_some_and(|it| offset < it.end && it.aborted_digest.is_some());
        let vanished = self.holes.iter().filter(|it| it.bytes.is_empty() && !is_listed(it.offsets.end.plus(-1)));
        let unindexed = unconfirmed.values().map(|it| it.base..it.end).chain(vanished.map(|it| it.offsets.clone()));
        let Recovery { trust, recovery_point, .. } = *self.recovery;
        let indexed_to = if trust == Trust::PowerLost { recovery_point.min(offsets.end) } else { offsets.end };
        let (dir, mut open) = (self.recovery.partition_dir(), BTreeMap::new());
        for offset in self.contents.snapshots.iter().filter(|offset| **offset <= indexed_to) {
            let Some(producers) = snapshot_files::read(dir.disk, dir.path, *offset)? else { continue };
            open.insert(*offset, producers.open().map(|(start, id)| (id, start)).collect());
        }
        Ok(Outcomes { aborts, unindexed: unindexed.collect(), open })
    }

    /// In the order of their limits, so that no marker takes the only offset that is left for another.
    fn interrupted(&self, offsets: Range<Offset>, outcomes: &Outcomes) -> Result<Vec<Interrupted>, Error> {
        let before = outcomes.open.range(..=offsets.start).next_back();
        let from = before.map_or(Offset::ZERO, |(at, open)| *open.values().min().unwrap_or(at)).max(self.survey.start);
        let (mut all, mut open) = (Vec::new(), BTreeMap::new());
        let mut add = |batch: Header, next: Offset, commits: &dyn Fn() -> bool| {
            let aborted = outcomes.next_abort(&batch).map(|it| it.start).filter(|it| *it > batch.base_offset);
            let limit = aborted.map_or(next, |start| start.min(next));
            if self.given_up(batch.next_offset()..limit).next().is_some() {
                all.push(Interrupted { batch, limit, is_followed_by_commit: limit == next && commits() });
            }
        };
        let segments = &self.contents.segments;
        let later = &segments[segments.partition_point(|base| *base <= from).saturating_sub(1)..];
        for base in later.iter().copied().take_while(|base| *base < self.survey.end) {
            let oldest = open.values().map(Header::next_offset).min().unwrap_or(base);
            if self.given_up(oldest..offsets.end).next().is_none() {
                break;
            }
            self.visit_transactions(base, &mut |header, marker| {
                if let Some(last) = open.remove(&header.producer_id) {
                    add(last, header.base_offset, &|| {
                        marker.unwrap_or_else(|| outcomes.of(&header) == Outcome::Committed)
                    });
                }
                open.extend(marker.is_none().then_some((header.producer_id, header)));
            })?;
        }
        open.into_values().for_each(|last| add(last, offsets.end, &|| false));
        all.sort_by_key(|it| it.limit);
        Ok(all)
    }

    /// Passes each intact transactional batch of a segment, and for a marker whether it commits.
    fn visit_transactions(&self, base: Offset, visit: &mut dyn FnMut(Header, Option<bool>)) -> Result<(), Error> {
        let dir = self.recovery.partition_dir();
        let file = dir.open(base, names::LOG, Open::Read)?;
        let own = self.holes.iter().filter(|hole| hole.segment == base);
        let damaged =
            Vec::from_iter(own.map(|it| DamagedRange { bytes: it.bytes.clone(), offsets: it.offsets.clone() }));
        let mut scan = Scan::new(&file, 0, u32::try_from(file.length()?).unwrap_or(u32::MAX)).skipping(&damaged);
        while let Some(found) = scan.next().map_err(|stop| stop.into_error(|| log_path(dir, base)))? {
            let header = found.header;
            if header.attributes.is_control() {
                // Compaction empties a marker only after the aborted records are gone.
                visit(
                    header,
                    Some(read_marker(&read_batch(&file, found.position, &header)?).is_none_or(|it| it.commit)),
                );
            } else if header.attributes.is_transactional() {
                visit(header, None);
            }
        }
        Ok(())
    }

    /// The timestamp of a batch in a hole. A segment without intact batches must not expire earlier than it would have: the log
    /// start offset would pass its consumers, and their reset can skip the intact records too.
    /// `None` if the list has no timestamp for it or any later one.
    fn time(&self, offset: Offset) -> Option<Timestamp> {
        let hole = self.holes.get(self.holes.partition_point(|hole| hole.offsets.end <= offset));
        if !hole.is_some_and(|hole| hole.is_at_end && hole.bytes.start == 0) {
            return Some(Timestamp(0));
        }
        self.list.0.iter().filter(|it| offset < it.end).map(|it| it.max_timestamp).find(|it| *it != Timestamp::NONE)
    }

    fn template(&self, base_offset: Offset) -> Template {
        let leader_epoch = self.survey.stored_epochs.known.all.at(base_offset).max(self.survey.epochs.at(base_offset));
        Template { base_offset, leader_epoch: leader_epoch.unwrap_or(LeaderEpoch(0)), ..Template::default() }
    }

    fn marker(&self, offset: Offset, producer_id: ProducerId, last: Option<&Header>, commit: bool) -> Bytes {
        // Epoch 0 fences no producer.
        let producer_epoch = last.map_or(ProducerEpoch(0), |it| it.producer_epoch);
        // A restore would undo a commit that is dated after its point.
        let time = self.time(offset).filter(|_| !commit).max(last.map(|it| it.max_timestamp)).unwrap_or(Timestamp(0));
        let template = Template { producer_id, producer_epoch, ..self.template(offset) };
        EndTransaction { commit, coordinator_epoch: 0 }.batch(template, time)
    }
}

fn describe(batch: &Header) -> String {
    format!("the transaction of producer {} at offset {}", batch.producer_id, batch.last_offset())
}

impl Outcomes {
    /// The offsets of the producer's first aborted transaction that ends after this batch, without its marker.
    fn next_abort(&self, batch: &Header) -> Option<Range<Offset>> {
        let ((id, marker), first) = self.aborts.range((batch.producer_id, batch.base_offset)..).next()?;
        (*id == batch.producer_id).then_some(*first..*marker)
    }

    fn of(&self, batch: &Header) -> Outcome {
        if let Some(aborted) = self.next_abort(batch).filter(|it| it.contains(&batch.base_offset)) {
            return Outcome::Aborted { marker: aborted.end };
        }
        let (mut open_at, mut ended_at) = (batch.next_offset(), None);
        for (at, open) in self.open.range(open_at..) {
            if open.get(&batch.producer_id).is_none_or(|start| *start > batch.base_offset) {
                ended_at = Some(*at);
                break;
            }
            open_at = *at;
        }
        // It has also ended before its producer began another.
        let ended_at = ended_at.or(self.next_abort(batch).map(|it| it.start));
        let lost = self.unindexed.iter().filter(|it| open_at < it.end && ended_at.is_none_or(|at| it.start < at));
        match (lost.map(|it| it.start.max(open_at)).min(), ended_at) {
            (Some(from), _) => Outcome::Lost { from },
            (None, Some(_)) => Outcome::Committed,
            (None, None) => Outcome::Open,
        }
    }
}
