//! The drill for taking over a Kafka cluster in KRaft mode and rolling back.

use super::cluster::{Deployment, SETTINGS};
use super::manual::port;
use super::{Drill, Outcome};
use crate::foreign;

pub const DRILLS: &[Drill] = &[Drill {
    name: "takeover-kraft",
    covers: &[("from-kafka.md", "Offline migration")],
    is_quick: false,
    run: takeover,
}];

fn takeover(cluster: &mut Deployment) -> Outcome {
    install_kafka(cluster)?;
    let (kafka, vltava) = (cluster.documented("kafka-server-start")?, cluster.documented("vltava serve")?);
    let (check, back) = (cluster.documented("takeover config")?, cluster.documented("--back")?);
    // That script stops every Kafka on the machine. The drill sends the same signal to its own processes.
    cluster.documented("kafka-server-stop")?;
    start(cluster, &kafka)?;
    cluster.populate()?;

    // Mistake: Kafka is still running on this node.
    cluster.refuse(&on(1, &check), "Kafka")?;
    cluster.refuse(&on(1, &vltava), "Kafka")?;
    cluster.progress()?;

    cluster.stop_all()?;
    run_on_all(cluster, &check)?;
    start(cluster, &vltava)?;
    cluster.verify()?;
    cluster.change_metadata()?;

    // Mistake: Vltava is still running.
    cluster.refuse(&on(1, &back), "uses the data directory")?;
    cluster.stop_all()?;
    run_on_all(cluster, &back)?;
    run_on_all(cluster, &back)?;
    start(cluster, &kafka)?;
    cluster.verify()?;
    cluster.change_metadata()?;
    cluster.admin("vltava topic delete-records lakes:0 --before 1200")?;
    cluster.accept_changes(&["records in 0"])?;
    let checkpoints = "cat data/*/log-start-offset-checkpoint | grep -c '^lakes 0 1200$'";
    cluster.wait_output(checkpoints, "3")?;

    // Interruptions: Kafka is killed, and the first node crashes before the others have started.
    (1..=3).try_for_each(|id| cluster.kill(id))?;
    run_on_all(cluster, &check)?;
    cluster.serve(1, &on(1, &vltava))?;
    cluster.wait_unhealthy(1, "no_controller")?;
    cluster.kill(1)?;
    start(cluster, &vltava)
}

fn on(id: u16, command: &str) -> String {
    command.replace("config/", &format!("config/{id}/"))
}

fn run_on_all(cluster: &Deployment, command: &str) -> Outcome {
    (1..=3).try_for_each(|id| cluster.run(&on(id, command)).map(drop))
}

fn start(cluster: &mut Deployment, command: &str) -> Outcome {
    (1..=3).for_each(|id| cluster.define(id, &on(id, command)));
    cluster.start_all()
}

/// Writes the start script and formats three combined nodes, whose controller listener has an unusual name.
fn install_kafka(cluster: &Deployment) -> Outcome {
    let classpath = match &cluster.site.options.kafka {
        Some(classpath) => classpath.clone(),
        None => foreign::install_kafka().map(|()| foreign::classpath())?,
    };
    let java = format!("java -Xmx384m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp '{classpath}'");
    cluster.site.write("start", &format!("#!/bin/sh\nexec {java} kafka.Kafka \"$@\"\n"))?;
    cluster.run("install -D start bin/kafka-server-start.sh")?;
    for id in 1..=3 {
        let (client, controller) = (port(id), port(id) + 1);
        let data = cluster.site.directory.join(format!("data/{id}"));
        // With controlled shutdown, the last combined node to stop waits five minutes for a quorum.
        let config = format!(
            "process.roles=broker,controller\nnode.id={id}\nlog.dirs={}\n\
             controller.quorum.voters=1@localhost:9093,2@localhost:9193,3@localhost:9293\n\
             listeners=PLAINTEXT://localhost:{client},CONTROLPLANE://localhost:{controller}\n\
             advertised.listeners=PLAINTEXT://localhost:{client}\ncontroller.listener.names=CONTROLPLANE\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLPLANE:PLAINTEXT\n\
             controlled.shutdown.enable=false\nlog.cleaner.dedupe.buffer.size=8388608\n\
             initial.broker.registration.timeout.ms=180000\n\
             log.flush.start.offset.checkpoint.interval.ms=2000\n{SETTINGS}",
            data.display()
        );
        cluster.site.write(&on(id, "config/server.properties"), &config)?;
        let format = on(id, "format --cluster-id 4L6g3nShT-eMCtK--X86sw --config config/server.properties");
        cluster.run(&format!("{java} kafka.tools.StorageTool {format}"))?;
    }
    Ok(())
}
