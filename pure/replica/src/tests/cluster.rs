//! Scripted replication between a leader (node 1) and its followers.
//!
//! Commands are separated by `;`: `lead E.P [ISR]`, `follow N`, `append COUNT [1]` (acks=1), `fetch N@OFFSET[/EPOCH]`,
//! `copy N` (node N fetches and appends), `ms COUNT`, `isr` (propose a change), `done` (commit it), `error CODE`,
//! `wait OFFSET`, `list`, `config MIN`, `delete OFFSET`.

use crate::*;
use bytes::Bytes;
use expect_test::{Expect, expect};
use log::{Config, DiskFile, DynDisk, Identity, Log, MemoryDisk};
use record::{Builder, Template};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use types::{BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, PartitionEpoch, Timestamp, Uuid};
use types::{ProducerEpoch, ProducerId, Sequence};

/// A follower with nothing deleted.
const NODE_2: Fetcher = Fetcher {
    id: NodeId(2),
    broker_epoch: BrokerEpoch(7),
    log_start_offset: Offset::ZERO,
    high_watermark: None,
    is_full: false,
    session: None,
    is_kafka: false,
};

struct Fixture {
    nodes: BTreeMap<i32, Replica>,
    ms: u64,
    proposal: Option<IsrProposal>,
    waiter: u64,
    out: String,
}

fn config(min_insync_replicas: u32) -> Arc<Config> {
    Arc::new(Config { min_insync_replicas, ..Config::default() })
}

fn ids(text: &str) -> Vec<NodeId> {
    text.split(',').map(|id| NodeId(id.parse().unwrap())).collect()
}

fn code(name: &str) -> ErrorCode {
    match name {
        "version" => ErrorCode::INVALID_UPDATE_VERSION,
        "ineligible" => ErrorCode::INELIGIBLE_REPLICA,
        "timeout" => ErrorCode::REQUEST_TIMED_OUT,
        _ => panic!("{name}"),
    }
}

impl Fixture {
    fn new() -> Fixture {
        let open = |id: i32| {
            let identity = Identity { folder: "t-0".into(), topic: Uuid([7; 16]) };
            let log = Log::create(DynDisk::new(&MemoryDisk::new(1)), identity, config(1), Now::default());
            (id, Replica::open(log, NodeId(id), Offset::ZERO))
        };
        Fixture { nodes: (1..=3).map(open).collect(), ms: 0, proposal: None, waiter: 0, out: String::new() }
    }

    fn now(&self) -> Now {
        Now { at: Instant(self.ms * 1000), wall: Timestamp(i64::try_from(self.ms).unwrap()) }
    }

    fn node(&mut self, id: i32) -> &mut Replica {
        self.nodes.get_mut(&id).unwrap()
    }

    /// Prints the log start offset, log end offset and high watermark of node `id`.
    fn show(&mut self, id: i32) {
        let replica = &self.nodes[&id];
        let Some(log) = replica.log() else {
            let reason = replica.offline_reason().unwrap().to_owned();
            return self.print(&format!("{id} is offline: {reason}"));
        };
        let (start, end) = (log.start_offset(), log.end_offset());
        let line = format!("{id}: {start}..{end} hw={}", replica.high_watermark());
        self.print(&line);
    }

    fn print(&mut self, line: &str) {
        writeln!(self.out, "{line}").unwrap();
    }

    fn run(&mut self, command: &str) {
        let words: Vec<&str> = command.split_whitespace().collect();
        let word = |at: usize| words.get(at).copied().unwrap_or_default();
        let number = |at: usize| word(at).parse::<i64>().unwrap();
        let now = self.now();
        match word(0) {
            "lead" => {
                let (epoch, version) = word(1).split_once('.').unwrap();
                let leadership = Leadership {
                    leader_epoch: LeaderEpoch(epoch.parse().unwrap()),
                    partition_epoch: PartitionEpoch(version.parse().unwrap()),
                    replicas: ids("1,2,3"),
                    isr: ids(word(2)),
                };
                let is_applied = self.node(1).become_leader(now.at, &leadership, &[]);
                if !is_applied {
                    self.print("no event");
                }
            }
            "follow" => {
                let leader = (word(1) != "nobody").then(|| NodeId(number(1).try_into().unwrap()));
                let leader_epoch = LeaderEpoch(self.nodes[&1].leader_epoch().0 + 1);
                let following = Following { leader, leader_epoch, ..Following::default() };
                self.node(1).become_follower(following);
            }
            "append" => self.append(number(1), if word(2) == "1" { Acks::Leader } else { Acks::All }),
            "fetch" => self.fetch(word(1)),
            "copy" => self.copy(number(1).try_into().unwrap()),
            "ms" => self.ms += u64::try_from(number(1)).unwrap(),
            "isr" => {
                // The broker epoch of node 2.
                let broker_epoch = words.get(1).map_or(7, |word| word.parse().unwrap());
                let epoch_of = |id: NodeId| BrokerEpoch(if id == NodeId(2) { broker_epoch } else { 7 });
                let eligible_epoch = |id: NodeId| (id != NodeId(3)).then_some(epoch_of(id));
                let proposal = self.node(1).isr_proposal(now.at, 1000, eligible_epoch);
                let line = match &proposal {
                    Some(proposal) => {
                        format!("propose {:?}", proposal.isr.iter().map(|(id, _)| id.0).collect::<Vec<_>>())
                    }
                    None => "nothing to propose".to_owned(),
                };
                self.proposal = proposal.or(self.proposal.take());
                self.print(&line);
            }
            "done" => {
                let proposal = self.proposal.clone().unwrap();
                let state = IsrState {
                    isr: proposal.isr.iter().map(|(id, _)| *id).collect(),
                    leader_epoch: proposal.leader_epoch,
                    partition_epoch: PartitionEpoch(proposal.partition_epoch.0 + 1),
                };
                self.node(1).proposal_done(now.at, &proposal, Ok(state));
                self.show(1);
            }
            "error" => {
                let proposal = self.proposal.clone().unwrap();
                self.node(1).proposal_done(now.at, &proposal, Err(code(word(1))));
                self.show(1);
            }
            "wait" => {
                self.waiter += 1;
                let waiter = self.waiter;
                self.node(1).wait_committed(Offset(number(1)), waiter);
            }
            "list" => {
                let listed = self.node(1).list_offset(OffsetSpec::Latest, Isolation::HighWatermark, LeaderEpoch::NONE);
                let line = match listed {
                    Ok(listed) => format!("latest is {}", listed.offset),
                    Err(failure) => failure.to_string(),
                };
                self.print(&line);
            }
            "config" => self.node(1).set_config(config(number(1).try_into().unwrap())),
            "delete" => {
                self.node(1).delete_records(Offset(number(1))).unwrap();
            }
            other => panic!("{other}"),
        }
        let mut fired = Vec::new();
        self.node(1).take_fired(&mut fired);
        for event in fired {
            match event {
                Fired::Committed { waiter } => self.print(&format!("waiter {waiter} is committed")),
                Fired::Failed { waiter, code } => self.print(&format!("waiter {waiter} fails: {code}")),
                Fired::Changed { .. } => {}
            }
        }
    }

    fn append(&mut self, count: i64, acks: Acks) {
        let now = self.now();
        let mut builder = Builder::new(Template::default());
        for _ in 0..count {
            builder.append(now.wall, None, Some(b"v"), &[]);
        }
        match self.node(1).append(now, builder.finish(), Origin::Client, acks) {
            Ok(_) => self.show(1),
            Err(rejected) => self.print(&format!("{}: {}", rejected.code, rejected.message)),
        }
    }

    /// `N@OFFSET/EPOCH`: node N sends a fetch to the leader.
    fn fetch(&mut self, text: &str) {
        let now = self.now();
        let (id, at) = text.split_once('@').unwrap();
        let (offset, epoch) = at.split_once('/').unwrap_or((at, "-1"));
        let read = Read {
            offset: Offset(offset.parse().unwrap()),
            isolation: Isolation::LogEnd,
            last_fetched_epoch: LeaderEpoch(epoch.parse().unwrap()),
            fetcher: Some(Fetcher {
                id: NodeId(id.parse().unwrap()),
                broker_epoch: BrokerEpoch(7),
                log_start_offset: Offset::ZERO,
                high_watermark: None,
                is_full: false,
                session: None,
                is_kafka: false,
            }),
            ..Read::default()
        };
        let line = match self.node(1).read(now, &read) {
            Ok(slice) => match slice.diverging {
                Some((epoch, end)) => format!("diverging: epoch {epoch} ends at {end}"),
                None => format!("hw={} bytes={}", slice.high_watermark, slice.length()),
            },
            Err(failure) => failure.to_string(),
        };
        self.print(&line);
    }

    /// Node `id` fetches from the leader and applies the response.
    fn copy(&mut self, id: i32) {
        let now = self.now();
        let (leader_epoch, partition_epoch) = (self.nodes[&1].leader_epoch(), self.nodes[&1].partition_epoch());
        let leader = Some(NodeId(1));
        self.node(id).become_follower(Following {
            leader,
            leader_epoch,
            partition_epoch,
            unclean_epoch: LeaderEpoch::NONE,
        });
        let at = self.node(id).fetch_position().unwrap();
        let read = Read {
            offset: at.offset,
            isolation: Isolation::LogEnd,
            current_leader_epoch: at.leader_epoch,
            last_fetched_epoch: at.last_fetched_epoch,
            fetcher: Some(Fetcher {
                id: NodeId(id),
                broker_epoch: BrokerEpoch(7),
                log_start_offset: at.log_start_offset,
                high_watermark: at.high_watermark,
                is_full: false,
                session: None,
                is_kafka: false,
            }),
            ..Read::default()
        };
        let slice = self.node(1).read(now, &read).unwrap();
        if let Some((epoch, end_offset)) = slice.diverging {
            let _ = self.node(id).diverged(now, &Divergence { leader_epoch, epoch, end_offset });
            return self.show(id);
        }
        let mut bytes = vec![0; usize::try_from(slice.length()).unwrap()];
        for piece in &slice.pieces {
            piece.file.read_at(piece.position, &mut bytes).unwrap();
        }
        let fetched = Fetched {
            leader_epoch,
            offset: at.offset,
            records: &bytes,
            high_watermark: slice.high_watermark,
            log_start_offset: slice.log_start_offset,
        };
        self.node(id).append_fetched(now, &fetched, &[]).unwrap();
        self.show(id);
    }
}

fn check(script: &str, expected: Expect) {
    let mut fixture = Fixture::new();
    for command in script.split(';') {
        fixture.run(command.trim());
    }
    expected.assert_eq(&fixture.out);
}

#[test]
fn the_high_watermark_is_the_lowest_log_end_in_the_isr() {
    check(
        "lead 3.0 1,2,3; append 10; fetch 2@10/3; fetch 3@7/3; wait 10; fetch 3@10/3",
        expect![[r#"
        1: 0..10 hw=0
        hw=0 bytes=0
        hw=7 bytes=141
        hw=10 bytes=0
        waiter 1 is committed
    "#]],
    );
}

#[test]
fn a_diverging_fetch_acknowledges_nothing() {
    check(
        "lead 3.0 1,2; append 10; fetch 2@10/2; fetch 2@11/3; fetch 2@4/3; fetch 4@4/3",
        expect![[r#"
        1: 0..10 hw=0
        diverging: epoch 2 ends at 0
        diverging: epoch 3 ends at 10
        hw=4 bytes=141
        UNKNOWN_LEADER_EPOCH: node 4 is not a known replica of the partition
    "#]],
    );
}

#[test]
fn nothing_is_committed_below_min_isr() {
    check(
        "config 2; lead 3.0 1; append 1; append 2 1; wait 2; lead 3.1 1,2; fetch 2@2/3; append 1",
        expect![[r#"
        NOT_ENOUGH_REPLICAS: the ISR size 1 is below min.insync.replicas=2
        1: 0..2 hw=0
        hw=2 bytes=0
        waiter 1 is committed
        1: 0..3 hw=2
    "#]],
    );
    check(
        "lead 3.0 1; append 1; config 2; wait 1",
        expect![[r#"
        1: 0..1 hw=1
        waiter 1 fails: NOT_ENOUGH_REPLICAS_AFTER_APPEND
    "#]],
    );
}

/// Appends a batch of producer 7 with this sequence at node 1.
fn append_in_sequence(fixture: &mut Fixture, sequence: i32) -> ErrorCode {
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1), None, Some(b"v"), &[]);
    builder.set_producer(ProducerId(7), ProducerEpoch(0), Sequence(sequence));
    let now = fixture.now();
    let appended = fixture.node(1).append(now, builder.finish(), Origin::Client, Acks::All);
    appended.map_or_else(|rejected| rejected.code, |_| ErrorCode::NONE)
}

#[test]
fn a_batch_rejected_below_min_isr_must_be_retried_first() {
    let mut fixture = Fixture::new();
    fixture.run("config 2");
    fixture.run("lead 3.0 1");
    assert_eq!(append_in_sequence(&mut fixture, 0), ErrorCode::NOT_ENOUGH_REPLICAS);
    fixture.run("lead 3.1 1,2");
    let early = append_in_sequence(&mut fixture, 1);
    assert_eq!(early, ErrorCode::NOT_ENOUGH_REPLICAS, "it was under way behind the first");
    assert_eq!(append_in_sequence(&mut fixture, 0), ErrorCode::NONE);
    assert_eq!(append_in_sequence(&mut fixture, 1), ErrorCode::NONE);
}

/// librdkafka sends to the new leader while the old one, partitioned but alive, still owes it responses. An
/// out-of-order error makes it bump its epoch and resend batches that are already stored.
#[test]
fn a_sequence_gap_is_retriable_after_a_leader_change() {
    let mut fixture = Fixture::new();
    fixture.run("lead 3.0 1,2");
    assert_eq!(append_in_sequence(&mut fixture, 0), ErrorCode::NONE);
    let confirmed_gap = |fixture: &mut Fixture, sequence| {
        assert_eq!(append_in_sequence(fixture, sequence), ErrorCode::NOT_ENOUGH_REPLICAS, "it may be deposed");
        ["copy 2", "copy 2", "isr", "done"].into_iter().for_each(|line| fixture.run(line));
        append_in_sequence(fixture, sequence)
    };
    assert_eq!(confirmed_gap(&mut fixture, 2), ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, "there was no earlier leader");
    fixture.run("follow 2");
    fixture.run("lead 5.0 1,2");
    assert_eq!(append_in_sequence(&mut fixture, 2), ErrorCode::NOT_ENOUGH_REPLICAS);
    assert_eq!(append_in_sequence(&mut fixture, 1), ErrorCode::NONE, "the missing batch has arrived");
    assert_eq!(append_in_sequence(&mut fixture, 2), ErrorCode::NONE);
    assert_eq!(append_in_sequence(&mut fixture, 4), ErrorCode::NOT_ENOUGH_REPLICAS);
    fixture.run("ms 30001");
    assert_eq!(confirmed_gap(&mut fixture, 4), ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER, "it is lost");
}

#[test]
fn a_lagging_follower_counts_until_its_removal_is_committed() {
    check(
        "lead 3.0 1,2,3; append 5; fetch 2@5/3; isr; ms 1500; fetch 2@5/3; append 1; isr; isr; fetch 2@6/3; done; \
         lead 3.1 1,2; append 1; fetch 2@7/3",
        expect![[r#"
            1: 0..5 hw=0
            hw=0 bytes=0
            nothing to propose
            hw=0 bytes=0
            1: 0..6 hw=0
            propose [1, 2]
            nothing to propose
            hw=0 bytes=0
            1: 0..6 hw=0
            1: 0..7 hw=6
            hw=7 bytes=0
        "#]],
    );
}

/// The controller uses a new `min.insync.replicas` from the moment that it is committed.
#[test]
fn a_shrunk_isr_commits_under_the_min_isr_in_effect_for_the_shrink() {
    check(
        "lead 3.0 1,2; append 5; fetch 2@5/3; ms 1500; append 1; isr; done; config 2; lead 3.1 1",
        expect![[r#"
            1: 0..5 hw=0
            hw=5 bytes=0
            1: 0..6 hw=5
            propose [1]
            1: 0..6 hw=5
        "#]],
    );
}

#[test]
fn a_caught_up_follower_joins_the_isr() {
    check(
        "lead 3.0 1; append 5; fetch 2@3/3; isr; fetch 2@5/3; isr; append 1; error timeout; isr; ms 60; isr; done; \
         fetch 2@6/3",
        expect![[r#"
            1: 0..5 hw=5
            hw=5 bytes=101
            nothing to propose
            hw=5 bytes=0
            propose [1, 2]
            1: 0..6 hw=5
            1: 0..6 hw=5
            nothing to propose
            propose [1, 2]
            1: 0..6 hw=5
            hw=6 bytes=0
        "#]],
    );
    // Node 3 is fenced.
    check(
        "lead 3.0 1; append 5; fetch 3@5/3; isr",
        expect![[r#"
        1: 0..5 hw=5
        hw=5 bytes=0
        nothing to propose
    "#]],
    );
}

#[test]
fn the_high_watermark_waits_for_an_isr_change_with_unknown_result() {
    // It waits for the controller's image.
    check(
        "lead 3.0 1; append 5; fetch 2@5/3; isr; error version; append 1; isr; lead 3.2 1; append 1",
        expect![[r#"
            1: 0..5 hw=5
            hw=5 bytes=0
            propose [1, 2]
            1: 0..5 hw=5
            1: 0..6 hw=5
            nothing to propose
            1: 0..7 hw=5
        "#]],
    );
    // A rejection ends the proposal, unless an earlier attempt got no response.
    check(
        "lead 3.0 1; append 5; fetch 2@5/3; isr; error ineligible; ms 1500; isr; append 1",
        expect![[r#"
        1: 0..5 hw=5
        hw=5 bytes=0
        propose [1, 2]
        1: 0..5 hw=5
        propose [1, 2]
        1: 0..6 hw=5
    "#]],
    );
    check(
        "lead 3.0 1; append 5; fetch 2@5/3; isr; error timeout; ms 60; isr; error ineligible; append 1; isr; ms 1500; isr; append 1",
        expect![[r#"
            1: 0..5 hw=5
            hw=5 bytes=0
            propose [1, 2]
            1: 0..5 hw=5
            propose [1, 2]
            1: 0..5 hw=5
            1: 0..6 hw=5
            nothing to propose
            nothing to propose
            1: 0..7 hw=7
        "#]],
    );
    // Meanwhile it is retried, until its broker epoch is stale.
    check(
        "lead 3.0 1; append 5; fetch 2@5/3; isr; error timeout; ms 60; isr; error ineligible; ms 60; isr; error ineligible; append 1; isr 8; append 1",
        expect![[r#"
            1: 0..5 hw=5
            hw=5 bytes=0
            propose [1, 2]
            1: 0..5 hw=5
            propose [1, 2]
            1: 0..5 hw=5
            propose [1, 2]
            1: 0..5 hw=5
            1: 0..6 hw=5
            nothing to propose
            1: 0..7 hw=7
        "#]],
    );
}

#[test]
fn losing_leadership_fails_the_waiters() {
    check(
        "lead 3.0 1,2; append 5; wait 5; follow 2; append 1; wait 6; lead 3.4 1; list",
        expect![[r#"
        1: 0..5 hw=0
        waiter 1 fails: NOT_LEADER_OR_FOLLOWER
        NOT_LEADER_OR_FOLLOWER: the partition leader is node 2, not node 1
        waiter 2 fails: NOT_LEADER_OR_FOLLOWER
        no event
        NOT_LEADER_OR_FOLLOWER: the partition leader is node 2, not node 1
    "#]],
    );
}

#[test]
fn a_new_leader_has_no_latest_offset_until_the_high_watermark_catches_up() {
    check(
        "lead 3.0 1,2; append 5; list; lead 4.1 1,2; list; fetch 2@5/3; list",
        expect![[r#"
        1: 0..5 hw=0
        latest is 0
        OFFSET_NOT_AVAILABLE: the high watermark has not reached the start of leader epoch 4 yet
        hw=5 bytes=0
        latest is 5
    "#]],
    );
    check(
        "lead 3.0 1; append 5; lead 5.1 1,2; fetch 2@9/4; fetch 2@5/3; list",
        expect![[r#"
        1: 0..5 hw=5
        diverging: epoch 3 ends at 5
        hw=5 bytes=0
        latest is 5
    "#]],
    );
}

#[test]
fn a_follower_replicates_and_truncates() {
    check(
        "lead 3.0 1,2; append 5; append 2; copy 2; copy 2; copy 2; delete 3; append 1; copy 2",
        expect![[r#"
        1: 0..5 hw=0
        1: 0..7 hw=0
        2: 0..7 hw=0
        2: 0..7 hw=7
        2: 0..7 hw=7
        1: 3..8 hw=7
        2: 3..8 hw=7
    "#]],
    );
    // Node 2 has records of an epoch that this leader does not know.
    let mut fixture = Fixture::new();
    let alone = Leadership::alone(NodeId(2), LeaderEpoch(2));
    let two = fixture.node(2);
    let not_committed = Leadership { replicas: ids("1,2"), isr: ids("1,2"), ..alone };
    two.become_leader(Instant(0), &not_committed, &[]);
    two.append(Now::default(), one_record(), Origin::Client, Acks::Leader).unwrap();
    for command in ["lead 3.0 1,2", "append 2", "copy 2", "copy 2"] {
        fixture.run(command);
    }
    expect![[r#"
        1: 0..2 hw=0
        2: 0..0 hw=0
        2: 0..2 hw=0
    "#]]
    .assert_eq(&fixture.out);
}

#[test]
fn a_follower_goes_offline_rather_than_truncate_committed_records() {
    let mut fixture = Fixture::new();
    fixture.node(2).become_leader(Instant(0), &Leadership::alone(NodeId(2), LeaderEpoch(2)), &[]);
    fixture.node(2).append(Now::default(), one_record(), Origin::Client, Acks::All).unwrap();
    for command in ["lead 3.0 1,2", "append 2", "copy 2", "copy 2"] {
        fixture.run(command);
    }
    expect![[r#"
        1: 0..2 hw=0
        2: 0..1 hw=1
        2 is offline: /memory/t-0: refusing to truncate, because the leader (node 1) lacks the committed records from offset 0 to 1. Keep this directory, which may be their only copy, and see "Recover from an incomplete leader" in docs/disks.md
    "#]].assert_eq(&fixture.out);
}

/// A batch of one record.
fn one_record() -> Bytes {
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1), None, Some(b"v"), &[]);
    builder.finish()
}

/// One record at `offset`, of `epoch`.
fn batch_at(offset: i64, epoch: i32) -> Vec<u8> {
    let mut bytes = one_record().to_vec();
    bytes[..8].copy_from_slice(&offset.to_be_bytes());
    bytes[12..16].copy_from_slice(&epoch.to_be_bytes());
    bytes
}

/// Node 2 has records 0 to 6 of epoch 3, with high watermark `committed`. Node 1 has only the first of them, then one
/// of epoch 4 at offset 5: compaction removed the rest.
fn compacted(committed: i64) -> Fixture {
    between(&[0, 1, 2, 3, 4, 5, 6].map(|offset| (offset, 3)), committed, &[(0, 3), (5, 4)])
}

/// Node 2 has `theirs`, with high watermark `committed`; the leader, node 1, has `ours`. Each is an offset and an
/// epoch.
fn between(theirs: &[(i64, i32)], committed: i64, ours: &[(i64, i32)]) -> Fixture {
    let mut fixture = Fixture::new();
    let mut take = |id: i32, epoch: i32, batches: &[(i64, i32)], high_watermark: i64| {
        let (leader, leader_epoch, partition_epoch) = (Some(NodeId(3)), LeaderEpoch(epoch), PartitionEpoch(0));
        let following = Following { leader, leader_epoch, partition_epoch, ..Following::default() };
        fixture.node(id).become_follower(following);
        let mut offset = Offset::ZERO;
        for (base, epoch) in batches {
            let (records, high_watermark) = (&batch_at(*base, *epoch), Offset(high_watermark));
            let fetched = Fetched { leader_epoch, offset, records, high_watermark, log_start_offset: Offset::ZERO };
            fixture.node(id).append_fetched(Now::default(), &fetched, &[]).unwrap();
            offset = Offset(base + 1);
        }
    };
    take(2, 3, theirs, committed);
    take(1, 4, ours, 6);
    fixture.run("lead 5.0 1,3");
    fixture
}

/// Otherwise a follower could continue its records of epoch 3 with those of epoch 4, in a response of epoch 5, and no later
/// leader would notice that offset 1 differs.
#[test]
fn an_unsent_response_of_a_former_leader_does_not_get_the_batches_of_its_successor() {
    // After a gap, the truncation leaves an empty file.
    [0, 1].into_iter().for_each(check_unsent_response);
}

fn check_unsent_response(first: i64) {
    let mut fixture = Fixture::new();
    let leader_epoch = LeaderEpoch(3);
    let copy = |replica: &mut Replica, leader_epoch, base, epoch| {
        let (records, offset) = (&batch_at(base, epoch), replica.log().unwrap().end_offset());
        let fetched = Fetched { leader_epoch, offset, records, high_watermark: Offset(0), log_start_offset: Offset(0) };
        replica.append_fetched(Now::default(), &fetched, &[]).unwrap();
    };
    fixture.node(1).become_follower(Following { leader: Some(NodeId(3)), leader_epoch, ..Following::default() });
    (first..3).for_each(|offset| copy(fixture.node(1), leader_epoch, offset, 3));
    fixture.run("lead 5.0 1,2,3");
    let read = Read { offset: Offset(2), isolation: Isolation::LogEnd, ..Read::default() };
    let unsent = fixture.node(1).read(Now::default(), &read).unwrap().pieces.remove(0);

    fixture.run("follow 2");
    let divergence = Divergence { leader_epoch: LeaderEpoch(6), epoch: LeaderEpoch(3), end_offset: Offset(1) };
    assert_eq!(fixture.node(1).diverged(Now::default(), &divergence), Ok(Offset(1 - first)));
    (1..3).for_each(|offset| copy(fixture.node(1), LeaderEpoch(6), offset, 4));
    assert_eq!(log::DiskFile::read_at(&unsent.file, unsent.position, &mut [0; 8]).unwrap(), 0);
    let stored = fixture.node(1).read_own(Offset(2), 1000).unwrap().unwrap();
    let mut bytes = vec![0; stored.length as usize];
    log::DiskFile::read_at(&stored.file, stored.position, &mut bytes).unwrap();
    assert_eq!(bytes, batch_at(2, 4));
}

#[test]
fn an_epoch_shortened_by_compaction_truncates_no_committed_record() {
    let mut fixture = compacted(3);
    // Only the follower knows that the record at 3 was not committed.
    for _ in 0..3 {
        fixture.run("copy 2");
    }
    expect![[r#"
        2: 0..7 hw=3
        2: 0..3 hw=3
        2: 0..6 hw=6
    "#]]
    .assert_eq(&fixture.out);
}

#[test]
fn a_replaced_committed_record_is_not_mistaken_for_compaction() {
    let mut fixture = compacted(6);
    fixture.run("copy 2");
    fixture.run("copy 2");
    expect![[r#"
        2: 0..7 hw=6
        2 is offline: /memory/t-0: refusing to truncate, because the leader (node 1) lacks the committed records from offset 5 to 6. Keep this directory, which may be their only copy, and see "Recover from an incomplete leader" in docs/disks.md
    "#]]
    .assert_eq(&fixture.out);
}

/// The leader was recovered after compaction had removed all of epoch 3, so it does not know that epoch.
#[test]
fn an_epoch_removed_by_compaction_truncates_no_committed_record() {
    let theirs = [(0, 2), (1, 3), (2, 3), (3, 3), (4, 3)];
    let mut fixture = between(&theirs, 3, &[(0, 2), (5, 4)]);
    for _ in 0..3 {
        fixture.run("copy 2");
    }
    let mut other = between(&theirs, 3, &[(0, 2), (2, 2), (5, 4)]);
    other.run("copy 2");
    other.run("copy 2");
    expect![[r#"
        2: 0..5 hw=3
        2: 0..3 hw=3
        2: 0..6 hw=6
        2: 0..5 hw=3
        2 is offline: /memory/t-0: refusing to truncate, because the leader (node 1) lacks the committed records from offset 1 to 3. Keep this directory, which may be their only copy, and see "Recover from an incomplete leader" in docs/disks.md
    "#]]
    .assert_eq(&format!("{}{}", fixture.out, other.out));
}

#[test]
fn compaction_is_not_reported_to_consumers_as_truncation() {
    let mut fixture = compacted(3);
    let leader = fixture.node(1);
    let mut diverging = |offset, epoch| {
        let (offset, last_fetched_epoch) = (Offset(offset), LeaderEpoch(epoch));
        leader.read(Now::default(), &Read { offset, last_fetched_epoch, ..Read::default() }).unwrap().diverging
    };
    assert_eq!(diverging(3, 3), None);
    assert_eq!(diverging(5, 3), None);
    assert_eq!(diverging(6, 3), Some((LeaderEpoch(3), Offset(5))));
    assert_eq!(diverging(6, 4), None);
    let ends = [3, 4, 5].map(|epoch| leader.offset_for_leader_epoch(LeaderEpoch(epoch), LeaderEpoch::NONE).unwrap());
    assert_eq!(ends.map(|(epoch, end)| (epoch.0, end.0)), [(3, 5), (4, 6), (5, 6)]);
}

/// Node 2 led in epoch 2 and committed a record. In epoch 5 it follows node 1, whose log diverges from the start. The
/// last unclean election was in `unclean_epoch`.
fn after_an_election(unclean_epoch: i32) -> (Result<Offset, ErrorCode>, Offset) {
    let mut fixture = Fixture::new();
    let two = fixture.node(2);
    two.become_leader(Instant(0), &Leadership::alone(NodeId(2), LeaderEpoch(2)), &[]);
    two.append(Now::default(), one_record(), Origin::Client, Acks::All).unwrap();
    let (leader, leader_epoch, partition_epoch) = (Some(NodeId(1)), LeaderEpoch(5), PartitionEpoch(1));
    let unclean_epoch = LeaderEpoch(unclean_epoch);
    two.become_follower(Following { leader, leader_epoch, partition_epoch, unclean_epoch });
    let divergence = Divergence { leader_epoch, epoch: LeaderEpoch(1), end_offset: Offset::ZERO };
    let _ = two.diverged(Now::default(), &divergence);
    let cut = two.diverged(Now::default(), &divergence);
    (cut.map_err(|failure| failure.code), two.high_watermark())
}

#[test]
fn an_unclean_election_truncates_committed_records() {
    // Even if the leader has recovered since, and even after further elections.
    for unclean_epoch in 3..=5 {
        assert_eq!(after_an_election(unclean_epoch), (Ok(Offset::ZERO), Offset::ZERO));
    }
    // Records that were committed after the unclean election are protected.
    for unclean_epoch in [-1, 1, 2] {
        assert_eq!(after_an_election(unclean_epoch), (Err(ErrorCode::KAFKA_STORAGE_ERROR), Offset(1)));
    }
}

#[test]
fn a_follower_forgets_a_diverging_epoch_whose_records_are_all_deleted() {
    for leader_end in [1, 2, 9].map(Offset) {
        let mut fixture = Fixture::new();
        let (two, now) = (fixture.node(2), Now { at: Instant(1000), wall: Timestamp(1) });
        two.become_leader(now.at, &Leadership::alone(NodeId(2), LeaderEpoch(2)), &[]);
        for _ in 0..2 {
            two.append(now, one_record(), Origin::Client, Acks::All).unwrap();
        }
        two.set_config(Arc::new(Config { retention_bytes: Some(0), ..Config::default() }));
        two.tick(now, &mut Vec::new(), &mut { usize::MAX });
        assert_eq!(two.log().unwrap().epoch_end_offset(LeaderEpoch(1)), Some((LeaderEpoch(1), Offset(2))));
        let (leader, leader_epoch, partition_epoch) = (Some(NodeId(1)), LeaderEpoch(3), PartitionEpoch(1));
        two.become_follower(Following { leader, leader_epoch, partition_epoch, unclean_epoch: leader_epoch });
        two.diverged(now, &Divergence { leader_epoch, epoch: LeaderEpoch(1), end_offset: leader_end }).unwrap();
        let at = two.fetch_position().unwrap();
        assert_eq!((at.offset, at.last_fetched_epoch), (leader_end.min(Offset(2)), LeaderEpoch::NONE));
    }
}

#[test]
fn fetching_from_a_deleted_epoch_is_out_of_range() {
    let mut fixture = Fixture::new();
    let (one, now) = (fixture.node(1), Now::default());
    for epoch in [2, 4] {
        let (replicas, isr) = (vec![NodeId(1), NodeId(2)], vec![NodeId(1)]);
        let (leader_epoch, partition_epoch) = (LeaderEpoch(epoch), PartitionEpoch(epoch));
        one.become_leader(now.at, &Leadership { leader_epoch, partition_epoch, replicas, isr }, &[]);
        one.append(now, one_record(), Origin::Client, Acks::All).unwrap();
    }
    let last_fetched_epoch = LeaderEpoch(2);
    let read = Read { offset: Offset(1), last_fetched_epoch, fetcher: Some(NODE_2), ..Read::default() };
    assert_eq!(one.read(now, &read).unwrap().diverging, None);
    one.delete_records(Offset(1)).unwrap();
    assert_eq!(one.read(now, &read).unwrap_err().code, ErrorCode::OFFSET_OUT_OF_RANGE);
}

#[test]
fn fetching_an_older_epoch_from_an_empty_leader_is_out_of_range() {
    let now = Now { at: Instant(1000), wall: Timestamp(1) };
    let identity = Identity { folder: "t-0".into(), topic: Uuid([7; 16]) };
    let mut log = Log::create(DynDisk::new(&MemoryDisk::new(1)), identity, config(1), now);
    log.discard(now, log::Span::All { restart_at: Offset(3) }, log::Reason::LeaderStart).unwrap();
    let mut one = Replica::open(log, NodeId(1), Offset(3));
    let (replicas, isr) = (vec![NodeId(1), NodeId(2)], vec![NodeId(1)]);
    let (leader_epoch, partition_epoch) = (LeaderEpoch(4), PartitionEpoch(4));
    one.become_leader(now.at, &Leadership { leader_epoch, partition_epoch, replicas, isr }, &[]);
    let mut fetch_result = |offset, epoch| {
        let last_fetched_epoch = LeaderEpoch(epoch);
        let read = Read { offset: Offset(offset), last_fetched_epoch, fetcher: Some(NODE_2), ..Read::default() };
        one.read(now, &read).map(|slice| slice.diverging).map_err(|failure| failure.code)
    };
    assert_eq!(fetch_result(6, 1), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
    assert_eq!(fetch_result(3, 1), Err(ErrorCode::OFFSET_OUT_OF_RANGE), "what lies below may be other records");
    assert_eq!(fetch_result(3, 4), Ok(None));
    assert_eq!(fetch_result(3, -1), Ok(None), "it has restarted its log");
}

#[test]
fn a_kafka_follower_of_a_deleted_epoch_gets_the_responses_of_a_kafka_leader() {
    for has_new_record in [false, true] {
        let mut fixture = Fixture::new();
        let (one, now) = (fixture.node(1), Now::default());
        for (epoch, count) in [(2, 2), (4, usize::from(has_new_record))] {
            let (replicas, isr) = (vec![NodeId(1), NodeId(2)], vec![NodeId(1)]);
            let (leader_epoch, partition_epoch) = (LeaderEpoch(epoch), PartitionEpoch(epoch));
            one.become_leader(now.at, &Leadership { leader_epoch, partition_epoch, replicas, isr }, &[]);
            for _ in 0..count {
                one.append(now, one_record(), Origin::Client, Acks::All).unwrap();
            }
        }
        one.delete_records(Offset(2)).unwrap();
        let mut fetch = |offset| {
            let (fetcher, last_fetched_epoch) = (Some(Fetcher { is_kafka: true, ..NODE_2 }), LeaderEpoch(2));
            let read = Read { offset: Offset(offset), last_fetched_epoch, fetcher, ..Read::default() };
            one.read(now, &read).map(|slice| slice.diverging).map_err(|failure| failure.code)
        };
        assert_eq!(fetch(1), Err(ErrorCode::OFFSET_OUT_OF_RANGE));
        assert_eq!(fetch(2), Ok(None));
        assert_eq!(fetch(3), Ok(Some((LeaderEpoch(2), Offset(2)))));
    }
}

#[test]
fn a_follower_out_of_range_restarts_or_truncates() {
    let mut fixture = Fixture::new();
    for command in ["lead 3.0 1,2", "append 3", "append 2", "copy 2"] {
        fixture.run(command);
    }
    let (now, leader_epoch) = (fixture.now(), LeaderEpoch(3));
    let two = fixture.node(2);
    let beyond = OutOfRange { leader_epoch, start_offset: Offset(0), end_offset: Offset(4) };
    assert_eq!(two.out_of_range(now, &beyond), Ok(Offset(3)), "a batch is cut off whole");
    let other = OutOfRange { leader_epoch, start_offset: Offset(2), end_offset: Offset(12) };
    assert_eq!(two.out_of_range(now, &other), Ok(Offset(2)), "nothing is kept of an epoch that is deleted there");
    assert_eq!(two.log().unwrap().start_offset(), Offset(2));
    let below = OutOfRange { leader_epoch, start_offset: Offset(9), end_offset: Offset(12) };
    assert_eq!(two.out_of_range(now, &below), Ok(Offset(9)));
    let at = two.fetch_position().unwrap();
    assert_eq!((at.offset, at.last_fetched_epoch, two.high_watermark()), (Offset(9), LeaderEpoch::NONE, Offset(9)));
    let stale = OutOfRange { leader_epoch: LeaderEpoch(2), ..below };
    assert_eq!(two.out_of_range(now, &stale).unwrap_err().code, ErrorCode::FENCED_LEADER_EPOCH);
}

#[test]
fn a_follower_out_of_range_keeps_committed_records_above_the_leaders_log_start_offset() {
    let mut fixture = Fixture::new();
    for command in ["lead 3.0 1,2", "append 3", "append 2", "copy 2", "copy 2"] {
        fixture.run(command);
    }
    let (now, two) = (fixture.now(), fixture.node(2));
    assert_eq!(two.high_watermark(), Offset(5));
    let leader = OutOfRange { leader_epoch: LeaderEpoch(3), start_offset: Offset(3), end_offset: Offset(12) };
    assert_eq!(two.out_of_range(now, &leader), Ok(Offset(5)));
    assert!(!two.has_discards());
    assert!(two.out_of_range(now, &leader).unwrap_err().message.contains("refusing to truncate"));
}

#[test]
fn a_follower_does_not_fetch_until_its_log_start_offset_is_persisted() {
    let (disk, now, leader_epoch) = (MemoryDisk::new(1), Now::default(), LeaderEpoch(3));
    disk.set_capacity_bytes(0);
    let identity = Identity { folder: "t-0".into(), topic: Uuid([1; 16]) };
    let mut replica =
        Replica::open(Log::create(DynDisk::new(&disk), identity, config(1), now), NodeId(2), Offset::ZERO);
    replica.become_follower(Following { leader: Some(NodeId(1)), leader_epoch, ..Following::default() });
    let range = OutOfRange { leader_epoch, start_offset: Offset(9), end_offset: Offset(9) };
    assert_eq!(replica.out_of_range(now, &range), Ok(Offset(9)));
    replica.tick(now, &mut Vec::new(), &mut { usize::MAX });
    assert_eq!(replica.fetch_position(), None);
    disk.set_capacity_bytes(1 << 20);
    replica.tick(now, &mut Vec::new(), &mut { usize::MAX });
    assert_eq!(replica.fetch_position().map(|position| position.offset), Some(Offset(9)));
}

#[test]
fn a_full_leader_goes_offline_if_the_controller_does_not_let_it_leave_the_isr() {
    let mut fixture = Fixture::new();
    for command in ["lead 3.0 1,2", "append 3", "copy 2", "copy 2"] {
        fixture.run(command);
    }
    let now = fixture.now().at;
    let leader = fixture.node(1);
    leader.full_at = Some(Box::new(now));
    let handover = leader.isr_proposal(now, 30_000, |_| Some(NODE_2.broker_epoch)).unwrap();
    assert_eq!(handover.isr.iter().map(|(id, _)| id.0).collect::<Vec<_>>(), [2]);
    leader.proposal_invalid(&IsrProposal { isr: vec![(NodeId(1), BrokerEpoch::NONE)], ..handover.clone() });
    assert_eq!(leader.offline_reason(), None);
    leader.proposal_invalid(&handover);
    assert!(leader.offline_reason().is_some_and(|reason| reason.contains("the disk is full")));
}

#[test]
fn a_follower_serves_consumers_that_allow_follower_fetching() {
    let mut fixture = Fixture::new();
    for command in ["lead 3.0 1,2", "append 3", "copy 2", "copy 2"] {
        fixture.run(command);
    }
    let now = fixture.now();
    let two = fixture.node(2);
    let near = two.read(now, &Read { leader_only: false, ..Read::default() }).unwrap();
    assert_eq!(near.high_watermark, Offset(3));
    assert!(near.length() > 0);
    assert_eq!(two.read(now, &Read::default()).unwrap_err().code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let old = Read { leader_only: false, current_leader_epoch: LeaderEpoch(2), ..Read::default() };
    assert_eq!(two.read(now, &old).unwrap_err().code, ErrorCode::FENCED_LEADER_EPOCH);
    let new = Read { leader_only: false, current_leader_epoch: LeaderEpoch(4), ..Read::default() };
    assert_eq!(two.read(now, &new).unwrap_err().code, ErrorCode::UNKNOWN_LEADER_EPOCH);
    let beyond = Read { leader_only: false, offset: Offset(4), ..Read::default() };
    assert_eq!(two.read(now, &beyond).unwrap_err().code, ErrorCode::OFFSET_NOT_AVAILABLE, "the leader may have it");
    for command in ["delete 2", "copy 2"] {
        fixture.run(command);
    }
    let deleted = Read { leader_only: false, offset: Offset(1), ..Read::default() };
    assert_eq!(fixture.node(2).read(now, &deleted).unwrap_err().code, ErrorCode::OFFSET_OUT_OF_RANGE);
}

/// A leader that is cut off from the controller may have been replaced. OFFSET_OUT_OF_RANGE would make a consumer reset
/// its position and process everything twice.
#[test]
fn a_leader_confirms_its_leadership_before_returning_out_of_range() {
    let mut fixture = Fixture::new();
    for command in ["lead 3.0 1,2", "append 3", "copy 2", "copy 2"] {
        fixture.run(command);
    }
    let beyond = Read { offset: Offset(4), ..Read::default() };
    let fetch_result = |fixture: &mut Fixture| {
        let now = fixture.now();
        fixture.node(1).read(now, &beyond).unwrap_err().code
    };
    fixture.run("isr");
    assert!(fixture.proposal.is_none(), "no leadership check is pending");
    assert_eq!(fetch_result(&mut fixture), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    fixture.run("isr");
    let proposal = fixture.proposal.clone().unwrap();
    assert_eq!(
        proposal.isr.iter().map(|(id, _)| id.0).collect::<Vec<_>>(),
        [1, 2],
        "the check proposes the unchanged ISR"
    );
    assert_eq!(fetch_result(&mut fixture), ErrorCode::NOT_LEADER_OR_FOLLOWER);
    fixture.run("error timeout");
    assert_eq!(fetch_result(&mut fixture), ErrorCode::NOT_LEADER_OR_FOLLOWER, "no response has arrived");
    for command in ["ms 100", "isr", "done"] {
        fixture.run(command);
    }
    assert_eq!(fetch_result(&mut fixture), ErrorCode::OFFSET_OUT_OF_RANGE);
    fixture.run("ms 5000");
    assert_eq!(fetch_result(&mut fixture), ErrorCode::NOT_LEADER_OR_FOLLOWER, "it may have changed since");
}

#[test]
fn the_only_in_sync_replica_returns_out_of_range_at_once() {
    let mut fixture = Fixture::new();
    for command in ["lead 3.0 1", "append 3"] {
        fixture.run(command);
    }
    let (beyond, now) = (Read { offset: Offset(4), ..Read::default() }, fixture.now());
    assert_eq!(fixture.node(1).read(now, &beyond).unwrap_err().code, ErrorCode::OFFSET_OUT_OF_RANGE);
}
