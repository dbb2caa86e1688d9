//! Applies the startup rules to the settings that a running Kafka node describes. Reads no file, so key stores and JAAS
//! configurations are not checked.

use super::security::{self, ListenerOverrides, ListenerSettings};
use super::sources::{self, RawSetting};
use super::{Listener, Options, enforcement, listeners, quorum};
use broker::PeerListener;
use broker::config::{Difference, LISTENER_PREFIX, ResourceKind, Settings, find};
use vltava_client::sources::Providers;

/// The source of a described setting in error messages.
const PLACE: &str = "the node's configuration";
const PLUGIN_SUFFIXES: [&str; 4] = [".class", ".class.name", ".reporters", ".assignors"];
/// Has an effect, but only with Kafka's own class.
const REPLICA_SELECTOR: &str = "replica.selector.class";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Review {
    /// The errors with which `serve` would exit.
    pub rejected: Vec<String>,
    /// Third-party plugins that would not be loaded, as `NAME=VALUE`.
    pub ignored_plugins: Vec<String>,
    /// Plugin settings whose values the node does not reveal.
    pub hidden_plugins: Vec<String>,
    /// Any other settings that have no effect, but have one in Kafka.
    pub differences: Vec<Difference>,
}

/// Reviews the settings that are not at their defaults. Kafka gives no value for secrets and for names that it does not know.
#[must_use]
pub fn review(described: &[(String, Option<String>)]) -> Review {
    let review = review_startup(described);
    let reported = || review.rejected.iter().chain(&review.ignored_plugins).chain(&review.hidden_plugins);
    let others = described.iter().filter(|(name, _)| !reported().any(|message| names(message, name)));
    let differences = others.filter_map(|(name, value)| Difference::of(ResourceKind::Broker, name, value.as_deref()));
    Review { differences: differences.collect(), ..review }
}

fn review_startup(described: &[(String, Option<String>)]) -> Review {
    let mut review = Review::default();
    let mut given = Vec::new();
    // Placeholders are already resolved, and the ZooKeeper settings name files.
    for (name, value) in described.iter().filter(|(name, _)| !Providers::owns(name) && !name.starts_with("zookeeper."))
    {
        let has_prefix = name.starts_with(LISTENER_PREFIX);
        if value.is_none() && has_prefix && is_plugin(name) {
            review.hidden_plugins.push(name.clone());
        } else if value.is_some() || !has_prefix && find(ResourceKind::Broker, name).is_none() {
            given.push(RawSetting::new(name, value.as_deref().unwrap_or_default(), PLACE));
        }
    }
    // One invalid setting would hide the problems of the others, so the rest is read again without it.
    let (settings, overrides) = loop {
        let problems = match read(&given) {
            Ok(read) => break read,
            Err(problems) => problems,
        };
        let before = given.len();
        given.retain(|given| !problems.iter().any(|problem| names(problem, &given.name)));
        review.rejected.extend(problems.iter().map(|problem| problem.replace(&format!("{PLACE}: "), "")));
        if given.len() == before {
            return review;
        }
    };
    review.rejected.extend(listeners::problems(&settings));
    review.rejected.extend(listener_problems(&settings, &overrides).unwrap_or_else(|problem| vec![problem]));
    review.rejected.dedup();
    review.ignored_plugins = ignored_plugins(&settings, &review.rejected);
    review
}

fn read(given: &[RawSetting]) -> Result<(Settings, ListenerOverrides), Vec<String>> {
    let gathered = sources::gather(|_| true, &Options::default(), given.to_vec(), &[])?;
    Ok((sources::parse(&gathered.settings)?, gathered.of_listeners))
}

/// Whether a message contains the whole name of a setting.
fn names(message: &str, setting: &str) -> bool {
    message.split(|letter: char| !letter.is_alphanumeric() && !"._-".contains(letter)).any(|word| word == setting)
}

fn listener_problems(settings: &Settings, overrides: &ListenerOverrides) -> Result<Vec<String>, String> {
    let (brokers, controllers) = super::listeners(settings)?;
    let peer = quorum::peer(&Options::default(), controllers, |_| Default::default())?;
    let all: Vec<&Listener> = brokers.iter().chain(&peer).collect();
    let mut problems = Vec::new();
    for listener in &all {
        let listener_settings = ListenerSettings::new(settings, overrides, &listener.name);
        let sasl = listener.protocol.is_sasl().then(|| listener_settings.enabled_mechanisms().err()).flatten();
        let found = enforcement::check_listener(&listener_settings, listener.protocol).err().into_iter().chain(sasl);
        problems.extend(found.map(|why| format!("listener {}: {why}", listener.name)));
    }
    let between_brokers = security::between_brokers(settings, &brokers).map(|at| (at.name.clone(), at.protocol));
    let controllers = settings.get(setting!("controller.listener.names")).first().map(|name| listeners::normal(name));
    let controllers = controllers.map(|name| security::protocol(settings, &name, true).map(|found| (name, found)));
    for (side, listener) in
        [(PeerListener::Brokers, between_brokers), (PeerListener::Controllers, controllers.transpose()?)]
    {
        if let Some((name, _)) = listener.filter(|(_, protocol)| protocol.is_sasl()) {
            problems.extend(ListenerSettings::new(settings, overrides, &name).node_mechanism(side, None).err());
        }
    }
    problems.extend(overrides.values().keys().filter_map(|name| enforcement::check_prefix(settings, &all, name).err()));
    Ok(problems)
}

fn is_plugin(name: &str) -> bool {
    PLUGIN_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

fn ignored_plugins(settings: &Settings, rejected: &[String]) -> Vec<String> {
    let is_third_party = |class: &str| class.contains('.') && !class.trim().starts_with("org.apache.kafka.");
    let inactive = settings.inactive().map(|(name, _)| name).chain([REPLICA_SELECTOR]);
    let plugins = inactive.filter(|name| is_plugin(name) && !rejected.iter().any(|problem| names(problem, name)));
    let values = plugins.filter_map(|name| Some((name, settings.shown(name)?)));
    values
        .filter(|(_, value)| value.split(',').any(is_third_party))
        .map(|(name, value)| format!("{name}={value}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: &str = "node.id=1 process.roles=broker,controller controller.listener.names=CONTROLLER \
        listeners=INSIDE://:9092,CONTROLLER://:9093 inter.broker.listener.name=INSIDE \
        listener.security.protocol.map=INSIDE:SASL_SSL,CONTROLLER:SSL sasl.enabled.mechanisms=PLAIN,OAUTHBEARER \
        sasl.mechanism.inter.broker.protocol=PLAIN ssl.keystore.location=/missing.jks ssl.keystore.password \
        listener.name.inside.plain.sasl.jaas.config my.plugin.option";

    /// A name without `=` has a hidden value.
    fn of(more: &str) -> Review {
        let setting = |word: &str| match word.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (word.to_owned(), None),
        };
        review(&NODE.split_whitespace().chain(more.split_whitespace()).map(setting).collect::<Vec<_>>())
    }

    #[track_caller]
    fn check_rejected(more: &str, expected: &[&str]) {
        let Review { rejected, ignored_plugins, .. } = of(more);
        assert_eq!((rejected.len(), ignored_plugins.len()), (expected.len(), 0), "{rejected:?} {ignored_plugins:?}");
        assert!(rejected.iter().zip(expected).all(|(problem, part)| problem.contains(part)), "{rejected:?}");
    }

    #[test]
    fn built_in_classes_and_unreadable_files_are_no_problem() {
        let built_in = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer \
            metric.reporters=org.apache.kafka.common.metrics.JmxReporter group.consumer.assignors=range \
            replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector \
            config.providers=vault config.providers.vault.class zookeeper.connect=zk:2181";
        assert_eq!(of(built_in), Review::default());
    }

    #[test]
    fn one_rejected_setting_does_not_hide_the_others() {
        check_rejected(
            "authorizer.class.name=a.B num.partition listener.name.inside.principal.builder.class=c.D \
             listener.name.inside.plain.sasl.server.callback.handler.class=e.F",
            &[
                "did you mean num.partitions",
                "authorizer.class.name=a.B",
                "INSIDE: principal.builder.class=c.D",
                "=e.F",
            ],
        );
    }

    #[test]
    fn listeners_and_mechanisms_are_checked() {
        check_rejected("sasl.mechanism.inter.broker.protocol=OAUTHBEARER", &["not supported between nodes"]);
        check_rejected("sasl.enabled.mechanisms=PLAIN,AWS_MSK_IAM", &["unsupported mechanism AWS_MSK_IAM"]);
        check_rejected("listener.name.typo.ssl.client.auth=required", &["is for listener TYPO"]);
    }

    #[test]
    fn other_plugins_are_listed() {
        let plugins = [
            "client.quota.callback.class=a.Quota",
            "create.topic.policy.class.name=a.Policy",
            "metric.reporters=org.apache.kafka.common.metrics.JmxReporter,a.Reporter",
            "group.consumer.assignors=range,a.Assignor",
            "replica.selector.class=a.Selector",
        ];
        let hidden = "listener.name.inside.oauthbearer.sasl.oauthbearer.jwt.validator.class";
        let found = of(&format!("{} {hidden}", plugins.join(" ")));
        assert_eq!(found.rejected, [""; 0]);
        assert_eq!(found.ignored_plugins, plugins);
        assert_eq!(found.hidden_plugins, [hidden]);
        assert_eq!(found.differences, []);
    }
}
