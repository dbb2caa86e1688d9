//! Runs each third-party client's cases against a new broker.

use conform_suite::broker::Broker;
use conform_suite::case::{check, check_on, check_program, java};
use conform_suite::foreign;
use std::process::Command;
use vltava_process::free_address;

macro_rules! cases {
    ($($name:ident: $case:literal $($argument:literal)*;)*) => {
        $(
            #[test]
            #[ignore = "needs third-party clients"]
            fn $name() {
                check($case, &[$($argument),*]);
            }
        )*
    };
}

cases! {
    kcat_codecs: "kcat/codecs.sh";
    kcat_records: "kcat/records.sh";
    kcat_group: "kcat/group.sh";
    librdkafka_codecs: "librdkafka/codecs.py";
    librdkafka_eager_group: "librdkafka/group.py" "range";
    librdkafka_cooperative_group: "librdkafka/group.py" "cooperative-sticky";
    librdkafka_consumer_protocol: "librdkafka/group.py" "consumer";
    librdkafka_share_group: "librdkafka/share_group.py";
    librdkafka_admin: "librdkafka/admin.py";
    librdkafka_offsets: "librdkafka/offsets.py";
    kafka_python_codecs: "kafka_python/codecs.py";
    kafka_python_group: "kafka_python/group.py";
    kafka_python_in_turn: "kafka_python/in_turn.py";
    kafka_python_admin: "kafka_python/admin.py";
    java_codecs: "java/Codecs.java";
    java_eager_group: "java/Group.java" "RangeAssignor";
    java_cooperative_group: "java/Group.java" "CooperativeStickyAssignor";
    java_consumer_protocol: "java/ConsumerProtocol.java";
    java_share_group: "java/ShareGroup.java";
    java_admin: "java/Administration.java";
    java_streams: "java/Streams.java" "at_least_once";
    java_streams_exactly_once: "java/Streams.java" "exactly_once_v2";
    java_abort_after_a_timeout: "java/TimedOut.java";
    java_tools: "java/tools.sh";
}

/// Runs Java cases with Kafka 4.4's clients, which must negotiate older versions of several APIs.
macro_rules! kafka44_cases {
    ($($name:ident: $class:literal;)*) => {
        $(
            #[test]
            #[ignore = "needs third-party clients"]
            fn $name() {
                let jars = foreign::install_kafka44().expect("Kafka 4.4 can be installed");
                check_program(concat!($class, "-44"), java(&foreign::classpath_with(&jars), $class), &[]);
            }
        )*
    };
}

kafka44_cases! {
    java44_admin: "Administration";
    java44_consumer_protocol: "ConsumerProtocol";
    java44_share_group: "ShareGroup";
    java44_dead_letters: "DeadLetters";
}

fn check_franz(protocol: &str) {
    match foreign::install_franz_groups().expect("franz-go can be installed") {
        Some(program) => check_program(&format!("franz-{protocol}"), Command::new(program), &[protocol]),
        None => vltava_process::skip("Go is not installed"),
    }
}

#[test]
#[ignore = "needs third-party clients"]
fn franz_consumer_protocol() {
    check_franz("consumer");
}

#[test]
#[ignore = "needs third-party clients"]
fn franz_share_group() {
    check_franz("share");
}

/// Clients ask the controller for changes, and here it is a node that they cannot reach.
#[test]
#[ignore = "needs third-party clients"]
fn a_broker_forwards_to_a_dedicated_controller() {
    let apart = Broker::start(&["process.roles=controller", "node.id=100", "controller.listener.names=PLAINTEXT"]);
    let voters = format!("controller.quorum.voters=100@{}", apart.bootstrap());
    let broker = Broker::start(&["process.roles=broker", "node.id=1", &voters]);
    for case in ["librdkafka/admin.py", "kafka_python/admin.py", "java/Administration.java"] {
        check_on(&broker, case, &[]);
    }
}

#[test]
#[ignore = "needs third-party clients"]
fn a_prometheus_reads_the_metrics() {
    let free = free_address();
    let broker = Broker::start(&[&format!("vltava.http.listen={free}")]);
    check_on(&broker, "monitoring/metrics.py", &[&free]);
}
