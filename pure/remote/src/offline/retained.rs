//! Finds the removed records that a purge cannot erase, because they share their objects with records that are still needed.

use super::{Inspection, Objects, Plan, Target};
use crate::{Bucket, Result};
use std::collections::BTreeMap;
use std::ops::Range;
use types::Offset;
use types::limits::DECOMPRESSED_BATCH_BYTES_MAX;

/// The memory for the keys of a partition, each of which also takes `ENTRY_BYTES`.
const KEY_BYTES_MAX: usize = 256 << 20;
const ENTRY_BYTES: usize = 80;

#[derive(Clone, Debug, Default)]
pub struct Retained {
    /// The offsets below the log start in the first segment.
    pub deleted: Range<Offset>,
    /// The end of that segment.
    pub segment_end: Offset,
    /// How many values of a compacted log have a later record with their key.
    pub superseded: u64,
    /// From the first of those to the last.
    pub superseded_offsets: Option<Range<Offset>>,
    /// There may be more, because of damage or too many keys.
    pub is_partial: bool,
    rebuild_key: Option<String>,
}

impl Retained {
    /// It downloads a compacted log.
    pub fn find(objects: Objects<'_>, target: Target) -> Result<Retained> {
        Inspection::run(|inspection| {
            let mut plan = Plan::read(objects, target)?;
            let Some(first) = plan.manifest.extents.first() else { return Ok(Retained::default()) };
            let (deleted, segment_end) = (first.base..plan.manifest.start.max(first.base), first.end);
            let mut found = Retained { deleted, segment_end, ..Retained::default() };
            if plan.manifest.is_compacted {
                found.count_superseded(objects, &mut plan)?;
                found.is_partial |= !plan.damage().is_empty();
                found.rebuild_key =
                    plan.source.filter(|_| found.may_have_superseded()).map(|id| objects.keys.rebuild(id));
                inspection.excuse_deleted(objects, &mut plan, target)?;
            }
            Ok(found)
        })
    }

    #[must_use]
    pub fn may_have_superseded(&self) -> bool {
        self.superseded > 0 || self.is_partial
    }

    /// Asks the leader to replace a copy that has superseded values with its compacted log.
    pub fn request_rebuild(&self, bucket: &dyn Bucket) -> Result<()> {
        self.rebuild_key.iter().try_for_each(|key| bucket.put(key, bytes::Bytes::new()))
    }

    fn count_superseded(&mut self, objects: Objects<'_>, plan: &mut Plan) -> Result<()> {
        let mut values = Values::default();
        plan.read_committed(objects, &mut |_, batch| self.is_partial |= self.scan(&mut values, batch).is_err())
    }

    fn scan(&mut self, values: &mut Values, batch: &[u8]) -> Result<(), record::Invalid> {
        let mut records = record::records(batch, DECOMPRESSED_BATCH_BYTES_MAX)?;
        while let Some(record) = records.next_record()? {
            let Some(key) = record.key else { continue };
            if let Some(earlier) = values.offsets.remove(key) {
                values.bytes -= key.len() + ENTRY_BYTES;
                let known = self.superseded_offsets.get_or_insert(earlier..earlier);
                *known = known.start.min(earlier)..known.end.max(earlier.next());
                self.superseded += 1;
            }
            if values.bytes >= KEY_BYTES_MAX {
                self.is_partial = true;
            } else if record.value.is_some() {
                values.bytes += key.len() + ENTRY_BYTES;
                values.offsets.insert(key.into(), record.offset);
            }
        }
        Ok(())
    }
}

/// The offset of each key's current value.
#[derive(Default)]
struct Values {
    offsets: BTreeMap<Box<[u8]>, Offset>,
    bytes: usize,
}
