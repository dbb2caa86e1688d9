//! Inspects a partition again if a running cluster has merged or deleted its objects meanwhile.
//!
//! What was read from the remaining objects, such as group offsets and transactions, would be incomplete, and their
//! replacements unchecked.

use super::{Depth, Objects, Plan, Target};
use crate::{Extent, ObjectId, Result};
use std::collections::BTreeMap;

/// Beyond this the last result stands. A restore that replaces the cluster inspects again after fencing it.
const ATTEMPTS: usize = 8;

#[derive(Default)]
pub struct Inspection {
    /// Objects never change, so a repetition checks only the new ones, and catches up with the leader.
    intact: BTreeMap<ObjectId, Depth>,
    is_outdated: bool,
}

impl Inspection {
    /// Repeats `attempt` while its `excuse_deleted` finds anything.
    pub fn run<T>(mut attempt: impl FnMut(&mut Inspection) -> Result<T>) -> Result<T> {
        let mut inspection = Inspection::default();
        for _ in 1..ATTEMPTS {
            let result = attempt(&mut inspection)?;
            if !std::mem::take(&mut inspection.is_outdated) {
                return Ok(result);
            }
        }
        attempt(&mut inspection)
    }

    /// As `Plan::check`.
    pub fn check(&mut self, objects: Objects<'_>, plan: &mut Plan, depth: Depth) -> Result<()> {
        let is_new = |it: &Extent| self.intact.get(&it.id) < Some(&depth);
        let segments = Vec::from_iter(plan.manifest.extents.iter().copied().filter(is_new));
        let findings = objects.audit(&segments, &crate::manifest::ALL, depth)?;
        self.intact.extend(segments.iter().map(|it| (it.id, depth)));
        for finding in &findings {
            self.intact.remove(&finding.extent.id);
        }
        plan.note(findings);
        Ok(())
    }

    /// As `Plan::excuse_deleted`.
    pub fn excuse_deleted(&mut self, objects: Objects<'_>, plan: &mut Plan, target: Target) -> Result<()> {
        let before = plan.damage().len();
        plan.excuse_deleted(objects, target)?;
        self.is_outdated = plan.damage().len() < before;
        Ok(())
    }
}
