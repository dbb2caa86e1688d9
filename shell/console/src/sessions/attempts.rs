//! Limits failed sign-ins for each user and client address. The brokers cannot, since all attempts come from the console's address.
//!
//! After ten failures in a minute, that user must wait at that address for the minute to end. After 200, all users at
//! the address must.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

const FAILURES_MAX: usize = 10;
/// Over all users. Many may share the address of a proxy.
const ADDRESS_FAILURES_MAX: usize = 200;
const WINDOW: Duration = Duration::from_secs(60);
const ADDRESSES_MAX: usize = 4096;

/// For each address, the start of its window, and a hash of the user of each attempt in it that has not succeeded.
#[derive(Default)]
pub struct Attempts(BTreeMap<IpAddr, (Instant, Vec<u64>)>, RandomState);

impl Attempts {
    /// Whether an attempt is allowed. It counts from its start, so that concurrent attempts cannot exceed the limit.
    pub fn begin(&mut self, peer: IpAddr, user: &str, now: Instant) -> bool {
        self.0.retain(|_, (start, _)| now.duration_since(*start) < WINDOW);
        if self.0.len() >= ADDRESSES_MAX && !self.0.contains_key(&network(peer)) {
            return false;
        }
        let (user, (_, failed)) = (self.1.hash_one(user), self.0.entry(network(peer)).or_insert((now, Vec::new())));
        let is_allowed =
            failed.len() < ADDRESS_FAILURES_MAX && failed.iter().filter(|it| **it == user).count() < FAILURES_MAX;
        failed.extend(is_allowed.then_some(user));
        is_allowed
    }

    /// Takes back one attempt, not all: the owner of an account must not reset the count of guesses at it.
    pub fn succeeded(&mut self, peer: IpAddr, user: &str) {
        if let Some((_, failed)) = self.0.get_mut(&network(peer))
            && let Some(at) = failed.iter().position(|it| *it == self.1.hash_one(user))
        {
            failed.swap_remove(at);
        }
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
    fn ten_failures_block_a_user_at_an_address_until_the_window_ends() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        let [one, neighbour, other] =
            ["2001:db8::1", "2001:db8::2", "192.0.2.1"].map(|text| text.parse().expect("an address"));
        assert!((0..FAILURES_MAX).all(|_| attempts.begin(one, "a", now)));
        attempts.succeeded(one, "a");
        assert_eq!([one, one, neighbour, other].map(|peer| attempts.begin(peer, "a", now)), [true, false, false, true]);
        let others = (0..1000).filter(|user| attempts.begin(one, &user.to_string(), now));
        assert_eq!(others.count(), ADDRESS_FAILURES_MAX - FAILURES_MAX);
        assert!(attempts.begin(one, "a", now + WINDOW));
    }
}
