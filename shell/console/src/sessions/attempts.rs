//! Limits failed sign-ins for each client address. The brokers cannot, since all attempts come from the console's address.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

const FAILURES_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_secs(60);
const ADDRESSES_MAX: usize = 4096;

/// For each address, the start of its window and the attempts in it that have not succeeded.
#[derive(Default)]
pub struct Attempts(BTreeMap<IpAddr, (Instant, u32)>);

impl Attempts {
    /// Whether an attempt is allowed. It counts from its start, so that concurrent attempts cannot exceed the limit.
    pub fn begin(&mut self, peer: IpAddr, now: Instant) -> bool {
        self.0.retain(|_, (start, _)| now.duration_since(*start) < WINDOW);
        if self.0.len() >= ADDRESSES_MAX && !self.0.contains_key(&network(peer)) {
            return false;
        }
        let (_, count) = self.0.entry(network(peer)).or_insert((now, 0));
        let is_allowed = *count < FAILURES_MAX;
        *count += u32::from(is_allowed);
        is_allowed
    }

    /// Takes back one attempt, not all: a valid account must not reset the count of guesses at another.
    pub fn succeeded(&mut self, peer: IpAddr) {
        self.0.entry(network(peer)).and_modify(|(_, count)| *count = count.saturating_sub(1));
    }
}

/// An IPv6 host usually controls a whole /64.
fn network(peer: IpAddr) -> IpAddr {
    match peer {
        IpAddr::V4(_) => peer,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_failures_block_an_address_until_the_window_ends() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        let [one, neighbour, other] =
            ["2001:db8::1", "2001:db8::2", "192.0.2.1"].map(|text| text.parse().expect("an address"));
        assert!((0..FAILURES_MAX).all(|_| attempts.begin(one, now)));
        attempts.succeeded(one);
        assert_eq!([one, one, neighbour, other].map(|peer| attempts.begin(peer, now)), [true, false, false, true]);
        assert!(attempts.begin(one, now + WINDOW));
    }
}
