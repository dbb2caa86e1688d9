//! The batches that take the place of records which the operator gives up.

use super::{Salvage, Survey, Wanted};
use crate::recovery::leftovers::Contents;
use crate::segment::txn_index::{self, Aborted};
use crate::{Disk, Error, Recovery};
use record::{Batches, Builder, EndTransaction, Header, Template};
use std::ops::Range;
use types::{LeaderEpoch, Offset, ProducerEpoch};

/// The abort markers that the transaction indexes from `segment` on have within `offsets`. Without one, consumers would also drop its
/// producer's later transactions. At the end of the log an empty batch follows, as after a compaction, so that readers reach that end.
pub(super) fn batches<D: Disk>(
    (recovery, contents): (&Recovery<D>, &Contents),
    survey: &Survey,
    segment: Offset,
    offsets: Range<Offset>,
) -> Result<Vec<u8>, Error> {
    let at = |base_offset| {
        let leader_epoch = survey.stored_epochs.all.at(base_offset).max(survey.epochs.at(base_offset));
        Template { base_offset, leader_epoch: leader_epoch.unwrap_or(LeaderEpoch(0)), ..Template::default() }
    };
    let (mut bytes, mut next) = (Vec::new(), offsets.start);
    for base in contents.aborted.range(segment..).take_while(|base| **base < offsets.end) {
        for aborted in txn_index::read_all(recovery.partition_dir(), *base)?.0 {
            if (next..offsets.end).contains(&aborted.last_offset) {
                let (producer_id, producer_epoch) = (aborted.producer_id, producer_epoch(recovery, &aborted)?);
                let template = Template { producer_id, producer_epoch, ..at(aborted.last_offset) };
                bytes.extend(EndTransaction { commit: false, coordinator_epoch: 0 }.batch(template, recovery.now.wall));
                next = aborted.last_offset.next();
            }
        }
    }
    if offsets.end > survey.end.max(next) {
        let mut builder = Builder::new(at(offsets.end.plus(-1)));
        builder.append(recovery.now.wall, None, None, &[]);
        bytes.extend(record::empty_batch(&Header::parse(&builder.finish()).expect("it was just built")));
    }
    Ok(bytes)
}

/// That of the transaction's first intact batch. Without one it is 0, which fences no producer.
fn producer_epoch<D: Disk>(recovery: &Recovery<D>, aborted: &Aborted) -> Result<ProducerEpoch, Error> {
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
    let first = Batches::new(&records).flatten().find(|(header, _)| header.producer_id == aborted.producer_id);
    Ok(first.map_or(ProducerEpoch(0), |(header, _)| header.producer_epoch))
}
