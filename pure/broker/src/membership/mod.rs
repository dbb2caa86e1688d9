//! This node in its cluster: on every shard who holds the controller's office, on shard 0 also the metadata quorum, the
//! controller and this broker's own life.
//!
//! What the others of a shard must do about it comes as `News`, to be taken in order. Knows nothing of replicas,
//! connections and groups.

pub(crate) mod controller;
pub(crate) mod home;
pub(crate) mod lifecycle;
pub(crate) mod mirror;
mod moving;
mod office;
mod peer_check;
pub(crate) mod producer_ids;
mod quorum;
pub(crate) mod relocation;
mod remote;
mod suspects;
pub(crate) mod voting;

use crate::here::{Deadline, Here};
use crate::membership::controller::Controlling;
use crate::membership::lifecycle::Lifecycle;
use crate::seam::question::{Address, Lane, Letter, Question, Unanswered, read_answer};
use crate::seam::work::ControllerWork;
use crate::seam::{Level, Office};
use bytes::Bytes;
use log::Disk;
use metadata::{Delta, Image};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use types::Instant;

/// How long a controller that stops may take to show others in a ZooKeeper what it has decided.
const SETTLING_MAX_MS: u64 = 3_000;
/// How often it looks whether that is done.
const SETTLED_AGAIN_MS: u64 = 10;

pub(crate) struct Membership<D: Disk> {
    /// Who is the active controller.
    office: Option<Office>,
    /// An image of the cluster was seen.
    image_known: bool,
    /// Only shard 0 has the metadata log and this broker's life.
    controlling: Option<Box<Controlling<D>>>,
    /// None on a node that is no broker.
    lifecycle: Option<Box<Lifecycle>>,
    /// The holder of the office is asked whether it lives.
    probes_holder: bool,
    pub producer_ids: producer_ids::Stock,
    /// When the controller first refused this broker's id as a duplicate.
    duplicate_since: Option<Instant>,
    voting: voting::Voting,
    peer_kinds: BTreeMap<Address, peer_check::PeerKind>,
    news: VecDeque<News<D>>,
    /// This node stops then at the latest.
    leaves_at: Option<Instant>,
}

/// What shard 0 has: the metadata log, and this broker's life where the node is one.
pub(crate) type Front<D> = (Box<Controlling<D>>, Option<Box<Lifecycle>>);

/// What comes back to this part: the answer of another node, or why there is none.
pub(crate) type Answered<D> = Box<dyn FnOnce(&mut Membership<D>, &mut Here<D>, Result<Bytes, Unanswered>) + Send>;

/// What others must do.
pub(crate) enum News<D: Disk> {
    /// The cluster's metadata has changed.
    Image { image: Arc<Image>, delta: Arc<Delta> },
    /// The controller's office has changed hands; `last` is where its last holder was reached.
    Office { last: Option<Address> },
    /// The controller is to decide something of this broker's own life: `lifecycle_answered` gets what it says.
    Decide(ControllerWork),
    /// Another node is asked.
    Ask { letter: Letter, then: Answered<D> },
    /// This connection to another node is not needed any longer.
    HangUp { lane: Lane, to: Address },
    /// Nothing holds this broker any longer: it may stop.
    Leave,
}

impl<D: Disk> Membership<D> {
    /// `front` is what shard 0 has.
    pub fn new(office: Option<Office>, image_known: bool, front: Option<Front<D>>) -> Membership<D> {
        let (controlling, lifecycle) = front.unzip();
        let lifecycle = lifecycle.flatten();
        Membership {
            office,
            image_known,
            controlling,
            lifecycle,
            probes_holder: false,
            producer_ids: producer_ids::Stock::default(),
            duplicate_since: None,
            voting: voting::Voting::default(),
            peer_kinds: BTreeMap::new(),
            news: VecDeque::new(),
            leaves_at: None,
        }
    }

    /// Begins what goes on by itself, on shard 0.
    pub fn started(&mut self, here: &mut Here<D>) {
        // What a lone node found at its start may have ended with that.
        self.move_back(here);
        self.drive_quorum(here);
        self.schedule_sessions(here);
        self.tick_lifecycle(here);
        self.start_voting(here);
    }

    /// Whether this node may stop now; if not, it looks again soon. Its session with a ZooKeeper ends with it, and what it has not
    /// shown there by then Kafka would not know, should that go on from there.
    pub fn may_leave(&mut self, here: &mut Here<D>) -> bool {
        let latest = *self.leaves_at.get_or_insert(here.now.at.plus_ms(SETTLING_MAX_MS));
        let is_settled = self.controlling.as_ref().is_none_or(|controlling| controlling.home.is_settled());
        if !is_settled && here.now.at < latest {
            here.plan(here.now.at.plus_ms(SETTLED_AGAIN_MS), Deadline::Leave);
            return false;
        }
        if !is_settled {
            let text = "ZooKeeper does not take the last changes in time: before Kafka goes on from there, `vltava takeover --back \
                        --apply` must bring it up to date";
            here.log(Level::Warn, text.to_owned());
        }
        true
    }

    /// What happened first of all that nobody has heard of.
    pub fn next_news(&mut self) -> Option<News<D>> {
        self.news.pop_front()
    }

    pub fn has_news(&self) -> bool {
        !self.news.is_empty()
    }

    /// Whether an image of the cluster was seen since the start.
    pub fn knows_image(&self) -> bool {
        self.image_known
    }

    /// Whether this node has current metadata and, if it is a broker, is unfenced.
    fn is_serving(&self) -> bool {
        self.image_known && self.lifecycle.as_ref().is_none_or(|life| !life.fenced)
    }

    /// The first image is here.
    pub fn know_image(&mut self) {
        self.image_known = true;
    }

    /// Asks another node. `then` is called once: with the answer, or with why there is none.
    fn ask<C: wire::Call>(
        &mut self,
        here: &Here<D>,
        question: &Question<'_, C>,
        then: impl FnOnce(&mut Membership<D>, &mut Here<D>, Result<C::Response, Unanswered>) + Send + 'static,
    ) {
        let version = question.version;
        let then: Answered<D> =
            Box::new(move |membership, here, answer| then(membership, here, read_answer::<C>(answer, version)));
        self.news.push_back(News::Ask { letter: question.letter(&here.node.peer_name), then });
    }
}
