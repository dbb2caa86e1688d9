//! Creates a streams group's missing internal topics on behalf of the member that sent a heartbeat.
//!
//! The response waits briefly for the controller, so that it can report why a topic could not be created.

use super::{Caller, Outcome, Request, Shard, Step, respond};
use crate::interface::operation::{ControllerOp, ShardOp};
use crate::requests::quotas::Client;
use ::metadata::config::REMOTE_TOPIC_ID;
use ::metadata::controller::{NewTopic, Reply};
use coordinator::group::streams::{HeartbeatReply, InternalTopic, StatusCode};
use types::{ErrorCode, Text};

/// Far below a session timeout. If the controller takes longer, a later heartbeat finds the topics or retries.
const WAIT_MS: u64 = 1_000;
/// Errors that the status quotes before it only counts the rest.
const ERRORS_QUOTED_MAX: usize = 3;

/// A successful heartbeat whose response is pending.
pub(super) struct Creation {
    pub request: Request,
    pub group: Text,
    pub member: Text,
    pub reply: HeartbeatReply,
}

impl Creation {
    pub fn start(mut self, shard: &mut Shard, caller: &Caller) -> Step {
        let mut topics = std::mem::take(&mut self.reply.topics_to_create);
        if let Err(problem) = authorize(shard, caller, &topics) {
            return self.finish(shard, Some(problem));
        }
        let mut errors = self.apply_quota(shard, &mut topics);
        if topics.is_empty() {
            return self.finish(shard, summary(&errors));
        }
        let names: Vec<Text> = topics.iter().map(|topic| topic.name.clone()).collect();
        let create = ControllerOp::CreateInternal(topics.into_iter().map(new_topic).collect());
        let deadline = shard.context.now.at.plus_ms(WAIT_MS);
        Step::first(vec![ShardOp::Controller(Box::new(create))], deadline, move |shard, outcomes| {
            errors.extend(failures(outcomes.into_iter().next().unwrap_or(Outcome::Pending), names));
            self.finish(shard, summary(&errors))
        })
    }

    /// Removes the topics that exceed the client's `controller_mutation_rate`, and returns their errors.
    fn apply_quota(&self, shard: &mut Shard, topics: &mut Vec<InternalTopic>) -> Vec<String> {
        let id = self.request.client_id.clone().unwrap_or_default();
        let client = Client { requester: self.request.requester(shard), id };
        let (limits, now) = (shard.context.image.quotas(), shard.context.now.at);
        let throttled = topics.extract_if(.., |topic| {
            shard.quotas.mutate(limits, now, &client, topic.partitions.unsigned_abs().into(), true) > 0
        });
        throttled.map(|topic| format!("{} (The throttling quota has been exceeded.)", topic.name)).collect()
    }

    fn finish(mut self, shard: &mut Shard, problem: Option<String>) -> Step {
        let status = self.reply.statuses.iter_mut().find(|status| status.code == StatusCode::MissingInternalTopics);
        if let Some((status, problem)) = status.zip(problem) {
            status.detail = format!("{}; {problem}.", status.detail);
            // Every heartbeat retries, so the interval is the back-off.
            let configured = shard.context.group_config(&self.group).streams.heartbeat_interval_ms;
            self.reply.heartbeat_interval_ms = i32::try_from(configured).unwrap_or(i32::MAX);
        }
        respond(shard, &self.request, Ok((self.member, self.reply)))
    }
}

/// As in Kafka, no topic is created unless the caller may create all.
fn authorize(shard: &Shard, caller: &Caller, topics: &[InternalTopic]) -> Result<(), String> {
    // The controller would check this broker's permission for it, and not the caller's.
    if topics.iter().any(|topic| topic.configs.iter().any(|(name, _)| *name == REMOTE_TOPIC_ID)) {
        return Err(format!("A topology cannot set {REMOTE_TOPIC_ID}"));
    }
    let mut names: Vec<Text> = topics.iter().map(|topic| topic.name.clone()).collect();
    let denied = caller.deny_creations(shard, &mut names, |name| name);
    let denied: Vec<&str> = denied.iter().map(Text::as_str).collect();
    if denied.is_empty() { Ok(()) } else { Err(format!("Unauthorized to CREATE on topics {}", denied.join(", "))) }
}

fn new_topic(topic: InternalTopic) -> NewTopic {
    NewTopic {
        name: topic.name.detached(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        assignments: Vec::new(),
        configs: topic.configs.iter().map(|(name, value)| (name.detached(), Some(value.detached()))).collect(),
        living_only: false,
    }
}

fn failures(outcome: Outcome, names: Vec<Text>) -> Vec<String> {
    let results = match outcome {
        Outcome::Controller(Reply::CreateTopics(results)) => results,
        Outcome::Pending => Vec::new(),
        other => other.refuse_all(names),
    };
    let errors = results.into_iter().filter_map(|(name, result)| Some((name, result.err()?)));
    // Another member's heartbeat may have created it.
    let errors = errors.filter(|(_, error)| error.code != ErrorCode::TOPIC_ALREADY_EXISTS);
    let describe = |(name, error): (Text, ::metadata::Refused)| match error.message.as_str() {
        "" => format!("{name} ({})", error.code),
        message => format!("{name} ({message})"),
    };
    errors.map(describe).collect()
}

fn summary(errors: &[String]) -> Option<String> {
    let (quoted, rest) = errors.split_at(errors.len().min(ERRORS_QUOTED_MAX));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    (!errors.is_empty()).then(|| format!("Creation failed: {}{more}", quoted.join(", ")))
}
