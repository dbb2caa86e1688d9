//! Routes a client's requests to brokers, and manages its connections, backoff, timeouts and metadata.
//!
//! Interprets only the responses that list the nodes. Callers decide whether to retry a failed request.

use crate::admin::ApiError;
use crate::connection::{ANY_VERSION, Broken, CallResult, Connection, Range, Waiting};
use crate::discovery::{self, Discovery};
use crate::metadata::{Broker, Metadata, Partition, Topic};
use crate::protocol::{last_with_names, versions_of};
use crate::stats::{BrokerStats, Stats};
use crate::{Event, LinkId, Transmit};
use sasl::SaslMechanism;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use types::{ErrorCode, Instant, LeaderEpoch, NodeId, PartitionIndex, Rng, Text, TopicId, with_defaults};
use wire::metadata_request::MetadataRequestTopic;
use wire::{ApiKey, MetadataRequest, Request, Response};

with_defaults! {
    /// Connection and metadata options that all client types share. Times are in milliseconds.
    #[derive(Clone, Debug)]
    pub struct Options {
        /// `bootstrap.servers`
        pub bootstrap: Vec<(String, u16)> = Vec::new(),
        /// `client.id`
        pub client_id: String = "vltava".to_owned(),
        /// `default.api.timeout.ms`
        pub api_timeout_ms: u64 = 60_000,
        /// `retries`
        pub retries_max: u32 = i32::MAX.cast_unsigned(),
        /// `request.timeout.ms`
        pub request_timeout_ms: u64 = 30_000,
        /// `socket.connection.setup.timeout.ms`
        pub connect_timeout_ms: u64 = 10_000,
        /// `socket.connection.setup.timeout.max.ms`
        pub connect_timeout_ms_max: u64 = 30_000,
        /// `connections.max.idle.ms`
        pub connection_idle_ms_max: u64 = 540_000,
        /// `retry.backoff.ms` and `retry.backoff.max.ms`
        pub retry_backoff_ms: (u64, u64) = (100, 1000),
        /// `reconnect.backoff.ms` and `reconnect.backoff.max.ms`
        pub reconnect_backoff_ms: (u64, u64) = (50, 1000),
        /// `metadata.max.age.ms`
        pub metadata_max_age_ms: u64 = 300_000,
        /// Whether `metadata.recovery.strategy` is `rebootstrap`.
        pub rebootstraps: bool = true,
        /// `allow.auto.create.topics`
        pub allow_auto_create_topics: bool = true,
        /// `sasl.mechanism`, if SASL is enabled. `vltava-client` overwrites it from the security options.
        pub sasl: Option<SaslMechanism> = None,
        /// Upper limits on the request versions to use, by API key.
        pub version_caps: BTreeMap<ApiKey, i16> = BTreeMap::new(),
        /// The seed for jitter and other random choices. `vltava-client` overwrites it.
        pub seed: u64 = 0,
    }
}

impl Options {
    /// Makes OffsetFetch responses name their topics. Resolving ids would take the metadata of all topics.
    #[doc(hidden)]
    pub fn fetch_offsets_with_names(&mut self) {
        let last = last_with_names(ApiKey::OffsetFetch);
        let cap = self.version_caps.entry(ApiKey::OffsetFetch).or_insert(last);
        *cap = last.min(*cap);
    }
}

/// The destination of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Any,
    Controller,
    Node(NodeId),
    /// A node in its coordinator role. It has a separate connection, so that a pending rebalance blocks nothing else.
    Coordinator(NodeId),
}

/// Identifies a request until it completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Call(pub u64);

/// Why a request has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The request was never sent, because no broker was available.
    NotSent,
    /// The connection closed before the response. The request may have taken effect.
    Disconnected,
    /// No response arrived in time. The request may still take effect.
    TimedOut,
    /// The broker and this client have no version of this request in common.
    Unsupported,
    /// The request was sent and expects no response (Produce with acks=0).
    Unanswered,
    /// The request was never sent, because the client or the broker failed authentication.
    Denied,
}

/// How a call ended.
pub(crate) type Outcome = Result<Response, Failure>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Peer {
    Bootstrap(usize),
    Node(NodeId),
    Coordinator(NodeId),
}

/// How long to wait for a broker's first response before also connecting to another, when any broker will do.
const CONNECT_STAGGER_MS: u64 = 500;

#[derive(Debug, Default)]
struct Attempts {
    failed: u32,
    not_before: Instant,
    is_denied: bool,
    /// A caller has wanted the connection during the backoff, and must be woken when that ends.
    is_awaited: bool,
}

/// A client's connection pool and metadata cache.
#[derive(Debug)]
pub struct Cluster {
    pub options: Options,
    pub rng: Rng,
    discovery: Discovery,
    /// The error of the last attempt to list the controllers.
    discovery_error: Option<ApiError>,
    metadata: Metadata,
    links: BTreeMap<LinkId, (Peer, Connection)>,
    attempts: BTreeMap<Peer, Attempts>,
    held: VecDeque<(Target, Waiting)>,
    results: Vec<CallResult>,
    transmits: VecDeque<Transmit>,
    stats: Stats,
    next_link: u64,
    next_call: u64,
    pub wanted: BTreeSet<Text>,
    wants_all: bool,
    /// The metadata request in flight, and whether it is for all topics.
    refresh: Option<(Call, bool)>,
    refresh_at: Instant,
    refresh_failed: u32,
    /// The latest time that a caller has passed in.
    now: Instant,
    /// Counts metadata responses, so that callers can tell whether anything may have changed.
    epoch: u64,
    /// The newest finalized features epoch that a broker has reported, and its `transaction.version`.
    transaction_version: (i64, i16),
    /// When to connect to another broker in parallel with those that have not responded.
    next_connect_at: Instant,
    was_reauthentication_rejected: bool,
}

impl Cluster {
    #[must_use]
    pub fn new(options: Options) -> Cluster {
        Cluster::with_discovery(options, Discovery::Brokers)
    }

    #[must_use]
    pub fn with_discovery(options: Options, discovery: Discovery) -> Cluster {
        Cluster {
            rng: Rng::new(options.seed),
            options,
            discovery,
            discovery_error: None,
            metadata: Metadata::default(),
            links: BTreeMap::new(),
            attempts: BTreeMap::new(),
            held: VecDeque::new(),
            results: Vec::new(),
            transmits: VecDeque::new(),
            stats: Stats::default(),
            next_link: 0,
            next_call: 0,
            wanted: BTreeSet::new(),
            wants_all: false,
            refresh: None,
            refresh_at: Instant(u64::MAX),
            refresh_failed: 0,
            now: Instant(0),
            epoch: 0,
            transaction_version: (-1, 0),
            next_connect_at: Instant(0),
            was_reauthentication_rejected: false,
        }
    }

    /// Sends a request. `take_results` returns its response or failure.
    pub fn call(&mut self, now: Instant, target: Target, request: impl Into<Request>) -> Call {
        self.call_for(now, target, request, self.options.request_timeout_ms)
    }

    /// Like `call`, with a timeout of `timeout_ms`.
    pub fn call_for(&mut self, now: Instant, target: Target, request: impl Into<Request>, timeout_ms: u64) -> Call {
        self.hold(target, request.into(), ANY_VERSION, now.plus_ms(timeout_ms), now)
    }

    /// Like `call`, restricted to these request versions, for a request whose meaning depends on its version.
    pub fn call_in(&mut self, now: Instant, target: Target, request: impl Into<Request>, versions: Range) -> Call {
        self.call_delayed(now, target, request, versions, 0)
    }

    /// Like `call_in`, for a request whose response the broker may delay by `delay_ms`.
    pub(crate) fn call_delayed(
        &mut self,
        now: Instant,
        target: Target,
        request: impl Into<Request>,
        versions: Range,
        delay_ms: u64,
    ) -> Call {
        self.hold(target, request.into(), versions, now.plus_ms(self.options.request_timeout_ms).plus_ms(delay_ms), now)
    }

    fn hold(&mut self, target: Target, request: Request, versions: Range, deadline: Instant, now: Instant) -> Call {
        let (min, max) = versions_of(&request);
        let versions = (versions.0.max(min), versions.1.min(max));
        let call = Call(self.next_call);
        self.next_call += 1;
        self.held.push_back((target, Waiting { call, request, versions, deadline }));
        self.dispatch(now);
        call
    }

    /// Takes the results of the requests that have completed or failed.
    pub fn take_results(&mut self) -> Vec<CallResult> {
        std::mem::take(&mut self.results)
    }

    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.transmits.pop_front()
    }

    #[must_use]
    pub fn broker_stats(&self) -> Vec<BrokerStats> {
        let mut all = self.stats.all.clone();
        for (index, stats) in all.iter_mut().enumerate() {
            let links = self.links.values().map(|(_, link)| link).filter(|link| link.stats_index == index);
            stats.connections = links.clone().filter(|link| link.is_ready()).count();
            stats.in_flight = links.map(Connection::load).sum();
            stats.node = self.brokers().find(|it| it.host == stats.host && it.port == stats.port).map(|it| it.node);
        }
        all
    }

    /// The number of outstanding requests to a node, or `None` unless its connection is ready. Connects if there is no
    /// connection.
    pub fn load(&mut self, now: Instant, node: NodeId) -> Option<usize> {
        let id = self.link_to(now, Peer::Node(node))?;
        let (_, link) = self.links.get(&id)?;
        link.is_ready().then(|| link.load())
    }

    /// The open connection that requests to a node use. A share session lasts only as long as its connection.
    pub(crate) fn link(&self, node: NodeId) -> Option<LinkId> {
        self.links.iter().find(|(_, (peer, _))| *peer == Peer::Node(node)).map(|(id, _)| *id)
    }

    /// Closes the connection to a node or coordinator and fails its requests. The next request reconnects without
    /// backoff.
    pub(crate) fn disconnect(&mut self, target: Target) {
        let peer = match target {
            Target::Node(node) => Peer::Node(node),
            Target::Coordinator(node) => Peer::Coordinator(node),
            Target::Any | Target::Controller => return,
        };
        for (id, (_, link)) in self.links.extract_if(.., |_, (known, _)| *known == peer) {
            link.close(Failure::Disconnected, &mut self.results);
            self.transmits.push_back(Transmit::Close { link: id, why: None, is_denied: false });
        }
        let (cancelled, held): (VecDeque<_>, _) = self.held.drain(..).partition(|(known, _)| *known == target);
        self.held = held;
        self.results.extend(cancelled.into_iter().map(|(_, waiting)| (waiting.call, Err(Failure::NotSent))));
    }

    /// The lowest of the request versions negotiated with the connected brokers.
    pub fn version(&self, key: ApiKey) -> Option<i16> {
        self.links.values().filter_map(|(_, link)| link.version(key, ANY_VERSION)).min()
    }

    /// The exponential retry backoff, with jitter.
    pub fn backoff_ms(&mut self, failed: u32) -> u64 {
        let range = self.options.retry_backoff_ms;
        self.jittered_backoff(range, failed)
    }

    fn jittered_backoff(&mut self, (first, max): (u64, u64), failed: u32) -> u64 {
        let full = first.saturating_mul(1 << failed.min(10)).min(max).max(1);
        full - full / 5 + self.rng.below(full * 2 / 5 + 1)
    }

    pub fn handle(&mut self, now: Instant, event: Event<'_>) {
        match event {
            Event::Connected(id) => {
                if let Some((_, link)) = self.links.get_mut(&id) {
                    link.used_at = now;
                    link.connected();
                }
            }
            Event::Received(id, bytes) => {
                if let Some((peer, link)) = self.links.get_mut(&id) {
                    let was_ready = link.is_ready();
                    let received = link.received(now, bytes, self.stats.at(link.stats_index), &mut self.results);
                    // Brokers learn of a new level at different times.
                    self.transaction_version = self.transaction_version.max(link.transaction_version);
                    match received {
                        Err(broken) => self.drop_link(now, id, broken),
                        Ok(()) if !was_ready && link.is_ready() => drop(self.attempts.remove(peer)),
                        Ok(()) => {}
                    }
                }
            }
            Event::Identified(id, credentials) => {
                if let Some((_, link)) = self.links.get_mut(&id) {
                    link.identified(credentials);
                }
            }
            Event::Closed(id) => self.lose_link(now, id, Failure::Disconnected),
            Event::Denied(id) => self.lose_link(now, id, Failure::Denied),
            Event::Wake => {}
        }
        self.expire(now);
        self.on_metadata_response(now);
        if self.results.iter().any(|(_, result)| self.shows_moved_coordinator(result)) {
            self.refresh_soon(now);
        }
        self.refresh(now);
        self.dispatch(now);
    }

    pub fn next_wake(&self) -> Option<Instant> {
        let links = self.links.values().filter_map(|(_, link)| link.deadline().or(self.idle_at(link)));
        let held = self.held.iter().map(|(_, held)| held.deadline);
        let attempts = self.attempts.values().map(|attempts| attempts.not_before);
        let attempts = attempts.chain([self.next_connect_at]).filter(|at| !self.held.is_empty() && *at > self.now);
        let awaited = self.attempts.values().filter(|attempts| attempts.is_awaited && attempts.not_before > self.now);
        let attempts = attempts.chain(awaited.map(|attempts| attempts.not_before));
        let refresh = self.refresh.is_none().then_some(self.refresh_at).filter(|at| at.0 != u64::MAX);
        // Wake immediately if results, such as those of acks=0 requests, or transmits are waiting to be taken.
        let completed = (!self.results.is_empty() || !self.transmits.is_empty()).then_some(self.now);
        links.chain(held).chain(attempts).chain(refresh).chain(completed).min()
    }
}

/// Metadata.
impl Cluster {
    /// Adds a topic to future metadata requests. Returns whether its metadata is already cached.
    pub fn want(&mut self, now: Instant, topic: &Text) -> bool {
        if !self.wanted.contains(topic.as_str()) {
            self.wanted.insert(topic.detached());
            self.learn(now);
        }
        self.metadata.topic(topic).is_some()
    }

    /// Removes the other topics from future metadata requests, which could create them again after their deletion.
    pub(crate) fn retain_wanted(&mut self, is_needed: impl FnMut(&Text) -> bool) {
        let count = self.wanted.len();
        self.wanted.retain(is_needed);
        let Some((call, _)) = self.refresh.filter(|_| self.wanted.len() < count) else { return };
        // The current request may still be waiting for a connection.
        let held = self.held.iter_mut().find(|(_, held)| held.call == call).map(|(_, held)| &mut held.request);
        if let Some(Request::Metadata(MetadataRequest { topics: Some(topics), .. })) = held {
            topics.retain(|topic| topic.name.as_ref().is_some_and(|name| self.wanted.contains(name)));
        }
    }

    /// Requests metadata now, to discover the brokers even if no topic is wanted.
    pub fn learn(&mut self, now: Instant) {
        self.refresh_at = now;
        self.refresh(now);
    }

    /// Switches between requesting metadata for all topics and only for the wanted ones.
    pub fn want_all(&mut self, now: Instant, wants_all: bool) {
        self.wants_all = wants_all;
        self.learn(now);
    }

    /// Schedules a refresh after the backoff, because the cached metadata is stale.
    pub fn refresh_soon(&mut self, now: Instant) {
        let at = now.plus_ms(self.backoff_ms(self.refresh_failed));
        self.refresh_at = self.refresh_at.min(at);
    }

    /// Records a leader epoch seen for a partition, and refreshes the metadata if that is older.
    pub fn saw_epoch(&mut self, partition: &(Text, PartitionIndex), epoch: LeaderEpoch) {
        if self.metadata.outdate(self.now, partition, epoch) {
            self.refresh_soon(self.now);
        }
    }

    #[must_use]
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.metadata.topic(name)
    }

    pub(crate) fn partition(&self, topic: &str, index: PartitionIndex) -> Option<&Partition> {
        self.metadata.topic(topic)?.partition(index)
    }

    #[must_use]
    pub fn topic_by_id(&self, id: TopicId) -> Option<&Topic> {
        self.metadata.by_id(id)
    }

    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.metadata.topics()
    }

    pub(crate) fn rack(&self, node: NodeId) -> Option<&Text> {
        self.metadata.brokers.get(&node)?.rack.as_ref()
    }

    pub(crate) fn has_broker(&self, node: NodeId) -> bool {
        self.metadata.brokers.contains_key(&node)
    }

    pub fn brokers(&self) -> impl Iterator<Item = &Broker> {
        self.metadata.brokers.values()
    }

    #[must_use]
    pub fn cluster_id(&self) -> Option<&Text> {
        self.metadata.cluster_id.as_ref()
    }

    /// The level of `transaction.version`, as reported by the brokers.
    #[must_use]
    pub fn transaction_version(&self) -> i16 {
        self.transaction_version.1
    }

    /// Increases with every metadata response.
    #[must_use]
    pub fn metadata_epoch(&self) -> u64 {
        self.epoch
    }

    #[must_use]
    pub fn discovery(&self) -> Discovery {
        self.discovery
    }

    /// The error with which a controller rejected the last request for the list of controllers.
    #[must_use]
    pub fn discovery_error(&self) -> Option<&ApiError> {
        self.discovery_error.as_ref()
    }

    fn refresh(&mut self, now: Instant) {
        if self.refresh.is_some() || now < self.refresh_at {
            return;
        }
        self.refresh_at = Instant(u64::MAX);
        let request = match self.discovery {
            Discovery::Brokers => self.metadata_request().into(),
            Discovery::Controllers => discovery::controllers_request(),
            Discovery::Direct => return,
        };
        let call = self.call(now, Target::Any, request);
        self.refresh = Some((call, self.wants_all));
    }

    fn metadata_request(&self) -> MetadataRequest {
        let topic = |name: &Text| MetadataRequestTopic { name: Some(name.clone()), ..Default::default() };
        let topics = if self.wants_all { None } else { Some(self.wanted.iter().map(topic).collect()) };
        MetadataRequest {
            topics,
            allow_auto_topic_creation: self.options.allow_auto_create_topics,
            ..Default::default()
        }
    }

    fn on_metadata_response(&mut self, now: Instant) {
        let Some((call, all)) = self.refresh else { return };
        let Some(at) = self.results.iter().position(|(completed, _)| *completed == call) else { return };
        let (_, result) = self.results.remove(at);
        self.refresh = None;
        let response = match (self.discovery, result) {
            (_, Ok(Response::Metadata(response))) if !response.error_code.is_ok() => {
                if response.error_code == ErrorCode::REBOOTSTRAP_REQUIRED && self.options.rebootstraps {
                    self.rebootstrap();
                }
                None
            }
            (_, Ok(Response::Metadata(response))) => Some(response),
            (Discovery::Controllers, Ok(Response::DescribeCluster(response))) => {
                let listed = discovery::controllers(&response);
                self.discovery_error = listed.as_ref().err().cloned();
                if matches!(listed, Ok(None)) {
                    return self.discover_brokers(now);
                }
                listed.ok().flatten()
            }
            (Discovery::Controllers, Err(Failure::Unsupported)) => return self.discover_brokers(now),
            _ => None,
        };
        let complete = response.is_some_and(|response| {
            self.metadata.update(now, &response, all);
            self.close_moved();
            self.epoch += 1;
            self.is_complete()
        });
        let wait_ms = if complete {
            self.refresh_failed = 0;
            self.options.metadata_max_age_ms
        } else {
            self.refresh_failed += 1;
            self.backoff_ms(self.refresh_failed)
        };
        self.refresh_at = self.refresh_at.min(now.plus_ms(wait_ms));
    }

    /// Forgets the brokers, so that the next request goes to a bootstrap server (KIP-1102).
    fn rebootstrap(&mut self) {
        self.metadata.brokers.clear();
        self.close_links(self.links.keys().copied().collect());
    }

    /// Closes the connections to the former addresses of brokers, where other brokers may be listening now.
    fn close_moved(&mut self) {
        let moved =
            self.links.iter().filter(|(_, (peer, link))| self.address(*peer).is_some_and(|it| it != link.address));
        self.close_links(moved.map(|(id, _)| *id).collect());
    }

    fn close_links(&mut self, ids: Vec<LinkId>) {
        for (id, (peer, link)) in self.links.extract_if(.., |id, _| ids.contains(id)) {
            self.attempts.remove(&peer);
            link.close(Failure::Disconnected, &mut self.results);
            self.transmits.push_back(Transmit::Close { link: id, why: None, is_denied: false });
        }
    }

    /// Whether a FindCoordinator response contradicts the cached address. `NOT_COORDINATOR` alone prompts no refresh.
    fn shows_moved_coordinator(&self, result: &Outcome) -> bool {
        let Ok(Response::FindCoordinator(response)) = result else { return false };
        let batched = response.coordinators.first().map(|it| (it.node_id, &it.host, it.port));
        let (node, host, port) = batched.unwrap_or((response.node_id, &response.host, response.port));
        let known = self.metadata.brokers.get(&NodeId(node)).filter(|_| !host.is_empty());
        known.is_some_and(|known| known.host != host.as_str() || i32::from(known.port) != port)
    }

    /// Falls back to Metadata, for a bootstrap server that lists no controllers.
    fn discover_brokers(&mut self, now: Instant) {
        self.discovery = Discovery::Brokers;
        self.refresh_at = now;
    }

    /// Whether every wanted topic exists and has a leader for each partition.
    fn is_complete(&self) -> bool {
        if self.discovery == Discovery::Controllers {
            return self.metadata.controller.is_some();
        }
        // A cached leader outlives older metadata, which may not list its broker.
        let is_listed = |leader| self.has_broker(leader);
        self.wanted.iter().all(|name| {
            self.metadata.topic(name).is_some_and(|topic| {
                topic.error.is_ok() && topic.partitions.iter().all(|partition| partition.leader.is_some_and(is_listed))
            })
        })
    }
}

/// Connections.
impl Cluster {
    /// Submits queued calls to their connections, and connects where there is none.
    fn dispatch(&mut self, now: Instant) {
        self.now = now;
        for (target, held) in std::mem::take(&mut self.held) {
            match self.find(now, target) {
                Some(id) => self.submit(id, held),
                None if self.is_denied(now, target) => self.results.push((held.call, Err(Failure::Denied))),
                None => self.held.push_back((target, held)),
            }
        }
        self.flush();
    }

    /// Whether authentication with a possible target has just failed, so that retrying would not help.
    fn is_denied(&self, now: Instant, target: Target) -> bool {
        let is_target = |peer: &Peer| match (target, *peer) {
            (Target::Node(node), Peer::Node(other)) | (Target::Coordinator(node), Peer::Coordinator(other)) => {
                node == other
            }
            (Target::Any | Target::Controller, _) => true,
            (Target::Node(_) | Target::Coordinator(_), _) => false,
        };
        self.attempts.iter().any(|(peer, known)| known.is_denied && now < known.not_before && is_target(peer))
    }

    fn submit(&mut self, id: LinkId, held: Waiting) {
        let (_, link) = self.links.get_mut(&id).expect("it was just found");
        link.used_at = self.now;
        link.submit(held, &mut self.results);
    }

    fn flush(&mut self) {
        for (id, (_, link)) in &mut self.links {
            if std::mem::take(&mut link.wants_credentials) {
                self.transmits.push_back(Transmit::Identify { link: *id });
            }
            for bytes in link.outbox.drain(..) {
                self.stats.at(link.stats_index).bytes_sent += bytes.len() as u64;
                self.transmits.push_back(Transmit::Send { link: *id, bytes });
            }
        }
    }

    fn find(&mut self, now: Instant, target: Target) -> Option<LinkId> {
        match target {
            _ if self.discovery == Discovery::Direct => self.link_to(now, Peer::Bootstrap(0)),
            Target::Any => self.find_any(now),
            Target::Controller => match self.metadata.controller {
                Some(node) if self.has_broker(node) => self.link_to(now, Peer::Node(node)),
                _ => self.find_any(now),
            },
            Target::Node(node) => self.link_to(now, Peer::Node(node)),
            Target::Coordinator(node) => self.link_to(now, Peer::Coordinator(node)),
        }
    }

    /// The least loaded ready connection. Without one, connects to brokers at staggered times, so that requests use the
    /// first that responds and do not wait for a dead one.
    fn find_any(&mut self, now: Instant) -> Option<LinkId> {
        let usable = || self.links.iter().filter(|(_, (peer, _))| !matches!(peer, Peer::Coordinator(_)));
        let known = usable().filter(|(_, (_, link))| link.has_been_ready);
        if let Some((id, _)) = known.min_by_key(|(_, (_, link))| (!link.is_ready(), link.load())) {
            return Some(*id);
        }
        let tried: Vec<_> = usable().filter_map(|(_, (peer, _))| self.address(*peer)).collect();
        if !tried.is_empty() && now < self.next_connect_at {
            return None;
        }
        let mut peers: Vec<Peer> = self.metadata.brokers.keys().map(|node| Peer::Node(*node)).collect();
        if self.options.rebootstraps || peers.is_empty() {
            peers.extend((0..self.options.bootstrap.len()).map(Peer::Bootstrap));
        }
        peers.retain(|peer| self.address(*peer).is_some_and(|address| !tried.contains(&address)));
        let first = usize::try_from(self.rng.below(peers.len() as u64)).unwrap_or(0);
        peers.rotate_left(first);
        // In random order, but the brokers with the fewest failures first.
        peers.sort_by_key(|peer| self.attempts.get(peer).map_or(0, |attempts| attempts.failed));
        if peers.into_iter().any(|peer| self.link_to(now, peer).is_some()) {
            self.next_connect_at = now.plus_ms(CONNECT_STAGGER_MS);
        }
        None
    }

    fn link_to(&mut self, now: Instant, peer: Peer) -> Option<LinkId> {
        if let Some((id, _)) = self.links.iter().find(|(_, (known, _))| *known == peer) {
            return Some(*id);
        }
        let (host, port) = self.address(peer)?;
        if let Some(attempts) = self.attempts.get_mut(&peer).filter(|attempts| now < attempts.not_before) {
            attempts.is_awaited = true;
            return None;
        }
        let id = LinkId(self.next_link);
        self.next_link += 1;
        let failed = self.attempts.get(&peer).map_or(0, |attempts| attempts.failed);
        let timeout_ms = self.options.connect_timeout_ms.saturating_mul(1 << failed.min(10));
        let max_ms = self.options.connect_timeout_ms_max.max(self.options.connect_timeout_ms);
        let by = now.plus_ms(timeout_ms.min(max_ms));
        let session_percent = if self.options.sasl.is_some() { 85 + self.rng.below(11) } else { 0 };
        let stats_index = self.stats.connect(&host, port);
        let link = Connection::new(&self.options, by, session_percent, (host.clone(), port), stats_index);
        self.links.insert(id, (peer, link));
        self.transmits.push_back(Transmit::Connect { link: id, host, port });
        Some(id)
    }

    fn address(&self, peer: Peer) -> Option<(String, u16)> {
        match peer {
            Peer::Bootstrap(at) => self.options.bootstrap.get(at).cloned(),
            Peer::Node(node) | Peer::Coordinator(node) => {
                self.metadata.brokers.get(&node).map(|broker| (broker.host.clone(), broker.port))
            }
        }
    }

    /// Whether the last connection to fail did so in a reauthentication that a new connection may pass.
    #[doc(hidden)]
    #[must_use]
    pub fn was_reauthentication_rejected(&self) -> bool {
        self.was_reauthentication_rejected
    }

    /// Closes a broken connection.
    fn drop_link(&mut self, now: Instant, id: LinkId, broken: Broken) {
        let is_denied = broken.failure == Failure::Denied;
        self.transmits.push_back(Transmit::Close { link: id, why: Some(broken.why), is_denied });
        let was_reauthenticating = self.links.get(&id).is_some_and(|(_, link)| link.is_reauthenticating());
        self.lose_link(now, id, broken.failure);
        self.was_reauthentication_rejected = was_reauthenticating && broken.failure == Failure::Disconnected;
    }

    /// When an idle connection is to be closed.
    fn idle_at(&self, link: &Connection) -> Option<Instant> {
        let is_idle = link.is_ready() && link.load() == 0;
        is_idle.then(|| link.used_at.plus_ms(self.options.connection_idle_ms_max)).filter(|at| at.0 != u64::MAX)
    }

    fn lose_link(&mut self, now: Instant, id: LinkId, failure: Failure) {
        let Some((peer, link)) = self.links.remove(&id) else { return };
        self.stats.at(link.stats_index).disconnects += 1;
        self.was_reauthentication_rejected = false;
        link.close(failure, &mut self.results);
        // The next connection attempt need not wait for the rest of this one's delay.
        self.next_connect_at = now;
        let failed = self.attempts.get(&peer).map_or(0, |attempts| attempts.failed);
        let range = self.options.reconnect_backoff_ms;
        let not_before = now.plus_ms(self.jittered_backoff(range, failed));
        self.attempts.insert(
            peer,
            Attempts { failed: failed + 1, not_before, is_denied: failure == Failure::Denied, is_awaited: false },
        );
        self.refresh_soon(now);
    }

    fn expire(&mut self, now: Instant) {
        let late =
            |(_, (_, link)): &(&LinkId, &(Peer, Connection))| link.deadline().is_some_and(|deadline| deadline <= now);
        let late: Vec<LinkId> = self.links.iter().filter(late).map(|(id, _)| *id).collect();
        for id in late {
            let advice = match self.links.get(&id).is_some_and(|(_, link)| link.is_ready()) {
                true => "the request may still take effect; check the health of the broker",
                false => "check that this is a reachable Kafka listener",
            };
            let why = format!("no response before the timeout; {advice}");
            self.drop_link(now, id, Broken { why, failure: Failure::TimedOut });
        }
        let is_idle = |(_, link): &(Peer, Connection)| self.idle_at(link).is_some_and(|at| at <= now);
        let idle: Vec<LinkId> = self.links.iter().filter(|(_, link)| is_idle(link)).map(|(id, _)| *id).collect();
        for id in idle {
            self.links.remove(&id);
            self.transmits.push_back(Transmit::Close { link: id, why: None, is_denied: false });
        }
        for (target, held) in std::mem::take(&mut self.held) {
            // A node that is missing from the metadata has no usable address, but a refresh may list it again.
            let is_unknown = matches!(target, Target::Node(node) | Target::Coordinator(node)
                if self.discovery != Discovery::Direct && !self.has_broker(node));
            if is_unknown {
                self.refresh_soon(now);
            }
            if held.deadline <= now || is_unknown {
                self.results.push((held.call, Err(Failure::NotSent)));
            } else {
                self.held.push_back((target, held));
            }
        }
    }
}
