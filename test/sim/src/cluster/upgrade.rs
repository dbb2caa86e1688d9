//! Mixed versions: nodes are upgraded and rolled back under load and faults, while an operator keeps trying new features.
//!
//! An old node is this build with `vltava.version.max`. What the old release can read is stated here, independently of the
//! gate, and checked against responses and against the metadata on disk or in ZooKeeper.

use super::{Cluster, Directories, Faults, Power, TRANSACTIONS};
use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::actors::{NewTopic, options};
use crate::host::Host;
use crate::oracle::{Nature, Oracle, Promise};
use crate::scenario::{Kind, Scenario, Sim};
use client::{Admin, Options, Target};
use record::{Batches, records};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use types::{ErrorCode, Instant, Now, Rng, Text};
use wire::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::update_features_request::FeatureUpdateKey;
use wire::{AlterClientQuotasRequest, FindCoordinatorRequest, Request, Response, UpdateFeaturesRequest};

const NODES: usize = 3;
const NEW: i16 = 3;
/// The metadata record types that build 6bb0077 can apply.
const FIRST_RELEASE_RECORDS: [u8; 15] = [0, 1, 2, 3, 4, 5, 7, 8, 9, 12, 15, 17, 20, 21, 27];

/// What the operator may do, and what has succeeded.
#[derive(Debug, Default)]
struct Progress {
    tries_to_finalize: bool,
    finalized: bool,
    quota_set: bool,
    coordinator_found: bool,
    gated: bool,
}

#[test]
fn mixed_versions_can_roll_back_until_finalized() {
    // `UPGRADE_SEEDS=1000 cargo test -p vltava-sim --lib mixed_versions` runs more.
    let seeds = std::env::var("UPGRADE_SEEDS").map_or(3, |count| count.parse().expect("a number of seeds"));
    (0..seeds).for_each(run);
}

fn run(seed: u64) {
    let old = if seed.is_multiple_of(2) { 1 } else { 2 };
    let kind = if seed % 4 < 2 { Kind::Cluster } else { Kind::ZooKeeper };
    println!("seed {seed}: {kind:?} from level {old}");
    let mut cluster = cluster(seed, kind);
    let world = &mut cluster.world_with(false, &[("transaction.state.log.num.partitions".to_owned(), "1".to_owned())]);
    (0..NODES).for_each(|process| cluster.install(world, process, old));
    cluster.scenario.administrate(world);
    cluster.scenario.people(world);
    cluster.inspect(world);
    let progress = cluster.add_operator(world);
    cluster.run_for(world, 5_000);

    // A complete roll does not finalize by itself: one node goes back, and stays old while the others change at random.
    (0..NODES).for_each(|process| cluster.install(world, process, NEW));
    cluster.run_for(world, 3_000);
    cluster.install(world, 0, old);
    cluster.run_for(world, 12_000);
    progress.borrow_mut().tries_to_finalize = true;
    for process in [1, 2, 1] {
        let level = if cluster.scenario.rng.one_in(3) { old } else { NEW };
        cluster.install(world, process, level);
        cluster.faults_for(world, 12_000, None);
    }
    let mixed = progress.replace(Progress::default());
    assert!(!mixed.finalized, "finalized while a node was old");
    assert_eq!((mixed.gated, mixed.quota_set, mixed.coordinator_found), (old == 1, old > 1, old > 1));
    assert!(old > 1 || first_release_can_read(world), "rollback to the first release is impossible");

    progress.borrow_mut().tries_to_finalize = true;
    (0..NODES).for_each(|process| cluster.install(world, process, NEW));
    cluster.heal(world);
    cluster.prove(world);
    cluster.run_for(world, 10_000);
    let upgraded = progress.take();
    assert!(upgraded.finalized && upgraded.quota_set && upgraded.coordinator_found, "{upgraded:?}");
    assert!(!first_release_can_read(world), "the check of the stored metadata detects nothing");
    cluster.scenario.audit(world);
    cluster.wait_until_healthy(world);
    cluster.compare(world, &[]);
}

pub(super) fn cluster(seed: u64, kind: Kind) -> Cluster {
    let mut oracle = Oracle::new(Promise {
        leader_acks_last: false,
        high_watermark_lasts: false,
        log_start_lasts: false,
        producers_last: false,
    });
    let topic = NewTopic { name: Text::from_static("t0"), partitions: 3, replicas: 3, configs: Vec::new() };
    oracle.natures.insert(topic.name.clone(), Nature::default());
    let scenario = Scenario {
        kind,
        mix: kind.mix(&mut Rng::new(seed)),
        rng: Rng::new(seed),
        oracle: Rc::new(RefCell::new(oracle)),
        topics: vec![topic],
        fleeting: Vec::new(),
        hosts: (0..NODES).map(Sim::host).collect(),
    };
    let mut faults = Faults {
        kills: true,
        stops: true,
        power: Power::Stays,
        cuts: true,
        clocks: false,
        pauses: true,
        full: None,
        wipe: None,
    };
    let directories = Directories::draw(seed, NODES, &mut faults, true);
    Cluster::new(scenario, faults, directories)
}

impl Cluster {
    fn run_for(&self, world: &mut Sim, ms: u64) {
        self.boot_all(world);
        world.run(world.now().at.plus_ms(ms));
    }

    fn add_operator(&mut self, world: &mut Sim) -> Rc<RefCell<Progress>> {
        let options =
            Options { version_caps: BTreeMap::new(), ..options(&mut self.scenario.rng, &self.scenario.hosts) };
        let (host, progress) = (Host::new(Admin::new(options)), Rc::<RefCell<Progress>>::default());
        world.add_actor(Box::new(Operator { host, progress: progress.clone(), next_act: Instant(0), sent: 0 }));
        progress
    }
}

fn first_release_can_read(world: &Sim) -> bool {
    let files = world.processes.iter().flat_map(|process| &process.program.disks).flat_map(|disk| disk.files());
    let is_new = |znode: &String| znode.starts_with("/config/users/") || znode.contains(TRANSACTIONS);
    let mut readable = !world.zookeeper_tree().keys().any(is_new);
    for (path, bytes) in files.filter(|(path, _)| path.ends_with(".log")) {
        readable &= !path.starts_with(TRANSACTIONS);
        if !path.starts_with("__cluster_metadata-0/") {
            continue;
        }
        for (_, batch) in
            Batches::new(&bytes).map_while(Result::ok).filter(|(header, _)| !header.attributes.is_control())
        {
            let mut all = records(batch, 1 << 20).expect("a valid batch");
            while let Some(record) = all.next_record().expect("a valid record") {
                // The frame version comes first, then the type.
                readable &= record.value.is_some_and(|value| FIRST_RELEASE_RECORDS.contains(&value[1]));
            }
        }
    }
    readable
}

struct Operator {
    host: Host<Admin>,
    progress: Rc<RefCell<Progress>>,
    next_act: Instant,
    sent: u32,
}

impl Operator {
    fn next_request(&mut self) -> Request {
        self.sent += 1;
        match self.sent % 3 {
            0 if self.progress.borrow().tries_to_finalize => {
                let update =
                    FeatureUpdateKey { feature: "vltava.version".into(), max_version_level: NEW, ..Default::default() };
                UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() }.into()
            }
            1 => {
                FindCoordinatorRequest { key_type: 1, coordinator_keys: vec!["x".into()], ..Default::default() }.into()
            }
            _ => {
                let entity =
                    EntityData { entity_type: "user".into(), entity_name: Some("x".into()), ..Default::default() };
                let op = OpData { key: "producer_byte_rate".into(), value: f64::from(self.sent), ..Default::default() };
                let entry = EntryData { entity: vec![entity], ops: vec![op], ..Default::default() };
                AlterClientQuotasRequest { entries: vec![entry], ..Default::default() }.into()
            }
        }
    }

    fn record(&self, response: &Response) {
        let progress = &mut *self.progress.borrow_mut();
        let (code, succeeded) = match response {
            Response::UpdateFeatures(response) => (response.error_code, &mut progress.finalized),
            Response::AlterClientQuotas(response) => (response.entries[0].error_code, &mut progress.quota_set),
            Response::FindCoordinator(response) => {
                (response.coordinators[0].error_code, &mut progress.coordinator_found)
            }
            other => panic!("unexpected response: {other:?}"),
        };
        *succeeded |= code.is_ok();
        progress.gated |= code == ErrorCode::UNSUPPORTED_VERSION;
    }
}

impl Actor for Operator {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        self.host.input(now, input);
        while let Some((_, result)) = self.host.engine.poll() {
            result.iter().for_each(|response| self.record(response));
        }
        if now.at >= self.next_act {
            self.next_act = now.at.plus_ms(200);
            let request = self.next_request();
            self.host.engine.send(now.at, Target::Any, request, 1000);
        }
        self.host.output(out);
    }

    fn next_wake(&self) -> Option<Instant> {
        self.host.engine.next_wake().into_iter().chain([self.next_act]).min()
    }
}
