//! Brokers that may be dead: the connection of their heartbeats closed, or the node that was the controller is gone.
//!
//! A killed process closes its connections at once, long before its session runs out. So the controller asks such a
//! broker whether it lives, and fences it where it cannot be reached. A false alarm costs a move of leaderships and
//! nothing else: a fenced leader cannot commit anything, because the others of its ISR follow a newer leader epoch, and
//! its next heartbeat makes it a broker like any other again.
//!
//! Until the controller has spoken, a broker names none as leader to clients to whom its own connection has just ended.

use crate::here::Here;
use crate::membership::{Membership, News};
use crate::seam::question::{Address, Lane, Question, Unanswered};
use crate::seam::security::Side;
use crate::seam::{About, Level};
use log::Disk;
use types::NodeId;
use wire::ApiVersionsRequest;

/// How long a suspect may take to say anything.
const ANSWER_MS: u64 = 800;

impl<D: Disk> Membership<D> {
    pub(crate) fn heartbeats_lost(&mut self, here: &mut Here<D>, broker: NodeId, epoch: i64) {
        if let Some(active) = self.controlling.as_mut().and_then(|controlling| controlling.active.as_mut()) {
            active.lost.insert(broker);
        }
        self.suspect(here, broker, epoch);
    }

    /// A connection to another node broke. Where the metadata is in ZooKeeper, a controller that was killed holds its office until its
    /// session runs out: who cannot reach it gives the office free. One that lives after all loses it and nothing else.
    pub(crate) fn link_closed(&mut self, here: &mut Here<D>, to: &Address) {
        self.peer_kinds.remove(to);
        let Some(holder) = self.office.as_ref().filter(|office| office.address.as_ref() == Some(to)) else { return };
        let holder = holder.holder;
        // The connection of the question closes, too.
        if self.keeper().is_none() || std::mem::replace(&mut self.probes_holder, true) {
            return;
        }
        let request = ApiVersionsRequest::default();
        let question = Question { to, lane: Lane::Probe, version: 0, request: &request, timeout_ms: ANSWER_MS };
        let to = to.clone();
        self.ask(here, &question, move |membership, here, answer| {
            membership.probes_holder = false;
            match answer {
                Ok(_) => membership.news.push_back(News::HangUp { lane: Lane::Probe, to }),
                Err(Unanswered::Closed(why)) => {
                    if let Some(keeper) = membership.keeper()
                        && keeper.depose(holder)
                    {
                        here.log_about(
                            About::broker(holder),
                            Level::Warn,
                            format!("the controller, node {holder}, is gone: {why}"),
                        );
                        membership.drive_quorum(here);
                    }
                }
                // Perhaps this node is cut off, and the others are not.
                Err(Unanswered::Late | Unanswered::Malformed(_)) => {}
            }
        });
    }

    fn keeper(&mut self) -> Option<&mut keeper::Keeper> {
        let home = self.controlling.as_mut().map(|controlling| &mut controlling.home);
        home.filter(|home| home.is_zookeeper()).and_then(|home| home.keeper())
    }

    /// A new controller has heard of nobody yet.
    pub(crate) fn suspect_all(&mut self, here: &mut Here<D>) {
        let Some(controlling) = &self.controlling else {
            return;
        };
        let others = controlling.image().brokers().filter(|broker| !broker.fenced && broker.id != here.node.id);
        let others: Vec<(NodeId, i64)> = others.map(|broker| (broker.id, broker.epoch)).collect();
        for (broker, epoch) in others {
            self.suspect(here, broker, epoch);
        }
    }

    /// Asks a broker whether it lives; fences it where it does not say so and has not been heard of since.
    pub(crate) fn suspect(&mut self, here: &mut Here<D>, broker: NodeId, epoch: i64) {
        let since = here.now.at;
        let Some(controlling) = &self.controlling else {
            return;
        };
        let known = controlling.image().broker(broker).filter(|known| known.epoch == epoch && !known.fenced);
        let Some(endpoint) = known.and_then(|known| here.node.endpoint_of(known)) else {
            return;
        };
        let to = Address { host: endpoint.host.clone(), port: endpoint.port, side: Side::Brokers };
        let request = ApiVersionsRequest::default();
        let at = to.clone();
        let question = Question { to: &at, lane: Lane::Probe, version: 0, request: &request, timeout_ms: ANSWER_MS };
        self.ask(here, &question, move |membership, here, answer| {
            let Err(why) = answer else {
                return membership.news.push_back(News::HangUp { lane: Lane::Probe, to });
            };
            let heard = membership
                .controlling
                .as_ref()
                .and_then(|controlling| controlling.active.as_ref()?.heard.get(&broker).copied());
            if heard.is_none_or(|heard| heard <= since) {
                here.log_about(
                    About::broker(broker),
                    Level::Warn,
                    format!("broker {broker} is gone ({why}): it is fenced"),
                );
                membership.fence(here, broker, epoch);
            }
        });
    }
}
