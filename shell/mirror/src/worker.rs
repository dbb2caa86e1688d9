//! A broker's worker: starts and stops the tasks of each link as the metadata changes, and responds to queries.

use crate::copier::{Copier, Memory};
use crate::host::Task;
use crate::peer::Peer;
use crate::requests::Query;
use crate::status::{LinkStatus, TopicStatus};
use crate::supervisor::{self, Findings, Supervisor};
use crate::{Host, Link, Result, Spec, check, schemas, verify};
use bytes::Bytes;
use client::Target;
use client::admin::AdminRequest;
use futures_util::future::join_all;
use metadata::Image;
use metadata::condition::Condition;
use serde::Serialize;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use types::{NodeId, PartitionIndex, Text};

const TICK_MS: u64 = 50;
const STATUS_TIMEOUT_MS: u64 = 3_000;
pub(crate) const UNKNOWN_QUERY: &str = "this broker does not know the query";

pub struct Worker {
    host: Rc<dyn Host>,
    memory: Rc<Memory>,
    /// For queries.
    local: Peer,
    /// The image that the tasks follow.
    image: RefCell<Arc<Image>>,
    links: RefCell<BTreeMap<Text, Tasks>>,
    schema_requests: schemas::Requests,
}

#[derive(Default)]
struct Tasks {
    copier: Option<Copier>,
    supervisor: Option<Supervision>,
}

/// A supervisor acts for one epoch of its link. Its findings pass to the next.
struct Supervision {
    epoch: i64,
    findings: Rc<RefCell<Findings>>,
    _task: Task,
}

impl Worker {
    pub fn new(host: Rc<dyn Host>) -> Rc<Worker> {
        let (memory, local) = (Memory::new(host.budget(), host.request_bytes_max()), Peer::local(&host));
        let (image, links, schema_requests) = Default::default();
        Rc::new(Worker { host, memory, local, image, links, schema_requests })
    }

    /// Runs until the cluster has no link. Call it again when it has one.
    pub async fn run(&self) {
        loop {
            self.follow();
            if self.links.borrow().is_empty() {
                return;
            }
            self.links.borrow_mut().values_mut().filter_map(|it| it.copier.as_mut()).for_each(Copier::tick);
            self.host.sleep(TICK_MS).await;
        }
    }

    fn follow(&self) {
        let image = self.host.image();
        if Arc::ptr_eq(&self.image.replace(image.clone()), &image) {
            return;
        }
        let mut links = self.links.borrow_mut();
        links.retain(|name, _| image.link(name).is_some());
        for link in image.links() {
            let tasks = links.entry(link.name.clone()).or_default();
            let mut copier = match tasks.copier.take() {
                Some(copier) if copier.fits(link) => copier,
                previous => Copier::start(&self.host, link, &self.memory, previous),
            };
            copier.follow(&image);
            tasks.copier = Some(copier);
            let previous = tasks.supervisor.take();
            tasks.supervisor =
                (supervising_broker(&image) == Some(self.host.node())).then(|| self.supervise(link, previous));
        }
    }

    fn supervise(&self, link: &Arc<Link>, previous: Option<Supervision>) -> Supervision {
        let findings = match previous {
            Some(current) if current.epoch == link.epoch => return current,
            previous => previous.map(|it| it.findings).unwrap_or_default(),
        };
        let supervisor = Supervisor::new(&self.host, link.clone(), findings.clone());
        Supervision { epoch: link.epoch, findings, _task: self.host.start(supervisor.run()) }
    }

    /// This broker's part of each link, or of the named one.
    pub fn status(&self, name: Option<&str>) -> Vec<LinkStatus> {
        self.follow();
        let (image, links) = (self.image.borrow(), self.links.borrow());
        let status = |link: &Arc<Link>| {
            let (mut status, tasks) = (outline(&image, link), &links[&link.name]);
            tasks.copier.iter().for_each(|copier| copier.report(&mut status));
            status.supervisor = tasks.supervisor.as_ref().map(|it| it.findings.borrow().status(&*self.host));
            status
        };
        image.links().filter(|link| name.is_none_or(|name| link.name == *name)).map(status).collect()
    }

    /// Responds to the JSON of a [`Query`].
    pub async fn query(&self, query: &[u8], may_alter: bool) -> Result<Bytes> {
        let query: Query = serde_json::from_slice(query).map_err(|_| UNKNOWN_QUERY.to_owned())?;
        if query.is_privileged() && !may_alter {
            // The CLI of earlier releases recognizes this message.
            return Err("not authorized: this needs the Alter operation on the cluster".to_owned().into());
        }
        let image = self.host.image();
        let find = |name: &str| image.link(name).cloned().ok_or_else(|| format!("there is no mirror link {name}"));
        let supervisor = |name: &str| find(name).map(|link| Supervisor::new(&self.host, link, Rc::default()));
        match query {
            Query::Local { link } => json(self.status(link.as_deref())),
            Query::Links { link } => json(gather(&self.local, link.as_deref()).await),
            Query::Check { link, settings } => json(check::run(&self.host, &link, Spec::parse(&settings)?).await?),
            Query::PlanPromotion { link, topics } => json(supervisor(&link)?.plan_promotion(&topics).await?),
            Query::PlanFailover { link, topics } => json(supervisor(&link)?.plan_failover(&topics).await?),
            Query::Promoted { cluster_id, with_failovers } => {
                json(supervisor::reversal::promoted(&self.local, &cluster_id, with_failovers).await?)
            }
            Query::FailingBack { link } => json(supervisor(&link)?.failing_back().await?),
            Query::Redeliveries { link, topics } => json(supervisor(&link)?.redeliveries(&topics).await?),
            Query::PlanSetAside { link, topics } => json(supervisor(&link)?.plan_set_aside(&topics).await?),
            Query::SetAside { link, saved } => supervisor(&link)?.set_aside(&saved).await.and_then(json),
            Query::CanRewind => json(()),
            Query::CopySchemas { link } => {
                let copying = image.schema_link().filter(|it| it.name == *link && !it.is_paused);
                let spec = &copying.ok_or_else(|| format!("link {link} does not copy schemas"))?.spec;
                self.schema_requests.copy(&*self.host, spec).await.and_then(json)
            }
            Query::SchemaIds { mut topics } => {
                topics.retain(|topic| image.mirrored_topic(topic).is_some());
                image.schema_link().ok_or("no link copies schemas".to_owned())?;
                json(self.host.schema_ids(topics).await?)
            }
            Query::Verify(request) => json(verify::run(&self.host, &*find(&request.link)?, &request).await?),
        }
    }
}

fn json(report: impl Serialize) -> Result<Bytes> {
    Ok(serde_json::to_vec(&report).map_err(|error| error.to_string())?.into())
}

/// Two brokers may take themselves for it while their images differ. Both then commit only safe offsets.
pub(crate) fn supervising_broker(image: &Image) -> Option<NodeId> {
    image
        .alive_brokers()
        .map(|broker| broker.id)
        .min_by_key(|id| (!matches!(image.condition(*id), Condition::Sound), *id))
}

/// What the metadata says about a link.
fn outline(image: &Image, link: &Link) -> LinkStatus {
    let topics = image.link_topics(&link.name).map(|(name, topic)| TopicStatus {
        name: name.to_string(),
        phase: topic.phase.name().to_owned(),
        partitions: image.topic(topic.id).map_or(0, |it| it.partition_count()),
        is_diverged: image.is_diverged(topic),
    });
    LinkStatus {
        name: link.name.to_string(),
        epoch: link.epoch,
        applied_epoch: link.epoch,
        settings: link.spec.to_string(),
        is_paused: link.is_paused,
        refusal: Some(link.refusal.clone()).filter(|it| !it.is_empty()),
        topics: topics.collect(),
        remaining_ms: Some(0),
        ..LinkStatus::default()
    }
}

/// The status of each link, or of the named one, from all brokers.
pub(crate) async fn gather(local: &Peer, name: Option<&str>) -> Vec<LinkStatus> {
    let image = local.host.image();
    let links = image.links().filter(|link| name.is_none_or(|name| link.name == *name));
    let mut links = Vec::from_iter(links.map(|link| outline(&image, link)));
    let brokers = Vec::from_iter(image.alive_brokers().map(|broker| broker.id).filter(|_| !links.is_empty()));
    let query = Query::Local { link: name.map(str::to_owned) }.expecting::<Vec<LinkStatus>>();
    let calls = brokers.iter().map(|node| local.call(Target::Node(*node), query.request(), STATUS_TIMEOUT_MS));
    for (node, response) in brokers.iter().zip(join_all(calls).await) {
        let mut reported = response.ok().and_then(|response| query.read(response).ok()).unwrap_or_default();
        for link in &mut links {
            match reported.iter_mut().find(|it| it.name == link.name) {
                Some(part) => link.merge(std::mem::take(part)),
                None => link.unreachable.push(node.0),
            }
        }
    }
    for link in &mut links {
        // A former leader may not know yet, or may report an earlier topic of the name.
        link.partitions.retain(|it| {
            let topic = image.topic_by_name(&it.topic).filter(|topic| topic.id.to_string() == it.topic_id);
            topic.and_then(|topic| topic.partition(PartitionIndex(it.partition))?.leader) == Some(NodeId(it.leader))
        });
        link.partitions.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    }
    links
}
