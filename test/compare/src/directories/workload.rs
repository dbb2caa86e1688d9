//! The seeded history: what applications and operators do to a cluster, whichever broker runs it.

use super::admin::{BROKER, EARLIEST, TOPIC};
use super::client::Client;
use super::group::Group;
use super::producer::Producer;
use super::topic::{Kind, OPTIONAL_CONFIGS, Topic};
use super::view::View;
use super::{Result, background, observe, observe_log, wait_for};
use crate::random::Dice;

#[derive(Clone)]
pub struct Workload {
    topics: Vec<Topic>,
    topics_created: usize,
    /// The first `NON_TRANSACTIONAL` have no transactional id.
    producers: Vec<Producer>,
    groups: Vec<Group>,
    /// Vltava retains a batch from its arrival on, so Kafka would then delete what the writer has kept.
    pub writes_expired_batches: bool,
}

const NON_TRANSACTIONAL: usize = 3;

impl Workload {
    pub fn start(client: &mut Client, dice: &mut Dice) -> Result<Workload> {
        background::create_canaries(client)?;
        let mut producers = vec![Producer::default()];
        for number in 1..NON_TRANSACTIONAL + 4 {
            let id = (number >= NON_TRANSACTIONAL).then(|| format!("transactional-{number}").into());
            let bumps_epoch = id.is_some() && number % 2 == 0 && client.layout.has_transactions_v2();
            producers.push(Producer::start(client, id, bumps_epoch)?);
        }
        let groups = (0..4).map(|number| Group::new(format!("group-{number}").into())).collect();
        let mut workload =
            Workload { topics: Vec::new(), topics_created: 0, producers, groups, writes_expired_batches: true };
        for kind in Kind::all(client.layout) {
            workload.create_topic(client, dice, kind)?;
        }
        // Creates `__consumer_offsets`.
        workload.groups[0].commit(client, dice, &workload.topics[0].partitions()[0])?;
        for internal in ["__consumer_offsets", "__transaction_state"] {
            if client.layout.compacts && dice.one_in(2) {
                client.configure(
                    TOPIC,
                    internal,
                    &[("segment.ms", Some("300")), ("internal.segment.bytes", Some("4096"))],
                )?;
            }
        }
        Ok(workload)
    }

    /// Extends the history. Afterwards the logs no longer change by themselves, and some transactions are open.
    pub fn run(&mut self, client: &mut Client, dice: &mut Dice) -> Result<()> {
        // Tombstones and markers are removed only by a second compaction.
        for _ in 0..2 {
            // A cleaner that keeps up merges segments one by one. One with a backlog leaves gaps between them.
            background::set_compaction(client, dice.one_in(3))?;
            let kind = dice.pick(&Kind::all(client.layout));
            self.create_topic(client, dice, kind)?;
            for _ in 0..dice.count(80, 160) {
                self.step(client, dice)?;
            }
            background::set_compaction(client, true)?;
            background::wait_until_idle(client)?;
        }
        // A log start offset that only this run's checkpoint knows, in a topic that the previous broker never saw.
        let newest = self.create_topic(client, dice, Kind::Plain)?;
        client.delete_records(&self.topics[newest].partitions()[0], dice.range(20, 80))?;
        client.wait_until_ready()?;
        background::set_compaction(client, false)?;
        let commits = dice.one_in(2);
        wait_for("transactions that begin below the log start offset to end", || {
            background::wait_until_idle(client)?;
            Ok((!self.end_truncated_transactions(client, commits)?).then_some(()))
        })
    }

    /// Ends open transactions whose first records are deleted, because Kafka may lose track of them on restart. Returns
    /// whether there were any.
    fn end_truncated_transactions(&mut self, client: &mut Client, commits: bool) -> Result<bool> {
        let mut found = false;
        for partition in self.topics.iter().flat_map(Topic::partitions) {
            let deleted = 0..client.list_offset(&partition, EARLIEST)?.offset;
            let states = observe_log::active_producers(client, &partition)?;
            for state in states.iter().filter(|state| deleted.contains(&state.current_txn_start_offset)) {
                found = true;
                let mut owners = self.producers.iter_mut().filter(|producer| producer.has_id(state.producer_id));
                owners.try_for_each(|producer| producer.end_transaction(client, commits))?;
            }
        }
        Ok(found)
    }

    /// Writes records that no checkpoint covers if the broker is killed next.
    pub fn write_tail(&mut self, client: &mut Client, dice: &mut Dice) -> Result<()> {
        for topic in 0..self.topics.len() {
            if !self.topics[topic].kind.has_retention() && dice.one_in(2) {
                self.produce(client, dice, topic)?;
            }
        }
        Ok(())
    }

    fn create_topic(&mut self, client: &mut Client, dice: &mut Dice, kind: Kind) -> Result<usize> {
        self.topics_created += 1;
        let name = format!("{kind:?}.{}", self.topics_created).into();
        let mut topic = Topic::create(client, dice, name, kind)?;
        if kind == Kind::Bulk {
            for _ in 0..dice.count(25, 45) {
                Producer::default().produce(client, &topic.partitions()[0], topic.bulk_batch(dice))?;
            }
        }
        self.topics.push(topic);
        let index = self.topics.len() - 1;
        (0..dice.count(3, 12)).try_for_each(|_| self.produce(client, dice, index))?;
        Ok(index)
    }

    fn delete_topic(&mut self, client: &mut Client, index: usize) -> Result<Topic> {
        let topic = self.topics.remove(index);
        self.producers.iter_mut().try_for_each(|producer| producer.leave_topic(client, &topic.name))?;
        client.delete_topic(&topic.name)?;
        Ok(topic)
    }

    fn produce(&mut self, client: &mut Client, dice: &mut Dice, topic: usize) -> Result<()> {
        if !self.writes_expired_batches {
            self.topics[topic].end_expired_batches();
        }
        let topic = &mut self.topics[topic];
        let eligible = if topic.has_transactions { self.producers.len() } else { NON_TRANSACTIONAL };
        let producer = &mut self.producers[dice.count(0, eligible - 1)];
        let partition = dice.pick(&topic.partitions());
        (0..dice.count(1, 3))
            .try_for_each(|_| producer.produce(client, &partition, topic.batch(dice, producer.template())))
    }

    fn step(&mut self, client: &mut Client, dice: &mut Dice) -> Result<()> {
        let layout = client.layout;
        let topic = dice.count(0, self.topics.len() - 1);
        let (kind, partition) = (self.topics[topic].kind, dice.pick(&self.topics[topic].partitions()));
        let transactional = dice.count(NON_TRANSACTIONAL, self.producers.len() - 1);
        match dice.range(0, 99) {
            0..=11 => self.producers[transactional].end_transaction(client, dice.one_in(2)),
            12..=14 => self.producers[transactional].commit_offset(client, &partition, dice.range(0, 1000)),
            15 | 16 => self.producers[dice.count(1, transactional)].restart(client),
            17..=24 => {
                let group = dice.count(0, self.groups.len() - 1);
                self.groups[group].step(client, dice, &partition)
            }
            25..=27 if kind.allows_delete_records() => client.delete_records(&partition, dice.pick(&[10, 30, 60, 100])),
            28..=30 => change_config(client, dice, &partition.topic),
            31 | 32 => client.change_acl(dice),
            33 => client.change_quota(dice),
            34 => client.change_user(dice),
            35 if dice.one_in(2) => {
                self.topics[topic].partition_count += 1;
                client.grow_topic(&partition.topic, self.topics[topic].partition_count)
            }
            36 if kind != Kind::Bulk => {
                // When Kafka 4.3 replays a topic's creation and deletion in one metadata delta, its brokers apply the
                // deleted topic's configuration to the next topic of that name.
                let removals = OPTIONAL_CONFIGS.map(|name| (name, None));
                client.configure(TOPIC, &partition.topic, &removals)?;
                let deleted = self.delete_topic(client, topic)?;
                self.topics.push(Topic::create(client, dice, deleted.name, kind)?);
                Ok(())
            }
            37 | 38 if layout.node_count > 1 => {
                let is_replicated = dice.one_in(2);
                client.reassign(&partition, kind.replicas(dice, layout, is_replicated))
            }
            39 | 40 if layout.log_dir_count > 1 => {
                client.move_replica(&partition, dice.count(0, layout.log_dir_count - 1))
            }
            _ => self.produce(client, dice, topic),
        }
    }

    /// Resumes the clients on a reopened cluster and records the results, which depend on state that no read-only
    /// request shows. Both brokers get the same `seed`.
    pub fn resume(&mut self, client: &mut Client, seed: u64) -> Result<View> {
        let (mut view, mut dice) = (View::default(), Dice::new(seed));
        for group in &self.groups {
            view.add(format!("group {} heartbeat", group.id), group.heartbeat(client)?);
        }
        for producer in &mut self.producers {
            producer.end_transaction(client, dice.one_in(2))?;
        }
        observe::groups(client, &mut view)?;
        for partition in self.topics.iter().filter(|topic| !topic.kind.has_retention()).flat_map(Topic::partitions) {
            observe_log::committed(client, &mut view, &partition)?;
            for (number, producer) in self.producers.iter().enumerate() {
                let result = producer.retry(client, &partition)?.map(|one| (one.error_code, one.base_offset));
                view.add(format!("log {partition} retry of producer {number}"), result);
            }
        }
        // Retention must get past whatever segments the other broker left.
        let index = dice.count(0, self.topics.len() - 1);
        let limit = dice.pick(&[("retention.ms", Some("1")), ("retention.bytes", Some("0"))]);
        client.configure(TOPIC, &self.topics[index].name, &[("cleanup.policy", Some("delete")), limit])?;
        background::wait_until_idle(client)?;
        for partition in self.topics[index].partitions() {
            let start = client.list_offset(&partition, EARLIEST)?.offset;
            view.add(format!("log {partition} start offset after lowering {}", limit.0), start);
        }
        self.delete_topic(client, index)?;
        // A segment that spans a restart has fewer index entries than Kafka's recovery would give it, so those may not fit.
        for topic in &self.topics {
            client.configure(TOPIC, &topic.name, &[("segment.index.bytes", None)])?;
        }
        Ok(view)
    }
}

fn change_config(client: &mut Client, dice: &mut Dice, topic: &str) -> Result<()> {
    let node = dice.range(1, client.layout.node_count.into()).to_string();
    let (resource_type, resource, name) = dice.pick(&[
        (TOPIC, topic, "max.message.bytes"),
        (TOPIC, topic, "flush.messages"),
        (BROKER, "", "message.max.bytes"),
        (BROKER, "", "max.connections.per.ip"),
        (BROKER, &node, "max.connections"),
        (BROKER, &node, "log.cleaner.delete.retention.ms"),
    ]);
    let value = (!dice.one_in(4)).then(|| dice.range(500_000, 1_000_000).to_string());
    client.configure(resource_type, resource, &[(name, value.as_deref())])
}
