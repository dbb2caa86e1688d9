use super::*;
use types::{Rng, Uuid};

type Assignments = Vec<Vec<TopicPartition>>;

/// Each member has its own list of topic indexes.
fn assign(assignor: Assignor, topics: &[i32], members: &[Vec<usize>], previous: &Assignments) -> Assignments {
    let topic = |(partitions, id): (&i32, u8)| Topic { name: "t".into(), id: Uuid([id; 16]), partitions: *partitions };
    let member = |index| InputMember { subscription: index, previous: previous.get(index).map_or(&[], Vec::as_slice) };
    assignor.assign(&Input {
        topics: topics.iter().zip(0..).map(topic).collect(),
        subscriptions: members.to_vec(),
        members: (0..members.len()).map(member).collect(),
    })
}

fn show(assignments: &Assignments) -> String {
    let partition = |it: &TopicPartition| format!("{}{}", char::from(b'a' + it.topic.0[0]), it.partition);
    let member = |partitions: &Vec<TopicPartition>| partitions.iter().map(partition).collect::<Vec<_>>().join(" ");
    assignments.iter().map(member).collect::<Vec<_>>().join(" | ")
}

#[test]
fn range_gives_the_same_partitions_of_equal_topics() {
    let range = |topics: &[i32], members: &[Vec<usize>]| show(&assign(Assignor::Range, topics, members, &Vec::new()));
    assert_eq!(range(&[3, 3], &[vec![0, 1], vec![0, 1]]), "a0 a1 b0 b1 | a2 b2");
    assert_eq!(range(&[2, 3], &[vec![0], vec![0, 1], vec![0, 1]]), "a0 | a1 b0 b1 | b2");
}

#[test]
fn uniform_moves_partitions_along_a_chain_of_subscriptions() {
    let mut members = vec![vec![0], vec![0, 1]];
    let before = assign(Assignor::Uniform, &[4, 4], &members, &Vec::new());
    assert_eq!(before.iter().map(Vec::len).collect::<Vec<_>>(), [4, 4]);
    members.push(vec![1]);
    let after = assign(Assignor::Uniform, &[4, 4], &members, &before);
    assert_eq!(after.iter().map(Vec::len).collect::<Vec<_>>(), [3, 3, 2], "{}", show(&after));
}

#[test]
fn seeded_uniform_assignments_are_complete_balanced_and_sticky() {
    for seed in 0..2_000 {
        let mut rng = Rng::new(seed);
        let topics: Vec<i32> = (0..=rng.below(4)).map(|_| i32::try_from(1 + rng.below(12)).unwrap()).collect();
        let (all, is_homogeneous): (Vec<usize>, _) = ((0..topics.len()).collect(), seed % 2 == 0);
        let (mut members, mut previous) = (vec![all.clone()], Vec::new());
        for _ in 0..8 {
            let next = assign(Assignor::Uniform, &topics, &members, &previous);
            assert_eq!(next.iter().flatten().count(), usize::try_from(topics.iter().sum::<i32>()).unwrap());
            for (own, partitions) in members.iter().zip(&next) {
                for topic in partitions.iter().map(|partition| usize::from(partition.topic.0[0])) {
                    assert!(own.contains(&topic), "seed {seed}");
                    let mut subscribers = members.iter().zip(&next).filter(|(topics, _)| topics.contains(&topic));
                    assert!(subscribers.all(|(_, other)| other.len() + 1 >= partitions.len()), "seed {seed}");
                }
            }
            let only_lost = |(old, new): (&Vec<_>, &Vec<_>)| new.iter().all(|partition| old.contains(partition));
            assert!(!is_homogeneous || previous.iter().zip(&next).all(only_lost), "seed {seed}");
            assert_eq!(assign(Assignor::Uniform, &topics, &members, &next), next, "seed {seed}");
            members.push(all.iter().copied().filter(|_| is_homogeneous || rng.one_in(2)).collect());
            previous = next;
        }
    }
}
