//! How far a log was durable, as the journal has shown at a start.
//!
//! After a power loss, bad bytes above the checkpointed recovery point would pass for a torn write, and end the log. An entry proves that
//! all bytes before its own end were durable, so bad ones among them are damage, and the records behind them must stay.
//!
//! The replay stores that position in the name of an empty file, `BASE.POSITION.vltava_durable.deleted`. It outlasts the marker, a repair
//! and another crash, until a recovery succeeds. Kafka and earlier releases remove it, like the marker.

use crate::names;
use types::Offset;

const SUFFIX: &str = ".vltava_durable.deleted";

/// A position in a log, in the order of its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DurableEnd {
    pub base: Offset,
    pub position: u32,
}

impl DurableEnd {
    pub(crate) fn parse(name: &str) -> Option<DurableEnd> {
        let (base, position) = names::parse(name.strip_suffix(SUFFIX)?)?;
        Some(DurableEnd { base, position: position.parse().ok()? })
    }

    pub(crate) fn path(self, folder: &str) -> String {
        names::path(folder, self.base, &format!("{}{SUFFIX}", self.position))
    }
}
