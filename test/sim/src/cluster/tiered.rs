//! Tiered storage, backups and restores, with faults in the bucket and in the cluster.
//!
//! Timeouts are short and objects tiny, so that a seed is cheap.

use super::{Cluster, Directories, Faults, Power, RECOVERY_MS, TRANSACTIONS, node};
use crate::actors::{Inspector, NewTopic, TieredClient, Writer};
use crate::network::Place::Process;
use crate::oracle::Nature;
use crate::scenario::{Outcome, Scenario, Sim};
use crate::tiered::{Audit, BACKED_UP, FaultyBucket, History, Limit, Plan, SharedHistory, TEMPORARY, TIERED};
use broker::remote::Layout;
use broker::restore::{Mode, Options, Restore, Selection};
use client::ProducerOptions;
use log::{Disk, DynDisk};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use types::{Offset, Rng, Text};

pub(super) const GRACE: &str = "vltava.remote.deletion.grace.ms";

pub fn run(mut scenario: Scenario, seed: u64, print: bool) -> Outcome {
    let rng = &mut scenario.rng;
    let count = pick(rng, &[1, 1, 3, 3, 3]);
    let plan = draw_plan(rng, count);
    let mut faults = draw_faults(rng, count, &plan);
    let directories = Directories::draw(seed, count, &mut faults, true);
    let settings = settings(rng, count);
    scenario.hosts = (0..count).map(Sim::host).collect();
    let mut cluster = Cluster::new(scenario, faults, directories);
    let world = &mut cluster.world_with(print, &settings);
    let (bucket, layout) = attach_bucket(world, &mut cluster.scenario.rng, 1);
    for process in &mut world.processes {
        process.program.shards = pick(&mut cluster.scenario.rng, &[1, 1, 1, 2]);
    }
    let line =
        format_args!("{count} brokers: {faults:?}, {plan:?}, {layout:?}, {settings:?}, {:?}", cluster.directories);
    world.trace.say(world.now().at, line);
    cluster.boot_all(world);

    let grace_ms = settings.iter().find(|(name, _)| name == GRACE).and_then(|(_, value)| value.parse().ok());
    let history = &Rc::new(RefCell::new(History::new(plan, bucket.clone(), grace_ms.expect("it was drawn"))));
    cluster.plan_tiered_topics(&plan);
    cluster.add_tiered_clients(world, history);
    cluster.tiered_faults(world, history);
    if cluster.scenario.rng.one_in(6) && cluster.restore_cluster(world, history) {
        cluster.tiered_faults(world, history);
    }
    let had_remote_records = has_remote_records(world);
    history.borrow_mut().is_healing = true;
    history.borrow().ledger.borrow_mut().is_over = true;
    cluster.heal(world);
    cluster.converge(world, history);
    bucket.state().paths.recalls += u64::from(had_remote_records && history.borrow().is_tiered == Some(false));
    if cluster.scenario.rng.one_in(8) {
        assert!(cluster.restore_cluster(world, history), "the bucket has no backup of the topics");
        cluster.converge(world, history);
    }

    let (mut outcome, history) = (cluster.scenario.outcome(world), history.borrow());
    let counts = &mut outcome.counts;
    (counts.sent, counts.acknowledged, counts.consumed) = (history.sent, history.acknowledged, history.consumed);
    (counts.failed, counts.remote) = (history.sent - history.acknowledged, bucket.state().paths);
    outcome
}

pub(super) fn pick<T: Copy>(rng: &mut Rng, from: &[T]) -> T {
    from[usize::try_from(rng.below(from.len() as u64)).expect("few")]
}

fn draw_plan(rng: &mut Rng, count: usize) -> Plan {
    let is_lossy = rng.one_in(3);
    let (bytes, ms) = (Limit::Bytes(1 + rng.below(800)), Limit::Ms(1 + rng.below(600)));
    let retentions = [None, None, Some(Limit::Bytes(2000 + rng.below(2000))), Some(Limit::Ms(1200 + rng.below(1500)))];
    Plan {
        is_lossy,
        // A single broker that loses its page cache also loses the state of its transaction coordinator.
        has_transactions: rng.one_in(2) && (count > 1 || !is_lossy),
        has_temporary_topic: rng.one_in(4),
        is_compacted: rng.one_in(2),
        deletes_records: rng.one_in(3),
        recalls: rng.one_in(4),
        retention: pick(rng, &retentions),
        local_retention: pick(rng, &[bytes, bytes, ms]),
        pace_ms: 30 + rng.below(60),
    }
}

fn draw_faults(rng: &mut Rng, count: usize, plan: &Plan) -> Faults {
    let victim = usize::try_from(rng.below(count as u64)).expect("few");
    let mut faults = Faults {
        kills: rng.below(4) > 0,
        stops: rng.one_in(2),
        power: match rng.below(4) {
            0 => Power::GoesAnywhere,
            1 | 2 if count > 1 || plan.is_lossy => Power::GoesAt(victim),
            _ => Power::Stays,
        },
        cuts: rng.one_in(2),
        clocks: rng.one_in(4) && plan.retention.is_none(),
        pauses: rng.one_in(4),
        full: None,
        wipe: (count > 1 && rng.one_in(4)).then_some(victim),
    };
    faults.wipe.into_iter().for_each(|victim| faults.save_what_is_at(victim));
    faults
}

fn settings(rng: &mut Rng, count: usize) -> Vec<(String, String)> {
    let numbers = [
        ("broker.session.timeout.ms", 900 + rng.below(400)),
        ("broker.heartbeat.interval.ms", 300),
        ("replica.lag.time.max.ms", 700 + rng.below(500)),
        ("controller.quorum.election.timeout.ms", 200 + rng.below(300)),
        ("controller.quorum.fetch.timeout.ms", 600 + rng.below(400)),
        ("controller.quorum.election.backoff.max.ms", 50 + rng.below(300)),
        ("replica.fetch.wait.max.ms", 500),
        ("replica.fetch.backoff.ms", 100 + rng.below(200)),
        ("offsets.topic.num.partitions", 1),
        ("transaction.state.log.num.partitions", 1),
        ("transaction.state.log.replication.factor", count as u64),
        ("transaction.state.log.min.isr", count.min(2) as u64),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", 500),
        ("log.retention.check.interval.ms", 100 + rng.below(300)),
    ];
    let mut all: Vec<_> = numbers.into_iter().map(|(name, value)| (name.to_owned(), value.to_string())).collect();
    let (upload_rate, download_rate) = (pick(rng, &[5_000, 1 << 40, 1 << 40]), pick(rng, &[10_000, 1 << 40, 1 << 40]));
    all.extend(remote_settings(rng, upload_rate, download_rate));
    all
}

/// Objects are tiny, unless `scale` enlarges them.
pub(super) fn attach_bucket(world: &mut Sim, rng: &mut Rng, scale: u32) -> (Arc<FaultyBucket>, Layout) {
    let bucket = Arc::new(FaultyBucket::new(rng.next_u64()));
    let layout = Layout {
        chunk_bytes: scale * pick(rng, &[100, 300, 600]),
        part_chunks: pick(rng, &[1, 2, 3]),
        segment_bytes: scale * pick(rng, &[400, 1000, 100_000]),
        page_segments: pick(rng, &[2, 3]),
    };
    world.pace.remote_us = (200, pick(rng, &[2_000, 10_000, 40_000]));
    world.processes.iter_mut().for_each(|process| process.program.bucket = Some((bucket.clone(), layout)));
    (bucket, layout)
}

pub(super) fn remote_settings(rng: &mut Rng, upload_rate: u64, download_rate: u64) -> Vec<(String, String)> {
    let numbers = [
        ("remote.fetch.max.wait.ms", 20 + rng.below(200)),
        ("remote.log.manager.task.interval.ms", 200 + rng.below(400)),
        ("remote.log.manager.copy.max.bytes.per.second", upload_rate),
        ("remote.log.manager.fetch.max.bytes.per.second", download_rate),
        ("vltava.remote.upload.interval.ms", 100 + rng.below(900)),
        ("vltava.remote.sweep.interval.ms", 1000 + rng.below(1000)),
        ("vltava.remote.cache.bytes", pick(rng, &[0, 1000, 4000, 1 << 20])),
    ];
    let texts = [
        (GRACE, pick(&mut rng.clone(), &[0, 300, 2000]).to_string()),
        ("vltava.remote.storage.url", "file:///bucket".to_owned()),
        ("follower.fetch.last.tiered.offset.enable", rng.one_in(2).to_string()),
    ];
    let all = numbers.into_iter().map(|(name, value)| (name, value.to_string())).chain(texts);
    all.map(|(name, value)| (name.to_owned(), value)).collect()
}

impl Cluster {
    fn plan_tiered_topics(&mut self, plan: &Plan) {
        // With two replicas, one failure leaves a single one in sync.
        let replicas = if plan.is_lossy { self.replicas().min(2) } else { self.replicas() };
        let rng = &mut self.scenario.rng;
        let limit = |prefix: &str, limit| match limit {
            Limit::Bytes(bytes) => format!("{prefix}.bytes={bytes}"),
            Limit::Ms(ms) => format!("{prefix}.ms={ms}"),
        };
        let mut common = vec![format!("internal.segment.bytes={}", 400 + rng.below(800))];
        if plan.is_lossy {
            common.extend(["unclean.leader.election.enable=true", "min.insync.replicas=1"].map(str::to_owned));
        }
        let mut tiered = vec![limit("local.retention", plan.local_retention)];
        tiered.extend(["remote.storage.enable=true", "vltava.remote.recall.on.disable=true"].map(str::to_owned));
        tiered.extend(plan.retention.map(|retention| limit("retention", retention)));
        let mut backed_up = Vec::new();
        if plan.is_compacted {
            backed_up.extend(["cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01"].map(str::to_owned));
            backed_up.push(format!("delete.retention.ms={}", 200 + rng.below(1000)));
        }
        let partitions = pick(rng, &[1, 1, 2]);
        let temporary = tiered[..2].to_vec();
        for (name, partitions, own) in
            [(TIERED, partitions, tiered), (BACKED_UP, 1, backed_up), (TEMPORARY, 1, temporary)]
        {
            let pairs = common.iter().chain(&own).filter_map(|config| config.split_once('='));
            let configs = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
            let (name, mut oracle) = (Text::from_static(name), self.scenario.oracle.borrow_mut());
            // The history checks the records, so the oracle does not.
            oracle.natures.insert(name.clone(), Nature { fleeting: true, ..Nature::default() });
            oracle.partitions.insert(name.clone(), partitions);
            self.scenario.topics.push(NewTopic { name, partitions, replicas, configs });
        }
    }

    fn add_tiered_clients(&mut self, world: &mut Sim, history: &SharedHistory) {
        let (topics, temporary) = (self.scenario.topics[..2].to_vec(), self.scenario.topics[2].clone());
        history.borrow_mut().is_set_up = false;
        world.add_actor(Box::new(TieredClient::new(self.client_options(), history.clone(), topics, temporary)));
        let seed = self.scenario.rng.next_u64();
        let inspector = Inspector::new(self.client_options(), self.scenario.oracle.clone(), self.nodes(), seed);
        let inspector = inspector.losing_disks(self.wipes || self.directories.is_lost).paced(700);
        self.clients = world.add_actor(Box::new(inspector)) + 1;
        self.move_replicas(world);
        let deadline = world.now().at.plus_ms(RECOVERY_MS);
        while !history.borrow().is_set_up {
            assert!(world.now().at < deadline, "the topics do not exist after {RECOVERY_MS} ms");
            world.run(world.now().at.plus_ms(100));
        }
        let History { plan, ledger, is_healing, .. } = &*history.borrow();
        if plan.has_transactions && !is_healing {
            let id = Text::from(format!("writer{}", self.clients));
            let options = ProducerOptions {
                cluster: self.client_options(),
                transactional_id: Some(id.clone()),
                transaction_timeout_ms: 1000,
                delivery_timeout_ms: 4000,
                ..ProducerOptions::default()
            };
            let (topic, partitions) =
                (Text::from_static(TIERED), u64::from(self.scenario.topics[0].partitions.unsigned_abs()));
            let recipe = Box::new(move |_: &mut Rng| options.clone());
            let writer = Writer::new(0, id, recipe, ledger.clone(), topic, partitions, self.scenario.rng.next_u64());
            world.add_actor(Box::new(writer.paced(150)));
        }
    }

    fn tiered_faults(&mut self, world: &mut Sim, history: &SharedHistory) {
        let (bucket, is_lossy) = (history.borrow().bucket.clone(), history.borrow().plan.is_lossy);
        let rng = &mut self.scenario.rng;
        let (usual_percent, often_ms) = (pick(rng, &[0, 3, 15]), pick(rng, &[200, 500]));
        bucket.state().failure_percent = usual_percent;
        world.run(world.now().at.plus_ms(300 + rng.below(700)));
        let until = world.now().at.plus_ms(1500 + rng.below(2000));
        while world.now().at < until {
            world.run(world.now().at.plus_ms(1 + self.scenario.rng.below(often_ms)));
            let percent = pick(&mut self.scenario.rng, &[100, 50, 0, 0, 0, 0, 0, 0]).max(usual_percent);
            bucket.state().failure_percent = percent;
            world.trace.say(world.now().at, format_args!("{percent} % of the requests to the bucket fail"));
            match self.scenario.rng.below(6) {
                0 if self.count() > 1 && percent < 50 => self.leave_follower_behind(world, history, is_lossy),
                _ => self.fault(world),
            }
            self.directory_fault(world);
            self.congest_directory(world);
            self.book_starts(world);
        }
    }

    /// A follower misses records until they are uploaded. With `is_elected`, it then replaces its leader, which goes on uploading.
    fn leave_follower_behind(&mut self, world: &mut Sim, history: &SharedHistory, is_elected: bool) {
        let process = |at: usize| (0..self.count()).find(|it| history.borrow().replicas.get(at) == Some(&node(*it)));
        let Some((leader, follower)) = process(0).zip(process(1)) else { return };
        world.part(Process(leader), Process(follower));
        world.run(world.now().at.plus_ms(1200 + self.scenario.rng.below(800)));
        if is_elected {
            (0..self.count()).for_each(|other| world.part(Process(leader), Process(other)));
            world.run(world.now().at.plus_ms(1200 + self.scenario.rng.below(1000)));
        }
        world.heal_all();
    }

    /// Destroys every disk and restores the cluster, unless the bucket has no backup of the topics yet.
    fn restore_cluster(&mut self, world: &mut Sim, history: &SharedHistory) -> bool {
        let bucket = history.borrow().bucket.clone();
        bucket.state().failure_percent = 0;
        let topics = [TIERED, BACKED_UP].map(str::to_owned).into();
        if self.directories.fails()
            || Restore::plan(bucket.clone(), Selection { topics, ..Selection::default() }, Options::default()).is_err()
        {
            return false;
        }
        world.retire_actors(|| Box::new(crate::actor::Retired));
        world.cancel_boots();
        (0..self.count()).for_each(|process| self.replace_disk(world, process));
        world.heal_all();
        let restore =
            Restore::plan(bucket.clone(), Selection::default(), Options::default()).expect("the bucket has a backup");
        let inspect = |partition| restore.inspect(partition).expect("the bucket is available");
        let reports: Vec<_> = restore.partitions().into_iter().map(inspect).collect();
        assert!(reports.iter().all(|it| it.damage.is_empty() || it.topic == TEMPORARY), "{reports:?}");
        world.trace.say(world.now().at, format_args!("the cluster is restored: {reports:?}"));
        let (first, now) = (pick(&mut self.scenario.rng, &[0, world.processes.len() - 1]), world.now());
        let disk = DynDisk::new(&world.processes[first].program.disks[0]);
        restore
            .apply(&disk, node(first), &reports, Mode::Replace, now, &mut self.scenario.rng)
            .expect("the disk is empty");
        bucket.state().paths.restores += 1;
        self.scenario.oracle.borrow_mut().forget_cluster();
        // The nodes that join become voters only after a while.
        self.faults.wipe = None;
        if history.borrow().plan.recalls {
            history.borrow_mut().is_tiered = None;
        }
        if !history.borrow().is_healing {
            history.borrow_mut().lose_tail();
        }
        world.boot(first);
        world.run(world.now().at.plus_ms(200));
        self.boot_all(world);
        self.add_tiered_clients(world, history);
        self.wait_until_healthy(world);
        true
    }

    /// Audits the partitions until the bucket and the disks agree with them.
    fn converge(&mut self, world: &mut Sim, history: &SharedHistory) {
        let deadline = world.now().at.plus_ms(RECOVERY_MS);
        loop {
            world.run(world.now().at.plus_ms(1000));
            self.wait_until_healthy(world);
            let audit = audit(world, history);
            let mut history = history.borrow_mut();
            let mut problems = history.bucket_problems(&audit);
            problems.extend(history.backup_problem());
            problems.extend(history.is_tiered.is_none().then(|| "the topic cannot be changed".to_owned()));
            for process in world.processes.iter().filter(|_| problems.is_empty()).collect::<Vec<_>>() {
                problems.extend(history.disk_problems(&audit, &process.program.disks));
            }
            if problems.is_empty() {
                return check_audit(&history, &audit);
            }
            world.trace.say(world.now().at, format_args!("not converged: {problems:?}"));
            // A change that timed out may have overtaken the confirmed one.
            history.repeats_change = history.plan.recalls && world.now().at.plus_ms(RECOVERY_MS / 2) >= deadline;
            problems.truncate(3);
            assert!(world.now().at < deadline, "not converged {RECOVERY_MS} ms after the last fault: {problems:?}");
        }
    }
}

fn audit(world: &mut Sim, history: &SharedHistory) -> Audit {
    history.borrow_mut().audit = Some(Audit::default());
    let deadline = world.now().at.plus_ms(RECOVERY_MS);
    loop {
        world.run(world.now().at.plus_ms(100));
        let history = &mut *history.borrow_mut();
        let audit = history.audit.as_ref().expect("it is running");
        let is_read = |partition, topic: &Text| {
            let has_offsets = topic != super::OFFSETS || audit.committed.is_some();
            topic == TRANSACTIONS || has_offsets && audit.scans.get(partition).is_some_and(|scan| scan.is_complete)
        };
        let unread: Vec<_> = history.live.iter().filter(|(partition, topic)| !is_read(partition, topic)).collect();
        if unread.is_empty() && history.live.values().any(|topic| topic == TIERED) {
            return history.audit.take().expect("it is running");
        }
        assert!(world.now().at < deadline, "unreadable for {RECOVERY_MS} ms: {unread:?}");
    }
}

fn check_audit(history: &History, audit: &Audit) {
    for (partition, topic) in history.live.iter().filter(|(_, topic)| !topic.starts_with("__")) {
        let scan = &audit.scans[partition];
        history.check_scan(topic, *partition, scan);
        if topic == TIERED && partition.partition.0 == 0 && !history.plan.is_lossy {
            let committed = audit.committed.unwrap_or(Offset::NONE);
            assert!(committed <= scan.high_watermark, "the group's offset {committed} is beyond the end {}", scan.end);
            let is_lost = committed < Offset::ZERO && history.has_committed_offset && !history.has_lost_tail;
            assert!(!is_lost, "the group's offset is lost");
        }
    }
}

fn has_remote_records(world: &Sim) -> bool {
    let directory = format!("{TIERED}-0");
    let mut disks = world.processes.iter().flat_map(|process| &process.program.disks);
    disks.any(|disk| {
        disk.exists(&directory) && log::has_remote_records(&DynDisk::new(disk), &directory).unwrap_or(false)
    })
}
