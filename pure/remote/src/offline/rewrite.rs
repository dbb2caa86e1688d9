//! Copies segments to new objects. On the way it aborts transactions, and bridges lost offsets with empty batches, which
//! consumers skip as they do after compaction.

use super::Objects;
use super::builder::{Builder, aborted_at};
use super::rollback::Rollback;
use super::segments::{Item, Opened};
use crate::{Extent, Index, Manifest, ObjectId, Result};
use log::AbortedRange;
use record::{EndTransaction, Header, Template};
use std::ops::Range;
use types::{LeaderEpoch, Offset, ProducerId, Timestamp};

pub(super) struct Rewriter<'a> {
    pub source: Objects<'a>,
    pub target: Objects<'a>,
    /// Gives each batch its leader epoch.
    pub manifest: &'a Manifest,
    pub rollback: &'a Rollback,
    /// Gives each producer its id in the target, and leaves such an id unchanged. `rollback` needs ids that do not change.
    pub producer_id: fn(ProducerId) -> ProducerId,
    /// The last one that was used.
    pub id: ObjectId,
    /// The index of the target's last segment.
    pub previous: Index,
    pub now: Timestamp,
}

impl Rewriter<'_> {
    /// Writes a segment for `offsets` with the batches that `opened` has of them. `rest` follows it in the source.
    pub fn rewrite(&mut self, opened: &mut Opened, offsets: Range<Offset>, rest: &[Extent]) -> Result<Extent> {
        let later = match (&opened.index, rest.first()) {
            (None, Some(next)) => self.source.index(next)?.map(|index| index.aborted),
            (own, _) => own.as_ref().map(|index| index.aborted.clone()),
        };
        let lists = [&self.previous.aborted[..], later.as_deref().unwrap_or_default()];
        let renamed =
            |range: &AbortedRange| AbortedRange { producer_id: (self.producer_id)(range.producer_id), ..*range };
        let [earlier, own] = lists.map(|list| Vec::from_iter(list.iter().map(renamed)));
        // An earlier index may not know where its transactions end, so it says nothing about their producers' next ones.
        let aborted = |builder: &Builder<'_>| {
            let is_open = |it: &&AbortedRange| {
                builder.producers.open().any(|(id, first, _)| id == it.producer_id && first < offsets.start)
            };
            Vec::from_iter(earlier.iter().filter(is_open).chain(&own).copied())
        };
        let mut builder = Builder::new(self.target, self.id.advance(), offsets.start, &self.previous.producers);
        let time = opened.segment.max_timestamp;
        // Without its own index, the outcome of a transaction whose marker is lost is known only if it began before.
        let known_below = if opened.index.is_some() { offsets.end } else { offsets.start };
        let bridge = |builder: &mut Builder<'_>, end| {
            let aborted = aborted(builder);
            self.bridge(builder, end, &aborted, known_below, time)
        };
        bridge(&mut builder, opened.segment.base)?;
        opened.items(self.source, offsets.end, &mut |item| match item {
            Item::Batch(header, _) if header.next_offset() <= offsets.start => Ok(()),
            Item::Batch(header, _)
                if header.attributes.is_control()
                    && self.rollback.at(header.producer_id, header.base_offset).is_some() =>
            {
                let open = builder.producers.open().find(|(id, ..)| *id == header.producer_id);
                let marker = EndTransaction {
                    commit: false,
                    coordinator_epoch: open.map_or(0, |(.., it)| it.coordinator_epoch.max(0)),
                };
                let Header { base_offset, producer_id, producer_epoch, .. } = *header;
                self.push(
                    &mut builder,
                    &marker.batch(
                        Template { base_offset, producer_id, producer_epoch, ..Template::default() },
                        header.max_timestamp,
                    ),
                )
            }
            Item::Batch(_, batch) => self.push(&mut builder, batch),
            Item::Hole(end) => bridge(&mut builder, end),
        })?;
        let mut aborted = aborted(&builder);
        for (producer_id, first_offset, _) in builder.producers.open() {
            let is_unknown = later.is_none() && first_offset >= known_below;
            let open = AbortedRange { producer_id, first_offset, last_offset: offsets.end };
            let found = if is_unknown { self.source.find_abort(open, rest, self.producer_id)? } else { None };
            aborted.extend(self.rollback.at(producer_id, first_offset).or(found));
        }
        let segment;
        (segment, self.previous) = builder.finish(&aborted, self.now)?;
        Ok(segment)
    }

    fn push(&self, builder: &mut Builder<'_>, batch: &[u8]) -> Result<()> {
        let header = Header::parse(batch).expect("it was parsed or built before");
        let id = (self.producer_id)(header.producer_id);
        if header.has_producer() && id != header.producer_id {
            let batch = record::with_producer(batch, id, header.producer_epoch, header.base_sequence);
            return self.push(builder, &batch.expect("the batch is whole"));
        }
        let first = self.manifest.epochs.first().map_or(LeaderEpoch(0), |(epoch, _)| *epoch);
        builder.push(
            &Header { leader_epoch: self.manifest.epoch_at(header.base_offset).unwrap_or(first), ..header },
            batch,
        )
    }

    /// Fills the offsets up to `end`. It first ends the open transactions, or the next marker of each producer would decide them.
    fn bridge(
        &self,
        builder: &mut Builder<'_>,
        end: Offset,
        aborted: &[AbortedRange],
        known_below: Offset,
        time: Timestamp,
    ) -> Result<()> {
        let end_transaction = |(producer_id, first, producer): (_, Offset, &log::Producer)| {
            let abort = aborted_at(aborted, producer_id, first).or(self.rollback.at(producer_id, first));
            let marker = EndTransaction {
                commit: abort.is_none() && first < known_below,
                coordinator_epoch: producer.coordinator_epoch.max(0),
            };
            let template = Template { producer_id, producer_epoch: producer.epoch, ..Template::default() };
            abort.is_none_or(|range| range.last_offset < end).then_some((marker, template))
        };
        let mut markers = Vec::from_iter(builder.producers.open().filter_map(end_transaction));
        // The offsets suffice at least for the aborts, whose markers were among them.
        markers.sort_by_key(|(marker, _)| !marker.commit);
        while builder.end() < end {
            let base_offset = builder.end();
            let next_epoch = self.manifest.epochs.iter().map(|(_, first)| *first).find(|first| *first > base_offset);
            let batch = match markers.pop() {
                Some((marker, template)) => marker.batch(Template { base_offset, ..template }, time.max(Timestamp(0))),
                None => empty_batch(base_offset..next_epoch.unwrap_or(end).min(end), time),
            };
            self.push(builder, &batch)?;
        }
        Ok(())
    }
}

/// Covers as many of the offsets as one batch can.
fn empty_batch(offsets: Range<Offset>, time: Timestamp) -> bytes::Bytes {
    let mut batch = record::Builder::new(Template { base_offset: offsets.start, ..Template::default() });
    batch.append(time, None, None, &[]);
    let last_offset_delta = i32::try_from(offsets.end.minus(offsets.start)).unwrap_or(i32::MAX) - 1;
    record::empty_batch(&Header { last_offset_delta, ..Header::parse(&batch.finish()).expect("it was just built") })
}
