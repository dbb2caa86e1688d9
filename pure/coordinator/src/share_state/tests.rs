use super::*;
use crate::machine::Record;
use expect_test::{Expect, expect};
use std::fmt::Write;
use types::{PartitionIndex, Rng, Text, TopicPartition, Uuid};

/// A coordinator with its log, in which each decision is one batch.
struct Fixture {
    coordinator: Coordinator,
    config: Config,
    log: Vec<(Offset, Vec<Record>)>,
    end: Offset,
    now_ms: u64,
    deleted_topics: Vec<Uuid>,
    fails_appends: bool,
}

impl Fixture {
    fn new(config: Config) -> Fixture {
        let mut fixture = Fixture {
            coordinator: Coordinator::new(config.clone()),
            config,
            log: Vec::new(),
            end: Offset::ZERO,
            now_ms: 0,
            deleted_topics: Vec::new(),
            fails_appends: false,
        };
        fixture.reload();
        fixture
    }

    fn now(&self) -> Now {
        Now { at: Instant(0).plus_ms(self.now_ms), wall: Timestamp(1_000_000 + i64::try_from(self.now_ms).unwrap()) }
    }

    fn replayed(&self) -> Coordinator {
        let mut coordinator = Coordinator::new(self.config.clone());
        self.log.iter().for_each(|(offset, records)| replay(&mut coordinator, *offset, records));
        coordinator
    }

    fn reload(&mut self) {
        self.coordinator = self.replayed();
        let decision = self.coordinator.loaded(self.now(), LeaderEpoch(0));
        self.apply(decision);
    }

    fn apply(&mut self, mut decision: Decision) -> Option<Reply> {
        if self.fails_appends && !decision.records.is_empty() {
            decision = self.coordinator.failed(self.now(), decision, ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        if !decision.records.is_empty() {
            replay(&mut self.coordinator, self.end, &decision.records);
            let count = i64::try_from(decision.records.len()).unwrap();
            self.log.push((self.end, decision.records));
            self.end = self.end.plus(count);
        }
        for next in decision.next {
            let decision = self.coordinator.go_on(self.now(), next);
            self.apply(decision);
        }
        for effect in decision.wishes {
            match effect {
                Effect::Loaded => self.check_topics(),
                Effect::Prune(Prune { before }) => self.log.retain(|(offset, _)| *offset >= before),
            }
        }
        decision.replies.into_iter().chain(decision.now_replies).next().map(|(_, reply)| reply)
    }

    fn check_topics(&mut self) {
        self.coordinator.remove_deleted_topics(|topic| !self.deleted_topics.contains(&topic));
    }

    fn call(&mut self, key: &Key, op: Op) -> Reply {
        let partition_exists = !self.deleted_topics.contains(&key.partition.topic);
        let request = Request { command: Command { key: key.clone(), op }, partition_exists };
        let decision = self.coordinator.decide(self.now(), 1, request);
        self.apply(decision).unwrap()
    }

    fn wait(&mut self, ms: u64) {
        let until = self.now_ms + ms;
        while let Some(at) = self.coordinator.next_wake().filter(|at| *at <= Instant(0).plus_ms(until)) {
            self.now_ms = self.now_ms.max(at.ms_since(Instant(0)));
            let decision = self.coordinator.tick(self.now());
            self.apply(decision);
        }
        self.now_ms = until;
    }

    /// Each record as its offset, its type (Snapshot, Update or Tombstone) and its topic.
    fn show_log(&self) -> String {
        let show = |(offset, record): (i64, &Record)| {
            let (key, change) = records::decode(&record.key, record.value.as_ref()).unwrap().unwrap();
            let kind = match change {
                Change::Snapshot(_) => 'S',
                Change::Update { .. } => 'U',
                Change::Tombstone => 'T',
            };
            format!("{offset}:{kind}{}", char::from(key.partition.topic.0[0]))
        };
        self.log.iter().flat_map(|(offset, records)| (offset.0..).zip(records)).map(show).collect::<Vec<_>>().join(" ")
    }
}

fn replay(coordinator: &mut Coordinator, offset: Offset, records: &[Record]) {
    coordinator.begin_batch(offset);
    records.iter().for_each(|record| coordinator.replay(None, &record.key, record.value.as_ref()).unwrap());
}

fn key(topic: u8) -> Key {
    Key { group: Text::from("g"), partition: TopicPartition { topic: Uuid([topic; 16]), partition: PartitionIndex(0) } }
}

fn batch(first: i64, last: i64, delivery_state: i8, delivery_count: i16) -> StateBatch {
    StateBatch { first_offset: Offset(first), last_offset: Offset(last), delivery_state, delivery_count }
}

/// Runs steps such as `write a epoch=1 start=0 0..4/2x1`, where a batch is `first..last/state x count`.
fn check(script: &str, expected: Expect) {
    let config = Config {
        updates_per_snapshot: 2,
        prune_interval_ms: 1_000,
        cold_snapshot_interval_ms: 900,
        ..Config::default()
    };
    let mut fixture = Fixture::new(config);
    let mut out = String::new();
    for step in script.split(';').map(str::trim) {
        let words: Vec<&str> = step.split(' ').collect();
        let value =
            |name: &str| words.iter().find_map(|word| word.strip_prefix(name)?.parse::<i32>().ok()).unwrap_or(-1);
        let key = key(words.get(1).map_or(0, |topic| topic.as_bytes()[0]));
        let (state_epoch, leader_epoch) = (value("epoch="), LeaderEpoch(value("leader=")));
        let start_offset = Offset(value("start=").into());
        let op = match words[0] {
            "init" => Op::Initialize { state_epoch, start_offset, has_safe_defaults: false },
            "read" => Op::Read { leader_epoch },
            "write" => {
                let batches = words.iter().filter_map(|word| parse_batch(word)).collect();
                Op::Write(State {
                    state_epoch,
                    leader_epoch,
                    start_offset,
                    delivery_complete_count: value("done="),
                    batches,
                    extension: Extension::default(),
                })
            }
            "delete" => Op::Delete(Some(state_epoch)),
            "summary" => Op::Summarize,
            other => {
                match other {
                    "wait" => fixture.wait(words[1].parse().unwrap()),
                    "reload" => fixture.reload(),
                    "drop-topic" => fixture.deleted_topics.push(key.partition.topic),
                    "check-topics" => fixture.check_topics(),
                    "toggle-appends" => fixture.fails_appends ^= true,
                    "retention" => {
                        fixture.coordinator.configure(Config { has_retention: true, ..fixture.config.clone() })
                    }
                    "log" => writeln!(out, "log: {}", fixture.show_log()).unwrap(),
                    _ => panic!("unknown step {step}"),
                }
                continue;
            }
        };
        match fixture.call(&key, op) {
            Ok(None) => {}
            Ok(Some(state)) => writeln!(out, "{step}: {}", show(&state)).unwrap(),
            Err(failure) => writeln!(out, "{step}: {}", failure.code.name().unwrap()).unwrap(),
        }
    }
    expected.assert_eq(&out);
}

fn parse_batch(word: &str) -> Option<StateBatch> {
    let (range, delivery) = word.split_once('/')?;
    let ((first, last), (state, count)) = (range.split_once("..")?, delivery.split_once('x')?);
    Some(batch(first.parse().ok()?, last.parse().ok()?, state.parse().ok()?, count.parse().ok()?))
}

fn show(state: &State) -> String {
    let State { state_epoch, leader_epoch, start_offset, delivery_complete_count: done, batches, .. } = state;
    let mut text = format!("epoch={state_epoch} leader={leader_epoch} start={start_offset} done={done}");
    for StateBatch { first_offset, last_offset, delivery_state, delivery_count } in batches {
        write!(text, " {first_offset}..{last_offset}/{delivery_state}x{delivery_count}").unwrap();
    }
    text
}

#[test]
fn state_must_be_initialized_first() {
    check(
        "read a; write a start=0; summary a; delete a; log; init a epoch=2; read a; init b start=7; summary b",
        expect![[r#"
            read a: INVALID_REQUEST
            write a start=0: INVALID_REQUEST
            summary a: epoch=0 leader=0 start=-1 done=-1
            log: 
            read a: epoch=2 leader=0 start=-1 done=-1
            summary b: epoch=-1 leader=0 start=7 done=0
        "#]],
    );
}

#[test]
fn the_highest_count_and_then_the_highest_state_wins() {
    check(
        "init a; write a start=0 0..9/0x1; write a 3..4/2x1 8..12/0x2 5..5/2x1; read a; \
         write a start=4 done=3 9..9/3x2 10..10/2x1; reload; read a; write a 9..9/4x2; read a",
        expect![[r#"
            read a: epoch=-1 leader=0 start=0 done=-1 0..2/0x1 3..5/2x1 6..7/0x1 8..12/0x2
            read a: epoch=-1 leader=0 start=4 done=3 4..5/2x1 6..7/0x1 8..8/0x2 9..9/3x2 10..12/0x2
            read a: epoch=-1 leader=0 start=4 done=-1 4..5/2x1 6..7/0x1 8..8/0x2 9..9/4x2 10..12/0x2
        "#]],
    );
}

#[test]
fn stale_epochs_are_fenced() {
    check(
        "init a epoch=3; read a leader=5; write a leader=4 epoch=3; read a leader=4; write a leader=5 epoch=2; \
         write a leader=5 epoch=4; init a epoch=2; reload; write a leader=4; \
         write a leader=5 epoch=3 start=9 done=1 10..10/2x1; init a epoch=4 start=2; write a leader=5 epoch=3; read a",
        expect![[r#"
            read a leader=5: epoch=3 leader=0 start=-1 done=-1
            write a leader=4 epoch=3: FENCED_LEADER_EPOCH
            read a leader=4: FENCED_LEADER_EPOCH
            write a leader=5 epoch=2: FENCED_STATE_EPOCH
            write a leader=5 epoch=4: FENCED_STATE_EPOCH
            init a epoch=2: FENCED_STATE_EPOCH
            write a leader=4: FENCED_LEADER_EPOCH
            write a leader=5 epoch=3: FENCED_STATE_EPOCH
            read a: epoch=4 leader=0 start=2 done=0
        "#]],
    );
}

#[test]
fn delayed_requests_undo_no_acknowledgement() {
    check(
        "init a epoch=1; write a start=10 done=1 12..12/2x1; init a epoch=1; write a start=5 done=0 5..12/0x1; read a; \
         init a epoch=2 start=3; write a start=8 done=0; init a epoch=2 start=3; read a; init a epoch=2 start=1; read a",
        expect![[r#"
            read a: epoch=1 leader=0 start=10 done=1 10..11/0x1 12..12/2x1
            read a: epoch=2 leader=0 start=8 done=0
            read a: epoch=2 leader=0 start=1 done=0
        "#]],
    );
}

#[test]
fn invalid_offsets_are_rejected() {
    check(
        "init a start=-2; init a; write a 5..4/0x1; write a -1..4/0x1; write a 0..9223372036854775807/0x1; \
         write a start=-2; log",
        expect![[r#"
            init a start=-2: INVALID_REQUEST
            write a 5..4/0x1: INVALID_REQUEST
            write a -1..4/0x1: INVALID_REQUEST
            write a 0..9223372036854775807/0x1: INVALID_REQUEST
            write a start=-2: INVALID_REQUEST
            log: 0:Sa
        "#]],
    );
}

#[test]
fn cold_snapshots_let_pruning_pass_idle_partitions_and_then_stop() {
    check(
        "init a; init b; write b start=1; write b start=2; write b start=3; log; wait 1000; log; wait 5000; log; \
         retention; wait 1000; log; reload; summary b",
        expect![[r#"
            log: 0:Sa 1:Sb 2:Ub 3:Ub 4:Sb
            log: 5:Sa 6:Sb
            log: 5:Sa 6:Sb
            log: 7:Sa 8:Sb
            summary b: epoch=-1 leader=0 start=3 done=-1
        "#]],
    );
}

#[test]
fn state_of_deleted_topics_is_removed_also_after_loading_and_failed_appends() {
    check(
        "init a; init b; drop-topic a; summary a; check-topics; wait 1; log; \
         drop-topic b; toggle-appends; reload; init c; wait 10; log; toggle-appends; wait 7000; log",
        expect![[r#"
            summary a: UNKNOWN_TOPIC_OR_PARTITION
            log: 0:Sa 1:Sb 2:Ta
            init c: COORDINATOR_NOT_AVAILABLE
            log: 0:Sa 1:Sb 2:Ta
            log: 3:Tb
        "#]],
    );
}

#[test]
fn the_largest_state_fits_in_a_batch() {
    let mut fixture = Fixture::new(Config { updates_per_snapshot: 0, ..Config::default() });
    let key = Key { group: Text::from("g".repeat(types::limits::GROUP_TEXT_BYTES_MAX)), ..key(1) };
    fixture
        .call(&key, Op::Initialize { state_epoch: 0, start_offset: Offset::ZERO, has_safe_defaults: false })
        .unwrap();
    let state = fixture.call(&key, Op::Summarize).unwrap().unwrap();
    let end = 2 * i64::try_from(STATE_BATCHES_MAX).unwrap();
    let batches = (0..end).step_by(2).map(|offset| batch(offset, offset, 2, 1)).collect();
    assert_eq!(fixture.call(&key, Op::Write(State { batches, ..state })), Ok(None));
    assert!(fixture.log[1].1[0].size_bytes() < fixture.config.message_bytes_max);
    let one_more = Op::Write(State { batches: vec![batch(end, end, 2, 1)], ..state });
    assert_eq!(fixture.call(&key, one_more).unwrap_err().code, ErrorCode::INVALID_REQUEST);
}

#[test]
fn keys_parse_as_they_are_written() {
    let key = Key { group: Text::from("a:b"), ..key(1) };
    assert_eq!(key.to_string(), "a:b:AQEBAQEBAQEBAQEBAQEBAQ:0");
    assert_eq!(Key::parse(&key.to_string()), Some(key));
    for invalid in ["", "g", "g:0", " :AQEBAQEBAQEBAQEBAQEBAQ:0", "g:topic:0", "g:AQEBAQEBAQEBAQEBAQEBAQ:x"] {
        assert_eq!(Key::parse(invalid), None, "{invalid}");
    }
}

#[test]
fn damaged_records_never_panic() {
    let mut rng = Rng::new(7);
    let state = State {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(1),
        start_offset: Offset(3),
        delivery_complete_count: 2,
        batches: vec![batch(3, 5, 2, 1), batch(7, i64::MAX - 1, 0, 2)],
        extension: Extension::default(),
    };
    let update = records::update(&key(1), 0, &state);
    let snapshot = Snapshot { epoch: 0, created_at: Timestamp(1), written_at: Timestamp(1), state };
    let records = [records::snapshot(&key(1), &snapshot), update];
    let mut coordinator = Coordinator::new(Config::default());
    let mut accepted = 0;
    for record in records.iter().cycle().take(5_000) {
        let mut value = record.value.as_ref().unwrap().to_vec();
        for _ in 0..3 {
            let at = usize::try_from(rng.below(value.len() as u64)).unwrap();
            value[at] = [0xff, 0x80, rng.next_u64().to_be_bytes()[0]][at % 3];
        }
        accepted += usize::from(coordinator.replay(None, &record.key, Some(&value.into())).is_ok());
        assert!(coordinator.states().all(|(_, state)| state.batches.iter().all(StateBatch::is_valid)));
    }
    assert!((1..5_000).contains(&accepted));
}

/// The start offset, and the delivery count and state of each offset.
type Model = (i64, BTreeMap<i64, (i16, i8)>);

fn random_write(rng: &mut Rng, model: &mut Model) -> State {
    let mut below = |bound| i16::try_from(rng.below(bound)).unwrap();
    let start = if below(4) == 0 { -1 } else { (model.0 + i64::from(below(6)) - 1).max(0) };
    model.0 = model.0.max(start);
    let mut batches = Vec::new();
    for _ in 0..below(5) {
        let first = (model.0 + i64::from(below(30)) - 5).max(0);
        let batch =
            batch(first, first + i64::from(below(8)), [0, 2, 3, 4][usize::try_from(below(4)).unwrap()], below(3));
        for offset in first..=batch.last_offset.0 {
            let rank = model.1.entry(offset).or_insert((-1, 0));
            *rank = (*rank).max((batch.delivery_count, batch.delivery_state));
        }
        batches.push(batch);
    }
    model.1 = model.1.split_off(&model.0);
    State {
        state_epoch: -1,
        leader_epoch: LeaderEpoch::NONE,
        start_offset: Offset(start),
        delivery_complete_count: 0,
        batches,
        extension: Extension::default(),
    }
}

fn per_offset(state: &State) -> Model {
    for pair in state.batches.windows(2) {
        let is_same =
            (pair[0].delivery_count, pair[0].delivery_state) == (pair[1].delivery_count, pair[1].delivery_state);
        assert!(pair[1].first_offset.minus(pair[0].last_offset) > i64::from(is_same), "not merged: {pair:?}");
    }
    let offsets = |batch: &StateBatch| {
        let rank = (batch.delivery_count, batch.delivery_state);
        (batch.first_offset.0..=batch.last_offset.0).map(move |offset| (offset, rank))
    };
    (state.start_offset.0, state.batches.iter().flat_map(offsets).collect())
}

#[test]
fn random_requests_match_a_model_and_survive_pruning() {
    for seed in 0..50 {
        let mut rng = Rng::new(seed);
        let mut fixture = Fixture::new(Config {
            updates_per_snapshot: u32::try_from(rng.below(8)).unwrap(),
            prune_interval_ms: 100 + rng.below(200),
            cold_snapshot_interval_ms: 100 + rng.below(400),
            message_bytes_max: 600,
            has_retention: false,
        });
        let mut models: BTreeMap<Key, Model> = BTreeMap::new();
        for epoch in 0..200 {
            let key = key(u8::try_from(rng.below(4)).unwrap());
            match (rng.below(20), models.get_mut(&key)) {
                (0, _) | (4.., None) => {
                    let start = i64::try_from(rng.below(5)).unwrap() - 1;
                    fixture
                        .call(
                            &key,
                            Op::Initialize {
                                state_epoch: epoch,
                                start_offset: Offset(start),
                                has_safe_defaults: false,
                            },
                        )
                        .unwrap();
                    models.insert(key, (start, BTreeMap::new()));
                }
                (1, _) => {
                    fixture.call(&key, Op::Delete(None)).unwrap();
                    models.remove(&key);
                }
                (2, _) => fixture.reload(),
                (3, model) => assert_eq!(
                    fixture.call(&key, Op::Read { leader_epoch: LeaderEpoch(epoch) }).is_ok(),
                    model.is_some()
                ),
                (4.., Some(model)) => {
                    assert_eq!(fixture.call(&key, Op::Write(random_write(&mut rng, model))), Ok(None))
                }
            }
            fixture.wait(rng.below(40));
            let live: BTreeMap<Key, Model> =
                fixture.coordinator.states().map(|(key, state)| (key.clone(), per_offset(state))).collect();
            assert_eq!(live, models, "seed {seed}");
            assert!(fixture.replayed().states().eq(fixture.coordinator.states()), "seed {seed}");
        }
        fixture.wait(3_000);
        assert!(fixture.log.iter().map(|(_, records)| records.len()).sum::<usize>() <= 8, "seed {seed}: not pruned");
    }
}

#[test]
fn a_rewind_applies_once_and_survives_a_replay() {
    let (mut coordinator, mut log, key) = (Coordinator::new(Config::default()), Vec::new(), key(0));
    let mut call = |op| {
        let request = Request { command: Command { key: key.clone(), op }, partition_exists: true };
        let (_, record) = coordinator.execute(Timestamp(1), request).unwrap();
        if let Some(record) = record {
            coordinator.replay(None, &record.key, record.value.as_ref()).unwrap();
            log.push(record);
        }
        coordinator.states().next().unwrap().1.clone()
    };
    let write = |leader: i32, start: i64, batches: Vec<StateBatch>, rewind_to: Option<i64>| {
        let leader_epoch = LeaderEpoch(leader);
        let lineage = Some(Lineage { leader_epoch, record_epoch: LeaderEpoch(0), epoch_start_offset: Offset::ZERO });
        let extension = Extension { has_safe_defaults: false, lineage, rewind_to: rewind_to.map(Offset) };
        let start_offset = Offset(start);
        Op::Write(State { state_epoch: 1, leader_epoch, start_offset, delivery_complete_count: 0, batches, extension })
    };
    call(Op::Initialize { state_epoch: 1, start_offset: Offset::ZERO, has_safe_defaults: true });
    call(write(0, 2, vec![batch(3, 9, 2, 1)], None));
    let state = call(write(1, 2, Vec::new(), Some(5)));
    assert_eq!((state.start_offset, state.batches), (Offset(2), vec![batch(3, 4, 2, 1)]));
    assert_eq!(call(write(2, 1, Vec::new(), Some(1))).end_offset(), Offset(1));
    call(write(2, 7, Vec::new(), None));
    let state = call(write(2, 1, Vec::new(), Some(1)));
    assert_eq!((state.start_offset, state.extension.has_safe_defaults), (Offset(7), true));
    let mut replayed = Coordinator::new(Config::default());
    log.iter().for_each(|record| replayed.replay(None, &record.key, record.value.as_ref()).unwrap());
    assert_eq!(replayed.states().next().unwrap().1, &state);
}
