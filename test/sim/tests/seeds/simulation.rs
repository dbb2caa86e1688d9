//! One seed of each kind, and enough to show that the rare paths are taken. `vltava-sim` runs fresh and regression seeds.

use sim_suite::{Counts, Kind, Part, attempt};

/// Seed 0 runs twice.
fn run(kind: Kind, seed: u64) -> Counts {
    let outcome = attempt(seed, Some(kind), seed == 0, false).unwrap_or_else(|failed| panic!("{}", failed.line()));
    let counts = outcome.counts;
    // Only share groups need records.
    let is_active =
        counts.sent > 0 || matches!(kind, Kind::Groups | Kind::Combined | Kind::Backlog) && counts.assigned > 0;
    assert!(is_active && counts.acknowledged + counts.failed == counts.sent, "seed {seed}: {counts:?}");
    counts
}

#[test]
fn every_kind_keeps_its_invariants_and_is_deterministic() {
    for (kind, _) in Kind::ALL {
        run(kind, 0);
    }
}

#[test]
fn group_invariants_hold_under_faults() {
    let counts: Vec<_> = (0..12).map(|seed| run(Kind::Groups, seed)).collect();
    let reached = |one: &Counts| [one.committed, one.consumed, one.dead_letters, one.compacted, one.pruned];
    let is_reached = |path: usize| counts.iter().any(|one| reached(one)[path] > 0);
    assert!((0..5).all(is_reached), "{counts:?}");
}

#[test]
fn remote_storage_invariants_hold_under_faults() {
    let mut taken = [false; 7];
    // Which seeds take the rarest path changes with the broker.
    for seed in 0..400 {
        let it = run(Kind::Tiered, seed).remote;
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
fn flipped_bits_meet_network_partitions_and_undeletes() {
    let mut missing = vec![Part::NetworkPartitions, Part::Undelete];
    for seed in 7..100 {
        let outcome = attempt(seed, Some(Kind::Damage), false, false).unwrap_or_else(|it| panic!("{}", it.line()));
        missing.retain(|part| !outcome.overlaps.has(Part::Damage, *part));
        if missing.is_empty() {
            return;
        }
    }
    panic!("no flipped bit met {missing:?}");
}
