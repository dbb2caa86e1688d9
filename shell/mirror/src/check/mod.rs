//! The check of a source before a link is created or changed. It changes nothing in either cluster.
//!
//! These are problems, which refuse a new link:
//!
//! - A broker here lacks the source's file or cannot reach a source broker, or the source is this cluster or too old.
//! - The principal cannot read a selected topic, its settings, a group's offsets or, with `--acls`, the ACLs.
//! - A topic exists here, cannot have its settings here, or has a message format from before Kafka 0.11.
//! - With `--acls`, this cluster has no authorizer, or a copied ACL would newly apply to a topic that is not a mirror.
//! - The replicas of untiered topics exceed the free space.
//! - The source's registry cannot be read, or a schema id conflicts.
//!
//! A pattern that matches nothing is a warning, and so are groups that may be hidden and first batches that were not
//! read in time. A change of a link is refused only for a problem that it adds.

mod access;
mod formats;
mod report;
mod reversal;
mod space;
mod topics;

pub use report::{Finding, Report};

use crate::peer::{Peer, Topology};
use crate::{Host, LocalBoxFuture, Patterns, Result, Spec};
use client::Target;
use client::admin::DescribeApiVersions;
use futures_util::future::{Either, FutureExt, join_all, select};
use metadata::mirror::SourceTopic;
use std::rc::Rc;
use types::Text;
use wire::ApiKey;

/// A client waits for a minute.
const TOTAL_MS_MAX: u64 = 45_000;
const STEP_MS_MAX: u64 = 15_000;
/// Without a registry, the result needs no request.
const REGISTRY_PROBE_MS: u64 = 1_000;
/// The highest ListOffsets versions of these Kafka releases.
const KAFKA_2_2: i16 = 5;
const KAFKA_3_0: i16 = 7;
const STOP_REPLICA: i16 = 5;
/// The oldest versions with record batches, lookups by time, the cluster id, and all offsets of a group.
const NEEDED_APIS: [(ApiKey, i16); 6] = [
    (ApiKey::Fetch, 4),
    (ApiKey::ListOffsets, 1),
    (ApiKey::Metadata, 2),
    (ApiKey::OffsetFetch, 2),
    (ApiKey::ListGroups, 0),
    (ApiKey::DescribeConfigs, 0),
];

struct Check {
    host: Rc<dyn Host>,
    link: String,
    spec: Spec,
    source: Peer,
    local: Peer,
    /// The source's brokers and selected topics.
    topology: Topology,
    /// The mirrors that the link would create.
    new_topics: Vec<SourceTopic>,
    /// Later releases ignore `message.format.version`.
    is_before_kafka_3: bool,
    report: Report,
}

type Step = fn(&mut Check) -> LocalBoxFuture<'_, Result<()>>;

/// Fails if no broker of the source responds. A spec without topic patterns has only its connections checked, and whether it
/// names a registry.
pub(crate) async fn run(host: &Rc<dyn Host>, link: &str, spec: Spec) -> Result<Report> {
    let deadline = host.now().at.plus_ms(TOTAL_MS_MAX);
    let (source, local) = (Peer::source(host, &Spec { cluster_id: String::new(), ..spec.clone() }), Peer::local(host));
    let (topology, new_topics, is_before_kafka_3, report) = Default::default();
    let link = link.to_owned();
    let mut check =
        Check { host: host.clone(), link, spec, source, local, topology, new_topics, is_before_kafka_3, report };
    check.connections().await.map_err(|error| error.context("cannot connect to the source"))?;
    if !check.report.problems.is_empty() || check.spec.topics.iter().next().is_none() {
        if check.spec.copies_schemas {
            let copied = select(host.copy_schemas(&check.spec, true), host.sleep(REGISTRY_PROBE_MS)).await;
            check.report.schemas = (!matches!(copied, Either::Left((Ok(None), _)))).then(Default::default);
        }
        return Ok(check.report);
    }
    check.select_topics().await.map_err(|error| error.context("cannot list the source's topics"))?;
    // Each with whether the link may be created if it cannot be completed.
    let steps: [(&str, bool, Step); 7] = [
        ("topics", false, |it| it.topics().boxed_local()),
        ("schemas", false, |it| it.schemas().boxed_local()),
        ("acls", false, |it| it.acls().boxed_local()),
        ("permissions", true, |it| it.read_access().boxed_local()),
        ("groups", true, |it| it.groups().boxed_local()),
        ("space", true, |it| it.space().boxed_local()),
        ("format", true, |it| it.formats().boxed_local()),
    ];
    for (name, is_optional, step) in steps {
        let timeout = host.sleep_until(deadline.min(host.now().at.plus_ms(STEP_MS_MAX)));
        let result = match select(step(&mut check), timeout).await {
            Either::Left((result, _)) => Some(result),
            Either::Right(_) => None,
        };
        match result {
            Some(Ok(())) => {}
            Some(Err(error)) if !is_optional => check.report.problem(name, None, error.message),
            Some(Err(error)) => check.report.warning(name, None, format!("the {name} check is incomplete: {error}")),
            None => check.report.warning(name, None, format!("the {name} check is incomplete: it took too long")),
        }
    }
    Ok(check.report)
}

impl Check {
    async fn connections(&mut self) -> Result<()> {
        let overview = self.source.overview(Target::Any, Some(Vec::new())).await?;
        let id = overview.cluster_id.unwrap_or_default().to_string();
        let pinned = &self.spec.cluster_id;
        let mut problems = Vec::new();
        if id.is_empty() {
            problems.push("the source reports no cluster id: a link needs Kafka 2.2 or later".to_owned());
        } else if self.local.overview(Target::Any, Some(Vec::new())).await?.cluster_id.as_deref() == Some(&id) {
            problems.push(format!("the source is this cluster, or has the same cluster id {id}"));
        } else if !pinned.is_empty() && *pinned != id {
            problems.push(format!("the source's address leads to cluster {id} instead of {pinned}"));
        }
        (self.report.cluster_id, self.report.brokers) = (id, overview.brokers.len());
        let calls = overview.brokers.iter().map(|it| self.source.request(Target::Node(it.node), DescribeApiVersions));
        for (broker, apis) in overview.brokers.iter().zip(join_all(calls).await) {
            let name = format!("source broker {} at {}:{}", broker.node, broker.host, broker.port);
            match apis {
                Ok(apis) => {
                    let newest = |key: i16| Some(*apis.get(&key)?.broker.as_ref()?.end());
                    self.is_before_kafka_3 |= newest(ApiKey::ListOffsets.number()) < Some(KAFKA_3_0);
                    problems.extend(shortcoming(&newest).map(|why| format!("{name} {why}")));
                }
                Err(error) => problems.push(format!("cannot connect to {name}, its advertised address: {error}")),
            }
        }
        problems.into_iter().for_each(|message| self.report.problem("source", None, message));
        Ok(())
    }

    async fn schemas(&mut self) -> Result<()> {
        if !self.spec.copies_schemas {
            return Ok(());
        }
        // If this step times out, the source does name a registry, and the link must copy from it.
        self.report.schemas = Some(Default::default());
        let copied = self.host.copy_schemas(&self.spec, true).await;
        self.report.schemas = copied.clone().unwrap_or_default();
        let image = self.host.image();
        let why = match (copied, image.schema_link().filter(|other| other.name != *self.link)) {
            (Err(error), _) => error.message,
            (Ok(Some(_)), Some(other)) => format!("link {} already copies schemas", other.name),
            (Ok(None), _) if image.link(&self.link).is_some() => "the source names no registry".to_owned(),
            (Ok(_), _) => return Ok(()),
        };
        Err(format!("cannot copy schemas, which --no-schemas leaves out: {why}").into())
    }
}

/// Why a broker with these API versions cannot be a source.
fn shortcoming(newest: &dyn Fn(i16) -> Option<i16>) -> Option<String> {
    // Before KIP-207, a new leader of Kafka reports an outdated high watermark, which would make a safe point too early. Other
    // brokers have that version of ListOffsets too, but not the API with which Kafka's controller stops replicas.
    if newest(ApiKey::ListOffsets.number()) < Some(KAFKA_2_2) && newest(STOP_REPLICA).is_some() {
        return Some("is too old: a link needs Kafka 2.2 or later".to_owned());
    }
    let (key, version) = NEEDED_APIS.iter().find(|(key, version)| newest(key.number()) < Some(*version))?;
    Some(format!("does not offer {key:?} in version {version} or later, which a link needs"))
}

/// A warning for each pattern, except the default ones, that matches none of the source's names.
fn idle_patterns(option: &str, given: &Patterns, default: &Patterns, names: &[&Text]) -> Vec<String> {
    let matches = |pattern: &str| Patterns::new([pattern]).is_ok_and(|it| names.iter().any(|name| it.matches(name)));
    let idle = given.iter().filter(|pattern| default.iter().all(|it| it != *pattern) && !matches(pattern));
    let hint = "it is a regular expression for whole names, such as orders-.* or one|two";
    idle.map(|pattern| format!("{option} {pattern} matches nothing in the source: {hint}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_judged_by_the_apis_that_a_link_needs() {
        let without = |missing: &[i16]| shortcoming(&|key| (!missing.contains(&key)).then_some(4)).unwrap_or_default();
        assert!(without(&[]).contains("too old"));
        assert_eq!(without(&[STOP_REPLICA]), "");
        assert!(without(&[STOP_REPLICA, ApiKey::DescribeConfigs.number()]).contains("DescribeConfigs"));
    }
}
