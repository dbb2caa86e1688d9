//! Planner tests. A fixture is `brokers 1 2@rack 3`, then one line per partition: `topic/0 replicas=1,2 bytes=5`.

use super::*;
use expect_test::{Expect, expect};

fn cluster(text: &str) -> Cluster {
    let mut cluster = Cluster::default();
    for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
        if let Some(brokers) = line.strip_prefix("brokers ") {
            let broker = |word: &str| match word.split_once('@') {
                Some((id, rack)) => (id.parse().expect("a number"), Some(rack.to_owned())),
                None => (word.parse().expect("a number"), None),
            };
            cluster.brokers = brokers.split_whitespace().map(broker).collect();
            continue;
        }
        let mut words = line.split_whitespace();
        let (topic, indexes) = words.next().and_then(|partition| partition.split_once('/')).expect("topic/number");
        let (mut replicas, mut bytes) = (Vec::new(), 0);
        for word in words {
            match word.split_once('=').expect("key=value") {
                ("replicas", list) => replicas = list.split(',').map(|id| id.parse().expect("a number")).collect(),
                ("bytes", number) => bytes = number.parse().expect("a number"),
                (key, _) => panic!("{key}"),
            }
        }
        // `0-3` stands for four identical partitions.
        let (first, last) = indexes.split_once('-').unwrap_or((indexes, indexes));
        let (first, last): (i32, i32) = (first.parse().expect("a number"), last.parse().expect("a number"));
        for index in first..=last {
            cluster.partitions.push(Partition { topic: topic.to_owned(), index, replicas: replicas.clone(), bytes });
        }
    }
    cluster
}

fn list(ids: &[Id]) -> String {
    ids.iter().map(Id::to_string).collect::<Vec<_>>().join(",")
}

fn show(cluster: &Cluster, moves: &[Move], unplaceable: &[Unplaceable]) -> String {
    let mut text = String::new();
    let mut after = cluster.clone();
    for known in moves {
        text.push_str(&format!("{}/{} {} -> {}\n", known.topic, known.index, list(&known.from), list(&known.to)));
        let same = |partition: &&mut Partition| partition.topic == known.topic && partition.index == known.index;
        let partition = after.partitions.iter_mut().find(same).expect("a move is of a partition");
        partition.replicas.clone_from(&known.to);
        let distinct: BTreeSet<&Id> = known.to.iter().collect();
        assert_eq!(distinct.len(), known.to.len(), "no broker has a partition twice");
    }
    for known in unplaceable {
        text.push_str(&format!("{}/{} fits nowhere but on {}\n", known.topic, known.index, list(&known.left)));
    }
    let counts = |of: &dyn Fn(&Partition, Id) -> bool| {
        let count = |id: &Id| (*id, after.partitions.iter().filter(|known| of(known, *id)).count());
        let counts = cluster.brokers.keys().map(count).map(|(id, count)| format!("{id}:{count}"));
        counts.collect::<Vec<_>>().join(" ")
    };
    let replicas = counts(&|known, id| known.replicas.contains(&id));
    let leaders = counts(&|known, id| known.replicas.first() == Some(&id));
    let bytes: u64 = moves.iter().map(Move::bytes_copied).sum();
    text.push_str(&format!(
        "replicas {replicas}, leaders {leaders}, copied {bytes}, busiest {}\n",
        busiest_bytes(moves)
    ));
    text
}

fn check_drain(text: &str, leaving: Id, expected: Expect) {
    let cluster = cluster(text);
    let (moves, unplaceable) = drain(&cluster, leaving);
    assert_eq!((moves.clone(), unplaceable.clone()), drain(&cluster, leaving), "the same again");
    expected.assert_eq(&show(&cluster, &moves, &unplaceable));
}

fn check_balance(text: &str, expected: Expect) {
    let cluster = cluster(text);
    let moves = balance(&cluster);
    assert_eq!(moves, balance(&cluster), "the same again");
    let mut after = cluster.clone();
    for known in &moves {
        let same = |partition: &&mut Partition| partition.topic == known.topic && partition.index == known.index;
        let partition = after.partitions.iter_mut().find(same).expect("a move is of a partition");
        partition.replicas.clone_from(&known.to);
    }
    assert_eq!(balance(&after), [], "a balanced cluster needs no moves");
    expected.assert_eq(&show(&cluster, &moves, &[]));
}

#[test]
fn a_broker_is_drained() {
    check_drain(
        "brokers 1 2 3 4
        a/0 replicas=1,2 bytes=10
        a/1 replicas=2,3 bytes=20
        a/2 replicas=3,1 bytes=30
        a/3 replicas=4,2 bytes=40
        b/0 replicas=3 bytes=7",
        3,
        expect![[r#"
            a/1 2,3 -> 2,1
            a/2 3,1 -> 1,4
            b/0 3 -> 4
            replicas 1:3 2:3 3:0 4:3, leaders 1:2 2:1 3:0 4:2, copied 57, busiest 37
        "#]],
    );
}

#[test]
fn a_dead_broker_is_drained() {
    check_drain(
        "brokers 1 2
        a/0 replicas=3,1 bytes=10
        a/1 replicas=1,3 bytes=10
        a/2 replicas=1,2 bytes=10",
        3,
        expect![[r#"
            a/0 3,1 -> 2,1
            a/1 1,3 -> 1,2
            replicas 1:3 2:3, leaders 1:2 2:1, copied 20, busiest 20
        "#]],
    );
}

#[test]
fn drain_reduces_and_reports_partitions_that_no_broker_can_take() {
    check_drain(
        "brokers 1 2 3
        a/0 replicas=1,2,3 bytes=10
        a/1 replicas=3,2,1 bytes=10
        a/2 replicas=3,2 bytes=10",
        3,
        expect![[r#"
            a/0 1,2,3 -> 1,2
            a/1 3,2,1 -> 2,1
            a/2 3,2 -> 1,2
            a/0 fits nowhere but on 1,2
            a/1 fits nowhere but on 2,1
            replicas 1:3 2:3 3:0, leaders 1:2 2:1 3:0, copied 10, busiest 10
        "#]],
    );
    check_drain(
        "brokers 1\na/0 replicas=1 bytes=10",
        1,
        expect![[r#"
        a/0 fits nowhere but on 
        replicas 1:1, leaders 1:1, copied 0, busiest 0
    "#]],
    );
}

#[test]
fn drain_preserves_rack_spread() {
    check_drain(
        "brokers 1@x 2@x 3@y 4@y
        a/0 replicas=3,1 bytes=10
        a/1 replicas=3,2 bytes=10
        a/2 replicas=1,3 bytes=10
        a/3 replicas=1,4 bytes=10",
        3,
        expect![[r#"
            a/0 3,1 -> 4,1
            a/1 3,2 -> 2,4
            a/2 1,3 -> 4,1
            replicas 1:3 2:1 3:0 4:4, leaders 1:1 2:1 3:0 4:2, copied 30, busiest 30
        "#]],
    );
}

#[test]
fn a_new_broker_gets_its_share() {
    check_balance(
        "brokers 1 2 3 4
        a/0 replicas=1,2,3 bytes=5
        a/1 replicas=2,3,1 bytes=6
        a/2 replicas=3,1,2 bytes=7
        b/0 replicas=1,2,3 bytes=50
        b/1 replicas=2,3,1 bytes=60
        b/2 replicas=3,1,2 bytes=70",
        expect![[r#"
            a/0 1,2,3 -> 4,2,3
            a/1 2,3,1 -> 4,3,1
            b/0 1,2,3 -> 1,2,4
            b/1 2,3,1 -> 2,3,4
            replicas 1:4 2:5 3:5 4:4, leaders 1:1 2:1 3:2 4:2, copied 121, busiest 121
        "#]],
    );
}

#[test]
fn balanced_cluster_needs_no_moves() {
    check_balance(
        "brokers 1 2 3\na/0 replicas=1,2\na/1 replicas=2,3\na/2 replicas=3,1",
        expect![[r#"
        replicas 1:2 2:2 3:2, leaders 1:1 2:1 3:1, copied 0, busiest 0
    "#]],
    );
    check_balance(
        "brokers 1\na/0-4 replicas=1",
        expect![[r#"
        replicas 1:5, leaders 1:5, copied 0, busiest 0
    "#]],
    );
    check_balance(
        "brokers 1 2",
        expect![[r#"
        replicas 1:0 2:0, leaders 1:0 2:0, copied 0, busiest 0
    "#]],
    );
}

#[test]
fn balancing_only_leaders_copies_nothing() {
    check_balance(
        "brokers 1 2 3\na/0-5 replicas=1,2,3 bytes=10",
        expect![[r#"
        a/0 1,2,3 -> 2,1,3
        a/1 1,2,3 -> 3,1,2
        a/2 1,2,3 -> 2,1,3
        a/3 1,2,3 -> 3,1,2
        replicas 1:6 2:6 3:6, leaders 1:2 2:2 3:2, copied 0, busiest 0
    "#]],
    );
    // Leadership moves from 1 to 3 only through 2, and the racks keep every replica in place.
    check_balance(
        "brokers 1@x 2@y 3@x\na/0-3 replicas=1,2 bytes=9\na/4-6 replicas=2,3 bytes=9",
        expect![[r#"
        a/0 1,2 -> 2,1
        a/1 1,2 -> 2,1
        a/4 2,3 -> 3,2
        a/5 2,3 -> 3,2
        replicas 1:4 2:7 3:3, leaders 1:2 2:3 3:2, copied 0, busiest 0
    "#]],
    );
}

#[test]
fn balance_preserves_rack_spread() {
    // Rack y has one broker, which therefore has twice as many replicas.
    check_balance(
        "brokers 1@x 2@x 3@y\na/0-3 replicas=1,3 bytes=10",
        expect![[r#"
        a/0 1,3 -> 2,3
        a/1 1,3 -> 2,3
        a/2 1,3 -> 3,1
        replicas 1:2 2:2 3:4, leaders 1:1 2:2 3:1, copied 20, busiest 20
    "#]],
    );
}

#[test]
fn balance_leaves_replicas_on_offline_brokers() {
    check_balance(
        "brokers 1 2\na/0-3 replicas=3,1 bytes=10\na/4 replicas=2 bytes=1",
        expect![[r#"
        a/0 3,1 -> 2,3
        a/1 3,1 -> 1,3
        a/2 3,1 -> 1,3
        a/3 3,1 -> 1,3
        replicas 1:3 2:2, leaders 1:3 2:2, copied 10, busiest 10
    "#]],
    );
}

#[test]
fn each_move_has_its_reasons() {
    let reasons = |moves: Vec<Move>| Vec::from_iter(moves.iter().map(|it| it.reasons.join("+")));
    assert_eq!(reasons(balance(&cluster("brokers 1 2\na/0-1 replicas=1 bytes=9000000000"))), ["bytes"]);
    assert_eq!(reasons(balance(&cluster("brokers 1 2\na/0-1 replicas=1 bytes=9000000"))), ["replica-count"]);
    assert_eq!(reasons(balance(&cluster("brokers 1 2\na/0-1 replicas=1,2"))), ["leader-count"]);
    assert_eq!(reasons(balance(&cluster("brokers 1@x 2@x 3@y\na/0 replicas=1,2"))), ["racks"]);
    assert_eq!(reasons(drain(&cluster("brokers 1 2\na/0 replicas=1\na/1 replicas=1,2"), 1).0), ["drain", "drain"]);
}

#[test]
fn the_rack_of_an_offline_broker_counts() {
    let mut cluster = cluster("brokers 1@x 2@y 3@z\na/0 replicas=1,4");
    cluster.other_racks.insert(4, "y".to_owned());
    assert_eq!(drain(&cluster, 1).0[0].to, [3, 4]);
}

#[test]
fn large_cluster_is_balanced() {
    let mut large =
        Cluster { brokers: (1..=6).map(|id| (id, Some(format!("r{}", id % 3)))).collect(), ..Cluster::default() };
    for index in 0_i32..600 {
        // The last three brokers are new.
        let replicas = vec![1 + index % 3, 1 + (index + 1) % 3, 1 + (index + 2) % 3];
        let bytes = u64::from(index.unsigned_abs() % 17) * 1000;
        large.partitions.push(Partition { topic: format!("t{}", index % 7), index, replicas, bytes });
    }
    let text = show(&large, &balance(&large), &[]);
    expect!["replicas 1:300 2:300 3:300 4:300 5:300 6:300, leaders 1:100 2:100 3:100 4:100 5:100 6:100, copied 7120000, busiest 2385000"].assert_eq(text.lines().last().expect("a summary"));
}

#[test]
fn plans_keep_a_replica_in_the_leader_rack() {
    let led_from_a = |text| Cluster { leader_racks: [("t".into(), "a".into())].into(), ..cluster(text) };
    let all_have = |moves: Vec<Move>, id| moves.len() == 6 && moves.iter().all(|it| it.to.contains(&id));
    assert_eq!(balance(&led_from_a("brokers 1@a 2@b 3@c\nt/0-5 replicas=1,2,3")), []);
    assert!(all_have(balance(&led_from_a("brokers 1@a 2@b 3@c\nt/0-5 replicas=2,3")), 1));
    let cluster = led_from_a("brokers 1@a 2@b 3@c 4@a\nt/0-5 replicas=2,1");
    assert!(all_have(drain(&cluster, 1).0, 4));
    let in_sync = (0..6).flat_map(|index| [("t", index, 1), ("t", index, 2)]).collect();
    assert!(all_have(resize(&cluster, &["t"].into(), 1, &in_sync).expect("there are enough brokers"), 1));
}
