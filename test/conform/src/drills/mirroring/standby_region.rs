//! The drill for a standby region: a planned switch and back, a failover, and the return. `east` is the single node.

use super::{SINGLE_BROKER, SINGLE_NODE, SINGLE_REGISTRY, SOURCES, TRIO_BROKER, TRIO_REGISTRY};
use super::{check_read_only, move_applications, register, start_trio, wait_safe_point};
use crate::drills::cluster::Deployment;
use crate::drills::{Drill, Outcome, ensure, manual};

const PAGE: &str = "mirroring.md";

pub const DRILL: Drill = Drill {
    name: "mirror-standby-region",
    covers: &[
        (PAGE, "Set up the standby"),
        (PAGE, "Monitor the standby"),
        (PAGE, "Planned switch"),
        (PAGE, "Failover"),
        (PAGE, "Return after a failover"),
    ],
    is_quick: true,
    run,
};

fn run(active: &mut Deployment) -> Outcome {
    let mut standby = start_trio(active, "")?;
    set_up(active, &mut standby)?;
    switch(active, &mut standby, as_written)?;
    switch(active, &mut standby, exchanged)?;
    fail_over(active, &mut standby)?;
    rebuild(active, &mut standby)?;
    active.ends_with_full_restart = false;
    standby.kill(SINGLE_NODE)
}

/// The page's text with the addresses of the drill, and a shorter quiet period.
fn as_written(text: &str) -> String {
    let text = text.replace("east:9092", SINGLE_BROKER).replace("east:8081", SINGLE_REGISTRY);
    let text = text.replace("west:9092", TRIO_BROKER).replace("west:8081", TRIO_REGISTRY);
    text.replace("mirror create", "mirror create --quiet-period 1s")
}

fn exchanged(text: &str) -> String {
    as_written(&Vec::from_iter(text.split("east").map(|part| part.replace("west", "east"))).join("west"))
}

fn command(cluster: &Deployment, fragment: &str) -> Outcome<String> {
    Ok(as_written(&cluster.documented(fragment)?))
}

fn step(cluster: &Deployment, fragment: &str) -> Outcome<String> {
    cluster.run(&command(cluster, fragment)?)
}

fn set_up(east: &mut Deployment, west: &mut Deployment) -> Outcome {
    east.settings += &format!("{SOURCES}vltava.schema.registry.listen={SINGLE_REGISTRY}\n");
    east.define(SINGLE_NODE, &format!("vltava serve --data-dir east --node-id {SINGLE_NODE} --listen {SINGLE_BROKER}"));
    east.start_all()?;
    east.run(&register("string"))?;
    east.populate()?;
    west.wait_healthy()?;
    let file = manual::properties(PAGE, "east:9092")?;
    west.site.write("sources/east.properties", &as_written(&file))?;
    east.site.write("sources/west.properties", &exchanged(&file))?;

    step(west, "create from-east")?;
    wait_safe_point(east, west)?;
    east.stop_load();
    step(west, "mirror verify")?;
    ensure(step(west, "describe from-east")?.contains("safe point age"), "the safe point is not shown")?;
    for metric in [west.documented("_lag_seconds")?, west.documented("_age_seconds")?] {
        west.wait(&metric, |west| {
            let all = (1..=3).map(|id| west.http_get(id, "/metrics")).collect::<Outcome<String>>()?;
            ensure(all.contains(&format!("{metric}{{link=")), "no broker reports it")
        })?;
    }
    Ok(())
}

fn switch(active: &mut Deployment, standby: &mut Deployment, direction: fn(&str) -> String) -> Outcome {
    let step = |cluster: &Deployment, fragment| cluster.run(&direction(&cluster.documented(fragment)?));
    active.stop_applications()?;
    step(standby, "mirror promote")?;
    step(active, "--reverse --bootstrap")?;
    move_applications(active, standby)?;
    check_read_only(standby)?;
    ensure(step(standby, "describe from-west")?.contains("mirroring"), "the reversed link is not mirroring")?;
    step(active, "mirror remove").map(drop)
}

fn fail_over(active: &mut Deployment, standby: &mut Deployment) -> Outcome {
    active.stop_applications()?;
    // The safe point that has this offset must have every earlier record too.
    active.admin("vltava group reset-offsets archivers --to lakes:1=50 --to lakes:2=0 --execute")?;
    active.accept_changes(&["offset ", "_schemas"])?;
    wait_safe_point(active, standby)?;
    standby.run("vltava mirror pause from-east")?;
    active.admin("seq 5 | vltava produce lakes --partition 1")?;
    active.kill(SINGLE_NODE)?;
    standby.run("vltava mirror resume from-east")?;

    ensure(step(standby, "--dry-run")?.contains("may be lost"), "the dry run does not mention the loss")?;
    check_read_only(standby)?;
    step(standby, "--yes")?;
    step(standby, "--yes")?;
    move_applications(active, standby)
}

fn rebuild(west: &mut Deployment, east: &mut Deployment) -> Outcome {
    east.start_all()?;
    // Mistake: a reversal would continue the diverged topics.
    east.refuse(&command(east, "--reverse --bootstrap")?, "--set-aside")?;

    west.stop_applications()?;
    west.wait_output(&command(west, "describe from-east")?, &west.documented("exist only in the source")?)?;
    step(east, "--set-aside diverged")?;
    step(east, "mirror set-aside")?;
    ensure(east.run("wc -l < diverged/lakes.jsonl")?.trim() == "5", "expected the five lost records")?;
    step(west, "mirror remove")?;
    wait_safe_point(west, east)?;
    east.run(&exchanged(&east.documented("mirror verify")?))?;
    west.accept_changes(&["_schemas"])
}
