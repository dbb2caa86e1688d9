//! The batches that take the place of records which the operator gives up.

use super::hole::Hole;
use super::{Salvage, Survey, Wanted};
use crate::producers::Producers;
use crate::recovery::leftovers::Contents;
use crate::segment::txn_index::{self, Aborted};
use crate::{Disk, Error, Recovery};
use record::{Batches, Builder, EndTransaction, Header, Template};
use std::collections::BTreeMap;
use types::{LeaderEpoch, Offset, ProducerEpoch, Timestamp};

/// It neither delays retention nor ends a search by timestamp.
const OLDEST: Timestamp = Timestamp(0);

/// The transaction markers that the hole held. Without its own, a transaction would share the outcome of its producer's next one.
/// The transaction indexes have the aborts, and any other transaction that is not open in a later snapshot was committed.
///
/// At the end of the log an empty batch follows, as after a compaction, so that readers reach that end.
pub(super) fn batches<D: Disk>(
    (recovery, contents): (&Recovery<D>, &Contents),
    survey: &Survey,
    hole: &Hole,
    (producers, snapshot_offset): &(Producers, Offset),
) -> Result<Vec<u8>, Error> {
    let at = |base_offset| {
        let leader_epoch = survey.stored_epochs.all.at(base_offset).max(survey.epochs.at(base_offset));
        Template { base_offset, leader_epoch: leader_epoch.unwrap_or(LeaderEpoch(0)), ..Template::default() }
    };
    let marker = |offset, producer_id, data: Option<&Header>, commit| {
        // Epoch 0 fences no producer.
        let (producer_epoch, time) =
            data.map_or((ProducerEpoch(0), OLDEST), |it| (it.producer_epoch, it.max_timestamp));
        EndTransaction { commit, coordinator_epoch: 0 }
            .batch(Template { producer_id, producer_epoch, ..at(offset) }, time)
    };
    let (offsets, mut batches) = (&hole.offsets, BTreeMap::new());
    let is_open = |it: &Header| producers.open().any(|(start, id)| id == it.producer_id && start <= it.base_offset);
    let mut committed = Vec::from_iter(hole.before_abort.iter().chain(&hole.transactions));
    committed.retain(|it| *snapshot_offset >= offsets.end && !is_open(it));
    for base in &contents.aborted {
        for aborted in txn_index::read_all(recovery.partition_dir(), *base)?.0 {
            let Aborted { producer_id, first_offset, last_offset, .. } = aborted;
            committed
                .retain(|it| it.producer_id != producer_id || !(first_offset..last_offset).contains(&it.base_offset));
            if offsets.contains(&last_offset) {
                batches.insert(
                    last_offset,
                    marker(last_offset, producer_id, first_batch(recovery, &aborted)?.as_ref(), false),
                );
            }
        }
    }
    let free = (offsets.start.0..offsets.end.0).map(Offset).filter(|offset| !batches.contains_key(offset));
    let commits =
        committed.into_iter().zip(free).map(|(it, offset)| (offset, marker(offset, it.producer_id, Some(it), true)));
    let mut commits = BTreeMap::from_iter(commits);
    batches.append(&mut commits);
    if offsets.end > survey.end {
        let mut builder = Builder::new(at(offsets.end.plus(-1)));
        builder.append(OLDEST, None, None, &[]);
        let header = Header::parse(&builder.finish()).expect("it was just built");
        batches.entry(header.base_offset).or_insert(record::empty_batch(&header));
    }
    Ok(batches.into_values().flatten().collect())
}

/// The transaction's first intact batch.
fn first_batch<D: Disk>(recovery: &Recovery<D>, aborted: &Aborted) -> Result<Option<Header>, Error> {
    let read = Salvage {
        disk: recovery.disk.clone(),
        identity: recovery.identity.clone(),
        start_offset: recovery.start_offset,
        is_start_outdated: false,
        may_lack_records: true,
        epochs: Default::default(),
        fingerprints: Default::default(),
        wanted: Wanted { offsets: aborted.first_offset..aborted.last_offset, anchor: aborted.first_offset },
    };
    let records = read.run()?.records;
    Ok(Batches::new(&records).flatten().map(|(header, _)| header).find(|it| it.producer_id == aborted.producer_id))
}
