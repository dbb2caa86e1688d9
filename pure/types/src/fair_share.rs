//! Decides who may add lasting state to a pool of the memory budget.
//!
//! Below a soft limit everyone may. Above it the pool is *scarce*, and what is left must not go to the client that has filled it.
//!
//! - Where the stored state shows its owner, such as a topic, an owner may grow up to its [`allowance`].
//! - The creator of a group, transactional id or producer id is not stored. So a [`Reserve`] counts what each principal and
//!   application adds from now on. One that leaks soon uses up its part, and the others keep theirs.
//!
//! Existing state is always charged, even beyond the pool's limit.
//!
//! A pool is scarce from 85 %. Its reserve is a sixteenth of the pool, of which a principal may take half, and each of
//! its applications a sixteenth. Names that differ only in hexadecimal words or words with digits, such as `job-17` and
//! `job-3f2a9c`, are one application. Names of random letters can use up their principal's whole part, so only separate
//! principals are certain to be isolated. The reserve is renewed when the pool is no longer scarce, when what was taken
//! has had time to expire, and at a restart.
//!
//! | New state | Counts against | Refused with |
//! |---|---|---|
//! | A producer id, in a topic beyond its allowance | The principal and its client id | `NOT_ENOUGH_REPLICAS` |
//! | A group or transactional id | The principal and that name | `COORDINATOR_NOT_AVAILABLE` |
//! | A member beyond its group's peak | The group, which may always take 1/64 of the pool | The same |
//! | A further or larger offset that does not fit into the pool | As for a group | The same |
//! | A share partition | The share group's allowance | `UNKNOWN_SERVER_ERROR` |
//! | A schema version, or a subject's first config | The allowance of the application's subjects | HTTP status 503 |
//!
//! Clients retry all of these errors.

use crate::memory::{Budget, Pool, SETTING};
use crate::{FixedHasher, Instant};
use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};

/// The percentage of a pool from which heavy owners are refused.
pub const SOFT_LIMIT_PERCENT: usize = 85;
/// The fractions of a reserve that a principal, a family of its names and a pattern of them may take.
const PART_DIVISORS: [usize; 3] = [2, 4, 16];

/// Whether anyone can be refused.
#[must_use]
pub fn is_scarce(budget: &Budget, pool: Pool) -> bool {
    budget.used(pool) >= budget.max(pool) / 100 * SOFT_LIMIT_PERCENT
}

/// The bytes up to which one of `owners` may grow while the pool is scarce: the larger of half the pool's free memory and
/// an equal part of [`reserve`].
#[must_use]
pub fn allowance(budget: &Budget, pool: Pool, owners: usize) -> usize {
    (budget.free(pool) / 2).max(reserve(budget, pool) / owners.max(1))
}

/// The bytes that light owners share even if the pool is full, as replication and loading can make it.
#[must_use]
pub fn reserve(budget: &Budget, pool: Pool) -> usize {
    budget.max(pool) / 16
}

/// Who adds state: hashes of its principal, and of the [`family`] and the [`pattern`] of a name that it has chosen.
///
/// Only the principal is a fact. The names tell apart the applications of one principal, as in a cluster without authentication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Application([u16; 3]);

impl Application {
    #[must_use]
    pub fn of(principal: &str, name: &str) -> Application {
        Application([principal, family(name), &pattern(name)].map(|text| {
            let mut hasher = FixedHasher::default();
            text.hash(&mut hasher);
            let [a, b, ..] = hasher.finish().to_be_bytes();
            u16::from_be_bytes([a, b])
        }))
    }

    /// The keys of its principal, its family and itself.
    fn parts(self) -> [(usize, [u16; 3]); 3] {
        let [principal, family, _] = self.0;
        [(0, [principal, 0, 0]), (1, [principal, family, 0]), (2, self.0)]
    }
}

/// What has been added to a scarce pool on one shard, and by whom.
#[derive(Debug, Default)]
pub struct Reserve {
    taken: BTreeMap<(usize, [u16; 3]), usize>,
    total: usize,
    since: Instant,
}

impl Reserve {
    /// Starts again if the pool is no longer scarce. So it does once what was taken has had its lifetime to expire, unless the
    /// pool exceeds its limit by a whole reserve.
    pub fn renew(&mut self, budget: &Budget, pool: Pool, now: Instant, lifetime_ms: u64) {
        let has_room = budget.used(pool) < budget.max(pool) + reserve(budget, pool);
        if self.total == 0 || !is_scarce(budget, pool) || has_room && now.ms_since(self.since) >= lifetime_ms {
            *self = Reserve { since: now, ..Reserve::default() };
        }
    }

    /// Whether the application has anything left of a reserve of this size.
    #[must_use]
    pub fn admits(&self, application: Application, size: usize) -> bool {
        let has_room = |part: &(usize, _)| self.taken.get(part).is_none_or(|it| *it < size / PART_DIVISORS[part.0]);
        self.total < size && application.parts().iter().all(has_room)
    }

    pub fn take(&mut self, application: Application, bytes: usize) {
        self.total += bytes;
        application.parts().into_iter().for_each(|part| *self.taken.entry(part).or_default() += bytes);
    }
}

/// A name with `*` for each run of words that may be generated: `prod-eu1-reports-<uuid>` becomes `prod-*-reports-*`.
#[must_use]
pub fn pattern(name: &str) -> String {
    let is_separator = |symbol: char| !symbol.is_alphanumeric();
    let (mut pattern, mut run_start) = (String::new(), None);
    for piece in name.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        let is_hexadecimal = word.len() >= 4 && word.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_hexadecimal || word.bytes().any(|byte| byte.is_ascii_digit()) {
            pattern.truncate(*run_start.get_or_insert(pattern.len()));
            pattern.extend(["*", &piece[word.len()..]]);
        } else {
            run_start.take_if(|_| !word.is_empty());
            pattern.push_str(piece);
        }
    }
    pattern
}

/// A name up to its first word with a digit, or else up to its last word. Unlike [`pattern`], it also covers random letters.
#[must_use]
pub fn family(name: &str) -> &str {
    let digit = name.find(|symbol: char| symbol.is_ascii_digit());
    let before = &name[..digit.unwrap_or(name.len())];
    match before.trim_end_matches(char::is_alphabetic) {
        // The first word is kept, unless it is hexadecimal.
        "" if digit.is_none() || !before.chars().all(|symbol| symbol.is_ascii_hexdigit()) => before,
        earlier_words => earlier_words,
    }
}

/// The use of a pool and its consequence, for a health warning about `what`.
#[must_use]
pub fn describe(budget: &Budget, pool: Pool, what: &str) -> String {
    let (used, max) = (budget.used(pool), budget.max(pool));
    let consequence = match is_scarce(budget, pool) {
        true => "the heaviest users get no new ones".to_owned(),
        false => format!("from {SOFT_LIMIT_PERCENT} % the heaviest users get no new ones"),
    };
    let percent = used / (max / 100).max(1);
    format!("{what} take {percent} % of their {} KiB of memory ({SETTING}), and {consequence}", max >> 10)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_have_one_family() {
        let names = ["billing", "report-17", "report-cafe1b2c-0d", "node7", "e3b0c442-98fc", "", "größe9"];
        assert_eq!(names.map(family), ["billing", "report-", "report-", "node", "", "", "größe"]);
        assert_eq!(["job-x7k2p9", "job-QwErTy", "prod.billing.reader"].map(family), ["job-", "job-", "prod.billing."]);
    }

    #[test]
    fn a_pattern_keeps_the_fixed_words() {
        let names =
            ["prod-eu1-reports-3f2a9c01-beef-41d4", "prod-eu1-billing", "spark-7a1--12-driver-0", "größe.9", ""];
        assert_eq!(names.map(pattern), ["prod-*-reports-*", "prod-*-billing", "spark-*-driver-*", "größe.*", ""]);
    }

    #[test]
    fn no_choice_of_names_takes_the_reserve_of_another_principal() {
        let mut reserve = Reserve::default();
        let mut flood = |principal, name: fn(String) -> String| {
            let admitted = (0..1000).filter(|number| {
                let application = Application::of(principal, &name(format!("{number:b}")));
                reserve.admits(application, 1600).then(|| reserve.take(application, 10)).is_some()
            });
            admitted.count()
        };
        assert_eq!(flood("User:a", |digits| format!("prod-eu1-reports-{digits}")), 10);
        assert_eq!(flood("User:a", |digits| format!("prod-{digits}").replace('0', "x").replace('1', "y")), 30);
        assert_eq!(flood("User:a", |digits| digits.replace('0', "x").replace('1', "y")), 40);
        assert_eq!(flood("User:b", |digits| format!("prod-eu1-reports-{digits}")), 10);
    }

    #[test]
    fn each_flood_leaves_room_for_a_lighter_owner() {
        let (budget, pool) = (Budget::with_limits(0, |_| 1_000_000), Pool::Producers);
        let mut leases = Vec::new();
        for owners in 1..=4 {
            let mut lease = budget.lease(pool);
            while !is_scarce(&budget, pool) || lease.bytes() + 1000 <= allowance(&budget, pool, owners) {
                lease.resize(lease.bytes() + 1000);
            }
            leases.push(lease);
        }
        assert_eq!(Vec::from_iter(leases.iter().map(|lease| lease.bytes() / 1000)), [850, 50, 33, 22]);
        let _loaded = budget.charge(pool, 5_000_000);
        assert_eq!(allowance(&budget, pool, 5), 12_500);
    }
}
