//! Scripted transactional producers. Each input line is an action, and each output line a response.
//!
//! Producer actions are `CLIENT init ID`, `add`, `verify`, `commit` and `abort`. The suffix `new` bumps the epoch with
//! each transaction (KIP-890), and `patient` lets the request wait. `connection=N` names its connection.
//! `marked` completes all markers, `wait MS` advances
//! time, `rewind MS` sets the wall clock back, and `restart` reloads the log. `full` and `free` make appends fail and succeed; `slow` and `quick` delay and
//! release commits. `version N` sets `transaction.version`, and `epoch CLIENT N` skips to a producer epoch.

use super::command::{AddPartitions, Command, End, Init, List, Reply};
use super::{Config, ConnectionId, Coordinator, Decision, MarkerRequest, NamedPartition, Next, Producer, State, Token};
use crate::machine::{Machine, Record};
use expect_test::{Expect, expect};
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write;
use types::{ErrorCode, Instant, LeaderEpoch, Now, PartitionIndex, ProducerEpoch, ProducerId, Text, Timestamp};

fn check(script: &str, expected: Expect) {
    expected.assert_eq(&run_script(&mut World::new(), script));
}

fn run_script(world: &mut World, script: &str) -> String {
    script.lines().map(str::trim).filter(|line| !line.is_empty()).for_each(|line| world.run(line));
    std::mem::take(&mut world.output)
}

struct Client {
    id: Text,
    producer: Producer,
}

/// The replies and continuations that wait for a commit.
type Held = (Vec<(Token, Reply)>, Vec<Next>);

struct World {
    machine: Coordinator,
    now: Now,
    /// How far the wall clock is behind.
    set_back_ms: i64,
    epoch: LeaderEpoch,
    log: Vec<Record>,
    /// How many more records fit, if the disk is almost full.
    room: Option<usize>,
    /// Decisions that are appended but not committed.
    slow: Option<VecDeque<Held>>,
    clients: BTreeMap<String, Client>,
    in_flight: BTreeMap<Token, (String, Command)>,
    markings: Vec<MarkerRequest>,
    next_token: Token,
    next_id: i64,
    output: String,
}

fn start(now: i64) -> Now {
    Now { at: Instant(u64::try_from(now).expect("later") * 1000), wall: Timestamp(now) }
}

fn places(words: &[&str]) -> std::collections::BTreeSet<NamedPartition> {
    let place = |word: &&str| {
        let (topic, index) = word.rsplit_once('-')?;
        Some((Text::from(topic), PartitionIndex(index.parse().ok()?)))
    };
    words.iter().filter_map(place).collect()
}

fn named(producer: Producer) -> String {
    format!("{}/{}", producer.id, producer.epoch)
}

impl World {
    fn new() -> World {
        let mut world = World {
            machine: Coordinator::new(Config::default()),
            now: start(1_000_000),
            set_back_ms: 0,
            epoch: LeaderEpoch(7),
            log: Vec::new(),
            room: None,
            slow: None,
            clients: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            markings: Vec::new(),
            next_token: 0,
            next_id: 1000,
            output: String::new(),
        };
        let decision = world.machine.loaded(world.now, world.epoch);
        world.carry_out(decision);
        world
    }

    fn advance_to(&mut self, ms: i64) {
        self.now = Now { wall: Timestamp(ms - self.set_back_ms), ..start(ms) };
    }

    fn print(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.output, "{line}").expect("a string takes all");
    }

    fn run(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words[..] {
            ["wait", ms] => {
                let end = self.now.wall.0 + self.set_back_ms + ms.parse::<i64>().expect("milliseconds");
                while let Some(at) = self.machine.next_wake().filter(|at| at.0 <= start(end).at.0) {
                    self.advance_to(i64::try_from(at.max(self.now.at).0.div_ceil(1000)).expect("soon"));
                    let decision = self.machine.tick(self.now);
                    self.carry_out(decision);
                }
                self.advance_to(end);
            }
            ["rewind", ms] => {
                let now = self.now.wall.0 + self.set_back_ms;
                self.set_back_ms += ms.parse::<i64>().expect("milliseconds");
                self.advance_to(now);
            }
            ["marked"] => {
                for marking in std::mem::take(&mut self.markings) {
                    let decision = self.machine.go_on(self.now, Next::Marked(marking.id, marking.producer));
                    self.carry_out(decision);
                }
            }
            ["restart"] => {
                for (replies, _) in self.slow.take().into_iter().flatten() {
                    let refuse =
                        |(token, reply)| (token, Coordinator::refused(reply, ErrorCode::NOT_LEADER_OR_FOLLOWER));
                    self.receive(replies.into_iter().map(refuse).collect());
                }
                let waiting = self.machine.unloaded();
                self.receive(waiting);
                self.epoch = LeaderEpoch(self.epoch.0 + 1);
                self.machine = Coordinator::new(Config::default());
                for Record { key, value } in &self.log {
                    self.machine.replay(None, key, value.as_ref()).expect("it was written here");
                }
                let decision = self.machine.loaded(self.now, self.epoch);
                self.carry_out(decision);
            }
            ["version", level] => {
                self.machine.configure(Config { version: level.parse().expect("a level"), ..Config::default() });
            }
            ["epoch", client, epoch] => {
                let client = self.clients.get_mut(client).expect("it is initialized");
                client.producer.epoch = ProducerEpoch(epoch.parse().expect("an epoch"));
                self.machine.transactions.get_mut(&client.id).expect("it is initialized").metadata.producer =
                    client.producer;
            }
            ["full"] => self.room = Some(0),
            ["full", "after", count] => self.room = count.parse().ok(),
            ["free"] => self.room = None,
            ["slow"] => self.slow = Some(VecDeque::new()),
            ["quick"] => {
                for (replies, next) in self.slow.take().into_iter().flatten() {
                    self.committed(replies, next);
                }
            }
            ["describe", id] => {
                let described = self.machine.describe(&Text::from(id));
                let line = described.map_or_else(
                    |error| error.to_string(),
                    |it| {
                        let places: Vec<String> =
                            it.partitions.iter().map(|place| format!(" {}-{}", place.0, place.1)).collect();
                        format!("{} {}{}", it.state.name(), named(it.producer), places.concat())
                    },
                );
                self.print(format_args!("  {id}: {line}"));
            }
            [client, verb, ref rest @ ..] => self.send(client, verb, rest),
            _ => panic!("unknown command {line}"),
        }
    }

    fn send(&mut self, client: &str, verb: &str, rest: &[&str]) {
        let option = |name: &str| rest.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        let has = |flag: &str| rest.contains(&flag);
        let command = if verb == "init" {
            let id = Text::from(rest[0]);
            let known = self.clients.get(client).map(|client| client.producer);
            Command::Init(Init {
                id,
                timeout_ms: option("timeout").map_or(60_000, |ms| ms.parse().expect("milliseconds")),
                expected: known.filter(|_| has("again")),
                fresh: None,
                client: Text::from(client),
            })
        } else {
            let Client { id, producer } = &self.clients[client];
            let (id, producer) = (id.clone(), *producer);
            let connection = ConnectionId(option("connection").map_or(0, |id| id.parse().expect("a number")));
            let add = || AddPartitions {
                id: id.clone(),
                producer,
                partitions: places(rest),
                bumps_epoch: has("new"),
                is_patient: has("patient"),
                connection: Some(connection),
            };
            match verb {
                "add" => Command::AddPartitions(add()),
                "verify" => Command::Verify(add()),
                "commit" | "abort" => Command::End(End {
                    id,
                    producer,
                    commit: verb == "commit",
                    bumps_epoch: has("new"),
                    fresh: None,
                    connection,
                    follows_refusal: false,
                }),
                _ => panic!("unknown verb {verb}"),
            }
        };
        self.decide(client.to_owned(), command);
    }

    fn decide(&mut self, client: String, command: Command) {
        self.next_token += 1;
        self.in_flight.insert(self.next_token, (client, command.clone()));
        let decision = self.machine.decide(self.now, self.next_token, command);
        self.carry_out(decision);
    }

    fn carry_out(&mut self, mut decision: Decision) {
        let count = decision.records.len().min(self.room.unwrap_or(usize::MAX));
        self.room = self.room.map(|room| room - count);
        for record in decision.records.drain(..count) {
            self.machine.replay(None, &record.key, record.value.as_ref()).expect("it was just made");
            self.log.push(record);
        }
        if !decision.records.is_empty() {
            decision = self.machine.failed(self.now, decision, ErrorCode::NOT_ENOUGH_REPLICAS);
        }
        for note in decision.notes {
            self.print(format_args!("  note of {}: {}", note.of, note.what));
        }
        for marking in decision.wishes {
            let places: Vec<String> =
                marking.partitions.iter().map(|place| format!(" {}-{}", place.0, place.1)).collect();
            let how = if marking.commit { "commit" } else { "abort" };
            let (producer, epoch) = (named(marking.producer), marking.coordinator_epoch);
            self.print(format_args!("  markers of {producer}, coordinator {epoch}: {how}{}", places.concat()));
            self.markings.push(marking);
        }
        self.receive(decision.now_replies);
        match &mut self.slow {
            Some(slow) => slow.push_back((decision.replies, decision.next)),
            None => self.committed(decision.replies, decision.next),
        }
    }

    fn committed(&mut self, replies: Vec<(Token, Reply)>, next: Vec<Next>) {
        self.receive(replies);
        for next in next {
            let decision = self.machine.go_on(self.now, next);
            self.carry_out(decision);
        }
    }

    fn receive(&mut self, replies: Vec<(Token, Reply)>) {
        for (token, reply) in replies {
            let (client, command) = self.in_flight.remove(&token).expect("each request gets one response");
            let result = |error: ErrorCode| if error.is_ok() { "done".to_owned() } else { error.to_string() };
            let line = match reply {
                Reply::WantsProducerId => {
                    let fresh = ProducerId(self.next_id);
                    self.next_id += 1;
                    self.decide(client, command.with_producer_id(fresh));
                    continue;
                }
                Reply::Init(Ok(producer)) | Reply::End(Ok(producer)) => {
                    let id = match &command {
                        Command::Init(init) => init.id.clone(),
                        _ => self.clients[&client].id.clone(),
                    };
                    if !matches!(&command, Command::End(end) if !end.bumps_epoch) {
                        self.clients.insert(client.clone(), Client { id, producer });
                    }
                    named(producer)
                }
                Reply::Init(Err(error)) | Reply::End(Err(error)) | Reply::Verify(Err(error)) => result(error),
                Reply::AddPartitions(error) => result(error),
                Reply::ReplacedConnection => "replaced connection".to_owned(),
                Reply::Verify(Ok(parts)) => {
                    let part = |((topic, index), code): (NamedPartition, ErrorCode)| {
                        format!("{topic}-{index} {}", result(code))
                    };
                    parts.into_iter().map(part).collect::<Vec<_>>().join(", ")
                }
                other => format!("{other:?}"),
            };
            self.print(format_args!("{client}: {line}"));
        }
    }
}

#[test]
fn an_older_client_keeps_its_epoch_and_a_newer_one_takes_the_next() {
    check(
        "a init x
         a add t-0 t-1
         a commit
         marked
         describe x
         a commit
         a abort
         b init y
         b add t-0 new
         b commit new
         marked
         b add t-1 new
         b abort new
         marked
         describe y",
        expect![[r#"
            a: 1000/0
            a: done
            a: 1000/0
              markers of 1000/0, coordinator 7: commit t-0 t-1
              x: CompleteCommit 1000/0
            a: 1000/0
            a: INVALID_TXN_STATE
            b: 1001/0
            b: done
            b: 1001/1
              markers of 1001/1, coordinator 7: commit t-0
            b: done
            b: 1001/2
              markers of 1001/2, coordinator 7: abort t-1
              y: CompleteAbort 1001/2
        "#]],
    );
}

#[test]
fn a_new_producer_aborts_the_open_transaction_and_fences_the_old_one() {
    check(
        "a init x
         a add t-0
         b init x
         marked
         a add t-0
         a commit
         b add t-1
         b commit
         marked
         a init x again",
        expect![[r#"
            a: 1000/0
            a: done
              markers of 1000/1, coordinator 7: abort t-0
            b: 1000/2
            a: PRODUCER_FENCED
            a: PRODUCER_FENCED
            b: done
            b: 1000/2
              markers of 1000/2, coordinator 7: commit t-1
            a: PRODUCER_FENCED
        "#]],
    );
}

#[test]
fn requests_wait_while_markers_are_written() {
    check(
        "a init x
         a add t-0
         a commit
         a add t-1
         a add t-1 patient
         c init x
         marked
         a commit",
        expect![[r#"
            a: 1000/0
            a: done
            a: 1000/0
              markers of 1000/0, coordinator 7: commit t-0
            a: CONCURRENT_TRANSACTIONS
            a: done
              markers of 1000/1, coordinator 7: abort t-1
        "#]],
    );
}

#[test]
fn a_late_commit_that_waits_behind_the_next_transaction_is_refused() {
    check(
        "a init x
         a add t-0 connection=1
         a commit connection=2
         a add t-1 patient connection=2
         a commit connection=1
         marked
         describe x",
        expect![[r#"
            a: 1000/0
            a: done
            a: 1000/0
              markers of 1000/0, coordinator 7: commit t-0
            a: done
            a: replaced connection
              x: Ongoing 1000/0 t-1
        "#]],
    );
}

#[test]
fn a_request_that_waits_too_long_gets_concurrent_transactions() {
    check(
        "a init x
         a add t-0
         a commit
         b init x
         wait 6000
         marked
         b init x",
        expect![[r#"
            a: 1000/0
            a: done
            a: 1000/0
              markers of 1000/0, coordinator 7: commit t-0
            b: CONCURRENT_TRANSACTIONS
            b: 1000/1
        "#]],
    );
}

#[test]
fn a_timeout_fences_the_producer_before_transaction_version_2() {
    check(
        "version 1
         a init x timeout=5000
         a add t-0
         wait 4000
         a add t-1
         wait 20000
         a commit
         marked
         a commit
         a init x again
         a init x",
        expect![[r#"
            a: 1000/0
            a: done
            a: done
              note of x: aborting the transaction of a (producer id 1000): transaction.timeout.ms=5000 exceeded
              markers of 1000/1, coordinator 7: abort t-0 t-1
            a: PRODUCER_FENCED
            a: PRODUCER_FENCED
            a: PRODUCER_FENCED
            a: 1000/2
        "#]],
    );
}

#[test]
fn a_transaction_times_out_after_the_clock_was_set_back() {
    check(
        "a init x timeout=6000
         a add t-0 new
         rewind 900000
         wait 20000",
        expect![[r#"
            a: 1000/0
            a: done
              note of x: aborting the transaction of a (producer id 1000): transaction.timeout.ms=6000 exceeded
              markers of 1000/1, coordinator 7: abort t-0
        "#]],
    );
}

/// Runs `script` after a transaction of producer `a` in this epoch has timed out and been aborted.
fn check_after_timeout(epoch: i16, script: &str, expected: Expect) {
    let mut world = World::new();
    let skip = if epoch > 0 { format!("epoch a {epoch}") } else { String::new() };
    let setup = format!("a init x timeout=5000\n{skip}\na add t-0 new\nwait 20000\nmarked");
    let note = "  note of x: aborting the transaction of a (producer id 1000): transaction.timeout.ms=5000 exceeded";
    let markers = format!("  markers of 1000/{}, coordinator 7: abort t-0", epoch + 1);
    assert_eq!(run_script(&mut world, &setup), format!("a: 1000/0\na: done\n{note}\n{markers}\n"));
    expected.assert_eq(&run_script(&mut world, script));
}

#[test]
fn after_a_timeout_the_producer_can_abort_but_not_commit() {
    check_after_timeout(
        0,
        "restart
         a add t-0 new
         a commit new
         a abort new
         a add t-0 new",
        expect![[r#"
            a: PRODUCER_FENCED
            a: INVALID_TXN_STATE
            a: 1000/1
            a: done
        "#]],
    );
}

#[test]
fn after_a_timeout_an_older_producer_gets_the_next_epoch_unless_it_was_replaced() {
    check(
        "a init x timeout=5000
         a add t-0
         wait 20000
         marked
         a commit
         a init x again timeout=5000
         a add t-0
         wait 20000
         marked
         b init x
         a abort new
         a init x again",
        expect![[r#"
            a: 1000/0
            a: done
              note of x: aborting the transaction of a (producer id 1000): transaction.timeout.ms=5000 exceeded
              markers of 1000/1, coordinator 7: abort t-0
            a: PRODUCER_FENCED
            a: 1000/1
            a: done
              note of x: aborting the transaction of a (producer id 1000): transaction.timeout.ms=5000 exceeded
              markers of 1000/2, coordinator 7: abort t-0
            b: 1000/3
            a: PRODUCER_FENCED
            a: PRODUCER_FENCED
        "#]],
    );
}

#[test]
fn a_timeout_in_the_last_epoch_leads_to_a_new_producer_id() {
    check_after_timeout(
        32766,
        "slow
         a abort new
         restart
         a abort new
         a add t-0 new",
        expect![[r#"
            a: NOT_COORDINATOR
            a: 1001/0
            a: done
        "#]],
    );
}

#[test]
fn a_retried_end_txn_gets_the_same_response() {
    check(
        "a init x
         a add t-0 new
         slow
         a commit new
         restart
         marked
         a commit new
         a abort new",
        expect![[r#"
            a: 1000/0
            a: done
            a: NOT_COORDINATOR
              markers of 1000/1, coordinator 8: commit t-0
            a: 1000/1
            a: 1000/2
        "#]],
    );
}

#[test]
fn a_deposed_coordinator_does_not_reply_from_stale_state() {
    // Its stale state says that the last transaction committed, but a newer coordinator may know of a later one.
    check(
        "a init x
         a add t-0
         a commit
         marked
         full
         a commit
         a abort
         a add t-0
         b init x again
         free
         a commit",
        expect![[r#"
            a: 1000/0
            a: done
            a: 1000/0
              markers of 1000/0, coordinator 7: commit t-0
            a: COORDINATOR_NOT_AVAILABLE
            a: COORDINATOR_NOT_AVAILABLE
            a: COORDINATOR_NOT_AVAILABLE
            b: COORDINATOR_NOT_AVAILABLE
            a: 1000/0
        "#]],
    );
}

#[test]
fn the_next_coordinator_completes_a_prepared_transaction() {
    check(
        "a init x
         a add t-0
         a commit
         restart
         marked
         describe x",
        expect![[r#"
            a: 1000/0
            a: done
            a: 1000/0
              markers of 1000/0, coordinator 7: commit t-0
              markers of 1000/0, coordinator 8: commit t-0
              x: CompleteCommit 1000/0
        "#]],
    );
}

#[test]
fn a_failed_append_changes_no_state() {
    check(
        "full
         a init x
         free
         a init x
         a add t-0
         full
         a commit
         describe x
         free
         a commit
         full
         marked
         describe x
         free
         wait 200
         describe x",
        expect![[r#"
            a: COORDINATOR_NOT_AVAILABLE
            a: 1001/0
            a: done
            a: COORDINATOR_NOT_AVAILABLE
              x: Ongoing 1001/0 t-0
            a: 1001/0
              markers of 1001/0, coordinator 7: commit t-0
              x: PrepareCommit 1001/0 t-0
              x: CompleteCommit 1001/0
        "#]],
    );
}

#[test]
fn a_partly_appended_decision_requests_the_markers_of_what_was_appended() {
    check(
        "a init x timeout=5000
         b init y timeout=5000
         a add t-0
         b add t-1
         full after 1
         wait 20000
         describe x
         describe y",
        expect![[r#"
            a: 1000/0
            b: 1001/0
            a: done
            b: done
              markers of 1000/1, coordinator 7: abort t-0
              x: PrepareAbort 1000/1 t-0
              y: Ongoing 1001/0 t-1
        "#]],
    );
}

#[test]
fn verification_rejects_a_partition_outside_the_transaction() {
    check(
        "a init x
         a verify t-0
         a add t-0
         a verify t-0 t-1
         a abort
         marked
         a verify t-0",
        expect![[r#"
            a: 1000/0
            a: t-0 TRANSACTION_ABORTABLE
            a: done
            a: t-0 done, t-1 TRANSACTION_ABORTABLE
            a: 1000/0
              markers of 1000/0, coordinator 7: abort t-0
            a: t-0 TRANSACTION_ABORTABLE
        "#]],
    );
}

#[test]
fn a_partition_of_the_open_transaction_is_verified_while_another_is_being_added() {
    check(
        "a init x
         a add t-0
         slow
         a add t-1
         a verify t-0
         quick
         slow
         a abort
         a verify t-0",
        expect![[r#"
            a: 1000/0
            a: done
            a: done
            a: t-0 done
            a: CONCURRENT_TRANSACTIONS
        "#]],
    );
}

#[test]
fn an_exhausted_epoch_leads_to_a_new_producer_id() {
    let mut world = World::new();
    world.run("a init x");
    let id = Text::from("x");
    let metadata = &mut world.machine.transactions.get_mut(&id).expect("it has started").metadata;
    metadata.producer.epoch = ProducerEpoch(i16::MAX - 3);
    world.clients.get_mut("a").expect("it has started").producer.epoch = ProducerEpoch(i16::MAX - 3);
    let script = "a add t-0 new
         a commit new
         marked
         a add t-0 new
         a commit new
         marked
         describe x
         a add t-0 new
         a commit new
         marked
         describe x
         a init x again
         a init x";
    script.lines().for_each(|line| world.run(line.trim()));
    expect![[r#"
        a: 1000/0
        a: done
        a: 1000/32765
          markers of 1000/32765, coordinator 7: commit t-0
        a: done
        a: 1000/32766
          markers of 1000/32766, coordinator 7: commit t-0
          x: CompleteCommit 1000/32766
        a: done
        a: 1001/0
          markers of 1000/32767, coordinator 7: commit t-0
          x: CompleteCommit 1001/0
        a: 1001/1
        a: 1001/2
    "#]]
    .assert_eq(&world.output);
}

#[test]
fn an_idle_transactional_id_expires() {
    check(
        "a init x
         b init y
         wait 300000000
         b add t-0
         b commit
         marked
         wait 310000000
         describe x
         describe y
         restart
         describe x",
        expect![[r#"
            a: 1000/0
            b: 1001/0
            b: done
            b: 1001/0
              markers of 1001/0, coordinator 7: commit t-0
              x: TRANSACTIONAL_ID_NOT_FOUND
              y: CompleteCommit 1001/0
              x: TRANSACTIONAL_ID_NOT_FOUND
        "#]],
    );
}

#[test]
fn transactions_are_listed_by_state_producer_and_duration() {
    let mut world = World::new();
    for line in ["a init x", "b init y", "b add t-0", "wait 2000"] {
        world.run(line);
    }
    let ids = |list: List| -> Vec<String> {
        world.machine.list(world.now, &list).into_iter().map(|listed| listed.id.to_string()).collect()
    };
    assert_eq!(ids(List::default()), ["x", "y"]);
    assert_eq!(ids(List { states: vec![State::Ongoing], ..List::default() }), ["y"]);
    assert_eq!(ids(List { producers: vec![ProducerId(1000)], ..List::default() }), ["x"]);
    assert_eq!(ids(List { longer_than_ms: Some(1000), ..List::default() }), ["x", "y"]);
    let open = vec![State::Ongoing];
    assert_eq!(ids(List { longer_than_ms: Some(1000), states: open.clone(), ..List::default() }), ["y"]);
    assert_eq!(ids(List { longer_than_ms: Some(3000), states: open, ..List::default() }), [""; 0]);
}
