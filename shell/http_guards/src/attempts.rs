//! Remembers recent authentications by client address: those that succeeded, so that a password is not hashed for each
//! request, and the others, to limit guessing. After ten failures in a minute, that user must wait at that address for the
//! minute to end. After 200, all users at the address must.
//!
//! The brokers cannot do this for an HTTP service, because they never see its clients' addresses. An API client sends its
//! password with every request, and so uses [`Attempts::begin`], which recognizes a repetition. A person signs in once, and so
//! uses [`Attempts::begin_sign_in`], which counts everything.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

/// Different wrong passwords for one user from one address. A client that repeats an outdated password locks nobody out.
const USER_FAILURES_MAX: usize = 10;
/// Over all users, apart from those that have recently authenticated from the address.
const ADDRESS_FAILURES_MAX: usize = 200;
const ADDRESSES_MAX: usize = 1024;
const WINDOW: Duration = Duration::from_secs(60);
const SUCCESSES_MAX: usize = 16_384;
const SUCCESS_KEPT: Duration = Duration::from_secs(300);

/// A keyed hash.
pub type Fingerprint = [u8; 16];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attempt {
    pub address: IpAddr,
    pub user: Fingerprint,
    /// Covers the given password and the stored credentials, so that a change of either makes a new attempt.
    pub secret: Fingerprint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Succeeded,
    Failed,
    /// It counts as a failure until it succeeds, so that neither concurrent nor abandoned attempts exceed the limit.
    Unverified,
    Blocked,
}

#[derive(Default)]
pub struct Attempts {
    successes: BTreeMap<(IpAddr, Fingerprint), (Fingerprint, Instant)>,
    windows: BTreeMap<IpAddr, Window>,
    sign_ins: u128,
    user_hasher: RandomState,
}

struct Window {
    start: Instant,
    /// Each with whether it has been verified.
    failures: Vec<(Attempt, bool)>,
}

impl Attempts {
    /// Counts the attempt, unless it is known.
    pub fn begin(&mut self, attempt: Attempt, now: Instant) -> Status {
        let network = network(attempt.address);
        let is_current = |window: &Window| now.duration_since(window.start) < WINDOW;
        let failures = self.windows.get(&network).filter(|it| is_current(it)).map_or(&[][..], |it| &it.failures[..]);
        if let Some((_, is_verified)) = failures.iter().find(|(known, _)| *known == attempt) {
            return if *is_verified { Status::Failed } else { Status::Unverified };
        }
        // Also for the right password: otherwise the response would still tell it from a wrong one.
        if failures.iter().filter(|(known, _)| known.user == attempt.user).count() >= USER_FAILURES_MAX {
            return Status::Blocked;
        }
        let success = self.successes.get(&(attempt.address, attempt.user));
        if success.is_some_and(|(secret, at)| *secret == attempt.secret && now.duration_since(*at) < SUCCESS_KEPT) {
            return Status::Succeeded;
        }
        let (is_known_user, is_address_full) = (success.is_some(), failures.len() >= ADDRESS_FAILURES_MAX);
        self.windows.retain(|_, window| is_current(window));
        let is_table_full = self.windows.len() >= ADDRESSES_MAX && !self.windows.contains_key(&network);
        if !is_known_user && (is_address_full || is_table_full) {
            return Status::Blocked;
        }
        let window = self.windows.entry(network).or_insert(Window { start: now, failures: Vec::new() });
        window.failures.push((attempt, false));
        Status::Unverified
    }

    /// Counts an attempt that is unlike any other, or returns `None` if it is blocked. [`Attempts::withdraw`] reports its success.
    pub fn begin_sign_in(&mut self, address: IpAddr, user: &str, now: Instant) -> Option<Attempt> {
        self.sign_ins += 1;
        let [user, secret] = [self.user_hasher.hash_one(user).into(), self.sign_ins].map(u128::to_be_bytes);
        Some(Attempt { address, user, secret }).filter(|attempt| self.begin(*attempt, now) == Status::Unverified)
    }

    pub fn fail(&mut self, attempt: Attempt) {
        let failures = self.windows.get_mut(&network(attempt.address)).into_iter().flat_map(|it| &mut it.failures);
        failures.filter(|(known, _)| *known == attempt).for_each(|(_, is_verified)| *is_verified = true);
    }

    /// Takes back this attempt only: the owner of an account must not reset the count of guesses at it.
    pub fn withdraw(&mut self, attempt: Attempt) {
        let network = network(attempt.address);
        if let Some(window) = self.windows.get_mut(&network) {
            window.failures.retain(|(known, _)| *known != attempt);
            if window.failures.is_empty() {
                self.windows.remove(&network);
            }
        }
    }

    /// Withdraws the attempt, and remembers its success. Returns whether that is news.
    pub fn succeed(&mut self, attempt: Attempt, now: Instant) -> bool {
        self.withdraw(attempt);
        let key = (attempt.address, attempt.user);
        let is_kept = |at: Instant| now.duration_since(at) < SUCCESS_KEPT;
        match self.successes.get(&key) {
            Some((secret, at)) if *secret == attempt.secret && is_kept(*at) => return false,
            None if self.successes.len() >= SUCCESSES_MAX => {
                self.successes.retain(|_, (_, at)| is_kept(*at));
                while self.successes.len() > SUCCESSES_MAX / 8 * 7 {
                    self.successes.pop_first();
                }
            }
            Some(_) | None => {}
        }
        self.successes.insert(key, (attempt.secret, now));
        true
    }
}

/// An IPv6 host usually controls a whole /64.
fn network(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::Status::{Blocked, Failed, Succeeded, Unverified};
    use super::*;

    fn attempt(address: &str, user: u8, secret: u8) -> Attempt {
        Attempt { address: address.parse().expect("an address"), user: [user; 16], secret: [secret; 16] }
    }

    #[test]
    fn ten_failed_sign_ins_block_a_user_at_an_address_until_the_window_ends() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        let [one, neighbour, other] =
            ["2001:db8::1", "2001:db8::2", "192.0.2.1"].map(|text| text.parse().expect("an address"));
        let begun = [(); USER_FAILURES_MAX].map(|()| attempts.begin_sign_in(one, "a", now).expect("it is allowed"));
        attempts.withdraw(begun[0]);
        let allowed = [one, one, neighbour, other].map(|peer| attempts.begin_sign_in(peer, "a", now).is_some());
        assert_eq!(allowed, [true, false, false, true]);
        let others = (0..1000).filter_map(|user| attempts.begin_sign_in(one, &user.to_string(), now));
        assert_eq!(others.count(), ADDRESS_FAILURES_MAX - USER_FAILURES_MAX);
        assert!(attempts.begin_sign_in(one, "a", now + WINDOW).is_some());
    }

    #[test]
    fn a_success_is_remembered_for_a_while() {
        let (mut attempts, now, right) = (Attempts::default(), Instant::now(), attempt("192.0.2.1", 1, 0));
        assert!((0..100).all(|_| attempts.begin(right, now) == Unverified));
        assert_eq!([attempts.succeed(right, now), attempts.succeed(right, now)], [true, false]);
        assert_eq!(attempts.begin(right, now), Succeeded);
        assert_eq!(attempts.begin(attempt("192.0.2.1", 1, 1), now), Unverified);
        assert_eq!(attempts.begin(right, now + SUCCESS_KEPT), Unverified);
    }

    #[test]
    fn ten_different_guesses_block_a_user_in_a_network_until_the_window_ends() {
        let (mut attempts, now, right) = (Attempts::default(), Instant::now(), attempt("2001:db8::1", 1, 0));
        attempts.succeed(right, now);
        let outdated = attempt("2001:db8::1", 1, 1);
        attempts.begin(outdated, now);
        attempts.fail(outdated);
        assert!((0..100).all(|_| attempts.begin(outdated, now) == Failed));
        assert_eq!(attempts.begin(right, now), Succeeded);
        assert!((2..=10).all(|guess| attempts.begin(attempt("2001:db8::2", 1, guess), now) == Unverified));
        let next = [right, attempt("2001:db8::1", 2, 0), attempt("192.0.2.1", 1, 0)];
        assert_eq!(next.map(|it| attempts.begin(it, now)), [Blocked, Unverified, Unverified]);
        assert_eq!(attempts.begin(right, now + WINDOW), Succeeded);
    }

    #[test]
    fn a_blocked_address_keeps_its_known_users_and_still_counts_guesses_at_them() {
        let (mut attempts, now, right) = (Attempts::default(), Instant::now(), attempt("192.0.2.1", 0, 0));
        attempts.succeed(right, now);
        let admitted = (1..=255).filter(|user| attempts.begin(attempt("192.0.2.1", *user, 0), now) == Unverified);
        assert_eq!(admitted.count(), ADDRESS_FAILURES_MAX);
        assert_eq!(attempts.begin(right, now), Succeeded);
        let admitted = (1..=255).filter(|guess| attempts.begin(attempt("192.0.2.1", 0, *guess), now) == Unverified);
        assert_eq!(admitted.count(), USER_FAILURES_MAX);
        assert_eq!(attempts.begin(right, now), Blocked);
    }
}
