//! A fetcher's side of its [session](super::session): it announces changes, contributes to requests, and changes its host.

use super::copying::Stage;
use super::{Fetcher, Part, RETRY_MS, Topics, current_position, fetch_partition, is_being_added, throttle_bytes_left};
use crate::context::{Context, Deadline};
use crate::interface::fetchers::{Contribution, FetcherMessage, Standing, Terms, Turn};
use crate::interface::rpc::{CONSUMERS_TAG, RpcChannel};
use crate::replicas::Replicas;
use crate::replication::Replication;
use types::{NodeId, ShardId, TopicPartition};

/// The fetch's maximum wait while a local sync is running whose completion the leader waits for.
const SYNC_WAIT_MS: u64 = 2;
/// The same while a new log start offset awaits its checkpoint.
const CHECKPOINT_WAIT_MS: u64 = 20;
/// The same while a partition waits for a congested disk.
const CONGESTED_WAIT_MS: u64 = 20;
/// The same while a fetcher is about to join the session.
const HANDOVER_WAIT_MS: u64 = 10;

/// Where a fetcher is in the rounds of its session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    Contributed,
    Announced { is_following: bool },
    HasTurn(Terms),
}

/// The change to another host's session.
///
/// A partition is never in two sessions, so that the leader sees its fetch offsets in order. Nor must it wait for a long poll of
/// the new one. So the fetcher first shortens that session's polls, then leaves the old one in its turn, and only then joins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Handover {
    None,
    Requested(ShardId),
    /// That session's polls are short now.
    Ready(ShardId),
}

impl Handover {
    fn target(self) -> Option<ShardId> {
        match self {
            Handover::None => None,
            Handover::Requested(host) | Handover::Ready(host) => Some(host),
        }
    }
}

impl Replication {
    /// Starts a handover for each fetcher whose traffic calls for another host.
    pub(crate) fn review_sharing(&mut self, context: &mut Context) {
        let bytes_max = context.settings.fetch.replica_response_max_bytes;
        for (&leader, fetcher) in &mut self.fetchers {
            fetcher.sharing.review(context.now.at, context.node.data_shard_count(), bytes_max);
            let host = fetcher.sharing.host(context, leader);
            if host != fetcher.host && fetcher.handover == Handover::None {
                fetcher.handover = Handover::Requested(host);
                self.post.send(context, host, FetcherMessage::Changed { leader, is_following: false });
            }
        }
    }

    /// Appends this shard's part of a response. The contribution follows once the shard has started the syncs.
    pub(super) fn take_turn(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        leader: NodeId,
        host: ShardId,
        Turn { fetched, terms }: Turn,
    ) {
        let contribution = match self.fetchers.get_mut(&leader) {
            Some(fetcher) if fetcher.host == host => {
                fetcher.progress = Progress::HasTurn(terms);
                fetcher.sharing.count(&fetched, terms.should_divide);
                return self.take_response(context, replicas, leader, RpcChannel::Replica, fetched);
            }
            Some(fetcher) if fetcher.handover.target() == Some(host) => {
                fetcher.handover = Handover::Ready(host);
                self.wake_fetchers.insert(leader);
                let standing = Some(Standing { has_pending: true, ..Standing::default() });
                Contribution { wait_ms_max: HANDOVER_WAIT_MS, standing, ..leaving(Vec::new()) }
            }
            Some(_) | None => leaving(Vec::new()),
        };
        self.post.send(context, host, FetcherMessage::Contribution { leader, contribution });
    }

    /// Contributes if the fetcher has its turn, and otherwise asks for one if it needs it.
    pub(super) fn advance_fetcher(&mut self, context: &mut Context, replicas: &mut Replicas, leader: NodeId) {
        let response_bytes = self.response_memory(context);
        let Some(fetcher) = self.fetchers.get_mut(&leader) else { return };
        let (host, is_following) = (fetcher.host, !fetcher.parts.is_empty());
        let Progress::HasTurn(terms) = fetcher.progress else {
            if fetcher.needs_turn() && fetcher.progress != (Progress::Announced { is_following }) {
                fetcher.progress = Progress::Announced { is_following };
                self.post.send(context, host, FetcherMessage::Changed { leader, is_following });
            }
            return;
        };
        let owes_sync = |it: &TopicPartition| replicas.get(*it).is_some_and(|replica| replica.owes_sync());
        if terms.awaits_syncs_until > context.now.at && fetcher.changed.iter().any(owes_sync) {
            return context.set_timer(terms.awaits_syncs_until, Deadline::Fetchers);
        }
        fetcher.progress = Progress::Contributed;
        let contribution = match fetcher.handover {
            _ if !is_following => fetcher.leave(),
            Handover::Ready(next) => {
                types::mark!("fetcher-changes-its-host");
                (fetcher.host, fetcher.handover) = (next, Handover::None);
                self.wake_fetchers.insert(leader);
                fetcher.leave()
            }
            Handover::None | Handover::Requested(_) => fetcher.contribute(context, replicas, terms, response_bytes),
        };
        if !is_following && !fetcher.copier.is_busy() {
            self.fetchers.remove(&leader);
        }
        self.post.send(context, host, FetcherMessage::Contribution { leader, contribution });
    }
}

fn leaving(forgotten: Vec<TopicPartition>) -> Contribution {
    Contribution { topics: Vec::new(), forgotten, wait_ms_max: u64::MAX, standing: None }
}

impl Fetcher {
    fn needs_turn(&self) -> bool {
        let leaves = self.parts.is_empty() || matches!(self.handover, Handover::Ready(_));
        leaves || !self.changed.is_empty() || !self.forgotten.is_empty()
    }

    fn leave(&mut self) -> Contribution {
        let listed = self.parts.iter().filter(|(_, part)| part.is_in_session()).map(|(partition, _)| partition);
        let forgotten = listed.chain(&self.forgotten).copied().collect();
        self.forget_session();
        leaving(forgotten)
    }

    fn contribute(
        &mut self,
        context: &mut Context,
        replicas: &mut Replicas,
        terms: Terms,
        response_bytes: u64,
    ) -> Contribution {
        if terms.is_full {
            self.forget_session();
        }
        let (now, me) = (context.now.at, context.node.id);
        let mut topics = Topics::default();
        let max_bytes = i32::try_from(context.settings.fetch.replica_max_bytes).unwrap_or(i32::MAX);
        let mut wait_ms = if self.copier.has_work() { RETRY_MS } else { u64::MAX };
        let mut changed = std::mem::take(&mut self.changed);
        if let Some(excess) = terms.partitions_max.and_then(|count| changed.iter().nth(count.into()).copied()) {
            self.changed = changed.split_off(&excess);
            wait_ms = 0;
        }
        let discarded = std::mem::take(&mut self.discarded);
        if !discarded.is_empty() {
            wait_ms = 0;
        }
        for partition in changed {
            let Some(part) = self.parts.get_mut(&partition).filter(|part| part.stage != Stage::Copying) else {
                continue;
            };
            let position = current_position(replicas, partition, now);
            let in_sync = || context.image.partition(partition).is_some_and(|state| state.isr.contains(&me));
            let left = throttle_bytes_left(context, replicas, partition).filter(|_| !part.caught_up && !in_sync());
            let is_delayed = replicas.is_follower_delayed(partition);
            let paused = part.is_paused(now) || left == Some(0) || is_delayed;
            let max_bytes =
                left.and_then(|left| i32::try_from(left).ok()).map_or(max_bytes, |left| left.min(max_bytes));
            // One batch is enough to test for free space, or to learn how far behind a new replica is.
            let is_probe = part.stage == Stage::New && is_being_added(context, partition);
            let max_bytes = if is_probe || position.is_some_and(|position| position.is_full) { 1 } else { max_bytes };
            match position.filter(|_| !paused && !discarded.contains(&partition)) {
                Some(position) => {
                    part.requested = Some(position);
                    self.forgotten.remove(&partition);
                    // The flag is repeated until there is space, and then cleared.
                    if position.is_full {
                        self.changed.insert(partition);
                    }
                    // DeleteRecords waits for the next fetch.
                    if replicas.get(partition).is_some_and(|replica| replica.awaits_start_checkpoint()) {
                        wait_ms = wait_ms.min(CHECKPOINT_WAIT_MS);
                        self.changed.insert(partition);
                    }
                    let mut wanted = fetch_partition(partition.partition, &position, max_bytes);
                    if replicas.subscriptions.has_consumers(partition) {
                        wanted.unknown_tagged_fields.push(CONSUMERS_TAG, bytes::Bytes::new());
                    }
                    topics.push(partition, wanted);
                }
                None => {
                    // A long poll for the other partitions must not delay this one once it is ready.
                    if replicas.get(partition).is_some_and(|replica| replica.owes_sync()) {
                        wait_ms = wait_ms.min(SYNC_WAIT_MS);
                    } else if is_delayed {
                        wait_ms = wait_ms.min(CONGESTED_WAIT_MS);
                    } else if part.is_paused(now) {
                        wait_ms = wait_ms.min(RETRY_MS);
                    }
                    if part.requested.take().is_some() {
                        self.forgotten.insert(partition);
                    }
                    self.changed.insert(partition);
                }
            }
        }
        if !self.changed.is_empty() {
            // Each timer starts a round for all members, so they would multiply unless the earlier one is cancelled.
            context.reset_timer(&mut self.retry_at, now.plus_ms(RETRY_MS), Deadline::Fetcher(self.leader));
        }
        let standing = Standing {
            is_following: true,
            needs_requests: !topics.list.is_empty()
                || !discarded.is_empty()
                || self.parts.values().any(Part::is_in_session),
            has_pending: !self.changed.is_empty() || !discarded.is_empty() || self.copier.has_work(),
            response_bytes,
        };
        let forgotten = std::iter::from_fn(|| self.forgotten.pop_first()).collect();
        Contribution { topics: topics.list, forgotten, wait_ms_max: wait_ms, standing: Some(standing) }
    }
}
