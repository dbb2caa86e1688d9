//! Compacts one batch.
//!
//! A rebuilt batch keeps its first and last offset, producer, epochs, codec and timestamps, so offsets and producer
//! state are unaffected. The log decides which records are the latest and which producers are active.

use crate::codec::Encoder;
use crate::{Builder, Codec, HEADER_BYTES, Header, Invalid, Record, Template, records};
use bytes::Bytes;
use types::Timestamp;

/// A rebuilt batch is compressed in pieces of this size.
const PIECE_BYTES: usize = 1 << 20;

/// The result of cleaning a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cleaned {
    /// The batch is unchanged.
    Kept,
    /// The batch has fewer records, or a new delete horizon.
    Rewritten(Bytes),
    /// Only the header is retained, to preserve producer state or offsets.
    Emptied(Bytes),
    /// The batch is removed.
    Dropped,
}

/// The parameters for cleaning one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleaning {
    pub now: Timestamp,
    /// `delete.retention.ms`: how long tombstones and markers are retained after the pass that first sees them.
    pub delete_retention_ms: i64,
    /// The batch's transaction was aborted or, for a marker, no record of its transaction remains.
    pub discard: bool,
    /// Retain tombstones beyond their horizon: an earlier batch could not be cleaned, and may hold their keys.
    pub keep_tombstones: bool,
    /// Retain the header even without records: it is the last batch of an active producer or of this pass.
    pub retain_empty: bool,
    /// The maximum decompressed size of the batch.
    pub limit_bytes: usize,
}

/// Cleans one complete batch whose checksum was verified. `is_latest` is called once for each data record, in order,
/// and returns whether no later record has its key. A large record is [abridged](crate::Records::next_abridged).
///
/// A tombstone (a null value) is retained until the batch's delete horizon, which the first pass sets to
/// `delete_retention_ms` from now (KIP-534), so that every consumer has time to see it. So is the marker of a
/// transaction whose records are all removed.
pub fn clean(
    batch: &[u8],
    cleaning: &Cleaning,
    is_latest: impl FnMut(&Record<'_>) -> bool,
) -> Result<Cleaned, Invalid> {
    let header = Header::parse(batch)?;
    let control = header.attributes.is_control();
    let past_horizon = header.delete_horizon().is_some_and(|horizon| cleaning.now >= horizon);
    if header.record_count == 0 || cleaning.discard && (!control || past_horizon) {
        return Ok(without_records(&header, cleaning));
    }
    let selection = match control {
        true => Selection { retained: Vec::new(), removed: false, tombstones: false },
        false => Selection::of(batch, cleaning, past_horizon && !cleaning.keep_tombstones, is_latest)?,
    };
    if !control && !selection.retained.contains(&true) {
        return Ok(without_records(&header, cleaning));
    }
    let sets_horizon = header.delete_horizon().is_none() && (selection.tombstones || control && cleaning.discard);
    if !selection.removed && !sets_horizon {
        return Ok(Cleaned::Kept);
    }
    let mut template = Template::of(&header, header.attributes.codec()?);
    if sets_horizon {
        template.delete_horizon = Some(Timestamp(cleaning.now.0.saturating_add(cleaning.delete_retention_ms)));
    }
    rebuild(batch, &header, template, &selection.retained, cleaning.limit_bytes)
}

/// Which records of a batch are retained, in order.
struct Selection {
    retained: Vec<bool>,
    removed: bool,
    /// Whether a retained record is a tombstone.
    tombstones: bool,
}

impl Selection {
    fn of(
        batch: &[u8],
        cleaning: &Cleaning,
        past_horizon: bool,
        mut is_latest: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<Selection, Invalid> {
        let mut selection = Selection { retained: Vec::new(), removed: false, tombstones: false };
        let mut reader = records(batch, cleaning.limit_bytes)?;
        while let Some((record, _)) = reader.next_abridged()? {
            let tombstone = record.value.is_none();
            let retained = is_latest(&record) && !(tombstone && past_horizon);
            selection.removed |= !retained;
            selection.tombstones |= retained && tombstone;
            selection.retained.push(retained);
        }
        Ok(selection)
    }
}

/// Rebuilds the batch from the retained records. Records beyond the end of `retained` are retained.
fn rebuild(
    batch: &[u8],
    header: &Header,
    template: Template,
    retained: &[bool],
    limit_bytes: usize,
) -> Result<Cleaned, Invalid> {
    let mut builder = Builder::new(template);
    let mut reader = records(batch, limit_bytes)?;
    let (mut retained, mut encoder) = (retained.iter(), None);
    while let Some((record, omitted)) = reader.next_abridged()? {
        match (retained.next(), omitted) {
            (Some(false), _) => continue,
            (_, 0) => builder.append_record(&record),
            (_, _) => builder.append_start(&record, omitted),
        }
        if omitted > 0 || builder.size_bytes() > PIECE_BYTES {
            let encoder = encoder
                .get_or_insert_with(|| Encoder::new(template.codec, template.level, None, vec![0; HEADER_BYTES]));
            builder.drain(encoder);
            reader.read_omitted(|piece| encoder.write(piece))?;
        }
    }
    Ok(Cleaned::Rewritten(match encoder {
        None => builder.finish_at(header.last_offset_delta),
        Some(mut encoder) => {
            builder.drain(&mut encoder);
            builder.seal(encoder.finish(), header.last_offset_delta)
        }
    }))
}

fn without_records(header: &Header, cleaning: &Cleaning) -> Cleaned {
    match (cleaning.retain_empty, header.record_count) {
        (false, _) => Cleaned::Dropped,
        (true, 0) => Cleaned::Kept,
        (true, _) => Cleaned::Emptied(empty_batch(header)),
    }
}

/// An empty batch with this header, which preserves its offsets and its producer's last sequence.
#[must_use]
pub fn empty_batch(header: &Header) -> Bytes {
    let attributes = header.attributes.with_codec(Codec::None).with_delete_horizon(false);
    let mut empty = Header { attributes, base_timestamp: header.max_timestamp, record_count: 0, ..*header };
    let head: [u8; HEADER_BYTES] = empty.seal(&[]);
    Bytes::copy_from_slice(&head)
}
