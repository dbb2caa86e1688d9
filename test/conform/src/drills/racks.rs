//! The drill for rack awareness: replica placement, keeping and counting traffic within racks, and the loss of a rack.

use super::cluster::{Deployment, voter_command};
use super::manual::swap_nodes;
use super::{Drill, Outcome, ensure};

const PAGE: &str = "scaling.md";

pub const DRILLS: &[Drill] = &[Drill {
    name: "racks",
    covers: &[
        (PAGE, "Assign racks"),
        (PAGE, "Spread existing topics"),
        (PAGE, "Fetch from followers"),
        (PAGE, "Produce within a rack"),
        (PAGE, "Prefer leaders in one rack"),
        (PAGE, "Measure traffic between racks"),
    ],
    is_quick: false,
    run,
}];

fn run(cluster: &mut Deployment) -> Outcome {
    cluster.start_three()?;
    let selector = cluster.documented("replica.selector.class")?;
    cluster.settings += &selector;
    cluster.serve(4, &cluster.documented("data/4")?)?;
    cluster.wait_healthy()?;
    // A partition from before the racks, with two replicas in zone-a.
    cluster.run(
        r#"echo '{"version":1,"partitions":[{"topic":"rivers","partition":0,"replicas":[1,2,4]}]}' > plan.json"#,
    )?;
    reassign(cluster)?;

    // Mistake: only some brokers have a rack.
    cluster.run(r#"echo '{"version":1,"topics":[{"topic":"rivers"}]}' > topics.json"#)?;
    let generate = "--generate --topics-to-move-json-file topics.json --broker-list 1,2,3,4";
    cluster.refuse(&format!("vltava kafka-reassign-partitions {generate}"), "broker.rack")?;

    for (id, rack) in [(1, "zone-a"), (2, "zone-b"), (3, "zone-c")] {
        cluster.define(id, &format!("{} --set broker.rack={rack}", voter_command(id)));
        cluster.restart(id)?;
    }
    ensure(cluster.step("broker list")?.matches("zone-").count() == 4, "a broker has no rack")?;
    cluster.step("topic create")?;
    cluster.wait("orders to span the racks", |cluster| ensure(spans_racks(cluster, "orders")?, "it does not"))?;
    cluster.step("topic describe")?;

    ensure(!spans_racks(cluster, "rivers")?, "assigning racks moved replicas")?;
    ensure(cluster.step("cluster balance")?.contains("racks"), "no move names its reason")?;
    for topic in ["rivers", "orders", "__consumer_offsets"] {
        cluster.wait("the topics to span the racks", |cluster| ensure(spans_racks(cluster, topic)?, topic))?;
    }

    fetch_from_followers(cluster)?;
    produce_within_a_rack(cluster)?;
    prefer_leaders(cluster)?;
    cluster.accept_changes(&["orders"])?;

    // All of zone-a fails.
    cluster.kill(1)?;
    cluster.kill(4)?;
    cluster.progress()?;
    cluster.change_metadata()?;
    cluster.start_all()
}

fn reassign(cluster: &mut Deployment) -> Outcome {
    let reassign = "vltava kafka-reassign-partitions --reassignment-json-file plan.json";
    cluster.run(&format!("{reassign} --execute"))?;
    cluster.wait("the reassignment", |cluster| {
        let output = cluster.run(&format!("{reassign} --verify"))?;
        let mut partitions = output.lines().filter(|line| line.contains("of partition ") && line.contains('-'));
        ensure(output.contains("is completed") && partitions.all(|line| line.contains("is completed")), &output)
    })?;
    cluster.wait_healthy()
}

/// Brokers 2 and 3 are alone in their racks, so three replicas span all racks if they include both.
fn spans_racks(cluster: &Deployment, topic: &str) -> Outcome<bool> {
    let partitions = cluster.query(async |client| Ok(client.topic(topic).await?.partitions))?;
    Ok(partitions.iter().all(|partition| {
        partition.replicas.len() == 3 && partition.replicas.iter().filter(|node| matches!(node.0, 2 | 3)).count() == 2
    }))
}

fn fetch_from_followers(cluster: &mut Deployment) -> Outcome {
    cluster.run("seq -f %g=value 200 | vltava produce orders --key-separator =")?;
    // Without a rack, the consumer reads from the leaders, so that every broker has the counter.
    cluster.run("vltava consume orders --from-beginning --exit-at-end | wc -l")?;
    let counter = cluster.documented("/metrics")?;
    cluster.wait("only broker 2 to serve the consumer", |cluster| {
        let read = || (1..=4).map(|id| cluster.run(&swap_nodes(&counter, [2, id]))).collect::<Outcome<Vec<_>>>();
        let before = read()?;
        ensure(cluster.step("client.rack=")?.lines().count() == 200, "records are missing")?;
        let changed: Vec<bool> = before.iter().zip(&read()?).map(|(before, after)| before != after).collect();
        ensure(changed == [false, true, false, false], format!("the counters that changed: {changed:?}"))
    })
}

fn produce_within_a_rack(cluster: &mut Deployment) -> Outcome {
    let networks = cluster.documented("vltava.rack.networks=")?;
    // Mistake: an address instead of a range.
    cluster.refuse(&networks.replace("/24", ""), "CIDR:RACK")?;
    cluster.run(&networks.replace("10.0.2.0/24", "127.0.0.0/8"))?;
    let counter = cluster.documented("bytes_out_total")?.replace("bytes_out", "bytes_in");
    cluster.wait("only broker 2 to serve the producer", |cluster| {
        let read = || (1..=4).map(|id| cluster.run(&swap_nodes(&counter, [2, id]))).collect::<Outcome<Vec<_>>>();
        let before = read()?;
        cluster.step("vltava produce")?;
        let changed: Vec<bool> = before.iter().zip(&read()?).map(|(before, after)| before != after).collect();
        ensure(changed == [false, true, false, false], format!("the counters that changed: {changed:?}"))?;
        let counted = cluster.step("^vltava_rack_bytes_total")?;
        let is_local = |line: &str| line.contains("produce") && line.contains("same_rack") && !line.ends_with(" 0");
        ensure(counted.lines().any(is_local), &counted)
    })
}

fn prefer_leaders(cluster: &mut Deployment) -> Outcome {
    let set = "--config vltava.leader.rack=";
    for (change, is_preferred) in [(set, true), ("--delete-config", false), (set, true)] {
        cluster.step(change)?;
        cluster.wait("the leaders to move", |cluster| {
            cluster.step("elect-leaders")?;
            let partitions = cluster.query(async |client| Ok(client.topic("orders").await?.partitions))?;
            let is_in_rack = partitions.iter().all(|it| it.leader.is_some_and(|node| matches!(node.0, 1 | 4)));
            ensure(is_in_rack == is_preferred, "they have not")
        })?;
    }
    Ok(())
}
