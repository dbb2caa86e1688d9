//! Drills for taking over a Kafka cluster in ZooKeeper mode.

use super::{JAVA, SESSION_TIMEOUT, create_topic, start_zookeeper};
use crate::drills::Outcome;
use crate::drills::cluster::{Deployment, SETTINGS};
use crate::drills::manual::port;
use crate::foreign;

const KAFKA: &str = "bin/kafka-server-start.sh config/server.properties";
const LOG_ERRORS: &str = "log4j.rootLogger=ERROR,out\nlog4j.appender.out=org.apache.log4j.ConsoleAppender\n\
                          log4j.appender.out.layout=org.apache.log4j.SimpleLayout\n";

pub fn import(cluster: &mut Deployment) -> Outcome {
    let (apply, serve) = (cluster.documented("--apply")?, cluster.documented("vltava serve")?);
    start_kafka(cluster)?;
    // Mistake: Kafka is still running on the other nodes.
    cluster.stop(&[1])?;
    cluster.refuse(&on(1, &apply), "still run")?;
    cluster.stop_all()?;
    run_on_all(cluster, &cluster.documented("takeover config")?)?;
    // Interruption: the operator gives up after one node, and starts over.
    cluster.run(&on(1, &apply))?;
    run_on_all(cluster, &apply)?;

    // Mistakes: Kafka runs on ZooKeeper again, and then the import is not repeated.
    start(cluster, KAFKA)?;
    create_topic(cluster, "springs", "1:2:3")?;
    cluster.change_metadata()?;
    cluster.stop_all()?;
    cluster.refuse(&on(1, &serve), "out of date")?;
    run_on_all(cluster, &apply)?;
    start(cluster, &serve)?;
    cluster.verify()?;
    create_topic(cluster, "wells", "2:3:1")?;

    // Mistakes: after Vltava has served, Kafka is started on the outdated ZooKeeper, and the import is repeated.
    cluster.stop_all()?;
    cluster.site.write("log4j.properties", LOG_ERRORS)?;
    for id in 1..=3 {
        let kafka = format!("JAVA_TOOL_OPTIONS=-Dlog4j.configuration=file:log4j.properties {}", on(id, KAFKA));
        cluster.refuse(&kafka, "only support version 0")?;
        cluster.wait_output(&on(id, &apply), "nothing was imported")?;
    }
    start(cluster, &serve)
}

pub fn keep(cluster: &mut Deployment) -> Outcome {
    let (apply, serve) = (cluster.documented("--in-zookeeper")?, cluster.documented("vltava serve")?);
    let back = cluster.documented("--back --apply")?;
    start_kafka(cluster)?;
    cluster.stop_all()?;
    // Mistakes: the takeover is skipped, or lacks its flag on one node.
    cluster.refuse(&on(1, &serve), "vltava takeover")?;
    cluster.run(&on(2, &apply.replace(" --in-zookeeper", "")))?;
    run_on_all(cluster, &apply)?;
    start(cluster, &serve)?;
    cluster.verify()?;
    create_topic(cluster, "springs", "1:2:3")?;
    cluster.change_metadata()?;

    // Interruption: the brokers crash instead of stopping.
    (1..=3).try_for_each(|id| cluster.kill(id))?;
    run_on_all(cluster, &back)?;
    run_on_all(cluster, &back)?;
    start(cluster, &cluster.documented("kafka-server-start")?)?;
    cluster.verify()?;
    cluster.change_metadata()?;

    cluster.stop_all()?;
    cluster.refuse(&on(1, &serve), "vltava takeover")?;
    run_on_all(cluster, &apply)?;
    start(cluster, &serve)
}

fn on(id: u16, command: &str) -> String {
    command.replace("config/", &format!("config/{id}/"))
}

/// Retries while the sessions of killed brokers expire.
fn run_on_all(cluster: &mut Deployment, command: &str) -> Outcome {
    (1..=3).try_for_each(|id| cluster.wait_output(&on(id, command), ""))
}

fn start(cluster: &mut Deployment, command: &str) -> Outcome {
    (1..=3).for_each(|id| cluster.define(id, &on(id, command)));
    cluster.start_all()
}

fn start_kafka(cluster: &mut Deployment) -> Outcome {
    let classpath = cluster.site.options.kafka3.clone().map_or_else(foreign::install_kafka3, Ok)?;
    cluster.site.write("start", &format!("#!/bin/sh\nexec {JAVA} -cp '{classpath}' kafka.Kafka \"$@\"\n"))?;
    cluster.run("install -D start bin/kafka-server-start.sh")?;
    let settings = SETTINGS.replace("org.apache.kafka.metadata.authorizer.Standard", "kafka.security.authorizer.Acl");
    for id in 1..=3 {
        let config = format!(
            "broker.id={id}\nlog.dirs={}\nlisteners=PLAINTEXT://localhost:{}\nzookeeper.connect=localhost:2181/kafka\n\
             zookeeper.connection.timeout.ms=60000\nlog.cleaner.dedupe.buffer.size=8388608\n{SESSION_TIMEOUT}{settings}",
            cluster.site.directory.join(format!("data/{id}")).display(),
            port(id)
        );
        cluster.site.write(&on(id, "config/server.properties"), &config)?;
    }
    start_zookeeper(cluster)?;
    start(cluster, KAFKA)?;
    cluster.populate()
}
