//! Creates the source's topics here, and follows their partitions and settings.
//!
//! New topics and partitions are found every 5 s. Internal topics, `_schemas` and the topics of the managed services
//! themselves are left out. A topic that the source deletes stays here.
//!
//! Settings are copied every 30 s: the topic's own, and the source's defaults for retention, compaction, compression,
//! batch size and timestamps. Those for replication, flushing and tiering are not, except `min.insync.replicas` at
//! creation if the replicas allow it. Redpanda's `delete.retention.ms=-1` becomes 100 years.

use super::reversal::{self, Adoption};
use super::{Subject, Supervisor};
use crate::peer::{Peer, Topology};
use crate::requests::Action;
use crate::{Error, Phase, Result, Spec};
use client::admin::{ConfigEntry, ConfigSource, DescribeTopicConfigs};
use client::{Target, Topic};
use metadata::Image;
use metadata::config::{self, Overrides, ResourceKind};
use metadata::mirror::{SourceTopic, is_followed};
use types::{ErrorCode, Text};

const CONFIGS_INTERVAL_MS: u64 = 30_000;
pub(crate) const TOPICS_PER_REQUEST: usize = 200;
const IMAGE_WAIT_MS: u64 = 3_000;
/// Copied even where the source has them from its brokers' defaults: other defaults here would delete or reject records.
const ESSENTIAL: [&str; 11] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    TIMESTAMP_LIMITS[0],
    TIMESTAMP_LIMITS[1],
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];
const TIMESTAMP_LIMITS: [&str; 2] = ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"];
const RETENTION: [&str; 2] = ["retention.ms", "retention.bytes"];
const MIN_ISR: &str = "min.insync.replicas";
/// Kafka before 3.6 has one limit for both directions.
const OLD_TIMESTAMP_LIMIT: &str = "message.timestamp.difference.max.ms";

impl Supervisor {
    /// Returns the source's topics that have a mirror, and why the other selected ones have none.
    pub(super) async fn sync_topics(&mut self, is_final: bool) -> Result<(Topology, Vec<String>)> {
        let mut topology = self.source.topology(None, is_final).await?;
        let (image, now) = (self.host.image(), self.host.now().at);
        let is_promoted = |name: &Text| {
            image.mirrored_topic(name).is_some_and(|it| it.link == self.link.name && !it.phase.is_copying())
        };
        topology.topics.retain(|name, it| !it.is_internal && self.link.spec.selects_topic(name) && !is_promoted(name));
        let mut failures = self.check_missing(&topology, is_final).await?;
        let reads_all = is_final || self.configs_read_at.is_none_or(|at| now.ms_since(at) >= CONFIGS_INTERVAL_MS);
        let mut due = Vec::new();
        for topic in topology.topics.values() {
            let mirror = image.topic_by_name(&topic.name).and_then(|it| image.read_only_mirror(it.id));
            if mirror
                .is_some_and(|(_, it)| it.link == self.link.name && topology.is_recreated(&topic.name, it.source_id))
            {
                failures.push(format!("topic {}: the source has recreated it", topic.name));
            } else if reads_all || !self.has_partitions(&image, topic) {
                due.push(topic);
            }
        }
        let mut has_failed = false;
        for chunk in due.chunks(TOPICS_PER_REQUEST) {
            let failed = self.sync_chunk(chunk).await?;
            has_failed |= !failed.is_empty();
            failures.extend(failed.into_iter().map(|(name, why)| format!("topic {name}: {why}")));
        }
        if reads_all && !has_failed {
            self.configs_read_at = Some(now);
        }
        let deadline = self.host.now().at.plus_ms(IMAGE_WAIT_MS);
        while let Some(topic) =
            due.iter().find(|topic| failures.is_empty() && !self.has_partitions(&self.host.image(), topic))
        {
            failures.extend((self.host.now().at >= deadline).then(|| format!("topic {} is being created", topic.name)));
            self.host.sleep(20).await;
        }
        if !failures.is_empty() {
            topology.topics.retain(|_, topic| self.has_partitions(&self.host.image(), topic));
        }
        Ok((topology, failures))
    }

    fn has_partitions(&self, image: &Image, source: &Topic) -> bool {
        let mirror = image.topic_by_name(&source.name).and_then(|it| image.read_only_mirror(it.id));
        source.error.is_ok()
            && mirror.is_some_and(|(topic, it)| {
                it.link == self.link.name && topic.partitions.len() >= source.partitions.len()
            })
    }

    /// A listing also omits the topics that the link may no longer describe. Only deleted ones may be left behind.
    async fn check_missing(&self, listed: &Topology, is_final: bool) -> Result<Vec<String>> {
        let missing =
            Vec::from_iter(self.topics(Phase::is_copying).into_iter().filter(|it| !listed.topics.contains_key(it)));
        let found = if missing.is_empty() {
            Topology::default()
        } else {
            self.source.topology(Some(missing), is_final).await?
        };
        let (mut notes, mut failures) = (Vec::new(), Vec::new());
        for Topic { name, error, .. } in found.topics.values() {
            match *error {
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION if self.host.image().topic_by_name(name).is_none() => {}
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                    notes.push(format!("the source has deleted topic {name}; this copy stays"))
                }
                ErrorCode::NONE => failures.push(format!("topic {name}: the source's brokers disagree about it")),
                error => failures.push(format!("topic {name}: cannot describe it in the source: {error}")),
            }
        }
        self.note(Subject::SafePoint, notes);
        Ok(failures)
    }

    async fn sync_chunk(&self, chunk: &[&Topic]) -> Result<Vec<(Text, String)>> {
        let (spec, mut topics, mut failures) = (&self.link.spec, Vec::new(), Vec::new());
        let (described, image) = (describe(&self.source, spec, chunk).await?, self.host.image());
        let exists = |name: &Text| image.topic_by_name(name).is_some_and(|it| image.mirror_of(it.id).is_none());
        let existing =
            Vec::from_iter(chunk.iter().map(|it| it.name.clone()).filter(|it| spec.is_reverse && exists(it)));
        let mut adoptions = reversal::check(&self.source, &self.local, spec, &existing).await?;
        for (source, described) in chunk.iter().zip(described) {
            let current = image.topic_overrides(&source.name).iter();
            let adoption = adoptions.remove(&source.name).transpose();
            // Retention must not delete diverged records before they are saved.
            let is_diverged = matches!(adoption, Ok(Some(Adoption { divergence: Some(_), .. })))
                || image.mirrored_topic(&source.name).is_some_and(|it| image.is_diverged(it));
            let described = match described {
                Ok(topic) if spec.keeps_history() && image.topic_by_name(&topic.name).is_some() => {
                    self.with_kept_retention(&image, source, topic).await
                }
                described => described.map(|it| if is_diverged { without_retention(it) } else { it }),
            };
            match adoption.and_then(|adoption| Ok((described?, adoption))) {
                Ok((topic, Some(Adoption { divergence, since, .. }))) => {
                    let (topics, since) =
                        (vec![SourceTopic { adopts: true, ..topic }], since.unwrap_or(self.host.now().wall));
                    let action = match divergence {
                        Some(_) => Action::AdoptDiverged { topics, since },
                        None => Action::SyncTopics { topics, now: since },
                    };
                    failures.extend(self.local.alter(&self.link, action).await?.failures);
                }
                Ok((it, None))
                    if self.has_partitions(&image, source)
                        && current
                            .filter(|(name, _)| spec.controls(name))
                            .eq(it.configs.iter().filter(|(name, _)| spec.controls(name))) => {}
                Ok((topic, None)) => topics.push(topic),
                Err(error) => failures.push((source.name.clone(), error.message)),
            }
        }
        if !topics.is_empty() {
            failures.extend(
                self.local.alter(&self.link, Action::SyncTopics { topics, now: self.host.now().wall }).await?.failures,
            );
        }
        Ok(failures)
    }

    /// Each limit is the longer of the topic's here and the link's. The source's does not count.
    async fn with_kept_retention(&self, image: &Image, source: &Topic, mut mirror: SourceTopic) -> Result<SourceTopic> {
        let mut here = image.topic_overrides(&source.name).clone();
        if !RETENTION.into_iter().all(|name| here.contains_key(name)) {
            // Only a broker knows its defaults.
            let plain = Spec { configs: Overrides::new(), ..self.link.spec.clone() };
            here = describe(&self.local, &plain, &[source]).await?.remove(0)?.configs.into_iter().chain(here).collect();
        }
        for name in RETENTION {
            let limits = [self.link.spec.configs.get(name), here.get(name)].into_iter().flatten();
            let longest = limits.max_by_key(|limit| limit.trim().parse().unwrap_or(u64::MAX));
            mirror.configs.extend(longest.map(|limit| (name.into(), limit.clone())));
        }
        Ok(mirror)
    }
}

/// What the mirrors of these topics must look like.
pub(crate) async fn describe(source: &Peer, spec: &Spec, topics: &[&Topic]) -> Result<Vec<Result<SourceTopic>>> {
    let names = config::definitions(ResourceKind::Topic).map(|it| it.name).filter(|name| is_followed(name));
    let request = DescribeTopicConfigs {
        topics: topics.iter().map(|topic| topic.name.clone()).collect(),
        names: names.chain([OLD_TIMESTAMP_LIMIT, MIN_ISR]).map(Text::from_static).collect(),
    };
    let described = source.request(Target::Any, request).await?;
    let mirror = |topic: &&Topic| {
        Error::check(topic.error, None)?;
        let (_, configs) = described.iter().find(|(name, _)| *name == topic.name).ok_or_else(Error::unexpected)?;
        let configs = configs
            .as_ref()
            .map_err(|it| Error::from(it.clone()).context("cannot describe its configs in the source"))?;
        // A reassignment adds replicas for a while.
        let replicas = topic.partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(1);
        Ok(SourceTopic {
            name: topic.name.clone(),
            id: topic.id,
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            configs: mirrored_configs(spec, configs)?,
            adopts: false,
        })
    };
    Ok(topics.iter().map(mirror).collect())
}

fn without_retention(mut topic: SourceTopic) -> SourceTopic {
    topic.configs.extend(RETENTION.map(|name| (name.into(), "-1".into())));
    topic
}

/// Redpanda has values that Kafka would refuse.
fn in_kafka_terms<'a>(name: &str, value: &'a str) -> &'a str {
    match (name, value.trim()) {
        // Tombstones never expire. This is a century, because Kafka adds it to the time without checking for overflow.
        ("delete.retention.ms", "-1") => "3153600000000",
        ("compression.type", "none") => "uncompressed",
        _ => value,
    }
}

fn mirrored_configs(spec: &Spec, source: &[ConfigEntry]) -> Result<Overrides> {
    let mut configs = Overrides::new();
    for ConfigEntry { name, value, source, .. } in source {
        let (Some(value), is_essential) = (value, ESSENTIAL.contains(&name.as_str())) else { continue };
        let value = in_kafka_terms(name, value);
        if name == OLD_TIMESTAMP_LIMIT {
            for limit in TIMESTAMP_LIMITS {
                configs.entry(limit.into()).or_insert(value.into());
            }
        }
        let is_copied = name == MIN_ISR || is_followed(name) && (is_essential || *source == ConfigSource::Topic);
        match config::find(ResourceKind::Topic, name).filter(|_| is_copied).map(|it| it.accept(value)) {
            Some(Ok(_)) => drop(configs.insert(name.as_str().into(), value.trim().into())),
            Some(Err(why)) if is_essential && !spec.configs.contains_key(name.as_str()) => {
                return Err(format!("{name}: {why}").into());
            }
            // Kafka before 4.0 allows smaller segments.
            Some(Err(_)) if name == "segment.bytes" => drop(configs.insert("segment.bytes".into(), "1048576".into())),
            Some(Err(_)) | None => {}
        }
    }
    let policy = configs.get("cleanup.policy").ok_or("the source does not show its cleanup.policy".to_owned())?;
    // A compacted topic cannot be tiered.
    let applies =
        |name: &Text| !policy.contains("compact") || !name.starts_with("local.") && !name.starts_with("remote.");
    let own = Vec::from_iter(
        spec.configs.iter().filter(|(name, _)| applies(name)).map(|(name, value)| (name.clone(), value.trim().into())),
    );
    configs.extend(own);
    for (local, total) in [("local.retention.ms", "retention.ms"), ("local.retention.bytes", "retention.bytes")] {
        let limit = |name| configs.get::<str>(name)?.parse::<u64>().ok();
        if limit(local).zip(limit(total)).is_some_and(|(local, total)| local > total) {
            configs.insert(local.into(), "-2".into());
        }
    }
    Ok(configs)
}
