//! The drill for the three-node tutorial.

use super::cluster::Deployment;
use super::{Drill, Outcome, ensure};

const PAGE: &str = "tutorial.md";

pub const DRILLS: &[Drill] = &[Drill {
    name: "tutorial",
    covers: &[(PAGE, "Start the cluster"), (PAGE, "Produce and consume"), (PAGE, "Lose a node")],
    is_quick: true,
    run,
}];

fn run(cluster: &mut Deployment) -> Outcome {
    // The reader has only the default settings.
    let settings = std::mem::take(&mut cluster.settings);
    for id in 1..=3 {
        cluster.serve(id, &cluster.documented(&format!("data/{id}"))?)?;
    }
    (1..=3).try_for_each(|id| cluster.wait_log(id, "vltava is ready"))?;
    cluster.wait_healthy()?;
    ensure(cluster.step("cluster describe")?.matches("alive").count() == 3, "three brokers should be alive")?;

    cluster.step("topic create")?;
    cluster.step("=placed")?;
    check_output(cluster, "--from-beginning", &["1 placed", "1 paid"])?;

    for signal in ["INT", "KILL"] {
        cluster.process(3)?.signal(signal)?;
        cluster.process(3)?.wait()?;
        cluster.kill(3)?;
        cluster.wait("node 3 to leave the ISR", |cluster| {
            let partitions = cluster.query(async |client| Ok(client.topic("orders").await?.partitions))?;
            ensure(partitions.iter().all(|partition| partition.isr.len() == 2), cluster.step("topic describe")?)
        })?;
        cluster.step("=shipped")?;
        check_output(cluster, "billing --exit-at-end", &["1 shipped"])?;
        cluster.start_all()?;
        cluster.wait_output(&cluster.documented("cluster describe")?, &cluster.documented("in sync")?)?;
    }

    // The final check needs ACLs and the load.
    cluster.stop_all()?;
    cluster.settings = settings.replace("offsets.topic.num.partitions=3\n", "");
    cluster.start_all()?;
    cluster.populate()
}

/// Runs a step, which must print exactly the lines of the page that contain `fragments`.
fn check_output(cluster: &Deployment, step: &str, fragments: &[&str]) -> Outcome {
    let expected = fragments.iter().map(|fragment| cluster.documented(fragment)).collect::<Outcome<Vec<_>>>()?;
    cluster.run(&format!("{} > records.txt", cluster.documented(step)?))?;
    let output = cluster.run("cat records.txt")?;
    ensure(output.lines().eq(&expected), format!("expected {expected:?}, found {output:?}"))
}
