//! Properties of the sticky assignor.

use super::script::show;
use crate::group::streams::assignor::{Candidate, TaskRange, assign};
use crate::group::streams::limits::{MEMBERS_MAX, TASKS_MAX};
use crate::group::streams::tasks::{Role, TaskId, Tasks};
use expect_test::expect;
use std::collections::{BTreeMap, BTreeSet};
use types::{Rng, Text};

/// Each member's process and tasks.
type Members = Vec<(Text, Tasks)>;

fn ranges(ranges: &[(i32, bool)]) -> BTreeMap<Text, TaskRange> {
    let ranges = ranges.iter().enumerate();
    ranges
        .map(|(id, (count, is_stateful))| {
            (id.to_string().into(), TaskRange { count: *count, is_stateful: *is_stateful })
        })
        .collect()
}

/// Reassigns, checks the invariants, and returns how many active tasks left a member that is still there.
fn rebalance(members: &mut Members, subtopologies: &BTreeMap<Text, TaskRange>, replicas: usize) -> usize {
    let candidates: Vec<_> =
        members.iter().map(|(process, previous)| Candidate { process, tags: Vec::new(), previous }).collect();
    let assigned = assign(&candidates, subtopologies, replicas);
    let active = |tasks: &Tasks| tasks.iter().filter(|task| task.role == Role::Active).cloned().collect::<Tasks>();
    let moved = members.iter().zip(&assigned).map(|((_, old), new)| active(old).difference(new).count()).sum();
    members.iter_mut().zip(assigned).for_each(|((_, tasks), new)| *tasks = new);

    let counts: BTreeSet<usize> = members.iter().map(|(_, tasks)| active(tasks).len()).collect();
    assert!(counts.last().unwrap() - counts.first().unwrap() <= 1, "uneven active tasks: {counts:?}");
    let processes = members.iter().map(|(process, _)| process).collect::<BTreeSet<_>>().len();
    let mut copies: BTreeMap<&TaskId, BTreeMap<&Text, Role>> = BTreeMap::new();
    for (process, tasks) in members.iter() {
        for task in tasks {
            assert_eq!(
                copies.entry(&task.id).or_default().insert(process, task.role),
                None,
                "{task:?} twice in {process}"
            );
        }
    }
    assert_eq!(copies.len(), subtopologies.values().map(|range| usize::try_from(range.count).unwrap()).sum());
    for (id, roles) in copies {
        let standby = if subtopologies[&id.subtopology].is_stateful { replicas.min(processes - 1) } else { 0 };
        assert_eq!((roles.values().filter(|role| **role == Role::Active).count(), roles.len()), (1, 1 + standby));
    }
    moved
}

#[test]
fn tasks_are_spread_over_processes_and_fail_over_to_their_standby() {
    let subtopologies = ranges(&[(3, false), (3, true)]);
    let mut members: Members = ["a", "b", "c"].map(|process| (process.into(), Tasks::new())).into();
    let shown = |members: &Members| members.iter().map(|(_, tasks)| show(tasks)).collect::<String>();
    rebalance(&mut members, &subtopologies, 1);
    expect!["[0_0 1_0 s1_2][0_1 1_1 s1_0][0_2 1_2 s1_1]"].assert_eq(&shown(&members));
    members.pop();
    rebalance(&mut members, &subtopologies, 1);
    expect!["[0_0 1_0 1_2 s1_1][0_1 0_2 1_1 s1_0 s1_2]"].assert_eq(&shown(&members));

    let mut members: Members = ["a", "a", "a", "b", "b", "b"].map(|process| (process.into(), Tasks::new())).into();
    rebalance(&mut members, &ranges(&[(2, true)]), 0);
    expect!["[0_0][][][0_1][][]"].assert_eq(&shown(&members));
}

#[test]
fn random_groups_are_balanced_and_move_few_tasks() {
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let mut below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap();
        let shape: Vec<_> = (0..=below(3)).map(|_| (i32::try_from(1 + below(12)).unwrap(), below(2) == 0)).collect();
        let total: usize = shape.iter().map(|(count, _)| usize::try_from(*count).unwrap()).sum();
        let (subtopologies, replicas, mut members) = (ranges(&shape), below(3), Members::new());
        for _ in 0..20 {
            if members.len() > 1 && below(3) == 0 {
                members.remove(below(members.len()));
                assert_eq!(rebalance(&mut members, &subtopologies, replicas), 0, "seed {seed}");
            } else {
                members.insert(below(members.len() + 1), (below(4).to_string().into(), Tasks::new()));
                let moved = rebalance(&mut members, &subtopologies, replicas);
                assert!(moved <= total / members.len(), "seed {seed}: moved {moved} tasks");
            }
            assert_eq!(rebalance(&mut members, &subtopologies, replicas), 0, "seed {seed}");
        }
    }
}

#[test]
fn the_copies_of_a_task_span_as_many_zones_as_possible() {
    let names = Vec::from_iter((0..9).map(|number| Text::from(number.to_string())));
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let mut below = |bound: usize| usize::try_from(rng.below(bound as u64)).unwrap();
        let (replicas, mut assigned) = (1 + below(3), vec![Tasks::new(); 2 + below(8)]);
        // The second round starts from an assignment for other zones.
        for _ in 0..2 {
            let zones = Vec::from_iter(assigned.iter().map(|_| &names[below(3)]));
            let candidates = Vec::from_iter(assigned.iter().enumerate().map(|(at, previous)| Candidate {
                process: &names[at],
                tags: vec![Some(zones[at]), Some(&names[at]), None],
                previous,
            }));
            assigned = assign(&candidates, &ranges(&[(12, true)]), replicas);
            for partition in 0..12 {
                let holders = assigned
                    .iter()
                    .zip(&zones)
                    .filter(|(tasks, _)| tasks.iter().any(|it| it.id.partition == partition));
                let used = Vec::from_iter(holders.map(|(_, zone)| zone));
                assert_eq!(used.len(), zones.len().min(1 + replicas), "seed {seed}");
                assert_eq!(
                    BTreeSet::from_iter(used).len(),
                    BTreeSet::from_iter(&zones).len().min(1 + replicas),
                    "seed {seed}"
                );
            }
        }
    }
}

#[test]
fn the_largest_group_is_assigned() {
    let mut members: Members = (0..MEMBERS_MAX).map(|at| ((at / 4).to_string().into(), Tasks::new())).collect();
    let subtopologies = ranges(&[(i32::try_from(TASKS_MAX / 10).unwrap(), true); 10]);
    assert_eq!(rebalance(&mut members, &subtopologies, 2), 0);
}
