//! A link as its operator sees it: the commands, and the comparison of its two ends.

use super::logs::Log;
use super::observer::{Attempt, BROKER_TIMEOUT_MS, Observer, require};
use super::site::Site;
use super::{LINK, Path, Run};
use client::TopicPartition;
use client::admin::{DeleteTopic, DescribeQuorum, OffsetSpec};
use mirror::requests::{Action, Alter, Change, Query};
use mirror::status::{FailoverPlan, LinkStatus};
use mirror::{Source, Spec};
use std::collections::BTreeMap;
use std::rc::Rc;
use types::Text;

pub struct Link {
    pub run: Rc<Run>,
    pub source: Observer,
    pub destination: Observer,
    pub spec: Spec,
    /// The offsets below these were deleted before the link could copy them.
    pub floors: BTreeMap<TopicPartition, i64>,
}

impl Link {
    pub async fn create(run: &Rc<Run>, [source, destination]: [&Rc<Site>; 2], is_reverse: bool) -> Link {
        let runtime = &run.runtime;
        let spec = Spec {
            cluster_id: source.id.to_owned(),
            is_reverse,
            copies_schemas: true,
            connections: runtime.pick(&[1, 1, 2]),
            quiet_ms: 1_000 + runtime.below(400),
            bytes_per_second_max: runtime.one_in(4).then(|| 5_000 + runtime.below(20_000)),
            ..Spec::new(Source::File(source.id.to_owned()))
        };
        let [source, destination] = [source, destination].map(|site| Observer::new(runtime, site));
        let link = Link { run: run.clone(), source, destination, spec, floors: run.trimmed.borrow().clone() };
        link.alter("create the link", Action::Create(link.spec.clone())).await;
        link
    }

    /// The same link with its own connections.
    pub fn sibling(&self) -> Link {
        let [source, destination] =
            [&self.source, &self.destination].map(|it| Observer::new(&self.run.runtime, &it.site));
        Link { run: self.run.clone(), source, destination, spec: self.spec.clone(), floors: self.floors.clone() }
    }

    /// The link's epoch fences the delayed copies of the request.
    pub async fn alter(&self, step: &'static str, action: Action) {
        let quorum =
            self.run.until("find the controller", async || self.destination.request(DescribeQuorum).await).await;
        self.destination.site.controller.set(quorum.leader);
        let current = || self.destination.site.image().link(LINK).map(|it| it.epoch);
        let epoch = current();
        let change = Change { link: LINK.into(), epoch, action, validate_only: false };
        self.run.apply(step, &self.destination, Alter(change), &|| current() != epoch).await;
    }

    pub async fn status(&self) -> Attempt<LinkStatus> {
        let mut links: Vec<LinkStatus> = self.destination.request(Query::Links { link: None }.expecting()).await?;
        links.pop().ok_or_else(|| "the broker does not know the link".to_owned())
    }

    pub async fn await_topics(&self, topics: &[&str]) {
        let attempt = async || match topics.iter().find(|it| self.destination.site.phase(it).is_none()) {
            Some(topic) => Err(format!("{topic} is missing: {:?}", self.status().await?.supervisor)),
            None => Ok(()),
        };
        self.run.until("mirror the topics", attempt).await;
    }

    /// Waits until the copy has what the source has now.
    pub async fn catch_up(&self, name: &TopicPartition) {
        let end = self.run.until("read the source", async || self.source.offset(name, OffsetSpec::Latest).await).await;
        let attempt = async || {
            let copied = self.destination.offset(name, OffsetSpec::Latest).await?;
            require(copied >= end, format!("{name:?} is at {copied} of {end}"))
        };
        self.run.until("catch up", attempt).await;
    }

    /// Waits for a stored safe point that includes the partition.
    pub async fn await_safe_point(&self, name: &TopicPartition) {
        let attempt = async || {
            let query = Query::PlanFailover { link: LINK.to_owned(), topics: vec![name.0.to_string()] };
            let plan: FailoverPlan = self.destination.request(query.expecting()).await?;
            let end = self.source.offset(name, OffsetSpec::Latest).await?;
            let is_safe = plan.partitions.iter().any(|it| it.partition == name.1.0 && it.safe_offset == Some(end));
            require(is_safe, format!("{:?}", self.status().await?.supervisor))
        };
        self.run.until("reach a safe point", attempt).await;
    }

    /// The original and the copy. The original is read last, so it has all that was copied.
    pub async fn logs(&self, name: &TopicPartition) -> (Log, Log) {
        let copy = self.run.until("read the copy", async || self.destination.log(name).await).await;
        (self.run.until("read the source", async || self.source.log(name).await).await, copy)
    }

    /// No record is readable before its schema.
    pub fn check_schemas(&self, copy: &Log) {
        if let Some((offset, id)) =
            copy.all.iter().filter_map(|(offset, it)| Some((offset, it.schema()?))).max_by_key(|it| it.1)
        {
            assert!(
                id <= self.destination.site.schemas.get(),
                "offset {offset} of {copy} is exposed without its schema {id}"
            );
            self.run.reach(Path::CopiedSchema);
        }
    }

    /// Checks a copy up to an offset.
    pub fn compare(&self, original: &Log, copy: &Log, end: i64) {
        let floor = self.floors.get(&copy.name).copied().unwrap_or(0);
        let trimmed = self.run.trimmed.borrow().get(&copy.name).copied().unwrap_or(0);
        assert!(copy.start <= trimmed, "the copy {copy} has deleted records that the source keeps from {trimmed} on");
        assert!(end <= original.end, "the copy {copy} is longer than the source's {original}");
        copy.check_against(original, floor..end);
        if let Some(gap) = (floor.max(copy.start)..end).find(|it| !copy.all.contains_key(it)) {
            assert!(copy.is_compacted(), "the copy {copy} has skipped offset {gap}");
            self.run.reach(Path::CompactedGap);
        }
        if copy.is_compacted() && end == original.end && copy.stable.min(original.stable) >= end {
            assert_eq!(copy.table(end), original.table(end), "the latest values of {copy} differ");
        }
    }
}

pub async fn delete_topic(run: &Run, observer: &Observer, name: &str) {
    let current = || observer.site.image().topic_by_name(name).map(|it| it.id);
    let (id, delete) = (current(), DeleteTopic { name: Text::from(name), timeout_ms: BROKER_TIMEOUT_MS });
    if let Some((bucket, _)) = &observer.site.bucket {
        bucket.state().deleted.extend(id);
    }
    run.apply("delete a topic", observer, delete, &|| current() != id).await;
}
