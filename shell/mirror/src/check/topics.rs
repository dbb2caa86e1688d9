//! Checks that each selected topic can have a mirror here, with its settings.

use super::{Check, idle_patterns};
use crate::peer::TIMEOUT_MS;
use crate::supervisor::topics::{TOPICS_PER_REQUEST, describe};
use crate::{Error, Patterns, Result, Spec};
use client::Target;
use metadata::mirror::SourceTopic;
use types::{ErrorCode, Text};
use wire::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use wire::{CreateTopicsRequest, Response};

impl Check {
    pub(super) async fn select_topics(&mut self) -> Result<()> {
        self.topology = self.source.topology(None, false).await?;
        let (default, names) = (Spec::new(self.spec.source.clone()), Vec::from_iter(self.topology.topics.keys()));
        let idle = [
            idle_patterns("--exclude-topics", &self.spec.excluded_topics, &default.excluded_topics, &names),
            idle_patterns("--allow-gaps", &self.spec.gaps_allowed, &default.gaps_allowed, &names),
        ];
        idle.into_iter().flatten().for_each(|message| self.report.warning("topics", None, message));
        self.topology.topics.retain(|name, it| !it.is_internal && self.spec.selects_topic(name));
        self.unmatched_patterns().await?;
        let image = self.host.image();
        let is_promoted =
            |name: &Text| image.mirrored_topic(name).is_some_and(|it| it.link == *self.link && !it.phase.is_copying());
        self.topology.topics.retain(|name, _| !is_promoted(name));
        self.report.topics = self.topology.topics.keys().map(Text::to_string).collect();
        self.report.partitions = self.topology.topics.values().map(|it| it.partitions.len()).sum();
        Ok(())
    }

    /// A listing omits the topics that the principal may not describe. Only a request by name reveals that.
    async fn unmatched_patterns(&mut self) -> Result<()> {
        for pattern in self.spec.topics.iter() {
            let alone = Patterns::new([pattern])?;
            if self.topology.topics.keys().any(|name| alone.matches(name)) {
                continue;
            }
            let name = pattern.replace("\\.", ".");
            if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
                let found = self.source.overview(Target::Any, Some(vec![name.as_str().into()])).await?.topics;
                if found.iter().any(|it| it.error == ErrorCode::TOPIC_AUTHORIZATION_FAILED) {
                    self.report.problem("permissions", Some(&name), super::access::denied("Describe"));
                    continue;
                }
            }
            let message = format!("{pattern} selects no topic that the link's principal may describe in the source");
            self.report.warning("topics", None, message);
        }
        Ok(())
    }

    pub(super) async fn topics(&mut self) -> Result<()> {
        self.conflicts().await?;
        let image = self.host.image();
        for chunk in Vec::from_iter(self.topology.topics.values()).chunks(TOPICS_PER_REQUEST) {
            let mut new = Vec::new();
            for (topic, described) in chunk.iter().zip(describe(&self.source, &self.spec, chunk).await?) {
                match described {
                    Ok(mirror) => new.extend(image.topic_by_name(&topic.name).is_none().then_some(mirror)),
                    Err(error) if error.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                        self.report.problem("permissions", Some(&topic.name), super::access::denied("DescribeConfigs"));
                    }
                    Err(error) if is_transient(error.code) => {
                        self.report.warning("topics", Some(&topic.name), error.message)
                    }
                    Err(error) => self.report.problem("topics", Some(&topic.name), error.message),
                }
            }
            for (topic, error) in self.refusals(&new).await? {
                self.report.problem("topics", Some(&topic), format!("cannot be created here: {error}"));
            }
            self.new_topics.extend(new);
        }
        Ok(())
    }

    async fn conflicts(&mut self) -> Result<()> {
        let (image, mut adopted) = (self.host.image(), Vec::new());
        for name in self.topology.topics.keys() {
            match (image.mirrored_topic(name), image.topic_by_name(name)) {
                (Some(entry), _) if entry.link != *self.link => {
                    let message = format!("already in link {}: remove that link, or use --exclude-topics", entry.link);
                    self.report.problem("topics", Some(name), message);
                }
                (Some(entry), Some(topic)) if entry.id == topic.id => {}
                (_, Some(_)) if self.spec.is_reverse => adopted.push(name.clone()),
                (_, Some(_)) => {
                    let message = "a topic of this name already exists here: use --reverse if the source was copied from it, \
                                   or else delete it, or use --exclude-topics";
                    self.report.problem("topics", Some(name), message);
                }
                (_, None) => {}
            }
        }
        self.reversal(&adopted).await
    }

    /// Has the controller validate the topics, which finds a missing bucket or too few brokers.
    async fn refusals(&self, topics: &[SourceTopic]) -> Result<Vec<(Text, Error)>> {
        if topics.is_empty() {
            return Ok(Vec::new());
        }
        let config = |(name, value)| CreatableTopicConfig { name, value: Some(value), ..Default::default() };
        let topics = topics.iter().map(|it| CreatableTopic {
            name: it.name.clone(),
            num_partitions: 1,
            replication_factor: self.spec.replication_factor.unwrap_or(-1),
            configs: it.configs.clone().into_iter().map(config).collect(),
            ..Default::default()
        });
        let request = CreateTopicsRequest { topics: topics.collect(), validate_only: true, ..Default::default() };
        let response = self.local.call(Target::Node(self.host.node()), request.into(), TIMEOUT_MS).await?;
        let Response::CreateTopics(response) = response else { return Err(Error::unexpected()) };
        let lasting =
            [ErrorCode::INVALID_CONFIG, ErrorCode::INVALID_REPLICATION_FACTOR, ErrorCode::INVALID_TOPIC_EXCEPTION];
        let refused = response.topics.iter().filter(|it| lasting.contains(&it.error_code));
        Ok(refused
            .filter_map(|it| Some((it.name.clone(), Error::check(it.error_code, it.error_message.as_ref()).err()?)))
            .collect())
    }
}

/// The topic is being created or deleted.
fn is_transient(code: ErrorCode) -> bool {
    [ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorCode::LEADER_NOT_AVAILABLE].contains(&code)
}
