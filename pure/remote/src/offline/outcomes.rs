//! Finds the outcomes of transactions by their markers, where the index that lists the aborted ones is lost.
//!
//! A transaction whose marker is lost too counts as aborted.

use super::Objects;
use super::segments::{Item, Opened};
use crate::{Extent, Result};
use log::AbortedRange;
use record::EndTransaction;
use std::collections::BTreeMap;
use types::ProducerId;

impl Objects<'_> {
    /// The aborted transactions with records in a segment. `rest` follows it.
    pub(super) fn aborted_in(self, opened: &mut Opened, rest: &[Extent]) -> Result<Vec<AbortedRange>> {
        if let Some(index) = &opened.index {
            return Ok(index.aborted.clone());
        }
        let (mut open, mut aborted, end) = (BTreeMap::new(), Vec::new(), opened.segment.end);
        let range = |(producer_id, first_offset), last_offset| AbortedRange { producer_id, first_offset, last_offset };
        opened.items(self, end, &mut |item| {
            match item {
                Item::Batch(header, batch) if header.attributes.is_control() => {
                    let ended = open.remove_entry(&header.producer_id).filter(|_| !is_commit(batch));
                    aborted.extend(ended.map(|it| range(it, header.base_offset)));
                }
                Item::Batch(header, _) if header.attributes.is_transactional() => {
                    open.entry(header.producer_id).or_insert(header.base_offset);
                }
                Item::Batch(..) => {}
                Item::Hole(end) => {
                    aborted.extend(std::mem::take(&mut open).into_iter().map(|it| range(it, end.plus(-1))))
                }
            }
            Ok(())
        })?;
        for transaction in open {
            aborted.extend(self.find_abort(range(transaction, end), rest, |id| id)?);
        }
        Ok(aborted)
    }

    /// The outcome of a transaction that is `open` where `segments` begin, from its marker or the first intact index. `None` if it is
    /// committed. `producer_id` maps the ids in the segments to that of `open`.
    pub(super) fn find_abort(
        self,
        open: AbortedRange,
        segments: &[Extent],
        producer_id: fn(ProducerId) -> ProducerId,
    ) -> Result<Option<AbortedRange>> {
        let is_own = |id| producer_id(id) == open.producer_id;
        let mut outcome = None;
        for segment in segments {
            self.read(&[*segment], &mut |opened| {
                if let Some(index) = &opened.index {
                    let mut ranges = index.aborted.iter().filter(|it| is_own(it.producer_id));
                    let range = ranges.find(|it| it.overlaps(open.first_offset, open.first_offset.next()));
                    outcome = Some(range.map(|it| AbortedRange { last_offset: it.last_offset, ..open }));
                    return Ok(());
                }
                opened.items(self, segment.end, &mut |item| {
                    outcome = outcome.or_else(|| match item {
                        Item::Batch(header, batch) if header.attributes.is_control() && is_own(header.producer_id) => {
                            let abort = AbortedRange { last_offset: header.base_offset, ..open };
                            Some((!is_commit(batch)).then_some(abort))
                        }
                        Item::Batch(..) => None,
                        Item::Hole(_) => Some(Some(open)),
                    });
                    Ok(())
                })
            })?;
            if let Some(outcome) = outcome {
                return Ok(outcome);
            }
        }
        Ok(Some(open))
    }
}

fn is_commit(batch: &[u8]) -> bool {
    let Ok(mut records) = record::records(batch, batch.len()) else { return false };
    records.next_record().ok().flatten().and_then(|record| EndTransaction::of(&record)).is_some_and(|it| it.commit)
}
