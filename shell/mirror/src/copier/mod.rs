//! Copies the partitions of one link that this broker leads.
//!
//! The copier is an ordinary consumer of the source, with `read_uncommitted`. Its own broker appends the batches only
//! if they begin at the log end offset and have the current leader epoch, which fences retries and former leaders. They
//! get this cluster's epoch, because elections and repair assume one writer per epoch.
//!
//! The `router` assigns a partition to a `lane`. Fetches carry the source's leader epoch, so any election there fails
//! them. After any failure the partition returns to the router, and its log is compared with the source's before
//! anything is appended: the copier asks where the epoch of its last batch ends, fetches that batch again, and compares
//! it.
//!
//! Offsets are skipped only on evidence: the batch after the gap, the source's log start offset, or the proof in
//! `peer::cleaned_tail`. An empty response is none.

pub(crate) mod batches;
mod halt;
mod lane;
mod pace;
mod partition;
mod router;
mod schema_gate;
#[cfg(test)]
mod tests;

pub(crate) use pace::Memory;

use crate::host::Task;
use crate::peer::{Peer, local_routes};
use crate::status::{LinkStatus, PartitionState};
use crate::{Host, Link, Name, Spec};
use lane::{Lane, LaneKey, Members};
use metadata::Image;
use metadata::config::Overrides;
use metadata::mirror::MirroredTopic;
use pace::Pace;
use partition::{Partition, Rules, Stage};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::{Instant, Text, TopicPartition};

/// A lane without partitions then gives up its connections and its memory.
const LANE_IDLE_MS: u64 = 3_000;
/// Kafka's, for a source that does not show the setting.
const DEFAULT_DELETE_RETENTION_MS: i64 = 86_400_000;

type Shared = Rc<RefCell<Partition>>;

/// It is replaced when the link is paused, resumed or reconfigured.
pub(crate) struct Copier {
    context: Rc<Context>,
    lanes: BTreeMap<LaneKey, Running>,
    /// The partitions whose problem is in the log.
    logged: BTreeSet<Name>,
    _tasks: Vec<Task>,
}

/// What the router and the lanes share.
struct Context {
    host: Rc<dyn Host>,
    link: Text,
    spec: Spec,
    is_paused: bool,
    source: Peer,
    local: Peer,
    memory: Rc<Memory>,
    pace: RefCell<Pace>,
    partitions: RefCell<BTreeMap<Name, Shared>>,
}

struct Running {
    members: Rc<Members>,
    used_at: Instant,
    _task: Task,
}

impl Context {
    fn select(&self, wanted: impl Fn(&Partition) -> bool) -> Vec<Shared> {
        self.partitions.borrow().values().filter(|it| wanted(&it.borrow())).cloned().collect()
    }
}

impl Copier {
    pub fn start(host: &Rc<dyn Host>, link: &Link, memory: &Rc<Memory>, previous: Option<Copier>) -> Copier {
        let mut pace = Pace::default();
        pace.bytes_per_second_max = link.spec.bytes_per_second_max;
        pace.copied_bytes = previous.as_ref().map_or(0, |it| it.context.pace.borrow().copied_bytes);
        let partitions = previous.map(|it| it.context.partitions.take()).unwrap_or_default();
        for member in partitions.values() {
            let mut partition = member.borrow_mut();
            // An append may be in flight.
            (partition.stage, partition.tail) = (Stage::default(), None);
            partition.problem.take_if(|problem| !problem.halt.is_final());
        }
        let context = Rc::new(Context {
            host: host.clone(),
            link: link.name.clone(),
            spec: link.spec.clone(),
            is_paused: link.is_paused,
            source: Peer::source(host, &link.spec),
            local: Peer::local(host),
            memory: memory.clone(),
            pace: RefCell::new(pace),
            partitions: RefCell::new(partitions),
        });
        let mut tasks = vec![host.start(router::run(context.clone()))];
        if link.spec.copies_schemas && !link.is_paused {
            tasks.push(host.start(schema_gate::look_up(context.clone())));
            tasks.push(host.start(schema_gate::request_copies(context.clone())));
        }
        Copier { _tasks: tasks, context, lanes: BTreeMap::new(), logged: BTreeSet::new() }
    }

    pub fn fits(&self, link: &Link) -> bool {
        self.context.spec == link.spec && self.context.is_paused == link.is_paused
    }

    /// Takes over the partitions that this broker now leads, and drops the others.
    pub fn follow(&mut self, image: &Image) {
        let context = &self.context;
        let (mut before, mut after) = (context.partitions.take(), BTreeMap::new());
        for (topic, entry) in image.link_topics(&context.link).filter(|(_, entry)| entry.phase.is_copying()) {
            let rules = rules(image, &context.spec, topic, entry);
            for (name, route) in local_routes(image, topic) {
                let Some(here) = route.filter(|route| route.leader == context.host.node()) else { continue };
                let stop = image.mirror_stop(TopicPartition { topic: entry.id, partition: name.1 });
                // A failback ends a stop.
                let fits =
                    |it: &Partition| it.here == here && (stop.is_some() || !matches!(it.stage, Stage::Stopped(_)));
                let kept = before.extract_if(name.clone()..=name.clone(), |_, it| fits(&it.borrow())).next();
                let member =
                    kept.map_or_else(|| Rc::new(RefCell::new(Partition::new(name.clone(), here, rules))), |it| it.1);
                member.borrow_mut().rules = rules;
                if let Some(reason) = stop {
                    member.borrow_mut().stage = Stage::Stopped(reason.to_string());
                }
                after.insert(name, member);
            }
        }
        before.values().for_each(|it| it.borrow_mut().stage = Stage::Stopped(String::new()));
        self.logged.retain(|name| after.contains_key(name));
        context.partitions.replace(after);
    }

    /// Hands partitions to their lanes.
    pub fn tick(&mut self) {
        let (context, now) = (&self.context, self.context.host.now().at);
        let (mut lag, mut troubled) = (0, Vec::new());
        for (name, member) in context.partitions.borrow().iter() {
            let mut partition = member.borrow_mut();
            lag += partition.source_end.map_or(0, |end| end.minus(partition.end()).max(0));
            match partition.state(now) {
                PartitionState::Failing | PartitionState::Stopped if !self.logged.contains(name) => {
                    self.logged.insert(name.clone());
                    troubled.push(format!("{}-{}: {}", name.0, name.1, partition.problem_text().unwrap_or_default()));
                }
                PartitionState::Copying => drop(self.logged.remove(name)),
                PartitionState::Waiting | PartitionState::Failing | PartitionState::Stopped => {}
            }
            let Some(key) = partition.assignment().map(|it| it.lane) else { continue };
            let lane = self.lanes.entry(key).or_insert_with(|| {
                let members = Rc::<Members>::default();
                Running {
                    _task: context.host.start(Lane::new(key, context, members.clone()).run()),
                    members,
                    used_at: now,
                }
            });
            lane.used_at = now;
            if !lane.members.borrow().contains_key(name) {
                lane.members.borrow_mut().insert(name.clone(), member.clone());
            }
        }
        self.lanes.retain(|_, lane| now.ms_since(lane.used_at) < LANE_IDLE_MS);
        context.pace.borrow_mut().sample(now, lag);
        if !troubled.is_empty() {
            context.host.log(
                true,
                &format!("mirror link {} does not copy {}", context.link, crate::status::summary(&troubled)),
            );
        }
    }

    pub fn report(&self, status: &mut LinkStatus) {
        let (now, pace, partitions) =
            (self.context.host.now(), self.context.pace.borrow(), self.context.partitions.borrow());
        status.partitions = partitions.values().map(|it| it.borrow().status(now)).collect();
        (status.copied_bytes, status.bytes_per_second) = (pace.copied_bytes, pace.bytes_per_second);
        let is_current = |it: &Partition| it.evidence.is_deleted || it.is_current(now.wall);
        status.remaining_ms = if partitions.values().all(|it| is_current(&it.borrow())) {
            Some(0)
        } else {
            pace.remaining_ms().filter(|ms| *ms > 0)
        };
    }
}

fn rules(image: &Image, spec: &Spec, topic: &Text, entry: &MirroredTopic) -> Rules {
    Rules {
        source_id: entry.source_id,
        since: entry.since,
        delete_retention_ms: delete_retention_ms(image.topic_overrides(topic)),
        allows_gaps: spec.allows_gaps(topic),
        has_own_retention: spec.has_own_retention(),
        copies_schemas: spec.copies_schemas,
    }
}

pub(crate) fn is_compacted(configs: &Overrides) -> bool {
    configs.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

/// `None` unless the topic is compacted.
pub(crate) fn delete_retention_ms(configs: &Overrides) -> Option<i64> {
    let ms = configs.get("delete.retention.ms").and_then(|ms| ms.parse().ok());
    is_compacted(configs).then_some(ms.unwrap_or(DEFAULT_DELETE_RETENTION_MS))
}
