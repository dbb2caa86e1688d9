//! Builds a client configuration from a map, a `.properties` file or typed options, and validates it before the client
//! starts.

mod librdkafka;
mod partitioner_registry;
pub(crate) mod properties;
pub(crate) mod providers;
mod table;
mod value;

use crate::clock::seed;
use crate::connector::Dialer;
use crate::error::Error;
use crate::security::{IsolatedSupplier, Login, Security, Source, TokenSupplier, login_handlers};
use client::{
    AcknowledgementMode, Acks, AcquireMode, Codec, ConsumerOptions, GroupOptions, GroupProtocol, Options,
    ProducerOptions, SaslMechanism, ShareConsumerOptions,
};
pub use partitioner_registry::register_partitioner;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
pub use table::{ADMIN, CONSUMER, Definition, PRODUCER, SHARE_CONSUMER};

/// A client's configuration: typed options plus socket, TLS and SASL settings.
///
/// Parse it from Kafka's option names, or convert typed options with `From`.
///
/// ```
/// use vltava_client::{AdminConfig, ConsumerConfig, ProducerConfig};
///
/// # fn main() -> Result<(), vltava_client::Error> {
/// // A producer: acknowledgements, batching and the delivery timeout.
/// ProducerConfig::from_map([
///     ("bootstrap.servers", "one:9092,two:9092"),
///     ("acks", "all"),
///     ("linger.ms", "20"),
///     ("compression.type", "zstd"),
///     ("delivery.timeout.ms", "60000"),
/// ])?;
/// // A consumer: the group, offset reset policy and fetch size.
/// ConsumerConfig::from_text("group.id=readers\nauto.offset.reset=earliest\nfetch.max.bytes=1048576")?;
/// // Connections: the client id, timeouts and backoff.
/// AdminConfig::from_map([("client.id", "me"), ("request.timeout.ms", "5000"), ("reconnect.backoff.max.ms", "500")])?;
/// // SASL. Java's `sasl.jaas.config` also works.
/// AdminConfig::from_map([
///     ("security.protocol", "SASL_SSL"),
///     ("sasl.mechanism", "SCRAM-SHA-512"),
///     ("sasl.username", "alice"),
///     ("sasl.password", "secret"),
/// ])?;
/// // TLS with a private CA. Stores are loaded immediately. For mTLS, add ssl.keystore.location.
/// let tls = [("security.protocol", "SSL"), ("ssl.truststore.type", "PEM"), ("ssl.truststore.location", "ca.pem")];
/// assert!(AdminConfig::from_map(tls).is_err_and(|error| error.to_string().contains("ca.pem: No such file")));
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct ClientConfig<O> {
    /// The typed options, which can be changed after parsing.
    pub options: O,
    pub(crate) dialer: Dialer,
    pub(crate) stores_offsets_manually: bool,
    pub(crate) reports_partition_ends: bool,
}

/// The configuration of a [`Producer`](crate::Producer).
pub type ProducerConfig = ClientConfig<ProducerOptions>;
/// The configuration of a [`Consumer`](crate::Consumer).
pub type ConsumerConfig = ClientConfig<ConsumerOptions>;
/// The configuration of a [`ShareConsumer`](crate::ShareConsumer).
pub type ShareConsumerConfig = ClientConfig<ShareConsumerOptions>;
/// The configuration of an admin [`Client`](crate::Client).
pub type AdminConfig = ClientConfig<Options>;

impl<O> From<O> for ClientConfig<O> {
    fn from(options: O) -> ClientConfig<O> {
        ClientConfig {
            options,
            dialer: Dialer::default(),
            stores_offsets_manually: false,
            reports_partition_ends: false,
        }
    }
}

impl ConsumerConfig {
    /// Commits only what is passed to [`Consumer::store_offset`](crate::Consumer::store_offset) or skipped by a seek, and
    /// does so in the background. This is librdkafka's `enable.auto.offset.store=false`.
    #[must_use]
    pub fn store_offsets_manually(self) -> ConsumerConfig {
        ClientConfig { stores_offsets_manually: true, ..self }
    }

    /// Reports each time that the consumer reaches the end of a partition. This is librdkafka's
    /// `enable.partition.eof=true`.
    #[must_use]
    pub fn report_partition_ends(self) -> ConsumerConfig {
        ClientConfig { reports_partition_ends: true, ..self }
    }
}

#[allow(private_bounds)]
impl<O: Kind> ClientConfig<O> {
    /// Parses pairs of Kafka option names and values. Other options keep their defaults.
    ///
    /// # Errors
    /// [`Error::BadOption`] if an option is unknown, invalid, unsupported or in conflict with another.
    pub fn from_map<K: AsRef<str>, V: AsRef<str>>(
        options: impl IntoIterator<Item = (K, V)>,
    ) -> Result<ClientConfig<O>, Error> {
        ClientConfig::from_settings(Settings::read(O::CLIENTS, options)?)
    }

    /// Like [`from_map`](Self::from_map), with the option names and defaults of librdkafka and rust-rdkafka. Keys stay in
    /// their partitions.
    ///
    /// These defaults differ from those of `from_map`:
    ///
    /// | Option | Here | `from_map` |
    /// |---|---|---|
    /// | `partitioner` | `consistent_random` (CRC-32) | murmur2 |
    /// | `enable.idempotence` | `false`, unless the producer is transactional | `true` |
    /// | `partition.assignment.strategy` | `range,roundrobin` | `range,cooperative-sticky` |
    /// | A consumer's `allow.auto.create.topics` | `false` | `true` |
    /// | `batch.size`, `message.timeout.ms` | 1000000, 300000 | 16384, 120000 |
    /// | `queue.buffering.max.messages`, `batch.num.messages` | 100000, 10000 | No limit |
    /// | `client.id`, which quotas may name | `rdkafka` | `vltava` |
    ///
    /// `partitioner` takes all of librdkafka's values. Options that librdkafka lacks, such as `max.poll.records`, work
    /// too. These differences from librdkafka 2.16 remain:
    ///
    /// - Each of its options is accepted at its default value. Another value is an error if there is no equivalent, as for
    ///   `enable.ssl.certificate.verification`. An option for another type of client is ignored, as it is there.
    /// - Options that only tune librdkafka's internals are accepted and change nothing, such as `queued.min.messages` and
    ///   `fetch.queue.backoff.ms`. So are `debug`, `log_level` and `statistics.interval.ms`: events and metrics are always on.
    /// - `queue.buffering.max.kbytes` also counts each record's overhead. `queued.max.messages.kbytes` caps
    ///   `fetch.max.bytes`, and no response may exceed 512 MiB.
    /// - `send` waits for metadata and buffer space for up to `message.timeout.ms`, and that timeout then starts again.
    /// - `topic.metadata.refresh.interval.ms` and `metadata.max.age.ms` are one limit. If you change both, the lower
    ///   value applies.
    /// - `check.crcs` and `socket.keepalive.enable` default to `true`, `max.in.flight` to 5, and `fetch.error.backoff.ms`
    ///   to the backoff of retries.
    /// - Certificate and key files are read once. Kerberos uses `sasl.kerberos.keytab` and `sasl.kerberos.principal`
    ///   without running `kinit`.
    ///
    /// The calls of rust-rdkafka have these equivalents:
    ///
    /// | rust-rdkafka | This crate |
    /// |---|---|
    /// | `FutureProducer::send` | `Producer::send`, then await the delivery |
    /// | `FutureProducer::send_result` | `Producer::try_send` |
    /// | `BaseProducer`, `BaseConsumer` | `blocking::Producer`, `blocking::Consumer` |
    /// | `StreamConsumer::stream`, `recv` | `Consumer::stream`, `poll` |
    /// | A task per message, with your own offset tracking | `Consumer::process` |
    /// | `KafkaError::PartitionEOF` | `ConsumerRecords::partition_ends`, or `Consumer::next_partition_end` |
    /// | `store_offset_from_message` | `store_offset(&partition, record.offset)` |
    /// | `commit_consumer_state` | `commit_sync` |
    /// | `split_partition_queue` | `next_partition` |
    /// | `pre_rebalance`, `post_rebalance` | `Consumer::on_rebalance` |
    /// | The `stats` callback | `metrics`, and `broker_stats` for each broker |
    /// | The `log` callback, `debug` | `tracing` events under `vltava_client` |
    ///
    /// The debug level of those events has connections, rebalances and commits.
    ///
    /// # Errors
    /// [`Error::BadOption`] also for an option that has no equivalent, unless it has its default value.
    pub fn from_librdkafka<K: AsRef<str>, V: AsRef<str>>(
        options: impl IntoIterator<Item = (K, V)>,
    ) -> Result<ClientConfig<O>, Error> {
        let owned = |(name, value): (K, V)| (name.as_ref().trim().to_owned(), value.as_ref().trim().to_owned());
        let options = Vec::from_iter(options.into_iter().map(owned));
        ClientConfig::from_settings(librdkafka::parse(O::CLIENTS, &options).map_err(Error::BadOption)?)
    }

    fn from_settings(mut settings: Settings) -> Result<ClientConfig<O>, Error> {
        let Settings { stores_offsets_manually, reports_partition_ends, .. } = settings;
        let mut dialer = settings.dialer.clone();
        let security = std::mem::take(&mut settings.security);
        security.secure(&mut dialer, &settings.given, &settings.cluster.bootstrap).map_err(Error::BadOption)?;
        let options = O::build(settings).map_err(Error::BadOption)?;
        Ok(ClientConfig { options, dialer, stores_offsets_manually, reports_partition_ends })
    }

    /// Like [`from_map`](Self::from_map), for text in `.properties` syntax.
    pub fn from_text(text: &str) -> Result<ClientConfig<O>, Error> {
        ClientConfig::from_map(properties::parse_options(text).map_err(Error::BadOption)?)
    }

    /// Like [`from_map`](Self::from_map), for a `.properties` file.
    pub fn from_file(path: impl AsRef<Path>) -> Result<ClientConfig<O>, Error> {
        ClientConfig::from_map(read_properties(path)?)
    }

    /// Adds `security.protocol`, `ssl.*` and `sasl.*` options to a configuration.
    ///
    /// ```
    /// use vltava_client::{ProducerConfig, ProducerOptions};
    ///
    /// # fn main() -> Result<(), vltava_client::Error> {
    /// let options = ProducerOptions { linger_ms: 20, ..ProducerOptions::default() };
    /// ProducerConfig::from(options).secured([("security.protocol", "SSL")])?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::BadOption`] if an option is invalid or is not a security option.
    pub fn secured<K: AsRef<str>, V: AsRef<str>>(
        mut self,
        options: impl IntoIterator<Item = (K, V)>,
    ) -> Result<ClientConfig<O>, Error> {
        let mut settings = Settings::read(ADMIN, options)?;
        let is_other = |name: &&&str| !["security.", "ssl.", "sasl."].iter().any(|known| name.starts_with(known));
        if let Some(other) = settings.given.iter().find(is_other) {
            return Err(Error::BadOption(format!("{other} is not a security option: set it in the typed options")));
        }
        let security = std::mem::take(&mut settings.security);
        security
            .secure(&mut self.dialer, &settings.given, &self.options.cluster().bootstrap)
            .map_err(Error::BadOption)?;
        Ok(self)
    }

    /// Sets the source of OAUTHBEARER tokens, such as an `async` closure. Call this before cloning the configuration.
    ///
    /// # Errors
    /// [`Error::BadOption`] unless `sasl.mechanism` is `OAUTHBEARER`.
    pub fn token_supplier(mut self, supplier: impl TokenSupplier) -> Result<ClientConfig<O>, Error> {
        match self.dialer.login.as_mut().and_then(Arc::get_mut) {
            Some(login) if login.mechanism == SaslMechanism::OAuthBearer => {
                login.source = Source::Supplier(IsolatedSupplier::new(supplier))
            }
            _ => {
                let why = "a token supplier requires OAUTHBEARER: set sasl.mechanism=OAUTHBEARER and \
                           security.protocol=SASL_SSL";
                return Err(Error::BadOption(why.to_owned()));
            }
        }
        Ok(self)
    }

    /// Authenticates with a password, or with a token for OAUTHBEARER. Unlike options, these values are taken literally:
    /// they are not trimmed, and config providers do not resolve them, so they may come from an untrusted user.
    #[doc(hidden)]
    pub fn with_credentials(mut self, mechanism: &str, username: &str, secret: &str) -> Result<ClientConfig<O>, Error> {
        let login = SaslMechanism::named(mechanism)
            .and_then(|mechanism| Login::of_user(mechanism, username.to_owned(), secret.to_owned()));
        let unknown = || Error::BadOption(format!("the SASL mechanism `{mechanism}` takes no password or token"));
        self.dialer.login = Some(Arc::new(login.ok_or_else(unknown)?));
        Ok(self)
    }

    /// Reaches the broker that advertises one address at another.
    #[doc(hidden)]
    pub fn redirect(&mut self, advertised: (String, u16), to: std::net::SocketAddr) {
        self.dialer.redirect = Some((advertised, to));
    }

    /// Validates the configuration, and returns the options and the dialer to start a client with.
    pub(crate) fn ready(mut self) -> Result<(O, Dialer), Error> {
        let cluster = self.options.cluster();
        if cluster.bootstrap.is_empty() {
            return Err(Error::BadOption("bootstrap.servers is empty: set it to HOST:PORT of a broker".to_owned()));
        }
        if let Some(Login { source: Source::Missing, .. }) = self.dialer.login.as_deref() {
            let why = "sasl.mechanism=OAUTHBEARER has no token: set sasl.oauthbearer.token.endpoint.url, or use `token_supplier`";
            return Err(Error::BadOption(why.to_owned()));
        }
        cluster.sasl = self.dialer.login.as_ref().map(|login| login.mechanism);
        cluster.seed = seed();
        O::check(&mut self.options).map_err(Error::BadOption)?;
        Ok((self.options, self.dialer))
    }
}

/// Reads the names and values in a `.properties` file.
///
/// # Errors
/// [`Error::BadOption`] if the file cannot be read or parsed.
pub fn read_properties(path: impl AsRef<Path>) -> Result<Vec<(String, String)>, Error> {
    let path = path.as_ref();
    let text = properties::read_properties_text(path);
    text.and_then(|text| properties::parse_options(&text))
        .map_err(|why| Error::BadOption(format!("{}: {why}", path.display())))
}

/// The options of one kind of client.
trait Kind: Sized {
    const CLIENTS: u8;
    fn cluster(&mut self) -> &mut Options;
    /// Validates typed options, which have not been through the parser.
    fn check(&mut self) -> Result<(), String> {
        Ok(())
    }
    fn build(settings: Settings) -> Result<Self, String>;
}

impl Kind for Options {
    const CLIENTS: u8 = ADMIN;

    fn cluster(&mut self) -> &mut Options {
        self
    }

    fn build(settings: Settings) -> Result<Options, String> {
        Ok(settings.cluster)
    }
}

impl Kind for ProducerOptions {
    const CLIENTS: u8 = PRODUCER;

    fn cluster(&mut self) -> &mut Options {
        &mut self.cluster
    }

    fn check(&mut self) -> Result<(), String> {
        reconcile(self, &BTreeSet::new())
    }

    fn build(settings: Settings) -> Result<ProducerOptions, String> {
        let level = match settings.producer.codec.0 {
            Codec::Gzip => settings.levels[0],
            Codec::Lz4 => settings.levels[1],
            Codec::Zstd => settings.levels[2],
            Codec::None | Codec::Snappy => 0,
        };
        let Settings { cluster, producer, given, is_rack_aware, consumer, .. } = settings;
        let codec = (producer.codec.0, level);
        let mut producer = ProducerOptions { cluster, codec, ..producer };
        reconcile(&mut producer, &given)?;
        if is_rack_aware && consumer.rack.is_empty() {
            return Err("partitioner.rack.aware=true requires the producer's rack: set client.rack".to_owned());
        }
        Ok(if is_rack_aware { producer.prefer_rack(consumer.rack) } else { producer })
    }
}

/// Rejects conflicts between explicit producer options, and adjusts defaults that conflict with them.
fn reconcile(producer: &mut ProducerOptions, given: &BTreeSet<&'static str>) -> Result<(), String> {
    let codec = producer.codec.0;
    if !codec.is_enabled() {
        return Err(format!(
            "compression.type={codec} is not in this build: enable the `{codec}` feature of vltava-client"
        ));
    }
    let is_transactional = producer.transactional_id.is_some();
    if is_transactional && !producer.idempotent {
        return Err(
            "transactional.id needs enable.idempotence=true: enable idempotence, or remove transactional.id".to_owned()
        );
    }
    let conflicts = [
        (producer.acks != Acks::All, "acks is not all: set acks=all"),
        (producer.cluster.retries_max == 0, "retries is 0: set retries to 1 or more"),
        (producer.in_flight_max > 5, "max.in.flight.requests.per.connection is above 5: set 5 or less"),
    ];
    let is_wanted = is_transactional || given.contains("enable.idempotence") && producer.idempotent;
    let requirement = if is_transactional { "transactional.id" } else { "enable.idempotence=true" };
    for (_, why) in conflicts.iter().filter(|(applies, _)| *applies) {
        if is_wanted {
            return Err(format!(
                "{requirement} cannot be used when {why}; or set enable.idempotence=false and remove transactional.id"
            ));
        }
        producer.idempotent = false;
    }
    let minimum_ms = producer.linger_ms.saturating_add(producer.cluster.request_timeout_ms);
    if producer.delivery_timeout_ms < minimum_ms {
        if given.contains("delivery.timeout.ms") {
            let given = producer.delivery_timeout_ms;
            return Err(format!(
                "delivery.timeout.ms={given} is less than linger.ms + request.timeout.ms: set it to {minimum_ms} or \
                 more, or reduce those"
            ));
        }
        producer.delivery_timeout_ms = minimum_ms;
    }
    Ok(())
}

impl Kind for ConsumerOptions {
    const CLIENTS: u8 = CONSUMER;

    fn cluster(&mut self) -> &mut Options {
        &mut self.cluster
    }

    fn check(&mut self) -> Result<(), String> {
        let Some(group) = &self.group else { return Ok(()) };
        check_heartbeat(group)
    }

    fn build(settings: Settings) -> Result<ConsumerOptions, String> {
        let Settings { cluster, consumer, mut group, given, .. } = settings;
        let (other, inapplicable) = match group.protocol {
            GroupProtocol::Classic => ("consumer", &["group.remote.assignor"][..]),
            GroupProtocol::Consumer => {
                ("classic", &["session.timeout.ms", "heartbeat.interval.ms", "partition.assignment.strategy"][..])
            }
        };
        if let Some(name) = inapplicable.iter().find(|name| given.contains(*name)) {
            return Err(format!("{name} requires group.protocol={other}: remove it, or change the protocol"));
        }
        check_heartbeat(&group)?;
        if group.id.is_empty() && given.contains("enable.auto.commit") && settings.auto_commits {
            return Err("enable.auto.commit=true requires a consumer group: set group.id".to_owned());
        }
        group.auto_commit_ms = settings.auto_commits.then_some(settings.auto_commit_ms);
        let group = Some(group).filter(|group| !group.id.is_empty());
        let allow_auto_create_topics = consumer.cluster.allow_auto_create_topics;
        Ok(ConsumerOptions { cluster: Options { allow_auto_create_topics, ..cluster }, group, ..consumer })
    }
}

fn check_heartbeat(group: &GroupOptions) -> Result<(), String> {
    let (heartbeat, session) = (group.heartbeat_ms, group.session_timeout_ms);
    if heartbeat < session {
        return Ok(());
    }
    Err(format!(
        "heartbeat.interval.ms={heartbeat} must be less than session.timeout.ms={session}: set it to {} or less",
        session / 3
    ))
}

impl Kind for ShareConsumerOptions {
    const CLIENTS: u8 = SHARE_CONSUMER;

    fn cluster(&mut self) -> &mut Options {
        &mut self.cluster
    }

    fn check(&mut self) -> Result<(), String> {
        check_share_options(self)
    }

    fn build(settings: Settings) -> Result<ShareConsumerOptions, String> {
        let Settings { cluster, consumer, group, acknowledgement_mode, acquire_mode, .. } = settings;
        Ok(ShareConsumerOptions {
            cluster: Options { allow_auto_create_topics: consumer.cluster.allow_auto_create_topics, ..cluster },
            group_id: group.id,
            acknowledgement_mode,
            acquire_mode,
            poll_records_max: consumer.poll_records_max,
            poll_interval_max_ms: group.poll_interval_max_ms,
            fetch_min_bytes: consumer.fetch_min_bytes,
            fetch_wait_ms: consumer.fetch_wait_ms,
            fetch_bytes_max: consumer.fetch_bytes_max,
            check_crcs: consumer.check_crcs,
            rack: consumer.rack,
        })
    }
}

pub(crate) fn check_share_options(options: &ShareConsumerOptions) -> Result<(), String> {
    if options.group_id.trim().is_empty() {
        return Err("a share consumer requires a share group: set group.id".to_owned());
    }
    // Brokers return nothing for a share fetch with either limit at zero.
    if options.poll_records_max == 0 || options.fetch_bytes_max <= 0 {
        return Err("a share consumer requires max.poll.records and fetch.max.bytes of at least 1".to_owned());
    }
    Ok(())
}

/// The parsed values of all options.
#[derive(Debug, Default)]
struct Settings {
    cluster: Options,
    producer: ProducerOptions,
    consumer: ConsumerOptions,
    group: GroupOptions,
    dialer: Dialer,
    security: Security,
    /// The compression levels of gzip, lz4 and zstd.
    levels: [i32; 3],
    is_rack_aware: bool,
    auto_commits: bool,
    auto_commit_ms: u64,
    stores_offsets_manually: bool,
    reports_partition_ends: bool,
    acknowledgement_mode: AcknowledgementMode,
    acquire_mode: AcquireMode,
    /// The names that were set.
    given: BTreeSet<&'static str>,
}

impl Settings {
    fn new() -> Settings {
        // As in Kafka, a consumer may auto-create topics by default. The typed options default to false.
        let mut consumer = ConsumerOptions::default();
        consumer.cluster.allow_auto_create_topics = true;
        let levels = [Codec::Gzip, Codec::Lz4, Codec::Zstd].map(Codec::default_level);
        Settings { consumer, levels, auto_commits: true, auto_commit_ms: 5000, ..Settings::default() }
    }

    /// Parses the options of one type of client.
    fn read<K: AsRef<str>, V: AsRef<str>>(
        clients: u8,
        options: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Settings, Error> {
        let owned = |(name, value): (K, V)| (name.as_ref().trim().to_owned(), value.as_ref().to_owned());
        Settings::parse(clients, options.into_iter().map(owned).collect())
    }

    fn parse(clients: u8, mut options: Vec<(String, String)>) -> Result<Settings, Error> {
        let mut settings = Settings::new();
        providers::resolve_all(&mut options).map_err(|error| Error::BadOption(error.to_string()))?;
        settings.security.is_msk_iam = login_handlers::selects_msk_iam(&options);
        for (name, value) in login_handlers::translate(options).map_err(Error::BadOption)? {
            settings.set(clients, &name, value.trim()).map_err(Error::BadOption)?;
        }
        Ok(settings)
    }

    fn set(&mut self, clients: u8, name: &str, value: &str) -> Result<(), String> {
        let Some(row) = table::TABLE.iter().find(|row| row.name == name && row.clients & clients != 0) else {
            return Err(unknown(clients, name, value, &[]));
        };
        self.given.insert(row.name);
        let is_secret = ["password", "secret", "jaas.config", ".key"].iter().any(|end| name.ends_with(end));
        row.set(self, value).map_err(|problem| {
            if is_secret { format!("{name}: {problem}") } else { format!("{name}={value}: {problem}") }
        })
    }
}

/// Enough for a missing `.max`.
const SUGGESTION_EDITS_MAX: usize = 4;

/// The error message for an unknown option. It may suggest one of the table or of `more_names`.
fn unknown(clients: u8, name: &str, value: &str, more_names: &[&str]) -> String {
    let refused = table::REFUSED.iter().find(|(prefix, client_types, _)| {
        client_types & clients != 0 && (name == *prefix || prefix.ends_with('.') && name.starts_with(prefix))
    });
    if let Some((_, _, reason)) = refused {
        return format!("{name}: {reason}");
    }
    if table::TABLE.iter().any(|row| row.name == name) {
        return format!("{name} does not apply to this type of client: remove it");
    }
    if librdkafka::catalog::names().any(|known| known == name) {
        return format!(
            "unknown option {name}: it is librdkafka's, so use `from_librdkafka` or the Java client's equivalent"
        );
    }
    let names = table::TABLE.iter().map(|row| row.name).chain(more_names.iter().copied());
    let is_misspelled = misspelling_of(name, names.clone()).is_some();
    // A line that continues a secret without a backslash is read as a name.
    if !(is_misspelled || properties::is_setting_name(name) && !value.is_empty()) {
        return "unknown option, not shown because it may be part of a secret; a value that spans lines needs a backslash at each line break".to_owned();
    }
    match nearest(name, names, (name.len() / 4).clamp(1, SUGGESTION_EDITS_MAX)) {
        Some(nearest) => format!("unknown option {name}: did you mean {nearest}?"),
        None => format!("unknown option {name}: remove it"),
    }
}

/// The one of `known` that was probably meant by `name`.
pub fn misspelling_of<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    nearest(name, known, 2)
}

fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>, edits_max: usize) -> Option<&'a str> {
    let (edits, nearest) = known.map(|known| (strsim::damerau_levenshtein(name, known), known)).min()?;
    (edits <= edits_max).then_some(nearest)
}

/// Returns the options of the given client types: a bit mask of [`PRODUCER`], [`CONSUMER`], [`SHARE_CONSUMER`] and
/// [`ADMIN`].
pub fn definitions(clients: u8) -> impl Iterator<Item = &'static Definition> {
    table::TABLE.iter().filter(move |row| row.clients & clients != 0)
}

#[cfg(test)]
mod tests;
