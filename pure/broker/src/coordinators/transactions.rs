//! The transaction coordinators of one shard, one per `__transaction_state` partition that it leads, and
//! AddPartitionsToTxn requests to coordinators on other nodes.

use crate::context::{Context, Deadline};
use crate::coordinators::host::{Host, HostedCoordinator, leader_of, partition_of};
use crate::coordinators::txn_markers::Markers;
use crate::interface::metrics::{HealthIssue, TransactionMetrics};
use crate::interface::operation::{Outcome, ReplyTo, ShardOp};
use crate::interface::rpc::{EncodedRpc, Rpc, RpcChannel, RpcError, RpcResult, decode_result};
use crate::replicas::Replicas;
use coordinator::transaction::command::AddPartitions;
use coordinator::transaction::{Command, Coordinator, NamedPartition, Reply, SavedConnections};
use metadata::names::TRANSACTION_STATE;
use std::collections::{BTreeMap, VecDeque};
use std::task::Poll::{self, Pending, Ready};
use types::{ErrorCode, Instant, PartitionIndex, Text, Timestamp, TopicPartition};
use wire::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use wire::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

/// The timeout of a request to a coordinator on another node.
const TIMEOUT_MS: u64 = 10_000;
const VERSION: i16 = 5;
/// A transaction that blocks `read_committed` consumers for longer raises a warning.
const OPEN_MS_MAX: i64 = 10 * 60 * 1000;
/// The most transactions that the warning names.
const NAMED_MAX: usize = 5;

#[derive(Default)]
pub(crate) struct Transactions {
    pub(super) host: Host<Coordinator>,
    pub(super) markers: Markers,
    /// Requests to retry, because the last transaction was not completed.
    retries: Vec<PendingRpc>,
    /// What each coordinator knew when it was last unloaded, so that it still recognizes a late EndTxn if it returns.
    saved_connections: BTreeMap<PartitionIndex, SavedConnections>,
    pub(super) events: VecDeque<Event>,
}

struct PendingRpc {
    partition: PartitionIndex,
    command: Command,
    to: ReplyTo,
    until: Instant,
}

/// Receives the result of an event.
pub(crate) type Then<T> = Box<dyn FnOnce(&mut Transactions, &mut Context, &mut Replicas, T) + Send>;

/// An action for the shard to route.
pub(crate) enum Event {
    /// Run operations on this node.
    Perform { shard_ops: Vec<ShardOp>, then: Then<Vec<Outcome>> },
    /// Send a request to another node.
    SendRpc { encoded: EncodedRpc, then: Then<RpcResult> },
}

impl HostedCoordinator for Coordinator {
    const TOPIC: &'static str = TRANSACTION_STATE;
    const DUE: Deadline = Deadline::Transactions;
    const POOL: types::memory::Pool = types::memory::Pool::Transactions;

    fn outcome(reply: Reply) -> Outcome {
        Outcome::Transaction(reply)
    }
}

impl Transactions {
    /// The partition of `__transaction_state` that a transactional id belongs to, if the topic exists.
    pub(crate) fn partition(context: &Context, id: &str) -> Option<TopicPartition> {
        partition_of(context, TRANSACTION_STATE, id)
    }

    /// A command for the coordinator of a transactional id.
    pub(crate) fn shard_op(context: &Context, id: &str, command: Command) -> ShardOp {
        match Transactions::partition(context, id) {
            Some(partition) => ShardOp::Transaction { partition: partition.partition, command: Box::new(command) },
            None => ShardOp::refused(ErrorCode::NOT_COORDINATOR, String::new()),
        }
    }

    pub(crate) fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    pub(crate) fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Runs a command on the local coordinator, or sends it to the node that has it.
    pub(crate) fn perform(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: PartitionIndex,
        command: Command,
        to: ReplyTo,
    ) -> Poll<Outcome> {
        if matches!(command, Command::AddPartitions(_) | Command::Verify(_))
            && leader_of::<Coordinator>(context, partition).is_some_and(|leader| leader != context.node.id)
        {
            let until = context
                .now
                .at
                .plus_ms(context.settings.unsigned(setting!("add.partitions.to.txn.retry.backoff.max.ms")));
            return self.send_to_coordinator(context, PendingRpc { partition, command, to, until });
        }
        if let Command::AddPartitions(add) = &command
            && add.partitions.iter().any(|place| find(context, place).is_none())
        {
            // A partition that is missing when the transaction ends counts as deleted and gets no marker, so it must
            // exist now.
            return Ready(Outcome::refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ""));
        }
        let outcome = self.host.perform(context, replicas, partition, command, to);
        self.begin_marking(context, replicas);
        outcome
    }

    /// This shard has gained or lost the leadership of a partition of `__transaction_state`.
    pub(crate) fn lead(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        partition: TopicPartition,
        leads: bool,
    ) {
        self.markers.forget(partition.partition);
        if let Some(active) = self.host.active(partition.partition) {
            self.saved_connections.insert(partition.partition, active.save_connections());
        }
        match leads {
            true => {
                let mut machine = Coordinator::new(context.transaction_config());
                machine
                    .restore_connections(self.saved_connections.get(&partition.partition).cloned().unwrap_or_default());
                self.host.host(context, replicas, partition, machine);
                self.begin_marking(context, replicas);
            }
            false => self.host.unhost(context, partition.partition),
        }
    }

    pub(crate) fn tick(&mut self, context: &mut Context, replicas: &mut Replicas) {
        self.host.tick(context, replicas);
        self.begin_marking(context, replicas);
    }

    /// Applies changed settings.
    pub(crate) fn configure(&mut self, context: &Context) {
        let config = context.transaction_config();
        self.host.machines_mut().for_each(|machine| machine.configure(config.clone()));
    }

    pub(crate) fn metrics(&self) -> TransactionMetrics {
        let mut metrics = TransactionMetrics::default();
        for counts in self.host.machines().map(Coordinator::counts) {
            metrics.ids += counts.ids;
            metrics.open += counts.open;
            metrics.oldest = metrics.oldest.into_iter().chain(counts.oldest).min();
        }
        metrics
    }

    /// Names the long-running transactions that block consumers.
    pub(crate) fn health_issues(&self, context: &Context) -> Option<HealthIssue> {
        let is_old = |(_, started): &(&Text, Timestamp)| context.now.wall.0 - started.0 > OPEN_MS_MAX;
        let open = self.host.machines().flat_map(Coordinator::open).filter(is_old);
        let named: Vec<&str> = open.take(NAMED_MAX).map(|(id, _)| id.as_str()).collect();
        let text = "transactions open for more than ten minutes, which block consumers with \
             isolation.level=read_committed";
        (!named.is_empty()).then(|| HealthIssue::note("open_transactions", format!("{text}: {}", named.join(", "))))
    }

    /// Sends AddPartitionsToTxn to a coordinator on another node, to add or to verify partitions.
    fn send_to_coordinator(&mut self, context: &mut Context, pending: PendingRpc) -> Poll<Outcome> {
        let leader = leader_of::<Coordinator>(context, pending.partition);
        let Some(to) = leader.and_then(|leader| context.broker_address(leader)) else {
            return Ready(Outcome::refused(
                ErrorCode::COORDINATOR_NOT_AVAILABLE,
                "the transaction coordinator's partition has no leader",
            ));
        };
        let (Command::AddPartitions(add) | Command::Verify(add)) = &pending.command else {
            return Ready(Outcome::refused(ErrorCode::NOT_COORDINATOR, ""));
        };
        let request = &request(add, matches!(pending.command, Command::Verify(_)));
        let rpc = Rpc { to: &to, channel: RpcChannel::Transactions, version: VERSION, request, timeout_ms: TIMEOUT_MS };
        let encoded = rpc.encode(&context.node.peer_name);
        let then = Box::new(move |transactions: &mut Transactions, context: &mut Context, _: &mut Replicas, result| {
            transactions.on_response(context, pending, decode_result::<AddPartitionsToTxnRequest>(result));
        });
        self.events.push_back(Event::SendRpc { encoded, then });
        Pending
    }

    fn on_response(
        &mut self,
        context: &mut Context,
        pending: PendingRpc,
        result: Result<AddPartitionsToTxnResponse, RpcError>,
    ) {
        let results = match result {
            Ok(result) if result.error_code.is_ok() => results(result),
            Ok(result) => return context.done.push((pending.to, Outcome::refused(result.error_code, ""))),
            Err(error) => {
                let text = format!("request to the transaction coordinator failed: {error}");
                return context.done.push((pending.to, Outcome::refused(ErrorCode::NETWORK_EXCEPTION, text)));
            }
        };
        let failed = results.iter().map(|(_, code)| *code).find(|code| !code.is_ok()).unwrap_or(ErrorCode::NONE);
        let adds = matches!(pending.command, Command::AddPartitions(_));
        if adds && failed == ErrorCode::CONCURRENT_TRANSACTIONS && context.now.at < pending.until {
            let backoff_ms = context.settings.unsigned(setting!("add.partitions.to.txn.retry.backoff.ms")).max(1);
            context.set_timer_in(backoff_ms, Deadline::TransactionsAgain);
            return self.retries.push(pending);
        }
        let reply = if adds { Reply::AddPartitions(failed) } else { Reply::Verify(Ok(results)) };
        context.done.push((pending.to, Outcome::Transaction(reply)));
    }

    /// Resends the requests that failed with CONCURRENT_TRANSACTIONS.
    pub(crate) fn retry_requests(&mut self, context: &mut Context) {
        for pending in std::mem::take(&mut self.retries) {
            let to = pending.to;
            let outcome = self.send_to_coordinator(context, pending);
            context.reply(to, outcome);
        }
    }
}

/// Resolves a partition by topic name.
pub(crate) fn find(context: &Context, (topic, partition): &NamedPartition) -> Option<TopicPartition> {
    let topic = context.image.topic_by_name(topic)?.id;
    let known = TopicPartition { topic, partition: *partition };
    context.image.partition(known).map(|_| known)
}

/// Groups adjacent partitions by topic, as messages list them.
pub(crate) fn by_topic<'a>(places: impl IntoIterator<Item = &'a NamedPartition>) -> Vec<(Text, Vec<i32>)> {
    runs(places.into_iter().map(|(name, partition)| (name.clone(), partition.0)))
}

/// Groups the values of adjacent pairs that have the same key, as the protocol lists partitions under their topic.
pub(crate) fn runs<K: PartialEq, V>(pairs: impl IntoIterator<Item = (K, V)>) -> Vec<(K, Vec<V>)> {
    let mut runs: Vec<(K, Vec<V>)> = Vec::new();
    for (key, value) in pairs {
        match runs.last_mut().filter(|(last, _)| *last == key) {
            Some((_, values)) => values.push(value),
            None => runs.push((key, vec![value])),
        }
    }
    runs
}

fn request(add: &AddPartitions, verify_only: bool) -> AddPartitionsToTxnRequest {
    let topic = |(name, partitions)| AddPartitionsToTxnTopic { name, partitions, ..Default::default() };
    let topics = by_topic(&add.partitions).into_iter().map(topic).collect();
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: add.id.clone(),
        producer_id: add.producer.id.0,
        producer_epoch: add.producer.epoch.0,
        verify_only,
        topics,
        ..Default::default()
    };
    AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
}

fn results(response: AddPartitionsToTxnResponse) -> Vec<(NamedPartition, ErrorCode)> {
    let topics = response.results_by_transaction.into_iter().flat_map(|result| result.topic_results);
    let parts = topics.flat_map(|topic| {
        let name = topic.name.detached();
        let place = move |index| (name.clone(), PartitionIndex(index));
        topic
            .results_by_partition
            .into_iter()
            .map(move |part| (place(part.partition_index), ErrorCode(part.partition_error_code)))
    });
    parts.collect()
}
