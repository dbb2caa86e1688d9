//! The drill for turning on TLS and authentication in a running cluster.

use super::cluster::{Cluster, SETTINGS, VOTERS};
use super::manual::port;
use super::{Drill, Outcome};

pub const DRILLS: &[Drill] =
    &[Drill { name: "secure", covers: &[("security.md", "Secure a running cluster")], is_quick: false, run: secure }];

/// Each node has a working directory `nodeN`, as on a machine of its own.
fn secure(cluster: &mut Cluster) -> Outcome {
    let on = |id: u16, command: &str| format!("env --chdir node{id} {command}");
    let (plain, secured) = ("vltava serve --config server.properties", cluster.documented("vltava serve")?);
    for id in 1..=3 {
        let listeners = format!("listeners=PLAINTEXT://localhost:{}", port(id));
        let config = format!("node.id={id}\nlog.dirs=data\n{listeners}\ncontroller.quorum.voters={VOTERS}\n{SETTINGS}");
        cluster.site.write(&format!("node{id}/server.properties"), &config)?;
        cluster.define(id, &on(id, plain));
    }
    cluster.start_all()?;
    cluster.populate()?;

    let first = on(1, &cluster.documented("--gradually$")?.replace("kafka-1.example.com", "localhost"));
    cluster.run(&first)?;
    // Mistake: a second run would replace the CA.
    cluster.refuse(&first, "--to")?;
    for id in 2..=3 {
        cluster.run(&format!("cp -a node1/secure node{id}/first"))?;
        cluster.run(&on(id, &cluster.documented("--like")?.replace("kafka-2.example.com", "localhost")))?;
    }

    // Interruption: the first attempt ends in a crash of all nodes and a rollback.
    for id in 1..=2 {
        cluster.define(id, &on(id, &secured));
        cluster.restart(id)?;
        cluster.progress()?;
    }
    (1..=3).try_for_each(|id| cluster.kill(id))?;
    cluster.start_all()?;
    for (id, command) in [(2, plain), (1, plain), (1, &secured), (2, &secured), (3, &secured)] {
        cluster.define(id, &on(id, command));
        cluster.restart(id)?;
        cluster.progress()?;
    }

    cluster.wait_unhealthy(1, "stranger")?;
    cluster.client_config = Some(cluster.site.directory.join("node1/secure/client.properties"));
    cluster.verify()?;
    for id in 1..=3 {
        cluster.run(&on(id, &cluster.documented("sed ")?))?;
        cluster.restart(id)?;
        cluster.progress()?;
    }
    cluster.run(&on(1, &cluster.documented("cluster describe")?))?;
    // Mistake: a client was forgotten.
    cluster.refuse("vltava cluster describe", "")
}
