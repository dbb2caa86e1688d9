//! Security that a Kafka deployment configures in the JVM.

use super::connection::Connection;
use super::node::{BASE, MTLS, Node, PLAIN, STORES};

const SERVE: &str = "vltava serve --config server.properties";
const JAAS: &str = "-Djava.security.auth.login.config";
const SECTION: &str = "KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required \
                       username=old password=old user_old=old; };";

#[test]
fn certificate_checks_that_cannot_be_enforced_stop_the_start() {
    let node = Node::new();
    node.certificates("first");
    node.write("server.properties", &[BASE, MTLS, STORES].concat());
    node.refuse(&format!("KAFKA_OPTS=-Dcom.sun.net.ssl.checkRevocation=true timeout 20 {SERVE}"), "cannot be enforced");
    node.refuse(&format!("timeout 20 {SERVE} --set ssl.trustmanager.algorithm=Spiffe"), "cannot be enforced");
}

#[test]
fn the_trust_store_of_the_jvm_replaces_that_of_the_system() {
    let mut node = Node::new();
    node.certificates("first");
    node.certificates("second");
    node.start(&[MTLS, STORES, "ssl.client.auth=none\nssl.trustmanager.algorithm=SunX509\n"]);
    let list = |system: &str, jvm: &str| {
        format!(
            "SSL_CERT_FILE={system}/authority.pem KAFKA_OPTS=-Djavax.net.ssl.trustStore={jvm}/authority.pem \
             vltava topic list -X security.protocol=SSL"
        )
    };
    node.run(&list("second", "first"));
    node.refuse(&list("first", "second"), "not signed by a trusted CA");
    node.refuse(&list("first", "missing"), "javax.net.ssl.trustStore");
    node.run(&(list("second", "second") + " -X ssl.truststore.location=first/authority.pem"));
}

#[test]
fn other_variables_of_the_jvm_name_the_jaas_file() {
    let mut node = Node::new();
    node.write("server.properties", &[BASE, PLAIN].concat());
    node.write("jaas", SECTION);
    node.write("the jaas", SECTION);
    for variables in [
        format!("KAFKA_OPTS={JAAS}=missing EXTRA_ARGS={JAAS}=jaas"),
        format!("KAFKA_HEAP_OPTS='-Xmx1G {JAAS}=jaas'"),
        format!("JAVA_TOOL_OPTIONS='{JAAS}=\"the jaas\"'"),
    ] {
        node.serve(&format!("env {variables} {SERVE}"));
        Connection::authenticated(&node, "old");
    }
    node.serve(&format!("env KAFKA_OPTS={JAAS}=missing {SERVE} --set vltava.sasl.jaas.file="));
}

#[test]
fn a_leftover_plain_module_does_not_replace_the_generated_credential() {
    let mut node = Node::new();
    node.write("server.properties", &format!("{BASE}listeners=PLAINTEXT://ADDRESS\n"));
    node.write("jaas", SECTION);
    node.run("vltava secure --config server.properties");
    node.serve(&format!("env KAFKA_OPTS={JAAS}=jaas vltava serve --config secure/server.properties"));
    node.run("grep ^sasl.jaas.config= secure/server.properties | cat secure/client.properties - > node.properties");
    node.run("vltava user list --command-config node.properties");
}
