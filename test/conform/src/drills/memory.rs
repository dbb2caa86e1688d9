//! The drill for finding a client that exhausts a node's memory, and for reporting a bug.

use super::cluster::Deployment;
use super::manual::port;
use super::{Drill, Outcome, ensure};
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};

pub const DRILLS: &[Drill] = &[Drill {
    name: "frozen-client",
    covers: &[("troubleshooting.md", "Find the cause of memory pressure"), ("troubleshooting.md", "Report a bug")],
    is_quick: false,
    run,
}];

fn run(cluster: &mut Deployment) -> Outcome {
    cluster.settings += "vltava.memory.bytes=134217728\n";
    cluster.start_three()?;
    let frozen = (0..60).map(|_| freeze(cluster.site.port(port(1)))).collect::<Outcome<Vec<_>>>()?;
    cluster.wait("the warning", |cluster| {
        let health = cluster.health(1)?;
        ensure(health.contains("memory_pressure: ") && health.contains("client \"frozen\" at "), health)
    })?;
    cluster.wait("doctor to name the client", |cluster| {
        let (_, report) = cluster.attempt(&cluster.documented("vltava doctor$")?)?;
        ensure(report.contains("the memory for requests") && report.contains("frozen"), report)
    })?;
    cluster.wait_output(&cluster.documented("vltava top")?, "frozen")?;
    let refusals = cluster.documented("vltava_memory_refusals_total")? + "{pool=\"requests\"}";
    cluster.wait("a closed connection", |cluster| ensure(cluster.metric(&refusals)? > 0, "none is counted"))?;

    cluster.step("--bundle")?;
    // Mistake: the archive exists.
    cluster.refuse(&cluster.documented("--bundle")?, "exists")?;
    let health = cluster.run("tar xzOf report.tar.gz --wildcards '*node-1/health.txt'")?;
    ensure(health.contains("memory_pressure"), health)?;
    drop(frozen);
    cluster.wait_healthy()
}

/// Sends ApiVersions with the client id `frozen`, and then the start of a request of 1 MB.
fn freeze(port: u16) -> Outcome<TcpStream> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
    stream.write_all(&wire::encode_request(1, Some(&"frozen".into()), 0, &wire::ApiVersionsRequest::default()))?;
    stream.write_all(&[&1_000_000_i32.to_be_bytes()[..], &[0; 2000]].concat())?;
    Ok(stream)
}
