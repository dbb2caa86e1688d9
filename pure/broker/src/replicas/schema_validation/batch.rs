//! Checks the records of one batch, and lists the invalid ones.

use crate::interface::schemas::{Checker, Violation};
use bytes::Bytes;
use record::{Header, Inspected, Invalid, Rejected, Rules};
use std::ops::ControlFlow;
use types::ErrorCode;

/// Bounds the time on the shard's thread, and the memory for one record.
const PLAIN_BYTES_MAX: usize = 64 << 20;
/// The records after that many invalid ones are not checked.
const RECORD_ERRORS_MAX: usize = 1000;
/// A reason may quote the record.
const REASON_BYTES_MAX: usize = 500;
/// A little more than the steps that the bytes of the largest batch give its payloads.
const SLICES_MAX: u32 = 220;

/// What the earlier slices of a batch have found.
#[derive(Default)]
pub(super) struct Progress {
    slices: u32,
    checked: i32,
    record_errors: Vec<(i32, String)>,
}

pub(super) enum Finding {
    Valid(Inspected),
    Invalid(Rejected),
    /// A newer snapshot may accept it.
    Unconfirmed,
    /// It needs another slice.
    Unfinished(Progress),
}

pub(super) struct Slice<'a> {
    pub checker: Checker<'a>,
    pub progress: Progress,
    /// The snapshot is newer than the batch, so that a mismatch is final.
    pub is_current: bool,
}

pub(super) fn check(batch: &Bytes, batch_bytes_max: usize, slice: Slice<'_>) -> Finding {
    let is_oversized = batch.len() > batch_bytes_max;
    let finding = match is_oversized {
        true => Finding::Invalid(Rejected::new(ErrorCode::MESSAGE_TOO_LARGE, "")),
        false => scan(batch, slice).unwrap_or_else(|invalid| Finding::Invalid(invalid.into())),
    };
    let Finding::Invalid(rejected) = finding else { return finding };
    // A damaged batch gets the same error as in any topic, which may be retriable.
    let rules = Rules { client: true, max_message_bytes: batch_bytes_max, ..Rules::default() };
    Finding::Invalid(record::validate(batch.clone(), &rules).err().unwrap_or(rejected))
}

fn scan(batch: &Bytes, slice: Slice<'_>) -> Result<Finding, Invalid> {
    let Slice { mut checker, progress: Progress { slices, checked, mut record_errors }, is_current } = slice;
    if slices == SLICES_MAX {
        let message = "validating the batch takes too many steps: send smaller batches";
        return Ok(Finding::Invalid(Rejected::new(ErrorCode::MESSAGE_TOO_LARGE, message)));
    }
    let (mut index, mut interruption) = (0, None);
    let inspected = record::inspect(batch, PLAIN_BYTES_MAX, |record| {
        index += 1;
        if index <= checked {
            return ControlFlow::Continue(());
        }
        let reason = match checker(record) {
            Ok(()) => return ControlFlow::Continue(()),
            Err(Violation::Mismatch(_)) if !is_current => {
                interruption = Some(Finding::Unconfirmed);
                return ControlFlow::Break(());
            }
            Err(Violation::SliceEnded) => {
                let record_errors = std::mem::take(&mut record_errors);
                interruption =
                    Some(Finding::Unfinished(Progress { slices: slices + 1, checked: index - 1, record_errors }));
                return ControlFlow::Break(());
            }
            Err(Violation::Unframed(reason) | Violation::Mismatch(reason)) => reason,
        };
        record_errors.push((index - 1, reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned()));
        if record_errors.len() < RECORD_ERRORS_MAX { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    if let Some(finding) = interruption {
        return Ok(finding);
    }
    let Some((first, reason)) = record_errors.first() else {
        return Ok(inspected.map_or(Finding::Unconfirmed, Finding::Valid));
    };
    let count = Header::parse(batch)?.record_count;
    let (bound, faults) = (if index < count { "at least " } else { "" }, record_errors.len());
    let message =
        format!("{bound}{faults} of {count} records failed schema validation, starting with record {first}: {reason}");
    Ok(Finding::Invalid(Rejected { code: ErrorCode::INVALID_RECORD, message, record_errors }))
}
