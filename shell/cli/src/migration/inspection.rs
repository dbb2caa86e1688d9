//! Builds the inventory of a running cluster. Sends only read-only requests, and connects to every node.
//!
//! The metadata alone would not do, because a failed broker stays in the ISRs until it is fenced. A voter counts only
//! if the leader sees it catch up during the inspection. Topics that ACLs hide from Metadata are found through
//! DescribeLogDirs, and Kafka's settings are checked by the rules of a Vltava startup.

use super::{BrokerState, Inventory, MIN_ISR, Node, Quorum, Report, Settings, Topic, VLTAVA_VERSION, ZooKeeperUse};
use mirror::requests::Query;
use mirror::status::LinkStatus;
use operations::mirror::is_read_only;
use server::inspect::compatibility::METADATA_VERSION;
use server::inspect::{KafkaRejection, ResourceKind, Source, behavior_changing};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use terminal::error::CliError;
use terminal::session::{Session, all};
use vltava_client::{
    AdminConfig, Client, ConfigEntry, ConfigResource, ConfigSource, Error, ErrorCode, NodeId, Overview, QuorumReplica,
    Target, Text,
};

const TOPIC_SETTINGS: [&str; 3] = [MIN_ISR, "remote.storage.enable", "message.format.version"];
/// The leader lists an observer for minutes after it has left.
const OBSERVER_SILENCE_MS_MAX: i64 = 10_000;
const MIRROR_QUERY_MAX: Duration = Duration::from_secs(10);

type Address = (String, u16);

/// The client configurations for broker listeners and for controller listeners.
pub struct Access {
    pub brokers: AdminConfig,
    pub controllers: AdminConfig,
}

/// A node before it is contacted.
#[derive(Default)]
struct Member {
    broker: Option<BrokerState>,
    /// Only an unfenced broker serves clients.
    broker_address: Option<Address>,
    is_controller: bool,
    controller_address: Option<Address>,
}

/// A node's report, and the topics in its log directories.
type Contact = (Result<Report, String>, Result<BTreeSet<Text>, String>);

pub async fn inspect(session: &Session, access: &Access) -> Result<Inventory, CliError> {
    let client = &session.client;
    let described = client.quorum().await;
    let members = members(session, access, described.as_ref().ok()).await?;
    let contacts = all(members.iter().map(|(id, member)| contact(*id, member, access))).await;
    let (mut nodes, mut stored) = (BTreeMap::new(), Vec::new());
    for ((id, member), (report, topics)) in members.into_iter().zip(contacts) {
        stored.push((id, topics));
        nodes.insert(id, Node { broker: member.broker, is_controller: member.is_controller, report });
    }
    let mirrors = mirrors(client, &nodes).await;
    // The state that can change is read last, so that it is at least as new as the nodes' responses.
    let overview = session.request("listing topics", client.overview()).await?;
    note_fenced(&mut nodes, &overview);
    Ok(Inventory {
        nodes,
        mirrors,
        quorum: quorum(described),
        hidden_topics: hidden_topics(client, &overview, stored).await,
        topics: topics(client, overview).await,
    })
}

async fn mirrors(client: &Client, nodes: &BTreeMap<NodeId, Node>) -> Result<Vec<String>, String> {
    let may_have_links = |node: &Node| {
        let feature = node.report.as_ref().ok().and_then(|report| report.features.features.get(VLTAVA_VERSION));
        node.broker == Some(BrokerState::Unfenced) && feature.is_some_and(|feature| feature.level > 0)
    };
    let Some((id, _)) = nodes.iter().find(|(_, node)| may_have_links(node)) else { return Ok(Vec::new()) };
    let query = Query::Local { link: None }.expecting::<Vec<LinkStatus>>();
    let links = match client.call_admin(Target::Node(*id), query, MIRROR_QUERY_MAX).await {
        Err(Error::Unsupported) => Vec::new(),
        links => links.map_err(|error| error.to_string())?,
    };
    Ok(links.into_iter().flat_map(|link| link.topics).filter(is_read_only).map(|topic| topic.name).collect())
}

async fn members(
    session: &Session,
    access: &Access,
    quorum: Option<&vltava_client::Quorum>,
) -> Result<BTreeMap<NodeId, Member>, CliError> {
    let mut members: BTreeMap<NodeId, Member> = BTreeMap::new();
    for registered in session.request("listing brokers", session.client.describe_cluster()).await?.brokers {
        let member = members.entry(registered.broker.node).or_default();
        member.broker = Some(if registered.is_fenced { BrokerState::Fenced } else { BrokerState::Unfenced });
        member.broker_address = (!registered.is_fenced).then_some((registered.broker.host, registered.broker.port));
    }
    let Some(quorum) = quorum else { return Ok(members) };
    for voter in &quorum.voters {
        let member = members.entry(voter.node).or_default();
        let listener = quorum.listeners.get(&voter.node).and_then(|listeners| listeners.first());
        (member.is_controller, member.controller_address) = (true, listener.map(|at| (at.host.to_string(), at.port)));
    }
    let now = quorum.voters.iter().filter_map(|voter| voter.last_fetch).max().map_or(0, |at| at.0);
    let is_recent = |at: vltava_client::Timestamp| now.saturating_sub(at.0) < OBSERVER_SILENCE_MS_MAX;
    let is_unlisted =
        |observer: &&QuorumReplica| !members.contains_key(&observer.node) && observer.last_fetch.is_some_and(is_recent);
    let observers: Vec<NodeId> = quorum.observers.iter().filter(is_unlisted).map(|observer| observer.node).collect();
    if !observers.is_empty() {
        let voters = members.values().filter_map(|member| member.controller_address.clone()).collect();
        let mut registered = registered_controllers(access, voters).await.unwrap_or_default();
        for id in observers {
            let controller_address = registered.remove(&id);
            members.insert(
                id,
                Member { is_controller: controller_address.is_some(), controller_address, ..Member::default() },
            );
        }
    }
    Ok(members)
}

/// Only the controllers know the addresses of those among them that do not vote.
async fn registered_controllers(access: &Access, voters: Vec<Address>) -> Result<BTreeMap<NodeId, Address>, Error> {
    let mut config = access.controllers.clone();
    config.options.bootstrap = voters;
    let client = Client::to_controllers(config).await?;
    let listed = client.describe_cluster().await?.brokers.into_iter().filter(|_| client.uses_controllers());
    Ok(listed.map(|known| (known.broker.node, (known.broker.host, known.broker.port))).collect())
}

async fn contact(id: NodeId, member: &Member, access: &Access) -> Contact {
    let failed = |why: &str| -> Contact { (Err(why.to_owned()), Ok(BTreeSet::new())) };
    let (mut config, address) = match (&member.broker_address, &member.controller_address, member.broker) {
        (Some(address), _, _) => (access.brokers.clone(), address),
        (None, Some(address), _) => (access.controllers.clone(), address),
        (None, None, Some(_)) => return failed("the broker is fenced"),
        (None, None, None) => {
            return failed("it replicates the metadata log, but no registration with its address was found");
        }
    };
    config.options.bootstrap = vec![address.clone()];
    let (client, versions) = match Client::direct(config).await {
        Ok(connected) => connected,
        Err(Error::Unreachable { problems }) => return failed(&format!("cannot connect to {}", problems.join("; "))),
        Err(error) => return failed(&format!("cannot connect to {}:{}: {error}", address.0, address.1)),
    };
    // A node rejects the request for another id, which also reveals an address that leads to the wrong node.
    let configs = client.configs(ConfigResource::broker(id));
    let directories =
        async { if member.broker_address.is_some() { client.log_dirs(id, None).await } else { Ok(Vec::new()) } };
    // Kafka has no health checks.
    let (configs, directories, issues) = tokio::join!(configs, directories, client.health_issues(id));
    let refusals = issues.into_iter().flatten().filter(|issue| issue.kind == "refused_client");
    let replicas = directories.iter().flatten().flat_map(|directory| &directory.replicas);
    let incomplete = replicas.filter(|replica| replica.offset_lag > 0 && !replica.is_future);
    let metadata_version = versions.features.features.get(METADATA_VERSION).map(|feature| feature.level);
    let described = configs.as_ref().ok().zip(metadata_version);
    let report = Report {
        kafka_rejections: described.map(|(all, level)| kafka_rejections(all, level)).unwrap_or_default(),
        incomplete_topics: incomplete.map(|replica| replica.partition.0.to_string()).collect(),
        refused_clients: refusals.map(|issue| issue.message).collect(),
        zookeeper: match (versions.is_zookeeper_broker, versions.is_migrating_from_zookeeper) {
            (true, _) => Some(ZooKeeperUse::Broker),
            (false, is_migrating) => is_migrating.then_some(ZooKeeperUse::MigratingController),
        },
        features: versions.features,
        settings: configs
            .map(|all| settings(all, |source| source != ConfigSource::Default))
            .map_err(|error| error.to_string()),
    };
    let directories = directories.map_err(|error| error.to_string());
    let topics = directories
        .map(|all| all.into_iter().flat_map(|dir| dir.replicas).map(|replica| replica.partition.0).collect());
    (Ok(report), topics)
}

fn kafka_rejections(configs: &[ConfigEntry], metadata_version: i16) -> Vec<KafkaRejection> {
    let sources = [
        (ConfigSource::Broker, Source::DynamicBroker),
        (ConfigSource::AllBrokers, Source::DynamicDefaultBroker),
        (ConfigSource::BrokerFile, Source::StaticBroker),
    ];
    let values = configs.iter().flat_map(|config| &config.synonyms).filter_map(|(name, value, source)| {
        let (_, source) = sources.iter().find(|(described, _)| described == source)?;
        // A secret has no value, but its name counts.
        Some((*source, name.as_str(), value.as_deref().unwrap_or_default()))
    });
    server::inspect::Settings::described(values).kafka_rejections(metadata_version)
}

fn settings(configs: Vec<ConfigEntry>, is_wanted: fn(ConfigSource) -> bool) -> Settings {
    configs.into_iter().filter(|config| is_wanted(config.source)).map(|config| (config.name, config.value)).collect()
}

fn quorum(described: Result<vltava_client::Quorum, Error>) -> Quorum {
    match described {
        Ok(it) => Quorum::Kraft { leader: it.leader, voters: it.voters.iter().map(|voter| voter.node).collect() },
        Err(Error::Unsupported) => Quorum::ZooKeeper,
        Err(error) => Quorum::Unknown(error.to_string()),
    }
}

/// Metadata omits fenced brokers. Kafka 3.9 lists them nowhere else, and a broker may have been fenced during the inspection.
fn note_fenced(nodes: &mut BTreeMap<NodeId, Node>, overview: &Overview) {
    let replicas = overview.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.replicas);
    let live: BTreeSet<NodeId> = overview.brokers.iter().map(|broker| broker.node).collect();
    let brokers: BTreeSet<NodeId> = replicas.chain(&live).copied().collect();
    for id in brokers {
        // A broker that was unfenced during the inspection counts as fenced, since it was not contacted.
        let unlisted = || Node { broker: None, is_controller: false, report: Err("the broker is fenced".to_owned()) };
        nodes.entry(id).or_insert_with(unlisted).broker.get_or_insert(BrokerState::Fenced);
    }
    for (_, node) in nodes.iter_mut().filter(|(id, node)| node.broker.is_some() && !live.contains(id)) {
        node.broker = Some(BrokerState::Fenced);
    }
}

/// Metadata silently omits the topics that the principal may not describe, but the log directories list them.
async fn hidden_topics(
    client: &Client,
    overview: &Overview,
    stored: Vec<(NodeId, Result<BTreeSet<Text>, String>)>,
) -> Option<String> {
    let mut unlisted = BTreeSet::new();
    for (id, topics) in stored {
        match topics {
            Ok(topics) => unlisted.extend(topics),
            Err(why) => {
                return Some(format!("topics may be hidden; cannot list the log directories of broker {id}: {why}"));
            }
        }
    }
    for topic in &overview.topics {
        unlisted.remove(&topic.name);
    }
    for topic in &unlisted {
        match client.topic(topic.clone()).await {
            Err(error) if error.code() != Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                return Some(format!("cannot describe topics {}: {error}", super::listed(&unlisted)?));
            }
            // It was created or deleted during the inspection.
            Ok(_) | Err(_) => {}
        }
    }
    None
}

async fn topics(client: &Client, overview: Overview) -> Vec<Topic> {
    let names: Vec<Text> = overview.topics.iter().map(|topic| topic.name.clone()).collect();
    let wanted = TOPIC_SETTINGS.into_iter().chain(behavior_changing(ResourceKind::Topic));
    let described = client.topic_configs(&names, &Vec::from_iter(wanted.map(Text::from_static))).await;
    let mut described = described.map(BTreeMap::from_iter);
    let topic = |topic: vltava_client::Topic| {
        let settings = match described.as_mut().map(|all| all.remove(&topic.name)) {
            Ok(Some(Err(refused))) if refused.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => return None,
            _ if !topic.error.is_ok() => Err(topic.error.to_string()),
            Ok(Some(Ok(configs))) => Ok(settings(configs, |source| source == ConfigSource::Topic)),
            Ok(Some(Err(refused))) => Err(refused.to_string()),
            Ok(None) => Err("the response omits them".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        Some(Topic { name: topic.name.to_string(), partitions: topic.partitions, settings })
    };
    overview.topics.into_iter().filter_map(topic).collect()
}
