//! Runs the Rust client's security tests against Vltava, and third-party clients over SASL_SSL and mTLS.

use crate::security_setup::{Ports, certificates, clients, free, settings, suite, write};
use conform_suite::{case, foreign};
use std::process::{Command, Stdio};
use std::time::Duration;
use vltava_process::{Process, Scratch, Serve, vltava};

const START_MAX: Duration = Duration::from_secs(20);

struct Broker {
    process: Process,
    directory: Scratch,
    ports: Ports,
}

/// Uses Kafka's configuration file, with alice as a user.
fn start(name: &str) -> Broker {
    foreign::install().expect("the clients can be installed");
    let directory = Scratch::new(std::env::temp_dir(), &format!("vltava-secured-{name}"));
    let (plain, ports) = free();
    certificates(&directory);
    // Kafka would accept an unsigned token.
    let text = settings(&directory, plain, &ports).replace(",OAUTHBEARER", "");
    let text: Vec<&str> = text.lines().filter(|line| !line.contains("oauthbearer")).collect();
    write(&directory, "server.settings", &text.join("\n"));
    clients(&directory, &ports);
    for way in ["good-OAUTHBEARER", "good-OAUTHBEARER-ssl", "bad-token"] {
        std::fs::remove_file(directory.join(format!("{way}.properties"))).expect("it was just written");
    }
    let process = Serve::new().config(directory.join("server.settings")).spawn(directory.join("log"));
    let mut broker = Broker { process: process.expect("the binary starts"), directory, ports };
    broker
        .process
        .wait_listening(&format!("127.0.0.1:{}", broker.ports.sasl_ssl), START_MAX)
        .expect("the broker starts");
    write(&broker.directory, "password", "alice-secret");
    let mut user = vltava();
    user.args(["user", "add", "alice", "--bootstrap", &format!("127.0.0.1:{}", plain[0]), "--password-file"]);
    let added = user.arg(broker.directory.join("password")).output().expect("it starts");
    assert!(added.status.success(), "{}", String::from_utf8_lossy(&added.stderr));
    broker
}

#[test]
#[ignore = "needs third-party clients"]
fn the_clients_security_tests_pass() {
    suite(&start("own").directory);
}

/// Runs a client with a password or a client certificate.
fn authenticate(broker: &Broker, mut client: Command, name: &str, is_by_certificate: bool) -> Result<(), String> {
    let at = |name: &str| broker.directory.join(name).display().to_string();
    let Ports { ssl, sasl_ssl, .. } = broker.ports;
    let (port, protocol) = if is_by_certificate { (ssl, "SSL") } else { (sasl_ssl, "SASL_SSL") };
    // sarama has no built-in SCRAM implementation.
    let mechanism = if name == "sarama" { "PLAIN" } else { "SCRAM-SHA-512" };
    let way = if is_by_certificate { "good-ssl" } else { "good-SCRAM-SHA-512-ssl" };
    let options = std::fs::read_to_string(broker.directory.join(format!("{way}.properties"))).expect("it was written");
    client.env("BOOTSTRAP", format!("127.0.0.1:{port}")).env("PREFIX", format!("{name}-{protocol}-"));
    client.env("PROTOCOL", protocol).env("MECHANISM", mechanism).env("OPTIONS", options);
    client.env("USERNAME", "alice").env("PASSWORD", "alice-secret").env("CA", at("ca.pem"));
    client.env("CERTIFICATE", at("client.pem")).env("KEY", at("client.pem")).stdin(Stdio::null());
    let output = client.output().map_err(|error| format!("{name}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Err(format!("{name} over {protocol}: {}\n{printed}", output.status))
}

#[test]
#[ignore = "needs third-party clients"]
fn every_client_authenticates_by_password_and_by_certificate() {
    let broker = start("clients");
    let mut problems = Vec::new();
    for is_by_certificate in [false, true] {
        for (name, command) in foreign::secured().expect("the clients can be installed") {
            problems.extend(authenticate(&broker, command, name, is_by_certificate).err());
        }
        for (name, case) in [
            ("java", "java/Secured.java"),
            ("librdkafka", "secured/librdkafka.py"),
            ("kafka-python", "secured/kafka_python.py"),
        ] {
            problems.extend(authenticate(&broker, case::command(case), name, is_by_certificate).err());
        }
    }
    assert!(problems.is_empty(), "{}\n-- the broker's log\n{}", problems.join("\n"), broker.process.output());
}

#[test]
#[ignore = "needs Java and kcat"]
fn java_and_kcat_connect_with_the_settings_of_the_guide() {
    let broker = start("guide");
    let page = include_str!("../../../../docs/clients.md");
    let page = page.replace("/etc/kafka", &broker.directory.to_string_lossy());
    let blocks: Vec<&str> = page.split("```").filter_map(|block| block.strip_prefix("properties")).collect();
    let [tls, mtls, sasl, kcat_tls, kcat_mtls, kcat_sasl] = blocks[..] else { panic!("the guide has other examples") };
    let Ports { ssl, sasl_ssl, .. } = broker.ports;
    for (port, for_java, for_kcat) in [(ssl, mtls, kcat_mtls), (sasl_ssl, sasl, kcat_sasl)] {
        let address = format!("127.0.0.1:{port}");
        let localize = |parts: [&str; 2]| {
            let text = parts.concat().replace("kafka.example.com:9093", &address);
            assert!(text.contains(&address), "the guide names another host");
            text
        };
        let mut java = case::command("java/Secured.java");
        java.env("BOOTSTRAP", &address).env("PREFIX", format!("guide-{port}-"));
        java.env("OPTIONS", localize([tls, for_java]));
        write(&broker.directory, "kcat.conf", &localize([kcat_tls, for_kcat]));
        let mut kcat = Command::new("kcat");
        kcat.arg("-F").arg(broker.directory.join("kcat.conf")).arg("-L");
        for mut client in [java, kcat] {
            let output = client.stdin(Stdio::null()).output().expect("the client is installed");
            assert!(output.status.success(), "{client:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
    }
}
