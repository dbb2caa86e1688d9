//! Tests configuration sources, their precedence, and the errors and warnings for invalid or ignored settings.

use broker::config::{ResourceKind, Status, UpdateMode, definitions};
use server::Server;
use server::config::{Config, Options};
use server::setting;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};

struct Given {
    options: Options,
    environment: Vec<(String, String)>,
    file: Option<PathBuf>,
}

impl Given {
    fn new() -> Given {
        let options = Options { data_dir: Some(PathBuf::from("data")), ..Options::default() };
        Given { options, environment: Vec::new(), file: None }
    }

    fn file(mut self, name: &str, text: impl AsRef<[u8]>) -> Given {
        let path = std::env::temp_dir().join(format!("vltava-settings-{}-{name}", std::process::id()));
        std::fs::write(&path, text).expect("written");
        self.options.config = Some(path.clone());
        self.file = Some(path);
        self
    }

    fn env(mut self, variable: &str, value: &str) -> Given {
        self.environment.push((variable.to_owned(), value.to_owned()));
        self
    }

    fn set(mut self, set: &str) -> Given {
        self.options.set.push(set.to_owned());
        self
    }

    fn with(mut self, change: impl FnOnce(&mut Options)) -> Given {
        change(&mut self.options);
        self
    }

    fn read(&self) -> Config {
        Config::read(&self.options, &self.environment).expect("valid")
    }

    fn problems(&self) -> String {
        Config::read(&self.options, &self.environment).expect_err("something is wrong").join("\n")
    }
}

impl Drop for Given {
    fn drop(&mut self) {
        if let Some(file) = &self.file {
            let _ = std::fs::remove_file(file);
        }
    }
}

#[test]
fn files_are_read_as_editors_save_them() {
    let texts: [&[u8]; 3] =
        [b"# comment\rnum.partitions=7\r", b"\xef\xbb\xbfnum.partitions=7\r\n", b"# caf\xe9\nnum.partitions=7"];
    for text in texts {
        assert_eq!(Given::new().file("saved", text).read().settings.get(setting!("num.partitions")), 7);
    }
    assert!(Given::new().file("saved", b"#\0\n\0").problems().contains("UTF-16"));
}

#[test]
fn variables_of_providers_and_of_kubernetes_are_not_settings() {
    let given =
        Given::new().set("config.providers=env").set("num.partitions=${env:VLTAVA_COUNT}").env("VLTAVA_COUNT", "7");
    let given = given.env("VLTAVA_METRICS_PORT", "tcp://127.0.0.1:1").env("VLTAVA_METRICS_PORT_1_TCP_PROTO", "tcp");
    assert_eq!(
        given.env("VLTAVA_METRICS_SERVICE_HOST", "127.0.0.1").read().settings.get(setting!("num.partitions")),
        7
    );
}

#[test]
fn syntax_errors_quote_no_secret() {
    for text in [
        "ssl.key.password=a\ns3cret",
        "ssl.key.password=a\ns3cret.b",
        "ssl.key.password=a\ns3cret=\\user",
        "ssl.keystore.key=-----BEGIN PRIVATE KEY-----\nMIIs3cret==",
        "num.partitions=1\\\nssl.key.password=s3cret",
        "security.protocol=SSL ssl.key.password=s3cret",
        "vltava.initial.scram.users=SCRAM-SHA-256=[name=a,password=b,s3cret]",
    ] {
        let given = Given::new().file("secret", text);
        let broker =
            Config::read(&given.options, &[]).map_or_else(|problems| problems, |config| config.notes).join("\n");
        assert!(broker.contains(", line ") && !broker.contains("s3cret"), "{text}: {broker}");
        let client = vltava_client::AdminConfig::from_text(text).map(drop).expect_err("it is invalid").to_string();
        assert!(!client.contains("s3cret"), "{text}: {client}");
    }
    for set in ["ssl.key.password:s3cret", "ssl.key.password s3cret=="] {
        assert_eq!(Given::new().set(set).problems(), "--set ssl.key.password: expected key=value");
    }
}

#[test]
fn image_variables_are_opt_in_and_rank_between_the_file_and_our_own() {
    let partitions = |given: &Given| given.read().settings.get(setting!("num.partitions"));
    let given = Given::new().file("image", "num.partitions=2").env("KAFKA_NUM_PARTITIONS", "3");
    assert_eq!(partitions(&given), 2);
    let given = given.env("VLTAVA_KAFKA_ENV", "confluent");
    assert_eq!(partitions(&given), 3);
    assert_eq!(partitions(&given.env("VLTAVA_NUM_PARTITIONS", "4")), 4);
}

#[test]
fn an_image_ignores_a_harmless_misspelling_in_a_file() {
    let given = Given::new().file("misspelled-in-image", "num.partition=2").env("VLTAVA_KAFKA_ENV", "confluent");
    assert!(given.read().notes.concat().contains("num.partition (probably misspelled"));
}

fn with_two_listeners(image: &str, prefix: &str) -> Given {
    let variables = [
        ("LISTENERS", "HOST://127.0.0.1:1,HOST_SASL://127.0.0.1:2"),
        ("LISTENER_SECURITY_PROTOCOL_MAP", "HOST:PLAINTEXT,HOST_SASL:SASL_PLAINTEXT"),
        ("INTER_BROKER_LISTENER_NAME", "HOST"),
        ("LISTENER_NAME_HOST_SASL_SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512"),
    ];
    let given = Given::new().env("VLTAVA_KAFKA_ENV", image);
    variables.into_iter().fold(given, |given, (name, value)| given.env(&format!("{prefix}{name}"), value))
}

#[test]
fn a_variable_need_not_escape_the_name_of_its_listener() {
    for (image, prefix) in [("apache", "KAFKA_"), ("confluent", "KAFKA_"), ("bitnami", "KAFKA_CFG_"), ("", "VLTAVA_")] {
        let config = with_two_listeners(image, prefix).read();
        let gate = config.listeners[1].door.gate.as_ref().expect("it has SASL");
        assert_eq!(Vec::from_iter(gate.mechanisms.iter().map(|it| it.0.name())), ["SCRAM-SHA-512"], "{image}");
        assert_eq!(config.notes.concat().contains("Kafka ignores this spelling"), !image.is_empty(), "{image}");
    }
}

#[test]
fn a_variable_that_kafka_ignores_does_not_replace_its_access_control() {
    for (ignored, value, used, used_value) in [
        ("PLAIN_SASL_JAAS_CONFIG", "s3cret", "KAFKA_OPTS", "-Djava.security.auth.login.config=file"),
        ("PLAIN_SASL_JAAS_CONFIG", "s3cret", "KAFKA_LISTENER_NAME_HOST__SASL_PLAIN_SASL_JAAS_CONFIG", "other"),
        ("SSL_CLIENT_AUTH", "none", "KAFKA_SSL_CLIENT_AUTH", "required"),
        ("SSL_TRUSTSTORE_LOCATION", "a", "KAFKA_SSL_TRUSTSTORE_FILENAME", "b"),
        ("SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512", "KAFKA_SASL_ENABLED_MECHANISMS", "PLAIN"),
        ("SASL_ENABLED_MECHANISMS", "SCRAM-SHA-512", "EXTRA_ARGS", "-Djava.security.auth.login.config=file"),
        ("PLAIN_SASL_JAAS_CONFIG", "s3cret", "VLTAVA_SASL_JAAS_FILE", "file"),
        ("SSL_TRUSTSTORE_CERTIFICATES", "a", "KAFKA_SSL_TRUSTSTORE_LOCATION", "b"),
        ("SSL_ENABLED_PROTOCOLS", "TLSv1.2", "KAFKA_SSL_ENABLED_PROTOCOLS", "TLSv1.3"),
        ("SASL_OAUTHBEARER_SUB_CLAIM_NAME", "name", "KAFKA_SUPER_USERS", "User:admin"),
        ("CONNECTIONS_MAX_REAUTH_MS", "0", "KAFKA_CONNECTIONS_MAX_REAUTH_MS", "1000"),
        ("PLAIN_CONNECTIONS_MAX_REAUTH_MS", "0", "KAFKA_LISTENER_NAME_HOST__SASL_CONNECTIONS_MAX_REAUTH_MS", "1000"),
        ("SSL_PRINCIPAL_MAPPING_RULES", "RULE:^CN=(.*)$/$1/", "KAFKA_SUPER_USERS", "User:admin"),
    ] {
        let name = format!("LISTENER_NAME_HOST_SASL_{ignored}");
        let given = with_two_listeners("confluent", "KAFKA_").env(&format!("KAFKA_{name}"), value);
        let problems = given.env(used, used_value).problems();
        assert!(
            problems.contains(&format!("rename it to VLTAVA_{name}")) && !problems.contains("s3cret"),
            "{problems}"
        );
    }
}

#[test]
fn a_variable_that_kafka_ignores_applies_if_it_is_harmless() {
    for (name, value) in [("MAX_CONNECTIONS", "7"), ("CONNECTIONS_MAX_REAUTH_MS", "1000"), ("SSL_CLIENT_AUTH", "none")]
    {
        let name = format!("KAFKA_LISTENER_NAME_HOST_SASL_{name}");
        let given = with_two_listeners("confluent", "KAFKA_").env("KAFKA_CONNECTIONS_MAX_REAUTH_MS", "1000");
        let notes = given.env(&name, value).read().notes.concat();
        assert!(notes.contains(&format!("{name} sets listener.name.host_sasl.")), "{notes}");
    }
}

#[test]
fn a_variable_that_kafka_ignores_does_not_replace_the_users_of_bitnami() {
    let name = "LISTENER_NAME_HOST_SASL_PLAIN_SASL_JAAS_CONFIG";
    let problems = with_two_listeners("bitnami", "KAFKA_CFG_").env(&format!("KAFKA_CFG_{name}"), "s3cret").problems();
    assert!(problems.contains(&format!("rename it to VLTAVA_{name}")), "{problems}");
}

#[test]
fn the_default_image_names_every_variable_that_it_ignores() {
    let given = Given::new().env("KAFKA_NUM_PARTITIONS", "3").env("CLUSTER_ID", "a").env("KAFKA_OPTS", "-Da=b");
    let given = given.env("KAFKA_PORT", "tcp://127.0.0.1:1").env("KAFKA_SERVICE_HOST", "127.0.0.1");
    assert!(!given.read().notes.concat().contains("KAFKA_"));
    let notes = given.env("VLTAVA_IMAGE_DATA_DIR", "/data").read().notes.concat();
    assert!(notes.contains("does not read CLUSTER_ID, KAFKA_NUM_PARTITIONS as settings"), "{notes}");
}

#[test]
fn invalid_image_variables_are_refused() {
    for (image, variables, problem) in [
        ("true", "", "expected apache, confluent or bitnami"),
        ("confluent", "KAFKA_SSL_KEY_CREDENTIALS=s3cret", "cannot read the file for KAFKA_SSL_KEY_CREDENTIALS"),
        ("confluent", "KAFKA_SSL_KEY_PASSWORD=a\ns3cret", "has several lines"),
        ("confluent", "CLUSTER_ID=a\nnode.id=2", "must be one line"),
        ("bitnami", "KAFKA_CLIENT_PASSWORDS_FILE=missing", "cannot read the file"),
        ("bitnami", "KAFKA_NODE_ID_COMMAND=false", "KAFKA_NODE_ID_COMMAND failed"),
        ("bitnami", "KAFKA_CFG_LISTENERS=SSL://:1", "TLS needs kafka.keystore.jks"),
        ("bitnami", "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:1 KAFKA_CLIENT_USERS=a,b", "same number"),
        ("bitnami", "KAFKA_ZOOKEEPER_CONNECT=localhost:1 KAFKA_ZOOKEEPER_PROTOCOL=SSL", "is not supported"),
    ] {
        let pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
        let given =
            pairs.fold(Given::new().env("VLTAVA_KAFKA_ENV", image), |given, (name, value)| given.env(name, value));
        let problems = given.problems();
        assert!(problems.contains(problem) && !problems.contains("s3cret"), "{variables}: {problems}");
    }
}

#[test]
fn damaged_scram_users_are_refused_or_stable() {
    use server::config::hash_scram_users;
    let valid = hash_scram_users("SCRAM-SHA-256=[name=a,password=s3cret,salt=c2FsdA==]").expect("it is valid");
    assert!(!valid.contains("s3cret"));
    for seed in 0..2000 {
        let mut rng = broker::types::Rng::new(seed);
        let mut below = |count: usize| usize::try_from(rng.below(count as u64)).expect("it is small");
        let mut text = format!("{valid};{valid}");
        let at = below(text.len() - 3);
        text.replace_range(at..at + below(4), ["", ",", ";", "]", "=", "\"", "ž", "];"][below(8)]);
        if let Ok(hashed) = hash_scram_users(&text) {
            assert_eq!(hashed.split(';').count(), 2, "{text}");
            assert_eq!(hash_scram_users(&hashed), Ok(hashed), "{text}");
        }
    }
}

#[test]
fn the_source_with_the_highest_precedence_wins() {
    let retention = |given: &Given| given.read().settings.get(setting!("log.retention.ms")).expect("it is set");
    let mut given = Given::new().file("order", "log.retention.ms = 1\nnum.partitions: 7\nnode.id=5\n");
    assert_eq!((retention(&given), given.read().settings.get(setting!("num.partitions"))), (1, 7));
    given = given.env("VLTAVA_LOG_RETENTION_MS", "2").env("VLTAVA_NODE_ID", "6").env("HOME", "/x");
    assert_eq!((retention(&given), given.read().settings.node_id().0), (2, 6));
    given = given.with(|options| options.node_id = Some(8));
    assert_eq!(given.read().settings.node_id().0, 8);
    given = given.set("log.retention.ms=3").set("node.id=9");
    assert_eq!((retention(&given), given.read().settings.node_id().0), (3, 9));
}

#[test]
fn an_error_names_its_source_and_suggests_a_setting() {
    let given = Given::new()
        .file("wrong", "# of mine\nlog.retention.mss=1\nnum.partitions=many\n")
        .env("VLTAVA_NUM_PARTITION", "1")
        .set("log.segment.byte=1")
        .set("lonely");
    let problems = given.problems();
    for part in [
        "line 2: unknown setting log.retention.mss; did you mean log.retention.ms?",
        "line 3: Invalid value many for configuration num.partitions",
        "variable VLTAVA_NUM_PARTITION: unknown setting num.partition; did you mean num.partitions?",
        "--set log.segment.byte: unknown setting log.segment.byte; did you mean log.segment.bytes?",
        "--set lonely: expected key=value",
    ] {
        assert!(problems.contains(part), "{part}\nis missing in\n{problems}");
    }
}

#[test]
fn a_flush_interval_that_turns_off_the_wait_for_the_disk_produces_a_warning() {
    for (count, warns) in [(10_000, true), (1, false)] {
        let notes = Given::new().file("flush", format!("log.flush.interval.messages={count}\n")).read().notes;
        assert_eq!(notes.concat().contains("turns off the wait for the disk"), warns, "{notes:?}");
    }
}

/// A file that was written for Kafka 3 with an authorizer and a plug-in.
#[test]
fn kafka_only_settings_produce_one_warning() {
    let text = "log.message.format.version=2.8\nsuper.users=User:admin\nranger.plugin.kafka.policy.rest.url=http://x\n";
    let config = Given::new().file("old", text).read();
    assert_eq!(config.notes.len(), 1, "{:?}", config.notes);
    for name in ["log.message.format.version", "super.users", "ranger.plugin.kafka.policy.rest.url"] {
        assert!(config.notes[0].contains(name), "{name} is missing in {}", config.notes[0]);
    }
    let config = Given::new().file("zookeeper", "zookeeper.connect=one:2181/kafka\n").read();
    assert_eq!(config.zookeeper.as_ref().map(ToString::to_string).as_deref(), Some("one:2181/kafka"));
    assert!(Given::new().set("port=9092").problems().contains("unknown setting port"));
}

/// The broker decides when to depose a silent controller without it.
#[test]
fn the_zookeeper_session_timeout_is_only_the_clients() {
    let text = "zookeeper.connect=one:2181\nzookeeper.session.timeout.ms=6000\n";
    let config = Given::new().file("session", text).read();
    assert_eq!(config.zookeeper.as_ref().map(|it| it.session_timeout.as_millis()), Some(6000));
    assert!(!config.settings.is_set("zookeeper.session.timeout.ms"));
}

/// A configured authorizer never results in an unprotected broker.
#[test]
fn an_authorizer_is_the_standard_one_or_none() {
    let standard = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let config = Given::new().set(standard).set("super.users=User:admin;User:CN=a,O=b").read();
    assert_eq!(config.notes, Vec::<String>::new());
    // The class name of Kafka with ZooKeeper.
    let config = Given::new().set("authorizer.class.name=kafka.security.authorizer.AclAuthorizer").read();
    assert_eq!(config.notes, Vec::<String>::new());
    let problems = Given::new().set("authorizer.class.name=com.example.Ranger").problems();
    assert!(problems.contains("com.example.Ranger is not supported"), "{problems}");
    let problems = Given::new().set(standard).set("super.users=admin").problems();
    assert!(problems.contains("such as User:admin"), "{problems}");
}

#[test]
fn a_setting_without_effect_produces_a_warning() {
    let config = Given::new().set("num.io.threads=4").read();
    assert!(config.notes.iter().any(|note| note.contains("num.io.threads")), "{:?}", config.notes);
}

/// Apache Kafka 4.3's `config/server.properties`, with other ports. The node is the only member of its quorum.
#[test]
fn kafkas_default_configuration_starts() {
    let free = || TcpListener::bind("127.0.0.1:0").expect("a free port").local_addr().expect("bound").port();
    let (clients, controllers) = (free(), free());
    let directory = std::env::temp_dir().join(format!("vltava-shipped-{}", std::process::id()));
    let text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers=localhost:{controllers}\n\
         listeners=PLAINTEXT://:{clients},CONTROLLER://:{controllers}\ninter.broker.listener.name=PLAINTEXT\n\
         advertised.listeners=PLAINTEXT://localhost:{clients},CONTROLLER://localhost:{controllers}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,\
         SASL_SSL:SASL_SSL\nnum.network.threads=3\nnum.io.threads=8\nsocket.send.buffer.bytes=102400\n\
         socket.receive.buffer.bytes=102400\nsocket.request.max.bytes=104857600\nlog.dirs={}\nnum.partitions=1\n\
         num.recovery.threads.per.data.dir=2\noffsets.topic.replication.factor=1\n\
         share.coordinator.state.topic.replication.factor=1\nshare.coordinator.state.topic.min.isr=1\n\
         transaction.state.log.replication.factor=1\ntransaction.state.log.min.isr=1\nlog.retention.hours=168\n\
         log.segment.bytes=1073741824\nlog.retention.check.interval.ms=300000\n",
        directory.display()
    );
    let mut given = Given::new().file("shipped", &text);
    given.options.data_dir = None;
    let config = given.read();
    assert_eq!(config.notes.len(), 1, "one warning is enough: {:?}", config.notes);
    for name in ["num.network.threads", "num.io.threads", "num.recovery.threads.per.data.dir"] {
        assert!(config.notes[0].contains(name), "{name} is missing in {}", config.notes[0]);
    }
    let server = Server::start(config, None, || None).expect("it begins a cluster of its own");
    assert!(TcpStream::connect(("localhost", clients)).is_ok());
    server.stop().expect("a clean stop in bounded time");
    std::fs::remove_dir_all(directory).expect("it was made");
}

#[test]
fn unrelated_environment_variables_are_ignored() {
    let given = Given::new().env("VLTAVA_LOG", "debug").env("VLTAVA_SERVICE_HOST", "10.0.0.1");
    given.env("VLTAVA_PORT_9092_TCP_ADDR", "10.0.0.1").env("VLTAVA_LOG_FORMAT", "json").read();
}

#[test]
fn voters_must_be_distinct_and_routable() {
    let voters = |voters: &str| Given::new().with(|options| options.voters = Some(voters.to_owned()));
    let of_three = |voters: &str| {
        Given::new().with(|options| (options.voters, options.node_id) = (Some(voters.to_owned()), Some(2)))
    };
    assert_eq!(voters("1@localhost:9093").read().voters.len(), 1);
    let config = of_three("1@a:1,2@b:2,3@[::1]:3").read();
    let shown: Vec<String> = config.voters.iter().map(|(id, at)| format!("{id} at {at}")).collect();
    assert_eq!(shown, ["1 at a:1", "2 at b:2", "3 at [::1]:3"]);
    assert!(config.notes.iter().any(|note| note.contains("add --peer-listen :2")), "{:?}", config.notes);
    for (given, problem) in [
        (
            voters("2@localhost:9093"),
            "lists only node 2, but this is node 1 (--node-id); to join its cluster, use --join",
        ),
        (voters("1@a:1,2@b:1,3@c:1"), "lists nodes 1, 2, 3: set this node's id with --node-id"),
        (voters("1"), "`1` is not ID@HOST:PORT"),
        (of_three("1@a:1,2@b:1,2@c:1"), "lists node 2 twice"),
        (of_three("1@a:1,2@a:1"), "lists nodes 1 and 2 at the same address, a:1"),
        (of_three("1@a:0,2@b:1"), "`1@a:0` has port 0"),
        (of_three("1@0.0.0.0:1,2@b:1"), "`1@0.0.0.0:1` has no routable host"),
        (of_three("1@:1,2@b:1"), "`1@:1` has no routable host"),
        (voters("1@a:1").set("controller.quorum.bootstrap.servers=a:0"), "`a:0` has port 0"),
    ] {
        let problems = given.problems();
        assert!(problems.contains(problem), "{problem}\nis missing in\n{problems}");
    }
}

#[test]
fn nodes_to_join_are_addresses() {
    let join = |join: &str| Given::new().with(|options| options.join = Some(join.to_owned()));
    let shown: Vec<String> = join("a:1, b:2").read().join.iter().map(ToString::to_string).collect();
    assert_eq!(shown, ["a:1", "b:2"]);
    assert!(join("a").problems().contains("--join (controller.quorum.bootstrap.servers): `a` is not HOST:PORT"));
    assert!(join(":9092").problems().contains("has no routable host"));
}

#[test]
fn peer_listen_adds_a_listener_for_other_nodes() {
    let peer = |peer: &str| Given::new().with(|options| options.peer_listen = Some(peer.to_owned()));
    assert!(Given::new().read().peer.is_none());
    assert_eq!(peer("h:1").read().peer.map(|peer| peer.address.to_string()), Some("h:1".into()));
    assert!(peer("9093").problems().contains("--peer-listen: `9093` is not HOST:PORT"));
}

#[test]
fn a_dedicated_controller_has_no_client_listener() {
    let controller = || Given::new().set("process.roles=controller");
    let alone = controller().with(|options| options.peer_listen = Some(":9093".to_owned())).read();
    assert!(alone.is_controller_alone && alone.peer.is_none(), "{alone:?}");
    let ports: Vec<u16> = alone.listeners.iter().map(|listener| listener.address.port).collect();
    assert_eq!(ports, [9093]);
    assert!(!alone.notes.iter().any(|note| note.contains("process.roles")), "{:?}", alone.notes);
    let named = controller().set("listeners=CONTROLLER://:9093").read();
    assert!(named.is_controller_alone);
    let renamed = controller().set("controller.listener.names=VOTERS");
    assert!(renamed.with(|options| options.peer_listen = Some(":9093".to_owned())).read().is_controller_alone);
    for both in [controller(), controller().set("listeners=PLAINTEXT://:9092,CONTROLLER://:9093")] {
        let both = both.read();
        assert!(!both.is_controller_alone);
        assert!(both.notes.iter().any(|note| note.contains("PLAINTEXT is a broker listener")), "{:?}", both.notes);
    }
}

#[test]
fn a_wildcard_listener_advertises_a_concrete_address() {
    for every in [":7", "0.0.0.0:7", "[::]:7"] {
        let config = Given::new().with(|options| options.listen = Some(every.to_owned())).read();
        let bound = config.bound(&["0.0.0.0:7".parse().expect("an address")]);
        let ip: std::net::IpAddr = bound[0].host.parse().expect("an address");
        assert!(!ip.is_unspecified() && bound[0].port == 7, "{bound:?}");
    }
    let config = Given::new().with(|options| options.listen = Some("here:0".to_owned())).read();
    let bound = config.bound(&["10.0.0.1:8".parse().expect("an address")]);
    assert_eq!((&*bound[0].host, bound[0].port), ("here", 8));
}

#[test]
fn listeners_of_a_stock_configuration_are_understood() {
    let text = "listeners=PLAINTEXT://:9092,CONTROLLER://:9093\ncontroller.listener.names=CONTROLLER\n";
    let config = Given::new().file("stock", text).read();
    assert_eq!(config.listeners.len(), 1);
    assert_eq!(config.peer.map(|peer| peer.address.to_string()), Some(":9093".into()));
    assert!(Given::new().set("listeners=SSL://:9092").problems().contains("ssl.keystore.location"));
    assert!(Given::new().set("listeners=9092").problems().contains("is not NAME://HOST:PORT"));
}

#[test]
fn the_default_data_directory_is_not_under_tmp() {
    let given = Given::new().env("HOME", "/home/somebody").with(|options| options.data_dir = None);
    assert!(!given.read().data_dirs[0].starts_with("/tmp"));
    assert_eq!(Given::new().read().data_dirs, [PathBuf::from("data")]);
    let several = Given::new().with(|options| options.data_dir = Some("/disk1,/disk2".into()));
    assert_eq!(several.read().data_dirs, [PathBuf::from("/disk1"), PathBuf::from("/disk2")]);
}

/// The source files that may use a setting, without tests, comments, and the code that only defines or validates
/// settings.
fn sources() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let crates = ["types", "log", "metadata", "coordinator", "replica", "quorum", "broker"]
        .map(|name| format!("pure/{name}/src"));
    let mut directories: Vec<PathBuf> = crates.iter().map(|name| root.join(name)).collect();
    directories.push(root.join("shell/server/src"));
    let mut sources = Vec::new();
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(&directory).expect("the rooms are there") {
            let path = entry.expect("readable").path();
            let shown = path.strip_prefix(&root).expect("below").display().to_string();
            let checks =
                ["config/table", "config/consistency.rs", "config/validate.rs", "config/listeners.rs", "tests"];
            if checks.iter().any(|part| shown.contains(part)) {
                continue;
            }
            if path.is_dir() {
                directories.push(path);
                continue;
            }
            if path.extension().is_none_or(|extension| extension != "rs") {
                continue;
            }
            let text = std::fs::read_to_string(&path).expect("text");
            let code = text.split("#[cfg(test)]").next().unwrap_or_default();
            let lines = code.lines().filter(|line| !line.trim_start().starts_with("//") && !line.contains(" ours("));
            sources.push((shown, lines.collect::<Vec<_>>().join("\n")));
        }
    }
    sources
}

/// Whether a text contains a setting's name, literally or composed as `"{prefix}.rate"`.
fn names(text: &str, setting: &str) -> bool {
    let dots = setting.match_indices('.').map(|(at, _)| setting.split_at(at));
    text.contains(&format!("\"{setting}\""))
        || dots
            .into_iter()
            .any(|(start, end)| text.contains(&format!("\"{start}\"")) && text.contains(&format!("{{prefix}}{end}\"")))
}

/// Whether a text composes the name of a group protocol's setting, or of the bound of a group config.
fn names_for_groups(text: &str, setting: &str) -> bool {
    let Some((protocol, rest)) = setting.strip_prefix("group.").and_then(|name| name.split_once('.')) else {
        return false;
    };
    match rest.strip_prefix("min.").or(rest.strip_prefix("max.")) {
        Some(bounded) => {
            let configs = [format!("{protocol}.{bounded}"), format!("{protocol}.num.{bounded}")];
            text.contains("\"group.{protocol}.{which}.{}\"")
                && definitions(ResourceKind::Group).any(|config| configs.iter().any(|name| name == config.name))
        }
        None => text.contains(&format!("membership!(\"{protocol}\")")) && text.contains(&format!("\".{rest}\"")),
    }
}

#[test]
fn every_setting_is_used_or_marked_inactive() {
    let sources = sources();
    // A broker setting that is a synonym of a topic config takes effect through that config.
    let topic = include_str!("../../../../pure/metadata/src/config/table/topic.rs");
    let (_, rest) = topic.split_once("const SYNONYMS").expect("the table");
    let (table, _) = rest.split_once("\n];").expect("its end");
    let derived = definitions(ResourceKind::Topic).filter_map(|topic| Some([topic.name, topic.broker_default?]));
    let synonyms: Vec<Vec<String>> = table
        .split("]),")
        .map(|entry| entry.split('"').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>())
        .filter(|entry| !entry.is_empty())
        .chain(derived.map(|names| names.map(str::to_owned).to_vec()))
        .collect();
    let mut idle = Vec::new();
    for kind in [ResourceKind::Broker, ResourceKind::Topic] {
        for definition in definitions(kind).filter(|definition| definition.status == Status::Active) {
            let through = synonyms.iter().find(|entry| entry[1..].iter().any(|name| name == definition.name));
            let name = through.filter(|_| kind == ResourceKind::Broker).map_or(definition.name, |entry| &entry[0]);
            let changes = kind == ResourceKind::Broker && definition.mode != UpdateMode::ReadOnly;
            // A value that the server reads only at startup would miss dynamic changes. `DynamicSecurity` rereads all
            // security settings.
            let again = ["src/config/dynamic.rs", "src/config/security/", "src/security/tls/", "src/security/oauth/"];
            let acts =
                |path: &str| !changes || path.starts_with("pure/") || again.iter().any(|again| path.contains(again));
            let acts =
                sources.iter().any(|(path, text)| acts(path) && (names(text, name) || names_for_groups(text, name)));
            if !acts {
                idle.push(definition.name);
            }
        }
    }
    assert!(idle.is_empty(), "nothing acts on these, or not on their changes; say so with `inactive`: {idle:?}");
}

#[test]
fn the_encryption_of_a_tiered_storage_plugin_is_not_dropped_silently() {
    let plugin = || Given::new().file("aiven", "rsm.config.encryption.enabled=true\nrsm.config.chunk.size=4194304\n");
    assert!(plugin().read().notes.concat().contains("rsm.config.chunk.size (for Kafka's tiered storage plugins"));
    let problems = plugin().set("vltava.remote.storage.url=file://bucket").problems();
    assert!(problems.contains("Vltava does not encrypt objects"), "{problems}");
}
