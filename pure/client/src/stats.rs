//! Counts a client's traffic with each broker.

use types::NodeId;

/// Further addresses are not counted.
const ADDRESSES_MAX: usize = 4096;

/// A client's totals for one broker address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerStats {
    /// The host that the client connects to.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// The broker's id, or `None` for an address that is only a bootstrap server.
    pub node: Option<NodeId>,
    /// The connections that are ready now.
    pub connections: usize,
    /// The requests that await their responses now.
    pub in_flight: usize,
    /// Connection attempts.
    pub connects: u64,
    /// Connections that failed, timed out or were closed by the broker.
    pub disconnects: u64,
    /// The bytes of requests.
    pub bytes_sent: u64,
    /// The bytes of responses.
    pub bytes_received: u64,
    /// The responses.
    pub responses: u64,
    /// The sum of their round-trip times in microseconds, including the waits of fetches.
    pub round_trip_us: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub all: Vec<BrokerStats>,
    overflow: BrokerStats,
}

impl Stats {
    /// Counts an attempt, and returns the index of the address.
    pub fn connect(&mut self, host: &str, port: u16) -> usize {
        let index = self.all.iter().position(|it| it.host == host && it.port == port).unwrap_or(self.all.len());
        if index == self.all.len() && index < ADDRESSES_MAX {
            self.all.push(BrokerStats { host: host.to_owned(), port, ..BrokerStats::default() });
        }
        self.at(index).connects += 1;
        index
    }

    pub fn at(&mut self, index: usize) -> &mut BrokerStats {
        self.all.get_mut(index).unwrap_or(&mut self.overflow)
    }
}
