//! The same configurations on Apache Kafka, the Java client against both brokers, and a real ZooKeeper.

use super::kerberos::{self, client, client_with};
use super::site::{Site, output};
use super::{jaas, kdc};
use conform_suite::{foreign, home};
use std::process::Command;
use vltava_process::{DEADLINE, Process};

fn java(site: &Site) -> Command {
    foreign::install_kafka().expect("Kafka can be installed");
    let mut java = site.isolate(Command::new("java"));
    java.args(["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &foreign::classpath()]);
    java.args(site.local(&site.kafka_opts).split(' '));
    java
}

fn probe(site: &Site) -> Command {
    let mut java = java(site);
    java.arg(home().join("tests/foreign/sasl/SaslProbe.java"));
    java
}

fn kafka(site: &Site, settings: &str) -> Process {
    let file = site.node_file("kafka", settings);
    let format = ["kafka.tools.StorageTool", "format", "--cluster-id", "4L6g3nShT-eMCtK--X86sw", "--config", &file];
    output(java(site).args(format)).expect("the directory is formatted");
    let mut kafka = site.spawn("kafka", java(site).args(["kafka.Kafka", &file]));
    kafka.wait_listening(&site.local("localhost:9092"), DEADLINE).expect("Kafka starts");
    kafka
}

fn check_java_client(site: &Site) {
    let clients = [
        ("keytab", client("alice")),
        ("cache", client_with("useTicketCache=true")),
        ("unauthorized", client("bob")),
        ("wrong-service", client("alice") + "sasl.kerberos.service.name=other"),
    ];
    let files = clients
        .map(|(name, text)| site.write(&format!("java-{name}"), &format!("bootstrap.servers=localhost:9092\n{text}")));
    let outcomes = output(probe(site).arg("clients").args(files)).expect("the probe runs");
    let outcomes: Vec<&str> = outcomes.lines().filter_map(|line| line.strip_prefix("outcome: ")).collect();
    let denied = "SaslAuthenticationException: Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI";
    assert_eq!(outcomes, ["reauthenticated", "reauthenticated", "TopicAuthorizationException", denied]);
}

const SHORT_SESSIONS: &str = "listener.name.sasl_plaintext.gssapi.connections.max.reauth.ms=3000";

#[test]
#[ignore = "needs Java and an MIT KDC"]
fn the_java_client_authenticates_to_vltava() {
    let (site, _kdc) = kerberos::realm("java");
    let _node = site.start("node", &(kerberos::node() + SHORT_SESSIONS));
    kdc::run(&site, "kinit -k -t alice.keytab alice");
    check_java_client(&site);
}

#[test]
#[ignore = "needs Java and an MIT KDC"]
fn both_clients_authenticate_to_kafka() {
    let (site, _kdc) = kerberos::realm("kafka-kerberos");
    let _kafka = kafka(&site, &(kerberos::node() + SHORT_SESSIONS));
    kerberos::check_rust_client(&site);
    check_java_client(&site);
}

#[test]
#[ignore = "needs Java"]
fn kafka_chooses_the_same_sections() {
    let site = jaas::site("kafka-jaas");
    let _kafka = kafka(&site, jaas::NODE);
    jaas::check_who_connects(&site);
}

#[test]
#[ignore = "needs Java"]
fn the_recorded_principal_mappings_are_kafkas() {
    let (site, table) =
        (Site::new("mappings"), home().join("../../pure/broker/tests/suite/authentication/kerberos_rules.tsv"));
    assert_eq!(output(probe(&site).arg("rules").arg(&table)), Ok(std::fs::read_to_string(table).expect("it exists")));
}

#[test]
#[ignore = "needs Java"]
fn the_client_section_authenticates_to_zookeeper() {
    let mut site = Site::new("zookeeper");
    let (digest, plain) = (
        "org.apache.zookeeper.server.auth.DigestLoginModule",
        "org.apache.kafka.common.security.plain.PlainLoginModule",
    );
    let sections = format!(
        "Server {{ {digest} required user_vltava=river; }};\nClient {{ {plain} required username=vltava password=river; }};\n\
         Wrong {{ {digest} required username=vltava password=lake; }};"
    );
    site.write("jaas.conf", &sections);
    let settings = "admin.enableServer=false\ndataDir=/etc/kafka/zookeeper\nclientPortAddress=127.0.0.1\nclientPort:9091\n\
                    fips-mode=false\n\
                    sessionRequireClientSASLAuth=true\nauthProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let arguments = ["org.apache.zookeeper.server.ZooKeeperServerMain", &site.write("zoo.cfg", settings)];
    let mut zookeeper = site.spawn("zookeeper", java(&site).args(arguments));
    zookeeper.wait_listening(&site.local("127.0.0.1:9091"), DEADLINE).expect("ZooKeeper starts");
    let node = "listeners=PLAINTEXT://127.0.0.1:9092\nzookeeper.connect=127.0.0.1:9091/rivers\nzookeeper.set.acl=true";
    drop(site.start("node", node));
    for (option, expected) in [
        ("clientconfig=Wrong", "authentication failed for user vltava"),
        ("client=false", "requires authentication to ZooKeeper"),
    ] {
        site.kafka_opts += &format!(" -Dzookeeper.sasl.{option}");
        let error = site.refusal("refused", node);
        assert!(error.contains(expected), "{error}");
    }
}
