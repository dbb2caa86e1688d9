//! Decides who may add lasting state to a pool of the memory budget.
//!
//! Below a soft limit everyone may. Above it, an owner may grow only while it holds less than half of what is still free. The
//! heaviest owner is therefore refused first, and each further one leaves room for those that hold less. Existing state is
//! always charged, even beyond the pool's size.

use crate::FixedHasher;
use crate::memory::{Budget, Pool, SETTING};
use std::hash::{Hash, Hasher};

/// The percentage of a pool from which heavy owners are refused.
pub const SOFT_LIMIT_PERCENT: usize = 85;
const RESERVE_DIVISOR: usize = 16;

/// Whether anyone can be refused.
#[must_use]
pub fn is_scarce(budget: &Budget, pool: Pool) -> bool {
    budget.used(pool) >= budget.max(pool) / 100 * SOFT_LIMIT_PERCENT
}

/// The bytes up to which one of `owners` may grow while the pool is scarce.
#[must_use]
pub fn allowance(budget: &Budget, pool: Pool, owners: usize) -> usize {
    (budget.free(pool) / 2).max(reserve(budget, pool) / owners.max(1))
}

/// The bytes that light owners share even if the pool is full, as replication and loading can make it.
#[must_use]
pub fn reserve(budget: &Budget, pool: Pool) -> usize {
    budget.max(pool) / RESERVE_DIVISOR
}

/// A hash of a client's principal and its client id, or the [`family`] of that if it has a digit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Application([u8; 4]);

impl Application {
    #[must_use]
    pub fn of(principal: &str, client_id: &str) -> Application {
        let mut hasher = FixedHasher::default();
        let is_generated = client_id.contains(|symbol: char| symbol.is_ascii_digit());
        (principal, if is_generated { family(client_id) } else { client_id }).hash(&mut hasher);
        let [a, b, c, d, ..] = hasher.finish().to_be_bytes();
        Application([a, b, c, d])
    }
}

/// The owner of a group, transactional id or subject: its name up to the first word with a digit, or else up to its last word.
///
/// An application that leaks state generates its names, as in `report-17` or `worker-<uuid>`, and its client ids often contain
/// them. The part of a name before the generated one is therefore what identifies the application, also after a restart.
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
    fn each_flood_leaves_room_for_a_lighter_owner() {
        let (budget, pool) = (Budget::new(12_500_000), Pool::Producers);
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
