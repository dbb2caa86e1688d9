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

pub(super) enum Finding {
    Valid(Inspected),
    Invalid(Rejected),
    /// A newer snapshot may accept it.
    Unconfirmed,
}

/// `is_current`: the snapshot is newer than the batch, so that a mismatch is final.
pub(super) fn check(batch: &Bytes, batch_bytes_max: usize, checker: Checker<'_>, is_current: bool) -> Finding {
    let is_oversized = batch.len() > batch_bytes_max;
    let finding = match is_oversized {
        true => Finding::Invalid(Rejected::new(ErrorCode::MESSAGE_TOO_LARGE, "")),
        false => scan(batch, checker, is_current).unwrap_or_else(|invalid| Finding::Invalid(invalid.into())),
    };
    let Finding::Invalid(rejected) = finding else { return finding };
    // A damaged batch gets the same error as in any topic, which may be retriable.
    let rules = Rules { client: true, max_message_bytes: batch_bytes_max, ..Rules::default() };
    Finding::Invalid(record::validate(batch.clone(), &rules).err().unwrap_or(rejected))
}

fn scan(batch: &Bytes, mut checker: Checker<'_>, is_current: bool) -> Result<Finding, Invalid> {
    let (mut index, mut record_errors, mut interruption) = (0, Vec::new(), None);
    let inspected = record::inspect(batch, PLAIN_BYTES_MAX, |record| {
        index += 1;
        let reason = match checker(record) {
            Ok(()) => return ControlFlow::Continue(()),
            Err(Violation::Mismatch(_)) if !is_current => {
                interruption = Some(Finding::Unconfirmed);
                return ControlFlow::Break(());
            }
            Err(Violation::BatchTooLarge) => {
                let message = "validating the batch takes too many steps: send smaller batches";
                interruption = Some(Finding::Invalid(Rejected::new(ErrorCode::MESSAGE_TOO_LARGE, message)));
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
