//! The drills for migrating a running Kafka cluster node by node, and for rolling it back in the same way.

mod clients;
mod emptied;
mod layout;
mod procedure;
mod progress;
mod roles;
mod security;
mod snapshots;
mod unfinished;

pub use clients::PREFIX;
pub use unfinished::start_beside_kafka;

use super::cluster::Deployment;
use super::damage::batches::{Batch, Field};
use super::load::{PARTITIONS, TOPICS};
use super::{Drill, Outcome, ensure};
use crate::chaos::{now, replicas};
use crate::foreign;
use crate::mixed::{Implementation, Release};
use clients::{Clients, EVENTS, ORDERS};
use layout::{BROKERS, Layout, Variant};
use roles::Roles;
use std::ops::Range;

const PAGE: &str = "from-kafka.md";
const ROLL: [(&str, &str); 2] = [(PAGE, "Check the cluster"), (PAGE, "Migrate or roll back a node")];
const ALL_GROUP_TYPES: &[&str] = &["classic", "consumer", "share", "streams"];
const NEW_BROKER: u16 = 4;

pub const DRILLS: &[Drill] = &[
    Drill {
        name: "live-3.9",
        covers: &ROLL,
        is_quick: false,
        run: |cluster| {
            let variants = &[Variant::DedicatedControllers, Variant::SnapshotTransfer];
            migrate(cluster, &Layout { version: "3.9", group_types: &["classic"], variants })
        },
    },
    Drill {
        name: "live-4.0",
        covers: &ROLL,
        is_quick: false,
        run: |cluster| {
            let variants = &[Variant::Secured, Variant::SeveralLogDirs];
            migrate(cluster, &Layout { version: "4.0", group_types: &["classic", "consumer"], variants })
        },
    },
    Drill {
        name: "live-4.3",
        covers: &ROLL,
        is_quick: true,
        run: |cluster| migrate(cluster, &Layout { version: "4.3", group_types: ALL_GROUP_TYPES, variants: &[] }),
    },
    Drill {
        name: "live-4.4",
        covers: &[ROLL[0], ROLL[1], (PAGE, "Add an empty Vltava broker")],
        is_quick: false,
        run: |cluster| {
            let variants = &[Variant::DynamicQuorum, Variant::SnapshotTransfer, Variant::NewBroker];
            migrate(cluster, &Layout { version: "4.4", group_types: ALL_GROUP_TYPES, variants })
        },
    },
];

fn migrate(cluster: &mut Deployment, layout: &Layout) -> Outcome {
    // That script stops every Kafka on the machine. The drill sends the same signal to its own processes.
    cluster.documented("kafka-server-stop")?;
    foreign::install()?;
    layout.install(cluster, &Release::install(layout.version)?)?;
    for id in layout.roll_order() {
        procedure::define(cluster, id, Implementation::Kafka)?;
    }
    cluster.start_all()?;
    cluster.populate()?;
    // The Java clients provide the load during the rolls.
    cluster.stop_load();
    emptied::create(cluster)?;
    let clients = Clients::start(cluster, layout)?;
    let mut migration = Migration { cluster, layout, clients, roles: Roles::default(), round: 0 };
    migration.clients.start_round(migration.cluster, 0)?;
    migration.clients.wait_progress(migration.cluster)?;
    migration.cluster.accept_changes(&[PREFIX, "app", "operator"])?;
    procedure::check_cluster(migration.cluster)?;

    if migration.cluster.site.options.baseline {
        migration.roll("Kafka restart", Implementation::Kafka)?;
    }
    if layout.has(Variant::NewBroker) {
        migration.add_and_remove_broker()?;
    }
    migration.roll("migration", Implementation::Vltava)?;
    migration.check_repair()?;
    migration.verify()?;
    migration.roll("rollback", Implementation::Kafka)?;
    // Every node has just restarted. A restart of all at once would test only Kafka.
    migration.cluster.ends_with_full_restart = false;
    migration.finish()
}

struct Migration<'drill> {
    cluster: &'drill mut Deployment,
    layout: &'drill Layout,
    clients: Clients,
    roles: Roles,
    round: u32,
}

impl Migration<'_> {
    /// Restarts each node as `target`, and reports each client's longest pause.
    fn roll(&mut self, name: &str, target: Implementation) -> Outcome {
        let mut windows = Vec::new();
        for id in self.layout.roll_order() {
            self.cluster.site.note(&format!("{name}: node {id}"));
            windows.push(self.replace(id, target)?);
            // Among dedicated controllers, the last one changes the implementation of the active controller.
            if self.is_mixed() && (Layout::is_broker(id) || self.layout.controllers().last() == Some(&id)) {
                self.exercise()?;
            }
        }
        let progress = self.clients.progress()?;
        let pause = |client| format!("{client} {:.1}", progress.longest_pause(client, &windows).as_secs_f64());
        let pauses: Vec<_> = self.clients.names().into_iter().map(pause).collect();
        self.cluster.report(format!("longest pauses of the {name} in seconds: {}", pauses.join(", ")));
        Ok(())
    }

    fn is_mixed(&self) -> bool {
        let runs = |implementation| self.cluster.nodes.values().any(|node| node.runs() == implementation);
        runs(Implementation::Kafka) && runs(Implementation::Vltava)
    }

    /// Returns the time from the node's shutdown until it leads its partitions again and all clients have noticed.
    fn replace(&mut self, id: u16, target: Implementation) -> Outcome<Range<u64>> {
        let is_switch = self.cluster.node(id)?.runs() != target;
        let takeover = procedure::takeover_command(self.cluster, id, target)?;
        let is_first = is_switch && id == BROKERS[0];
        procedure::wait_safe_to_stop(self.cluster, id)?;
        if is_first {
            // Mistake: the node is still running.
            self.cluster.refuse(&takeover, "; stop it first")?;
        }
        self.check_no_refused_commit(id)?;
        let start = now();
        self.cluster.stop(&[id])?;
        if is_first {
            procedure::check_unsafe_to_stop(self.cluster, BROKERS[1])?;
        }
        if is_first && self.layout.has(Variant::SnapshotTransfer) {
            snapshots::outrun_stopped_node(self.cluster, self.layout)?;
        }
        if is_switch {
            self.cluster.run(&takeover)?;
        }
        procedure::define(self.cluster, id, target)?;
        self.cluster.start(id)?;
        procedure::wait_caught_up(self.cluster, self.layout.version)?;
        self.cluster.wait_voters(&self.layout.controllers().map(i32::from))?;
        procedure::elect_preferred_leaders(self.cluster)?;
        self.clients.wait_progress(self.cluster)?;
        Ok(start..now())
    }

    /// The clients recover from INVALID_TXN_STATE, which a Kafka node returns just after it has been replaced as a coordinator.
    /// A Vltava node must never return it.
    fn check_no_refused_commit(&mut self, id: u16) -> Outcome {
        if self.cluster.node(id)?.runs() == Implementation::Kafka {
            return Ok(());
        }
        let metrics = self.cluster.wait("the metrics", |cluster| cluster.http_get(id, "/metrics"))?;
        let refusal = metrics.lines().find(|line| line.contains("error=\"INVALID_TXN_STATE\""));
        ensure(refusal.is_none(), format!("node {id} refused a transaction: {refusal:?}"))
    }

    /// Changes groups, topics and other metadata in the mixed cluster.
    fn exercise(&mut self) -> Outcome {
        self.round += 1;
        self.roles.observe(self.cluster, self.layout.group_types)?;
        self.change_topics()?;
        emptied::write_and_delete(self.cluster)?;
        self.cluster.change_metadata()?;
        if self.layout.has(Variant::Secured) {
            BROKERS.into_iter().try_for_each(|id| security::check_forwarded_principal(self.cluster, id, self.round))?;
        }
        self.clients.start_round(self.cluster, self.round)?;
        self.cluster.check_logs()
    }

    /// Without any further step, the migrated cluster repairs a damaged replica.
    fn check_repair(&mut self) -> Outcome {
        let cluster = &mut *self.cluster;
        cluster.wait("the cluster to finalize itself", |cluster| {
            let status = cluster.admin("vltava cluster upgrade")?;
            ensure(status.contains("finalized: all features"), status)
        })?;
        cluster.admin("vltava topic create ponds --replica-assignment 3:1:2 --config min.insync.replicas=2")?;
        cluster.wait_healthy()?;
        cluster.admin("seq 1000 | vltava produce ponds")?;
        cluster.accept_changes(&["ponds"])?;
        let batches = Batch::in_directory(cluster, "disk*/2/ponds-0")?;
        batches.first().ok_or("the replica has no batch")?.flip_bit(Field::Records)?;
        let output = cluster.admin("vltava broker scrub ponds")?;
        ensure(output.contains("repaired"), output)?;
        let compare = "cmp <(cat disk*/2/ponds-0/*.log) <(cat disk*/3/ponds-0/*.log)";
        cluster.wait("identical replicas", |cluster| cluster.run(compare))?;
        cluster.wait_healthy()
    }

    fn verify(&mut self) -> Outcome {
        self.cluster.verify().map(|()| self.cluster.stop_load())
    }

    /// Each round's topic is created in that round, altered in the next, and deleted in the one after.
    fn change_topics(&mut self) -> Outcome {
        let name =
            |age: u32| self.round.checked_sub(age).filter(|round| *round > 0).map(|round| format!("round-{round:02}"));
        let (created, altered, deleted) = (name(0), name(1), name(2));
        if let Some(topic) = &created {
            self.cluster.admin(&format!("vltava topic create {topic} --partitions 1 --replication-factor 3"))?;
        }
        if let Some(topic) = &altered {
            self.cluster.admin(&format!("vltava topic alter {topic} --partitions 2 --config retention.ms=86400000"))?;
        }
        if let Some(topic) = &deleted {
            self.cluster.admin(&format!("vltava topic delete {topic}"))?;
            let is_removed = format!("! compgen -G 'disk*/*/{topic}-?'");
            self.cluster.wait("the deletion on every broker", |cluster| cluster.run(&is_removed))?;
        }
        self.cluster.wait_healthy()?;
        for topic in created.iter().chain(&altered) {
            self.cluster.admin(&format!("seq 10 | vltava produce {topic} --partition 0"))?;
        }
        let changed: Vec<&str> = [&created, &altered, &deleted].into_iter().flatten().map(String::as_str).collect();
        self.cluster.accept_changes(&changed)
    }

    /// An empty Vltava broker joins the Kafka cluster, leads reassigned partitions, and is decommissioned again.
    fn add_and_remove_broker(&mut self) -> Outcome {
        self.layout.configure(self.cluster, NEW_BROKER)?;
        self.cluster.serve(NEW_BROKER, &self.cluster.documented("broker4")?)?;
        self.cluster.wait_log(NEW_BROKER, "vltava is ready")?;
        self.cluster.wait_healthy()?;
        self.cluster.step("cluster balance")?;
        procedure::wait_caught_up(self.cluster, self.layout.version)?;
        procedure::elect_preferred_leaders(self.cluster)?;
        let topics = self.cluster.query(async |client| Ok(client.overview().await?.topics))?;
        let mut leaders = topics.iter().flat_map(|topic| &topic.partitions).filter_map(|partition| partition.leader);
        ensure(leaders.any(|leader| leader.0 == i32::from(NEW_BROKER)), "the new broker leads no partition")?;
        self.exercise()?;
        self.verify()?;
        // It must not have become a voter.
        self.cluster.wait_voters(&self.layout.controllers().map(i32::from))?;

        self.cluster.admin(&format!("vltava broker drain {NEW_BROKER}"))?;
        self.cluster.stop(&[NEW_BROKER])?;
        self.cluster.nodes.remove(&NEW_BROKER);
        let unregister = format!("vltava broker unregister {NEW_BROKER}");
        self.cluster.wait("the broker to be unregistered", |cluster| cluster.admin(&unregister)).map(drop)
    }

    fn finish(mut self) -> Outcome {
        self.roles.check_all_held_by_both()?;
        self.cluster.check_no_client_errors()?;
        let records = self.clients.finish()?;
        let names = BROKERS.into_iter().flat_map(|id| self.layout.log_dirs(id));
        let directories: Vec<_> = names.map(|name| self.cluster.site.directory.join(name)).collect();
        let bytes = self.cluster.wait("identical replicas", |_| {
            let topics = [EVENTS, ORDERS, "live-counts", TOPICS[0], TOPICS[1]];
            let partitions =
                topics.iter().flat_map(|topic| (0..PARTITIONS).map(move |index| format!("{topic}-{index}")));
            Ok(partitions.map(|partition| replicas::compare(&directories, &partition)).sum::<Result<usize, _>>()?)
        })?;
        self.cluster.report(format!(
            "{records} records of the Java clients without an anomaly; {bytes} bytes identical on all replicas"
        ));
        Ok(())
    }
}
