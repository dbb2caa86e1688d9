//! A few seeds of each kind, every one twice; `vltava-sim` runs more of them.

use sim_suite::{Counts, Kind, attempt, known_seeds};

fn check(kind: Option<Kind>, seed: u64) {
    run(kind, seed);
}

fn run(kind: Option<Kind>, seed: u64) -> Counts {
    let outcome = attempt(seed, kind, true, false).unwrap_or_else(|failed| panic!("{}", failed.line()));
    let counts = outcome.counts;
    // Only share groups need records.
    let is_active = counts.sent > 0 || matches!(kind, Some(Kind::Groups | Kind::Combined)) && counts.assigned > 0;
    assert!(is_active && counts.acknowledged + counts.failed == counts.sent, "seed {seed}: {counts:?}");
    counts
}

#[test]
fn invariants_hold_under_faults() {
    for kind in [Kind::Calm, Kind::Kills, Kind::PowerLosses, Kind::FullDisk, Kind::BadDisk] {
        (0..4).for_each(|seed| check(Some(kind), seed));
    }
    // More seeds, because clusters vary more: these have one to five brokers with up to three directories each.
    (0..10).for_each(|seed| check(Some(Kind::Cluster), seed));
}

#[test]
fn transactions_are_atomic() {
    (0..10).for_each(|seed| check(Some(Kind::Exact), seed));
}

#[test]
fn invariants_hold_with_zookeeper_and_with_acl_changes() {
    (0..10).for_each(|seed| check(Some(Kind::ZooKeeper), seed));
    (0..10).for_each(|seed| check(Some(Kind::Rights), seed));
}

#[test]
fn group_invariants_hold_under_faults() {
    let counts: Vec<_> = (0..12).map(|seed| run(Some(Kind::Groups), seed)).collect();
    let reached = |one: &Counts| [one.committed, one.consumed, one.dead_letters, one.compacted, one.pruned];
    let is_reached = |path: usize| counts.iter().any(|one| reached(one)[path] > 0);
    assert!((0..5).all(is_reached), "{counts:?}");
}

#[test]
fn remote_storage_invariants_hold_under_faults() {
    let mut taken = [false; 7];
    // Which seeds take the rarest path changes with the broker.
    for seed in 0..400 {
        let it = run(Some(Kind::Tiered), seed).remote;
        let counts =
            [it.downloads, it.pages, it.late_changes, it.follower_restarts, it.adoptions, it.recalls, it.restores];
        taken.iter_mut().zip(counts).for_each(|(taken, count)| *taken |= count > 0);
        if seed >= 20 && taken == [true; 7] {
            return;
        }
    }
    panic!("a path was never taken: {taken:?}");
}

#[test]
fn invariants_hold_with_combined_workloads() {
    (0..10).for_each(|seed| check(Some(Kind::Combined), seed));
}

#[test]
fn a_cluster_heals_and_balances_itself_under_faults() {
    (0..3).for_each(|seed| check(Some(Kind::Balancer), seed));
}

#[test]
fn regression_seeds_pass() {
    // This test takes much longer than the others, so it uses all cores.
    let (seeds, cores) = (known_seeds(), std::thread::available_parallelism().map_or(1, usize::from));
    std::thread::scope(|scope| {
        for first in 0..cores {
            let share = seeds.iter().skip(first).step_by(cores);
            scope.spawn(move || share.for_each(|(seed, kind)| check(*kind, *seed)));
        }
    });
}

#[test]
fn kerberos_and_request_limits_hold_under_faults() {
    (0..6).for_each(|seed| check(Some(Kind::Sasl), seed));
}

#[test]
fn schema_validation_holds_with_a_registry_that_lags() {
    (0..6).for_each(|seed| check(Some(Kind::Schemas), seed));
}
