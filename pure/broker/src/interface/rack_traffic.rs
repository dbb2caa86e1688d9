//! Record bytes within and between racks. The classes are fixed, so no client can add a series.

use types::Text;

types::named_enum! {
    /// Each byte is counted by one broker: the one that serves the request.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Flow {
        Produce = "produce",
        Replicate = "replicate",
        Consume = "consume",
    }
}

types::named_enum! {
    /// Where a client or a follower is, seen from this broker.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Locality {
        SameRack = "same_rack",
        CrossRack = "cross_rack",
        Unknown = "unknown",
    }
}

impl Locality {
    /// An empty rack is unknown.
    pub(crate) fn between(own: &Text, peer: &str) -> Locality {
        match peer {
            "" => Locality::Unknown,
            _ if own == peer => Locality::SameRack,
            _ => Locality::CrossRack,
        }
    }
}

/// One shard's bytes since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RackBytes([[u64; Locality::ALL.len()]; Flow::ALL.len()]);

impl RackBytes {
    #[must_use]
    pub fn get(&self, flow: Flow, locality: Locality) -> u64 {
        self.0[flow as usize][locality as usize]
    }

    pub(crate) fn add(&mut self, flow: Flow, locality: Locality, bytes: u64) {
        self.0[flow as usize][locality as usize] += bytes;
    }
}
