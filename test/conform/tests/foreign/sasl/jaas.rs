//! JAAS files in the broker and the tools, and the delay after a failed authentication.

use super::site::{Site, assert_fails, example};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
const CLIENT: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n";

pub const NODE: &str = r#"
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@localhost:9093
controller.listener.names=CONTROLLER
listeners=EXTERNAL://localhost:9092,CONTROLLER://localhost:9093,INTERNAL://localhost:9094,INLINE://localhost:9095,ODD://localhost:9096
listener.security.protocol.map=EXTERNAL:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,INLINE:SASL_PLAINTEXT,ODD:SASL_PLAINTEXT
inter.broker.listener.name=INTERNAL
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_unprefixed="u";
listener.name.inline.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required /* c */ user_inline=";";
"#;

const MORE_SECTIONS: &str = r#"
internal.KafkaServer { };
INTERNAL.KafkaServer { org.apache.kafka.common.security.plain.PlainLoginModule required user_upper="u"; };
Unused { com.example.Custom required; };
odd.KafkaServer {
    org.apache.kafka.common.security.plain.PlainLoginModule SUFFICIENT
        user_twice="first" user_escaped="a\"b\\c\101\q\477" user_signs="//;/*}" user_bare=a-b.c// comment
        // user_removed="r"
        user_property="a${secret}${/}${{b}}${";
    org.apache.kafka.common.security.plain.PlainLoginModule optional user_twice="second" user_later="l";
    org.apache.kafka.common.security.scram.ScramLoginModule required user_scram="s";
};
// The node reaches its controller only if PLAIN may use the credentials of another module.
controller.KafkaServer {
    org.apache.kafka.common.security.scram.ScramLoginModule required username="first" password="f";
    org.apache.kafka.common.security.plain.PlainLoginModule required user_first="f";
};
"#;

pub fn site(name: &str) -> Site {
    let mut site = Site::new(name);
    site.kafka_opts += " -Dsecret=X";
    site.write("jaas.conf", &(example("authentication.md", "external.KafkaServer") + MORE_SECTIONS));
    site
}

/// `oracle` checks the same table against Kafka.
pub fn check_who_connects(site: &Site) {
    for (port, user, password, is_accepted) in [
        (9092, "alice", "alice-secret", true),
        (9092, "node", "node-secret", false),
        (9094, "node", "node-secret", true),
        (9094, "alice", "alice-secret", false),
        (9094, "upper", "u", false),
        (9094, "unprefixed", "u", false),
        (9095, "inline", ";", true),
        (9095, "node", "node-secret", false),
        (9096, "twice", "first", true),
        (9096, "twice", "second", false),
        (9096, "later", "l", true),
        (9096, "scram", "s", false),
        (9096, "removed", "r", false),
        (9096, "escaped", "a\"b\\cAq'7", true),
        (9096, "signs", "//;/*}", true),
        (9096, "bare", "a-b.c", true),
        (9096, "property", "aX/${{b}}${", true),
    ] {
        let command =
            format!("topic list --timeout 60 -b localhost:{port} -X sasl.username={user} -X sasl.password={password}");
        match site.run(CLIENT, &command) {
            result if is_accepted => drop(result.expect(&command)),
            result => assert_fails(result, "Invalid username or password"),
        }
    }
    site.run(CLIENT, "kafka-topics --list --bootstrap-server localhost:9092").expect("KafkaClient is used");
    let inline = format!("{CLIENT}sasl.jaas.config={PLAIN} required username=alice password=wrong;");
    assert_fails(site.run(&inline, "topic list"), "Invalid username or password");
}

#[test]
fn sections_are_chosen_as_in_kafka() {
    let site = site("sections");
    let _node = site.start("node", NODE);
    check_who_connects(&site);
}

#[test]
fn a_setting_overrides_kafka_opts() {
    let site = Site::new("setting");
    drop(site.start("plaintext", "listeners=PLAINTEXT://localhost:9097"));
    assert!(site.refusal("node", NODE).contains("cannot read JAAS file"));
    site.write("named.conf", &example("authentication.md", "external.KafkaServer"));
    let _node = site.start("node", &format!("{NODE}vltava.sasl.jaas.file=/etc/kafka/named.conf"));
    assert_fails(site.run(CLIENT, "topic list"), "cannot read JAAS file");
    site.run(CLIENT, "topic list -X sasl.jaas.file=named.conf").expect("the named file is used");
}

#[test]
fn errors_name_the_line_and_no_part_of_a_password() {
    let site = Site::new("errors");
    let module = format!("{PLAIN} required username=a password=my hunter2;");
    site.write("jaas.conf", &format!("KafkaServer {{\n\n{module}\n}};"));
    let client = |module: &str| {
        site.run(&format!("{CLIENT}sasl.jaas.config={module}"), "topic list").expect_err("it is invalid")
    };
    for (error, expected) in [
        (client(&module), "line 1"),
        (client(&module.replace(';', "=x;")), "unknown option"),
        (client(""), "jaas.conf, line 3"),
        (site.refusal("node", NODE), "jaas.conf, line 3"),
        (site.refusal("node", &format!("{NODE}listener.name.odd.plain.sasl.jaas.config={module}")), "config: line 1"),
    ] {
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}

/// Sends a frame and reads the response; none if the broker closes the connection.
pub fn exchange(stream: &mut TcpStream, frame: &[u8]) -> Option<Vec<u8>> {
    let length = u32::try_from(frame.len()).expect("it is short").to_be_bytes();
    stream.write_all(&[&length, frame].concat()).ok()?;
    read_frame(stream)
}

pub fn read_frame(stream: &mut TcpStream) -> Option<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).ok().map(|()| response)
}

pub fn handshake_v0(site: &Site, mechanism: &str) -> TcpStream {
    let mut stream = TcpStream::connect(site.local("localhost:9092")).expect("the broker listens");
    let header = [0, 17, 0, 0, 0, 0, 0, 1, 0, 0, 0, u8::try_from(mechanism.len()).expect("it is short")];
    let response = exchange(&mut stream, &[&header, mechanism.as_bytes()].concat()).expect("a response");
    assert_eq!(response[4..6], [0, 0]);
    stream
}

#[test]
fn a_failure_after_handshake_v0_is_delayed() {
    let mut site = Site::new("delay");
    site.kafka_opts.clear();
    let module = format!("sasl.jaas.config={PLAIN} required username=a password=b user_a=b;");
    let _node = site.start(
        "node",
        &format!("{NODE}{module}\nlistener.name.inline.plain.{module}\nconnection.failed.authentication.delay.ms=1000"),
    );
    assert_eq!(exchange(&mut handshake_v0(&site, "PLAIN"), b"\0a\0b"), Some(Vec::new()));
    let start = Instant::now();
    assert_eq!(exchange(&mut handshake_v0(&site, "PLAIN"), b"\0a\0wrong"), None);
    assert!(start.elapsed() >= Duration::from_secs(1), "closed after {:?}", start.elapsed());
}

#[test]
fn a_dedicated_controller_needs_no_inter_broker_mechanism() {
    let site = site("controller");
    let shared = NODE.lines().filter(|line| !line.contains("inter.broker")).collect::<Vec<_>>().join("\n");
    let _controller =
        site.start("controller", &format!("{shared}\nprocess.roles=controller\nlisteners=CONTROLLER://localhost:9093"));
    let _broker =
        site.start("broker", &(NODE.replace("CONTROLLER://localhost:9093,", "") + "process.roles=broker\nnode.id=2"));
    site.run(CLIENT, "topic create rivers").expect("the broker reaches the controller");
}
