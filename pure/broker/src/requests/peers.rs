//! Sends RPCs to other nodes, and passes each response or error to a callback. Each request has one deadline.
//!
//! A link is one connection, on which responses arrive in order. Requests that may be delayed, such as long-polling
//! fetches, therefore have their own channel. Links connect on first use and after a failure; retrying is up to the
//! caller. A new link authenticates first, and negotiates versions before the first request that needs it.

use crate::context::{Context, Deadline};
use crate::interface::rpc::{Address, EncodedRpc, RawResponse, RpcChannel, RpcError, RpcResult};
use crate::interface::security::PeerListener;
use crate::interface::{Level, LinkId, Output};
use crate::requests::peer_auth::{AuthStep, PeerAuthentication};
use crate::requests::peer_versions::PeerVersions;
use bytes::Bytes;
use sasl::Credentials;
use std::collections::{BTreeMap, VecDeque};
use types::Instant;

const AUTH_FAILURE_LOG_INTERVAL_MS: u64 = 10_000;

pub(crate) type Then<S> = Box<dyn FnOnce(&mut S, RpcResult) + Send>;

/// Callbacks to run now, with their results.
pub(crate) type Completions<S> = Vec<(Then<S>, RpcResult)>;

struct InFlight<S> {
    correlation_id: i32,
    version: i16,
    until: Instant,
    then: Then<S>,
    /// Why it was not sent. It is reported from the link's timer, because the caller may still be running.
    unsent: Option<RpcError>,
}

struct Link<S> {
    channel: RpcChannel,
    to: Address,
    next_correlation_id: i32,
    in_flight: VecDeque<InFlight<S>>,
    /// The requests of `in_flight` that wait for the link to be ready, by correlation id.
    held: VecDeque<(i32, EncodedRpc)>,
    state: LinkState,
    versions: Option<PeerVersions>,
    /// From the shell, until the link opens.
    credentials: Option<Result<Credentials, String>>,
    /// Shortly before the SASL session expires. From then on, a new link replaces this one once it is idle.
    renew_at: Option<Instant>,
}

/// Whether a link can carry requests.
enum LinkState {
    Authenticating(Option<PeerAuthentication>),
    /// ApiVersions was sent after `pending` other requests.
    Negotiating {
        pending: usize,
    },
    Ready,
}

impl<S> Link<S> {
    fn is_of_quorum(&self) -> bool {
        matches!(self.channel, RpcChannel::Metadata | RpcChannel::Election)
    }

    /// Sends the held requests in order, as far as the link's state allows.
    fn flush(&mut self, context: &mut Context, id: LinkId) {
        while matches!(self.state, LinkState::Ready)
            && let Some((correlation_id, rpc)) = self.held.pop_front()
        {
            let adapted = match &self.versions {
                Some(versions) => versions.adapt(rpc),
                None if rpc.oldest_version.is_none() => Ok(rpc),
                None => {
                    self.held.push_front((correlation_id, rpc));
                    self.state = LinkState::Negotiating { pending: self.in_flight.len() - self.held.len() };
                    let frame = PeerVersions::request(&context.node.peer_name);
                    return context.out.push(Output::SendLink { link: id, frame });
                }
            };
            let in_flight = self.in_flight.iter_mut().rfind(|in_flight| in_flight.correlation_id == correlation_id);
            let in_flight = in_flight.expect("a held request is in flight");
            match adapted {
                Ok(rpc) => {
                    in_flight.version = rpc.version;
                    let frame = rpc.numbered(correlation_id);
                    if self.is_of_quorum() {
                        context.metrics.raft_channel.requests += 1;
                        context.metrics.raft_channel.outgoing_bytes += frame.len() as u64;
                    }
                    context.out.push(Output::SendLink { link: id, frame });
                }
                Err(error) => {
                    in_flight.unsent = Some(error);
                    context.set_timer(context.now.at, Deadline::Link(id));
                }
            }
        }
    }
}

/// The links of one shard.
pub(crate) struct Peers<S> {
    links: BTreeMap<LinkId, Link<S>>,
    by_channel: BTreeMap<(RpcChannel, Address), LinkId>,
    next_link: u64,
    /// Rate-limits the logging of authentication failures, which are retried many times a second.
    muted_until: BTreeMap<Address, Instant>,
}

impl<S> Default for Peers<S> {
    fn default() -> Self {
        Peers { links: BTreeMap::new(), by_channel: BTreeMap::new(), next_link: 0, muted_until: BTreeMap::new() }
    }
}

impl<S> Peers<S> {
    /// Sends a request to another node. `then` is called once, with the response or the error.
    pub fn send_rpc(&mut self, context: &mut Context, encoded: EncodedRpc, then: Then<S>) {
        let until = context.now.at.plus_ms(encoded.timeout_ms);
        let id = self.link_to(context, encoded.channel, &encoded.to);
        let link = self.links.get_mut(&id).expect("it was just looked up");
        link.next_correlation_id = link.next_correlation_id.wrapping_add(1) & i32::MAX;
        let correlation_id = link.next_correlation_id;
        link.in_flight.push_back(InFlight { correlation_id, version: encoded.version, until, then, unsent: None });
        link.held.push_back((correlation_id, encoded));
        link.flush(context, id);
        context.set_timer(until, Deadline::Link(id));
    }

    /// Opens a connection to a client listener and closes it again. `then` gets an empty response if that succeeds.
    pub fn connect(&mut self, context: &mut Context, to: &Address, timeout_ms: u64, then: Then<S>) {
        let (until, id) = (context.now.at.plus_ms(timeout_ms), self.link_to(context, RpcChannel::Listeners, to));
        let link = self.links.get_mut(&id).expect("it was just looked up");
        link.in_flight.push_back(InFlight { correlation_id: 0, version: 0, until, then, unsent: None });
        context.set_timer(until, Deadline::Link(id));
    }

    fn link_to(&mut self, context: &mut Context, channel: RpcChannel, to: &Address) -> LinkId {
        let key = (channel, to.clone());
        if let Some(id) = self.by_channel.get(&key).copied() {
            let now = context.now.at;
            let is_expiring =
                |link: &Link<S>| link.in_flight.is_empty() && link.renew_at.is_some_and(|until| until <= now);
            if !self.links.get(&id).is_some_and(is_expiring) {
                return id;
            }
            // No request is in flight, so there are no callbacks.
            self.drop_link(context, id, "the SASL session is about to expire", true);
        }
        self.next_link += 1;
        let id = LinkId(self.next_link);
        let needs_authentication = context.node.security.badges.contains_key(&to.side);
        let state = if needs_authentication { LinkState::Authenticating(None) } else { LinkState::Ready };
        let link = Link {
            channel,
            to: to.clone(),
            next_correlation_id: 0,
            in_flight: VecDeque::new(),
            held: VecDeque::new(),
            state,
            versions: None,
            credentials: None,
            renew_at: None,
        };
        self.links.insert(id, link);
        self.by_channel.insert(key, id);
        context.out.push(Output::Dial { link: id, host: to.host.clone(), port: to.port, side: to.side });
        id
    }

    pub fn set_credentials(&mut self, id: LinkId, credentials: Result<Credentials, String>) {
        if let Some(link) = self.links.get_mut(&id) {
            link.credentials = Some(credentials);
        }
    }

    pub fn opened(&mut self, context: &mut Context, id: LinkId, is_open: bool) -> Completions<S> {
        if self.address_of(id).is_some_and(|to| to.side == PeerListener::Clients) {
            let connected = |(then, _)| (then, Ok(RawResponse { frame: Bytes::new(), version: 0 }));
            return self.drop_link(context, id, "", true).into_iter().map(connected).collect();
        }
        self.authenticate(context, id, is_open);
        Vec::new()
    }

    /// Starts authentication on an established link, unless the other node requires none (`is_open`).
    fn authenticate(&mut self, context: &mut Context, id: LinkId, is_open: bool) {
        let Some(link) = self.links.get_mut(&id) else { return };
        if is_open {
            if let LinkState::Authenticating(_) = link.state {
                link.state = LinkState::Ready;
                link.flush(context, id);
            }
            return;
        }
        let own = context.node.security.badges.get(&link.to.side);
        if let (LinkState::Authenticating(authentication), Some(own)) = (&mut link.state, own) {
            let credentials = link.credentials.take().unwrap_or_else(|| Ok(own.credentials(context.nonces.text())));
            let (begun, frame) = PeerAuthentication::begin(own.mechanism, credentials, &context.node.peer_name);
            *authentication = Some(begun);
            context.out.push(Output::SendLink { link: id, frame });
        }
    }

    pub fn receive(&mut self, context: &mut Context, id: LinkId, frame: Bytes) -> Completions<S> {
        let Some(link) = self.links.get_mut(&id) else {
            return Vec::new();
        };
        if let LinkState::Authenticating(Some(authentication)) = &mut link.state {
            match authentication.on_response(frame, &context.node.peer_name) {
                Ok(AuthStep::Send(frame)) => context.out.push(Output::SendLink { link: id, frame }),
                Ok(AuthStep::Authenticated { lifetime_ms }) => {
                    // A tenth of the lifetime is left for requests in flight.
                    link.renew_at = lifetime_ms.map(|lifetime_ms| context.now.at.plus_ms(lifetime_ms / 10 * 9));
                    link.state = LinkState::Ready;
                    link.flush(context, id);
                }
                Err(error) => {
                    let is_new = self.muted_until.get(&link.to).is_none_or(|until| *until <= context.now.at);
                    if is_new {
                        self.muted_until.insert(link.to.clone(), context.now.at.plus_ms(AUTH_FAILURE_LOG_INTERVAL_MS));
                        context.log(Level::Error, format!("failed to authenticate to {}: {error}", link.to));
                    }
                    return self.drop_link(context, id, &error, true);
                }
            }
            return Vec::new();
        }
        match &mut link.state {
            LinkState::Negotiating { pending: 0 } => {
                return match PeerVersions::decode(frame) {
                    Ok(versions) => {
                        (link.versions, link.state) = (Some(versions), LinkState::Ready);
                        link.flush(context, id);
                        Vec::new()
                    }
                    Err(error) => self.drop_link(context, id, &error, true),
                };
            }
            LinkState::Negotiating { pending } => *pending -= 1,
            LinkState::Authenticating(_) | LinkState::Ready => {}
        }
        let correlation_id = frame.first_chunk::<4>().map(|head| i32::from_be_bytes(*head));
        let mut sent = link.in_flight.iter().take(link.in_flight.len() - link.held.len());
        let at = sent.position(|in_flight| Some(in_flight.correlation_id) == correlation_id);
        let Some(in_flight) = at.and_then(|at| link.in_flight.remove(at)) else {
            // After a response to an unknown request, no other response on this link can be trusted.
            return self.drop_link(context, id, "received a response with an unknown correlation id", true);
        };
        if link.is_of_quorum() {
            context.metrics.raft_channel.responses += 1;
            // The frame has lost its length prefix.
            context.metrics.raft_channel.incoming_bytes += (size_of::<i32>() + frame.len()) as u64;
        }
        // Another request may have the same deadline.
        if !link.in_flight.iter().any(|other| other.until == in_flight.until) {
            context.cancel_timer(in_flight.until, Deadline::Link(id));
        }
        vec![(in_flight.then, Ok(RawResponse { frame, version: in_flight.version }))]
    }

    /// The address of a link's peer.
    pub fn address_of(&self, id: LinkId) -> Option<&Address> {
        self.links.get(&id).map(|link| &link.to)
    }

    pub fn closed(&mut self, context: &mut Context, id: LinkId, reason: &str) -> Completions<S> {
        self.drop_link(context, id, reason, false)
    }

    /// Handles a link's timer. A timeout closes the link, because the responses behind it would be late too.
    pub fn check(&mut self, context: &mut Context, id: LinkId) -> Completions<S> {
        let now = context.now.at;
        let Some(link) = self.links.get_mut(&id) else { return Vec::new() };
        if link.in_flight.iter().any(|in_flight| in_flight.until <= now) {
            return self.drop_link(context, id, "request timed out", true);
        }
        let mut unsent = Vec::new();
        for in_flight in std::mem::take(&mut link.in_flight) {
            match in_flight.unsent {
                Some(error) => unsent.push((in_flight.then, Err(error))),
                None => link.in_flight.push_back(in_flight),
            }
        }
        unsent
    }

    /// Closes the link of a channel, so that the next request reconnects.
    pub fn hang_up(&mut self, context: &mut Context, channel: RpcChannel, to: &Address) -> Completions<S> {
        match self.by_channel.get(&(channel, to.clone())).copied() {
            Some(id) => self.drop_link(context, id, "the connection is no longer needed", true),
            None => Vec::new(),
        }
    }

    /// Closes the links of a channel that have no request in flight.
    pub fn close_idle(&mut self, context: &mut Context, channel: RpcChannel) {
        let idle = self.links.iter().filter(|(_, link)| link.channel == channel && link.in_flight.is_empty());
        for id in Vec::from_iter(idle.map(|(id, _)| *id)) {
            self.drop_link(context, id, "the connection is no longer needed", true);
        }
    }

    /// Closes the link of a channel if it has a request in flight.
    pub fn give_up_on(&mut self, context: &mut Context, channel: RpcChannel, to: &Address) -> Completions<S> {
        let id = self.by_channel.get(&(channel, to.clone())).copied();
        match id.filter(|id| self.links.get(id).is_some_and(|link| !link.in_flight.is_empty())) {
            Some(id) => self.drop_link(context, id, "the active controller changed", true),
            None => Vec::new(),
        }
    }

    fn drop_link(&mut self, context: &mut Context, id: LinkId, reason: &str, hang_up: bool) -> Completions<S> {
        let Some(link) = self.links.remove(&id) else {
            return Vec::new();
        };
        self.by_channel.remove(&(link.channel, link.to.clone()));
        if hang_up {
            context.out.push(Output::Hangup { link: id });
        }
        let (now, to) = (context.now.at, link.to);
        let error = |until: Instant| match until <= now {
            true => RpcError::TimedOut,
            false => RpcError::Closed(format!("{to}: {reason}")),
        };
        link.in_flight.into_iter().map(|InFlight { then, until, .. }| (then, Err(error(until)))).collect()
    }
}
