//! Finds out whether other brokers can be reached at their advertised listeners.
//!
//! Nobody waits for a demoted broker, because it leads nothing, and its own requests say nothing about those to it. So
//! every broker probes the demoted ones each second, and reports those that respond: only that lets them return. It
//! also probes the two brokers that follow it by id, every five seconds, and warns after three failures in a row. A
//! failing probe of the inter-broker listener also counts as a wait, which gets that broker demoted before it leads
//! anything, and again within seconds if it restarts.
//!
//! The inter-broker listener must return a request of several packets. Any other must accept a connection, because a broker has
//! no credentials for it. Brokers often have no route to those by design, so one counts only after it has been reached, or
//! the listener of that name on another broker has. The second rule also covers a listener that was blocked before this broker
//! started.

use crate::context::Context;
use crate::interface::condition::{Awaited, Stall};
use crate::interface::metrics::HealthIssue;
use crate::interface::rpc::Address;
use crate::interface::security::PeerListener;
use metadata::Broker;
use std::collections::{BTreeMap, BTreeSet};
use types::{Instant, NodeId, Text, is_loopback};

const NEIGHBORS: usize = 2;
const INTERVAL_MS: u64 = 5_000;
/// For a broker that is demoted, or has just failed to respond.
const SHORT_INTERVAL_MS: u64 = 750;
/// For a listener that has never been reached.
const LONG_INTERVAL_MS: u64 = 60_000;
/// How long a response counts as evidence.
const FRESH_MS: u64 = 5_000;
/// So many failures in a row are a warning.
const FAILURES_MIN: u32 = 3;

pub(crate) type Target = (NodeId, Address);

#[derive(Default)]
pub(crate) struct Probes {
    listeners: BTreeMap<Target, Listener>,
}

struct Listener {
    name: Text,
    distance: Distance,
    /// Whether it must respond.
    counts: bool,
    is_in_flight: bool,
    last: Option<Attempt>,
}

/// A route to one listener suggests a route to those of its name that are no farther away.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    SameRack,
    OtherRack,
    /// It may lead into this broker's own container, so it says nothing about others, nor they about it.
    Loopback,
}

#[derive(Clone, Copy)]
struct Attempt {
    epoch: i64,
    at: Instant,
    /// How many in a row have failed, and when the first did.
    failures: u32,
    since: Instant,
}

impl Probes {
    /// The listeners to probe now, with the epochs of their brokers. `finish` must follow for each.
    pub fn begin(&mut self, context: &Context) -> Vec<(Target, i64)> {
        let failing = BTreeSet::from_iter(self.failing(context).map(|((node, _), ..)| *node));
        let (image, probed) = (&context.image, probed_brokers(context, &failing));
        self.listeners.retain(|(node, address), listener| {
            let is_probed =
                |last: &Attempt| probed.iter().any(|broker| (broker.id, broker.epoch) == (*node, last.epoch));
            // A restart does not open a firewall, so only a response ends a failure.
            listener.last.take_if(|last| !is_probed(last) && last.failures < FAILURES_MIN);
            image.broker(*node).is_some_and(|broker| addresses(context, broker).any(|(_, it)| it == *address))
        });
        let mut due = Vec::new();
        for broker in probed {
            for (name, address) in addresses(context, broker) {
                let distance = distance(context, broker, &address);
                let (counts, target) = (address.side == PeerListener::Brokers, (broker.id, address));
                let new = || Listener { name: name.clone(), distance, counts, is_in_flight: false, last: None };
                let listener = self.listeners.entry(target.clone()).or_insert_with(new);
                if listener.is_due(context.now.at, image.lags(broker.id)) {
                    listener.is_in_flight = true;
                    due.push((target, broker.epoch));
                }
            }
        }
        due
    }

    pub fn finish(&mut self, now: Instant, (target, epoch): &(Target, i64), has_responded: bool) {
        let Some(listener) = self.listeners.get_mut(target) else { return };
        let failures = if has_responded { 0 } else { listener.last.map_or(0, |last| last.failures).saturating_add(1) };
        let since = listener.last.filter(|last| last.failures > 0).map_or(now, |last| last.since);
        (listener.last, listener.is_in_flight) = (Some(Attempt { epoch: *epoch, at: now, failures, since }), false);
        listener.counts |= has_responded;
        if has_responded && listener.distance != Distance::Loopback {
            let (name, distance) = (listener.name.clone(), listener.distance);
            let namesakes = self.listeners.values_mut().filter(|it| it.name == name && it.distance <= distance);
            namesakes.for_each(|namesake| namesake.counts = true);
        }
    }

    /// The demoted brokers that have just responded. Their client listeners are left to the warning, because a firewall may have
    /// closed those to brokers alone.
    pub fn responding(&self, context: &Context) -> Vec<NodeId> {
        let is_fresh = |last: Attempt| last.failures == 0 && context.now.at.ms_since(last.at) < FRESH_MS;
        let fresh = self
            .listeners
            .iter()
            .filter(|((_, at), it)| at.side == PeerListener::Brokers && it.last.is_some_and(is_fresh));
        fresh.map(|((node, _), _)| *node).filter(|node| context.image.lags(*node)).collect()
    }

    /// The listeners of running brokers that keep failing, and since when.
    fn failing(&self, context: &Context) -> impl Iterator<Item = (&Target, &Listener, Instant)> {
        self.listeners.iter().filter_map(|(target, listener)| {
            let last = listener.last.filter(|last| listener.counts && last.failures >= FAILURES_MIN)?;
            let is_alive = |node| context.image.broker(node).is_some_and(Broker::is_alive);
            (is_alive(target.0) && is_alive(context.node.id)).then_some((target, listener, last.since))
        })
    }

    pub fn stalls(&self, context: &Context) -> impl Iterator<Item = Stall> {
        let counts = |(node, address): &Target| address.side == PeerListener::Brokers && !context.image.lags(*node);
        let failing = self.failing(context).filter(move |(target, ..)| counts(target));
        failing.map(|((node, _), _, since)| Stall { node: *node, since, on: Awaited::Listener })
    }

    pub fn health_issues(&self, context: &Context) -> Vec<HealthIssue> {
        let issue = |((node, address), listener, _): (&Target, &Listener, Instant)| {
            let text = format!(
                "broker {node} offers a listener {} at {address} that does not respond to broker {}, so clients may not reach it \
                 either. Check its firewall and network; `vltava broker maintenance start {node}` moves its leaderships away",
                listener.name, context.node.id
            );
            HealthIssue::note("advertised_address", text)
        };
        self.failing(context).map(issue).collect()
    }
}

impl Listener {
    fn is_due(&self, now: Instant, is_demoted: bool) -> bool {
        let interval_ms = |last: Attempt| match self.counts {
            true if is_demoted || last.failures > 0 => SHORT_INTERVAL_MS,
            true => INTERVAL_MS,
            false => LONG_INTERVAL_MS,
        };
        !self.is_in_flight && self.last.is_none_or(|last| now.ms_since(last.at) >= interval_ms(last))
    }
}

fn probed_brokers<'a>(context: &'a Context, failing: &BTreeSet<NodeId>) -> Vec<&'a Broker> {
    let (image, me) = (&context.image, context.node.id);
    if !image.broker(me).is_some_and(Broker::is_alive) {
        return Vec::new();
    }
    let ring = image.alive_brokers().filter(|it| it.id > me).chain(image.alive_brokers().filter(|it| it.id < me));
    ring.enumerate()
        .filter(|(at, broker)| *at < NEIGHBORS || image.lags(broker.id) || failing.contains(&broker.id))
        .map(|(_, it)| it)
        .collect()
}

fn distance(context: &Context, broker: &Broker, address: &Address) -> Distance {
    match context.image.broker(context.node.id) {
        _ if is_loopback(&address.host) => Distance::Loopback,
        Some(own) if own.rack == broker.rack => Distance::SameRack,
        _ => Distance::OtherRack,
    }
}

fn addresses<'a>(context: &'a Context, broker: &'a Broker) -> impl Iterator<Item = (&'a Text, Address)> {
    let between_brokers = context.node.endpoint_of(broker).map(|endpoint| &endpoint.name);
    broker.endpoints.iter().map(move |it| {
        let side = if between_brokers == Some(&it.name) { PeerListener::Brokers } else { PeerListener::Clients };
        (&it.name, Address { host: it.host.clone(), port: it.port, side })
    })
}
