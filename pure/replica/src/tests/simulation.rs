//! Seeded simulation of one partition's replicas with a minimal controller, delayed and lost messages, crashes and
//! power losses. Committed records must survive.

use crate::*;
use bytes::Bytes;
use log::{Config, DiskFile, DynDisk, Identity, Log, MemoryDisk, Recovery, SyncJob, Trust};
use record::{Builder, Template};
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, Now, Offset, PartitionEpoch, Rng, Timestamp, Uuid};

const LAG_MAX_MS: u64 = 1000;
const STEPS: u64 = 1200;
const HEALING_ROUNDS: u64 = 300;

/// What the controller has committed.
#[derive(Clone, Debug)]
struct State {
    leader: Option<NodeId>,
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    isr: Vec<NodeId>,
}

struct Node {
    id: NodeId,
    disk: MemoryDisk,
    replica: Option<Replica>,
    /// Incremented at each restart.
    run: BrokerEpoch,
    fenced: bool,
    /// The index in the controller's history at which this broker epoch was registered.
    registered: usize,
    /// It lost power and has not registered again yet.
    lost: bool,
    fetching: bool,
    sync: Option<SyncJob>,
    /// The checkpoints and the log end offset of the previous run.
    high_watermark: Offset,
    recovery_point: Offset,
    summary: Option<log::Summary>,
    start: Offset,
    end: Offset,
    /// The high watermark at the last check in this run.
    checked: Offset,
}

enum Message {
    Fetch { from: NodeId, run: BrokerEpoch, at: FetchPosition },
    Fetched { to: NodeId, run: BrokerEpoch, at: FetchPosition, response: FetchResponse },
    Alter { from: NodeId, run: BrokerEpoch, proposal: IsrProposal, silent: bool },
    Altered { to: NodeId, run: BrokerEpoch, proposal: IsrProposal, result: Result<IsrState, ErrorCode> },
}

enum FetchResponse {
    Records { bytes: Vec<u8>, high_watermark: Offset, start: Offset },
    Diverging(LeaderEpoch, Offset),
    OutOfRange(Offset, Offset),
    Refused,
}

#[derive(Default, Debug)]
struct Stats {
    committed: u64,
    acknowledged: u64,
    elections: u64,
    truncations: u64,
    isr_changes: u64,
    kills: u64,
    power_losses: u64,
}

struct World {
    rng: Rng,
    ms: u64,
    config: Arc<Config>,
    /// Every acknowledged record is synced, so a power loss is not an unclean shutdown.
    durable: bool,
    nodes: Vec<Node>,
    state: State,
    history: Vec<State>,
    net: Vec<Message>,
    /// The value and epoch of each committed offset.
    committed: BTreeMap<i64, (u64, LeaderEpoch)>,
    /// Appended with acks=all: waiter to the offsets and their values.
    waiting: BTreeMap<u64, Vec<(i64, u64)>>,
    next: u64,
    stats: Stats,
}

fn identity() -> Identity {
    Identity { folder: "t-0".into(), topic: Uuid([7; 16]) }
}

/// Offset, value and epoch of all records in a range.
fn records(log: &mut Log, from: Offset, to: Offset) -> Vec<(i64, u64, LeaderEpoch)> {
    let mut out = Vec::new();
    let mut at = from;
    while at < to {
        let range = log::Range { from: at, upper: to, max_bytes: u32::MAX, min_one_batch: true };
        let Some(piece) = log.read(&range).unwrap() else { break };
        let mut bytes = vec![0; piece.length as usize];
        piece.file.read_at(piece.position, &mut bytes).unwrap();
        for batch in record::Batches::new(&bytes) {
            let (header, batch) = batch.unwrap();
            assert!(record::crc_matches(batch));
            let mut all = record::records(batch, 1 << 20).unwrap();
            while let Some(record) = all.next_record().unwrap() {
                if record.offset >= at && record.offset < to {
                    let value = std::str::from_utf8(record.value.unwrap()).unwrap().parse().unwrap();
                    out.push((record.offset.0, value, header.leader_epoch));
                }
            }
            at = at.max(header.next_offset());
        }
    }
    out
}

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let durable = rng.next_u64().is_multiple_of(3);
        let config = Config {
            segment_bytes: 300 + u32::try_from(rng.next_u64() % 1000).unwrap(),
            index_interval_bytes: 100,
            file_delete_delay_ms: 10,
            flush_messages: Some(if durable { 1 } else { u64::MAX }),
            flush_ms: if rng.next_u64().is_multiple_of(2) { 300 } else { u64::MAX },
            min_insync_replicas: 1 + u32::try_from(rng.next_u64() % 2).unwrap(),
            ..Config::default()
        };
        let ids: Vec<NodeId> = (1..=3).map(NodeId).collect();
        let state = State {
            leader: Some(NodeId(1)),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            isr: ids.clone(),
        };
        let mut world = World {
            ms: 1000,
            config: Arc::new(config),
            durable,
            nodes: Vec::new(),
            history: vec![state.clone()],
            state,
            net: Vec::new(),
            committed: BTreeMap::new(),
            waiting: BTreeMap::new(),
            next: 1,
            stats: Stats::default(),
            rng,
        };
        for id in ids {
            let disk = MemoryDisk::new(world.rng.next_u64());
            let log = Log::create(DynDisk::new(&disk), identity(), world.config.clone(), world.now());
            world.nodes.push(Node {
                id,
                disk,
                replica: Some(Replica::open(log, id, Offset::ZERO)),
                run: BrokerEpoch(1),
                fenced: false,
                lost: false,
                registered: 0,
                fetching: false,
                sync: None,
                high_watermark: Offset::ZERO,
                recovery_point: Offset::ZERO,
                summary: None,
                start: Offset::ZERO,
                end: Offset::ZERO,
                checked: Offset::ZERO,
            });
        }
        world
    }

    fn now(&self) -> Now {
        Now { at: Instant(self.ms * 1000), wall: Timestamp(i64::try_from(self.ms).unwrap()) }
    }

    fn chance(&mut self, of: u64) -> bool {
        self.rng.one_in(of)
    }

    fn pick(&mut self, count: usize) -> usize {
        usize::try_from(self.rng.below(u64::try_from(count).unwrap())).unwrap()
    }

    fn step(&mut self) {
        let at = self.pick(self.nodes.len());
        match self.rng.next_u64() % 100 {
            0..15 => self.produce(at),
            15..36 => self.fetch(at),
            36..68 => self.deliver(),
            68..78 => self.deliver_metadata(at),
            78..82 => self.ms += self.rng.below(400),
            82..87 => self.propose(at),
            87..92 => self.sync(at),
            92 => self.tick(at),
            93 => self.disturb_controller(at),
            94 => self.stop(at),
            95 => self.fence_dead(),
            96..98 => self.start(at),
            _ => self.unfence(at),
        }
        self.check();
    }

    fn produce(&mut self, at: usize) {
        let (now, trim) = (self.now(), self.chance(40));
        let count = 1 + self.rng.next_u64() % 3;
        let acks = if self.chance(3) { Acks::Leader } else { Acks::All };
        let Some(replica) = &mut self.nodes[at].replica else { return };
        if trim && replica.is_leader() {
            let _ = replica.delete_records(Offset(replica.high_watermark().0 / 2));
        }
        let mut builder = Builder::new(Template::default());
        let values: Vec<u64> = (self.next..self.next + count).collect();
        for value in &values {
            builder.append(now.wall, None, Some(value.to_string().as_bytes()), &[]);
        }
        self.next += count;
        let Ok(appended) = replica.append(now, builder.finish(), Origin::Client, acks) else { return };
        if acks == Acks::All {
            let waiter = self.next;
            replica.wait_committed(appended.end_offset, waiter);
            self.waiting.insert(waiter, (appended.base_offset.0..).zip(values).collect());
        }
    }

    fn fetch(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let position = node.replica.as_ref().and_then(Replica::fetch_position);
        if let Some(position) = position.filter(|_| !node.fetching) {
            node.fetching = true;
            self.net.push(Message::Fetch { from: node.id, run: node.run, at: position });
        }
    }

    fn node(&mut self, id: NodeId) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id == id).unwrap()
    }

    fn deliver(&mut self) {
        if self.net.is_empty() {
            return;
        }
        let at = self.pick(self.net.len());
        let message = self.net.swap_remove(at);
        if self.chance(20) {
            return self.lose(message);
        }
        match message {
            Message::Fetch { from, run, at } => {
                let response = self.serve_fetch(from, run, &at);
                self.net.push(Message::Fetched { to: from, run, at, response });
            }
            Message::Fetched { to, run, at, response } => self.fetched(to, run, &at, response),
            Message::Alter { from, run, proposal, silent } => {
                if !silent && self.chance(5) {
                    // The leader times out while the request is still in flight.
                    let result = Err(ErrorCode::REQUEST_TIMED_OUT);
                    self.net.push(Message::Altered { to: from, run, proposal: proposal.clone(), result });
                    self.net.push(Message::Alter { from, run, proposal, silent: true });
                    return;
                }
                let result = self.alter(from, run, &proposal);
                if !silent {
                    self.net.push(Message::Altered { to: from, run, proposal, result });
                }
            }
            Message::Altered { to, run, proposal, result } => {
                let now = self.now().at;
                let node = self.node(to);
                if let Some(replica) = node.replica.as_mut().filter(|_| node.run == run) {
                    replica.proposal_done(now, &proposal, result);
                }
            }
        }
    }

    /// Drops a message, which its sender eventually notices.
    fn lose(&mut self, message: Message) {
        match message {
            Message::Fetch { from: to, run, at } | Message::Fetched { to, run, at, .. } => {
                self.fetched(to, run, &at, FetchResponse::Refused);
            }
            Message::Alter { from: to, run, proposal, silent: false } | Message::Altered { to, run, proposal, .. } => {
                let result = Err(ErrorCode::REQUEST_TIMED_OUT);
                self.net.push(Message::Altered { to, run, proposal, result });
            }
            Message::Alter { silent: true, .. } => {}
        }
    }

    fn serve_fetch(&mut self, from: NodeId, run: BrokerEpoch, at: &FetchPosition) -> FetchResponse {
        let now = self.now();
        let max_bytes = 100 + u32::try_from(self.rng.next_u64() % 500).unwrap();
        let Some(replica) = &mut self.node(at.leader).replica else { return FetchResponse::Refused };
        let read = Read {
            offset: at.offset,
            max_bytes,
            isolation: Isolation::LogEnd,
            current_leader_epoch: at.leader_epoch,
            last_fetched_epoch: at.last_fetched_epoch,
            fetcher: Some(Fetcher {
                id: from,
                broker_epoch: run,
                log_start_offset: at.log_start_offset,
                high_watermark: at.high_watermark,
                is_full: at.is_full,
                session: None,
                is_kafka: false,
            }),
            ..Read::default()
        };
        match replica.read(now, &read) {
            Ok(slice) => match slice.diverging {
                Some((epoch, end)) => FetchResponse::Diverging(epoch, end),
                None => {
                    let mut bytes = Vec::new();
                    for piece in &slice.pieces {
                        let from = bytes.len();
                        bytes.resize(from + piece.length as usize, 0);
                        piece.file.read_at(piece.position, &mut bytes[from..]).unwrap();
                    }
                    FetchResponse::Records {
                        bytes,
                        high_watermark: slice.high_watermark,
                        start: slice.log_start_offset,
                    }
                }
            },
            Err(failure) if failure.code == ErrorCode::OFFSET_OUT_OF_RANGE => {
                let log = replica.log().unwrap();
                FetchResponse::OutOfRange(log.start_offset(), log.end_offset())
            }
            Err(_) => FetchResponse::Refused,
        }
    }

    fn fetched(&mut self, to: NodeId, run: BrokerEpoch, at: &FetchPosition, response: FetchResponse) {
        let now = self.now();
        let node = self.node(to);
        let Some(replica) = node.replica.as_mut().filter(|_| node.run == run) else { return };
        node.fetching = false;
        let leader_epoch = at.leader_epoch;
        let before = replica.log().unwrap().end_offset();
        match response {
            FetchResponse::Records { bytes, high_watermark, start: log_start_offset } => {
                let records = &bytes[..];
                let offset = at.offset;
                let fetched = Fetched { leader_epoch, offset, records, high_watermark, log_start_offset };
                let _ = replica.append_fetched(now, &fetched, &[]);
            }
            FetchResponse::Diverging(epoch, end_offset) => {
                let _ = replica.diverged(now, &Divergence { leader_epoch, epoch, end_offset });
            }
            FetchResponse::OutOfRange(start_offset, end_offset) => {
                let _ = replica.out_of_range(now, &OutOfRange { leader_epoch, start_offset, end_offset });
            }
            FetchResponse::Refused => {}
        }
        assert_eq!(replica.offline_reason(), None);
        if replica.log().unwrap().end_offset() < before {
            // The broker rewrites its checkpoints.
            node.recovery_point = node.recovery_point.min(replica.log().unwrap().synced_offset());
            self.stats.truncations += 1;
        }
    }

    fn commit(&mut self, state: State) {
        self.stats.elections += u64::from(state.leader_epoch > self.state.leader_epoch);
        self.state = State { partition_epoch: PartitionEpoch(self.state.partition_epoch.0 + 1), ..state };
        self.history.push(self.state.clone());
    }

    fn alter(&mut self, from: NodeId, run: BrokerEpoch, proposal: &IsrProposal) -> Result<IsrState, ErrorCode> {
        if self.node(from).run != run {
            return Err(ErrorCode::STALE_BROKER_EPOCH);
        }
        if self.state.leader != Some(from) || self.state.leader_epoch != proposal.leader_epoch {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }
        if self.state.partition_epoch != proposal.partition_epoch {
            return Err(ErrorCode::INVALID_UPDATE_VERSION);
        }
        for (id, run) in &proposal.isr {
            let node = self.node(*id);
            if node.fenced || (node.run != *run && *run != BrokerEpoch::NONE) {
                return Err(ErrorCode::INELIGIBLE_REPLICA);
            }
        }
        let isr = proposal.isr.iter().map(|(id, _)| *id).collect();
        self.commit(State { isr, ..self.state.clone() });
        self.stats.isr_changes += 1;
        let State { leader_epoch, partition_epoch, isr, .. } = self.state.clone();
        Ok(IsrState { isr, leader_epoch, partition_epoch })
    }

    /// Delivers the controller's state to a broker, occasionally a stale one.
    fn deliver_metadata(&mut self, at: usize) {
        // A broker applies metadata only from its own registration on.
        let registered = self.nodes[at].registered;
        let old = registered + self.pick(self.history.len() - registered);
        let state = if self.chance(10) { self.history[old].clone() } else { self.state.clone() };
        let (now, replicas) = (self.now().at, self.nodes.iter().map(|node| node.id).collect());
        let node = &mut self.nodes[at];
        let Some(replica) = &mut node.replica else { return };
        let State { leader, leader_epoch, partition_epoch, isr } = state;
        if leader != Some(node.id) {
            replica.become_follower(Following {
                leader,
                leader_epoch,
                partition_epoch,
                unclean_epoch: LeaderEpoch::NONE,
            });
            return;
        }
        let is_newer = leader_epoch > replica.leader_epoch();
        replica.become_leader(now, &Leadership { leader_epoch, partition_epoch, replicas, isr }, &[]);
        // Only the newest leader is guaranteed to have everything committed so far.
        if is_newer && leader_epoch == self.state.leader_epoch {
            let log = replica.log.as_mut().unwrap();
            let (start, end) = (log.start_offset(), log.end_offset());
            let here: BTreeMap<i64, _> =
                records(log, start, end).into_iter().map(|(offset, value, epoch)| (offset, (value, epoch))).collect();
            for (offset, what) in self.committed.range(start.0..) {
                assert_eq!(here.get(offset), Some(what), "offset {offset} on its new leader {at}");
            }
        }
    }

    fn propose(&mut self, at: usize) {
        let now = self.now().at;
        let runs: BTreeMap<NodeId, BrokerEpoch> =
            self.nodes.iter().filter(|node| !node.fenced).map(|node| (node.id, node.run)).collect();
        let node = &mut self.nodes[at];
        let Some(replica) = &mut node.replica else { return };
        if let Some(proposal) = replica.isr_proposal(now, LAG_MAX_MS, |id| runs.get(&id).copied()) {
            self.net.push(Message::Alter { from: node.id, run: node.run, proposal, silent: false });
        }
    }

    fn sync(&mut self, at: usize) {
        let now = self.now();
        let node = &mut self.nodes[at];
        let Some(replica) = &mut node.replica else { return };
        match node.sync.take() {
            Some(job) => replica.sync_done(now, job.run()),
            None if replica.needs_sync(now.at) => node.sync = replica.start_sync(now.at, None),
            None => {}
        }
    }

    fn tick(&mut self, at: usize) {
        let now = self.now();
        let node = &mut self.nodes[at];
        let Some(replica) = &mut node.replica else { return };
        let mut jobs = Vec::new();
        replica.tick(now, &mut jobs, &mut { usize::MAX });
        let mut more = Vec::new();
        for job in jobs {
            replica.job_done(now, job.run(), &mut more);
        }
        let log = replica.log().unwrap();
        node.high_watermark = replica.high_watermark();
        node.recovery_point = log.synced_offset();
        node.summary = Some(log.summary());
        node.start = log.start_offset();
    }

    /// Elects another leader, fences a live broker, or unfences one.
    fn disturb_controller(&mut self, at: usize) {
        let id = self.nodes[at].id;
        let in_isr = self.state.isr.contains(&id);
        if self.nodes[at].fenced {
            self.unfence(at);
        } else if self.chance(2) && in_isr && self.state.leader.is_some() && self.state.leader != Some(id) {
            let leader_epoch = LeaderEpoch(self.state.leader_epoch.0 + 1);
            self.commit(State { leader: Some(id), leader_epoch, ..self.state.clone() });
        } else if !self.chance(3) {
            self.fence(at);
        }
    }

    fn fence(&mut self, at: usize) {
        let id = self.nodes[at].id;
        self.nodes[at].fenced = true;
        let mut state = self.state.clone();
        // The last ISR member with all records stays in the ISR, even if it is fenced.
        let others = self.nodes.iter().any(|node| node.id != id && !node.lost && state.isr.contains(&node.id));
        if others {
            state.isr.retain(|other| *other != id);
        }
        if state.leader == Some(id) {
            self.elect(&mut state);
        }
        self.commit(state);
    }

    fn elect(&mut self, state: &mut State) {
        let able = |id: &&NodeId| self.nodes.iter().any(|node| node.id == **id && !node.fenced);
        state.leader = state.isr.iter().find(able).copied();
        state.leader_epoch = LeaderEpoch(state.leader_epoch.0 + 1);
    }

    fn unfence(&mut self, at: usize) {
        if self.nodes[at].replica.is_none() {
            return;
        }
        self.nodes[at].fenced = false;
        if self.state.leader.is_none() {
            let mut state = self.state.clone();
            self.elect(&mut state);
            if state.leader.is_some() {
                self.commit(state);
            }
        }
    }

    fn fence_dead(&mut self) {
        for at in 0..self.nodes.len() {
            if self.nodes[at].replica.is_none() && !self.nodes[at].fenced {
                self.fence(at);
            }
        }
    }

    fn stop(&mut self, at: usize) {
        let power = self.chance(2);
        let id = self.nodes[at].id;
        let Some(replica) = self.nodes[at].replica.take() else { return };
        // A replica with all records must remain, or the next election would be unclean.
        let others = self.nodes.iter().any(|node| node.id != id && !node.lost && self.state.isr.contains(&node.id));
        let power = power && (self.durable || others || !self.state.isr.contains(&id));
        let node = &mut self.nodes[at];
        node.end = replica.log().unwrap().end_offset();
        node.sync = None;
        node.fetching = false;
        if !power {
            self.stats.kills += 1;
            return;
        }
        self.stats.power_losses += 1;
        node.disk.lose_power();
        node.lost = true;
        self.net.retain(|message| !matches!(message, Message::Alter { from, .. } if *from == id));
    }

    fn start(&mut self, at: usize) {
        if self.nodes[at].replica.is_some() {
            return;
        }
        let now = self.now();
        let lost = self.nodes[at].lost;
        if lost && !self.durable {
            // An unclean shutdown: it leaves the ISR before it may lead.
            self.fence(at);
        } else if lost && self.state.leader == Some(self.nodes[at].id) {
            // Followers may have the records that it lost, so it must not write others in the same epoch.
            let leader_epoch = LeaderEpoch(self.state.leader_epoch.0 + 1);
            self.commit(State { leader_epoch, ..self.state.clone() });
        } else if self.chance(2) {
            self.fence(at);
        }
        let registered = self.history.len() - 1;
        let node = &mut self.nodes[at];
        node.registered = registered;
        let recovery = Recovery {
            disk: DynDisk::new(&node.disk),
            identity: identity(),
            config: self.config.clone(),
            now,
            trust: if node.lost { Trust::PowerLost } else { Trust::Killed },
            recovery_point: node.recovery_point,
            start_offset: node.start,
            cleaned_to: Offset::ZERO,
        };
        let (log, _) = recovery
            .run(
                log::Evidence { summary: node.summary, ..log::Evidence::default() },
                &log::SegmentList::default(),
                None,
            )
            .unwrap();
        node.recovery_point = log.synced_offset();
        node.checked = log.start_offset();
        node.replica = Some(Replica::open(log, node.id, node.high_watermark));
        node.run = BrokerEpoch(node.run.0 + 1);
        node.lost = false;
    }

    fn check(&mut self) {
        let mut highest = Offset::ZERO;
        for at in 0..self.nodes.len() {
            let node = &mut self.nodes[at];
            let Some(replica) = &mut node.replica else { continue };
            assert_eq!(replica.offline_reason(), None);
            let high_watermark = replica.high_watermark();
            assert!(high_watermark >= node.checked, "the high watermark of node {} went back", node.id);
            highest = highest.max(high_watermark);
            let log = replica.log.as_mut().unwrap();
            assert!(log.start_offset() <= high_watermark && high_watermark <= log.end_offset());
            let from = node.checked.max(log.start_offset());
            node.checked = high_watermark;
            for (offset, value, epoch) in records(log, from, high_watermark) {
                let known = *self.committed.entry(offset).or_insert((value, epoch));
                assert_eq!(known, (value, epoch), "offset {offset} on node {}", node.id);
            }
            let mut fired = Vec::new();
            replica.take_fired(&mut fired);
            for event in fired {
                match event {
                    Fired::Committed { waiter } => {
                        for (offset, value) in self.waiting.remove(&waiter).unwrap() {
                            assert_eq!(self.committed.get(&offset).map(|(value, _)| *value), Some(value));
                            self.stats.acknowledged += 1;
                        }
                    }
                    Fired::Failed { waiter, .. } => drop(self.waiting.remove(&waiter)),
                    Fired::Changed { .. } => {}
                }
            }
        }
        self.stats.committed = u64::try_from(self.committed.len()).unwrap();
        for node in self.nodes.iter().filter(|node| self.state.isr.contains(&node.id) && !node.lost) {
            let end = node.replica.as_ref().map_or(node.end, |replica| replica.log().unwrap().end_offset());
            assert!(highest <= end, "{highest} is committed, but node {} in the ISR ends at {end}", node.id);
        }
    }

    /// Without faults, all replicas eventually join the ISR, and their logs are identical and committed.
    fn heal(&mut self) {
        for at in 0..self.nodes.len() {
            self.start(at);
        }
        for _ in 0..HEALING_ROUNDS {
            for at in 0..self.nodes.len() {
                if self.nodes[at].fenced {
                    self.unfence(at);
                }
                self.deliver_metadata(at);
                self.sync(at);
                self.propose(at);
                self.fetch(at);
                self.deliver();
                self.deliver();
                self.check();
            }
            self.ms += 50;
        }
        let leader = self.state.leader.expect("there is a leader");
        let replica = self.node(leader).replica.as_ref().unwrap();
        let (end, start) = (replica.log().unwrap().end_offset(), replica.log().unwrap().start_offset());
        assert_eq!(replica.high_watermark(), end);
        assert_eq!(self.state.isr.len(), self.nodes.len(), "{:?}", self.state);
        let mut logs = Vec::new();
        for node in &mut self.nodes {
            let log = node.replica.as_mut().unwrap().log.as_mut().unwrap();
            assert_eq!(log.end_offset(), end);
            let from = start.max(log.start_offset());
            logs.push(records(log, from, end).into_iter().filter(|record| record.0 >= start.0).collect::<Vec<_>>());
        }
        let shortest = logs.iter().map(Vec::len).min().unwrap();
        for log in &logs {
            assert_eq!(log[log.len() - shortest..], logs[0][logs[0].len() - shortest..]);
        }
    }
}

fn run(seed: u64) -> Stats {
    let mut world = World::new(seed);
    for _ in 0..STEPS {
        world.step();
    }
    world.heal();
    world.stats
}

#[test]
fn committed_records_survive_leader_changes() {
    let seeds = 0..400;
    let mut sum = Stats::default();
    for seed in seeds {
        let stats = std::panic::catch_unwind(|| run(seed)).unwrap_or_else(|_| {
            panic!("cargo test -p vltava-replica simulation, with seed {seed}");
        });
        sum.committed += stats.committed;
        sum.acknowledged += stats.acknowledged;
        sum.elections += stats.elections;
        sum.truncations += stats.truncations;
        sum.isr_changes += stats.isr_changes;
        sum.kills += stats.kills;
        sum.power_losses += stats.power_losses;
    }
    println!("{sum:?}");
    // A simulation in which nothing happens finds nothing.
    assert!(sum.acknowledged > 1000 && sum.truncations > 100 && sum.isr_changes > 400, "{sum:?}");
}

#[test]
#[ignore = "thousands of seeds, for when the replica has changed"]
fn many_seeds() {
    let failed: Vec<u64> = (1000..11_000)
        .filter(|seed| std::panic::catch_unwind(|| run(*seed)).inspect_err(|_| println!("seed {seed}")).is_err())
        .collect();
    assert!(failed.is_empty(), "{} seeds: {failed:?}", failed.len());
}

#[test]
fn corrupt_fetched_bytes_never_take_a_follower_offline() {
    let world = World::new(1);
    let log = Log::create(DynDisk::new(&world.nodes[0].disk), identity(), world.config.clone(), world.now());
    let mut replica = Replica::open(log, NodeId(2), Offset::ZERO);
    let leader_epoch = LeaderEpoch(1);
    let leader = Some(NodeId(1));
    replica.become_follower(Following {
        leader,
        leader_epoch,
        partition_epoch: PartitionEpoch(1),
        unclean_epoch: LeaderEpoch::NONE,
    });
    let mut builder = Builder::new(Template::default());
    builder.append(Timestamp(1), None, Some(b"1"), &[]);
    let good: Bytes = builder.finish();
    for at in 0..good.len() {
        let mut bad = good.to_vec();
        bad[at] ^= 0x41;
        let fetched = Fetched {
            leader_epoch,
            offset: replica.log().unwrap().end_offset(),
            records: &bad,
            high_watermark: Offset::ZERO,
            log_start_offset: Offset::ZERO,
        };
        let _ = replica.append_fetched(world.now(), &fetched, &[]);
        assert_eq!(replica.offline_reason(), None);
    }
}
