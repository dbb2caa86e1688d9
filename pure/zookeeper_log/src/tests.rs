//! Tests of the state machine against an in-memory map of znodes.

use crate::interface::{Config, Input, Output};
use crate::mirror_queue::MirrorChange;
use crate::operation::{Change, Failure, Node, Operation, Response};
use crate::state::ZooKeeperLog;
use crate::znodes::{NODE_BYTES_MAX, REQUIRED_ZNODES};
use bytes::Bytes;
use quorum::Endpoint;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::{NodeId, Now, Text, Uuid};

/// Serves all requests from these znodes, in order, until none is left.
fn settle(log: &mut ZooKeeperLog, nodes: &mut BTreeMap<String, Node>) {
    let mut in_flight = VecDeque::new();
    loop {
        let outputs = log.take_outputs().into_iter();
        in_flight.extend(outputs.filter_map(|output| match output {
            Output::Ask { token, operation } => Some((token, operation)),
            _ => None,
        }));
        let Some((token, operation)) = in_flight.pop_front() else { return };
        let response = match operation {
            Operation::Read { path } | Operation::Watch { path } => Response::Node(nodes.get(&path).cloned()),
            Operation::List { path } => {
                let prefix = format!("{path}/");
                let below = nodes.keys().filter_map(|known| known.strip_prefix(&prefix));
                Response::Names(below.filter(|name| !name.contains('/')).map(str::to_owned).collect())
            }
            Operation::Write(changes) => {
                let mut after = nodes.clone();
                let node = |data: Bytes| Node { data, version: 0 };
                let fits = |change: Change| match change {
                    Change::Check { .. } => true,
                    Change::Create { path, data, .. } => after.insert(path, node(data)).is_none(),
                    Change::Set { path, data, .. } => after.insert(path, node(data)).is_some(),
                    Change::Delete { path } => after.remove(&path).is_some(),
                };
                let refused = changes.into_iter().map(fits).position(|fits| !fits);
                if let Some(at) = refused {
                    log.handle(Now::default(), Input::Done { token, result: Err(Failure::Refused { at }) });
                    continue;
                }
                *nodes = after;
                Response::Written
            }
        };
        log.handle(Now::default(), Input::Done { token, result: Ok(response) });
    }
}

fn start() -> (ZooKeeperLog, BTreeMap<String, Node>) {
    let node = |data: &str| Node { data: Bytes::copy_from_slice(data.as_bytes()), version: 0 };
    let nodes: BTreeMap<String, Node> =
        REQUIRED_ZNODES.iter().map(|(path, data)| ((*path).to_owned(), node(data))).collect();
    let config = Config {
        node: NodeId(1),
        directory: Uuid::ZERO,
        endpoint: Endpoint { host: Text::from_static("localhost"), port: 1 },
        registration: Bytes::from_static(b"{}"),
        run: Uuid::ZERO,
        node_bytes: NODE_BYTES_MAX,
    };
    let mut log = ZooKeeperLog::new(config, Now::default());
    log.handle(Now::default(), Input::Session(1));
    (log, nodes)
}

/// A broker that was down since before a backup must not overwrite the mirror with the restored metadata.
#[test]
fn a_reported_gap_prevents_an_election_even_after_the_reporter_stops() {
    let (mut log, mut nodes) = start();
    let report = "/vltava/log/00000000000000000007-broker-2";
    nodes.insert(report.to_owned(), Node { data: Bytes::new(), version: 0 });
    settle(&mut log, &mut nodes);
    nodes.remove(report);
    let at = log.next_wake().expect("it checks again");
    log.handle(Now { at, ..Now::default() }, Input::Wake);
    settle(&mut log, &mut nodes);
    assert!(log.data_loss().is_some() && log.writer.is_none() && !nodes.contains_key("/controller"));
}

#[test]
fn an_unfit_node_runs_for_election_only_after_a_delay() {
    let (mut log, mut nodes) = start();
    log.set_unfit(true);
    settle(&mut log, &mut nodes);
    // A node's first attempt only finds out that `MARK` exists. Each attempt is delayed.
    for _ in 0..2 {
        assert!(!nodes.contains_key("/controller"));
        let at = log.next_wake().expect("it runs later");
        log.handle(Now { at, ..Now::default() }, Input::Wake);
        settle(&mut log, &mut nodes);
    }
    assert!(nodes.contains_key("/controller"));
}

/// Far more znodes than are read or written at once.
#[test]
fn a_large_topic_is_mirrored_and_deleted_completely() {
    let (mut log, mut nodes) = start();
    settle(&mut log, &mut nodes);
    let before = nodes.len();
    let put = |path: String| MirrorChange::Put { path, data: Bytes::from_static(b"x") };
    let mut updates = vec![put("/brokers/topics/t".to_owned()), put("/brokers/topics/t/partitions".to_owned())];
    for index in 0..300 {
        let path = format!("/brokers/topics/t/partitions/{index}");
        updates.extend([put(path.clone()), put(format!("{path}/state"))]);
    }
    log.show(updates);
    settle(&mut log, &mut nodes);
    assert_eq!((nodes.len(), log.is_settled()), (before + 602, true));
    log.show(vec![MirrorChange::Keep { folder: "/brokers/topics".to_owned(), names: BTreeSet::new() }]);
    settle(&mut log, &mut nodes);
    assert_eq!((nodes.len(), log.is_settled()), (before, true));
}
