//! The drills for mirror links, between a cluster of one node and one of three.
//!
//! The drill's own [`Deployment`] always has the nodes that the applications use, so that one ledger spans all moves.

mod managed_service;
mod standby_region;

use super::cluster::{Deployment, voter_command};
use super::{Drill, Outcome, ensure};
use std::mem::swap;
use std::rc::Rc;

pub const DRILLS: &[Drill] = &[managed_service::DRILL, standby_region::DRILL];

const SINGLE_NODE: u16 = 4;
const SINGLE_BROKER: &str = "localhost:9392";
const SINGLE_REGISTRY: &str = "localhost:8084";
const TRIO_BROKER: &str = "localhost:9092";
const TRIO_REGISTRY: &str = "localhost:8081";
const SOURCES: &str = "vltava.mirror.sources.dir=sources\n";
/// The lines of a snapshot that differ between the clusters: their ids, topic ids and settings, and what no link copies.
const NOT_COMPARED: [&str; 7] = ["cluster ", " partitions", "=Some(", "user ", "quota ", "User:mirror", "_schemas"];

/// Starts three empty nodes with these environment variables. Does not wait for them.
fn start_trio(active: &Deployment, environment: &str) -> Outcome<Deployment> {
    let mut trio = Deployment::new(Rc::clone(&active.site));
    trio.settings += &format!("{SOURCES}default.replication.factor=3\n");
    for id in 1..=3 {
        let registry = format!("vltava.schema.registry.listen=localhost:808{id}");
        trio.serve(id, &format!("env {environment} {} --set {registry}", voter_command(id)))?;
    }
    Ok(trio)
}

/// Starts the applications on the other cluster, which must have all their records, offsets and ACLs.
fn move_applications(active: &mut Deployment, other: &mut Deployment) -> Outcome {
    swap(&mut active.nodes, &mut other.nodes);
    swap(&mut active.processes, &mut other.processes);
    swap(&mut active.settings, &mut other.settings);
    swap(&mut active.client_config, &mut other.client_config);
    active.accept_changes(&NOT_COMPARED)?;
    active.verify()
}

/// Waits for a safe point that has the present offsets of the group `archivers`.
fn wait_safe_point(active: &Deployment, mirror: &mut Deployment) -> Outcome {
    let offsets = |of: &Deployment| of.query(async |client| Ok(client.committed_offsets("archivers").await?));
    let expected = offsets(active)?;
    mirror.wait("a safe point", |mirror| {
        let copied = offsets(mirror)?;
        ensure(copied == expected, format!("the offsets are {copied:?}"))
    })
}

/// The command that registers an Avro schema of a primitive type, under that type's name.
fn register(primitive: &str) -> String {
    format!("echo '\"{primitive}\"' | vltava schema register {primitive} - --format avro")
}

fn check_read_only(mirror: &Deployment) -> Outcome {
    mirror.refuse("echo early | vltava produce lakes", "read-only mirror")
}
