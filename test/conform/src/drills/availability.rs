//! The drill for a node that hangs or is slow. `vltava-conform pauses` measures the times.

use super::cluster::Deployment;
use super::{Drill, Outcome, ensure};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::Duration;
use vltava_process::signal;

pub const DRILLS: &[Drill] = &[Drill { name: "sick-node", covers: &[], is_quick: true, run: sick_node }];

fn sick_node(cluster: &mut Deployment) -> Outcome {
    // A session that outlasts the drill, so that only a demotion lets writes continue.
    cluster.settings += "broker.session.timeout.ms=600000\nreplica.lag.time.max.ms=600000\n";
    cluster.settings += "vltava.demotion.timeout.ms=1500\nvltava.demotion.quiet.ms=5000\n";
    cluster.start_three()?;

    let hung = cluster.controller()? % 3 + 1;
    cluster.process(hung)?.signal("STOP")?;
    check_demoted(cluster, hung)?;
    cluster.wait_output(&format!("vltava broker can-stop {hung}"), "may be stopped")?;
    cluster.process(hung)?.signal("CONT")?;
    cluster.wait_healthy()?;

    let slow = cluster.controller()?;
    let (process, (slowing, done)) = (cluster.process(slow)?.id(), mpsc::channel());
    let pauses = thread::spawn(move || pause_repeatedly(process, &done));
    let demoted = check_demoted(cluster, slow);
    drop(slowing);
    pauses.join().expect("it only sends signals").and(demoted)?;
    cluster.wait_healthy()?;
    cluster.accept_changes(&["lakes"])
}

/// Stops a process for 4 s of every 4.5 s, until the sender is dropped.
fn pause_repeatedly(process: u32, done: &Receiver<()>) -> Outcome {
    let sleep = |ms| done.recv_timeout(Duration::from_millis(ms)) == Err(RecvTimeoutError::Timeout);
    loop {
        signal(process, "STOP")?;
        sleep(4000);
        signal(process, "CONT")?;
        if !sleep(500) {
            return Ok(());
        }
    }
}

/// The node leads nothing and is in no ISR, and `/health` and `doctor` name it.
fn check_demoted(cluster: &mut Deployment, id: u16) -> Outcome {
    let (other, name) = (id % 3 + 1, format!("broker {id}"));
    cluster.wait("the demotion in /health", |cluster| {
        let health = cluster.health(other)?;
        ensure(health.lines().any(|line| line.starts_with("degraded:") && line.contains(&name)), health)
    })?;
    let bootstrap = format!("--bootstrap localhost:{}", super::manual::port(other));
    cluster.wait("the node to leave the ISRs", |cluster| {
        let partitions = cluster.query(async |client| Ok(client.topic("rivers").await?.partitions))?;
        ensure(partitions.iter().all(|it| it.isr.iter().all(|node| node.0 != i32::from(id))), format!("{partitions:?}"))
    })?;
    cluster.wait("the demotion in doctor's report", |cluster| {
        let (is_clean, report) = cluster.attempt(&format!("vltava doctor {bootstrap} --timeout 2"))?;
        ensure(!is_clean && report.matches(&format!("{name} is degraded")).count() == 1, report)
    })?;
    cluster.wait("a write", |cluster| {
        cluster.run(&format!("seq 10 | vltava produce lakes --partition 2 {bootstrap}")).map(drop)
    })
}
