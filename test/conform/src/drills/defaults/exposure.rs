//! What other machines, and other users of the same machine, can see of a node.

use super::PATIENCE;
use super::checks::{Checks, Promise};
use crate::drills::network::{Machine, Network};
use crate::drills::{Outcome, ensure};
use vltava_process::Process;

const SECRET: &str = "hunter2-hunter2";
/// The health check for a listener that other machines reach without authentication.
const WARNING: &str = "unauthenticated_listener";

pub fn run(network: &Network, checks: &Checks) -> Outcome {
    let (server, other) = (network.machine(1), network.machine(2));
    let address = server.address();
    let node = server.serve("vltava serve")?;
    server.run("echo private | vltava produce diary --create")?;
    for (port, service) in [(9092, "records"), (19092, "metrics and the console"), (18081, "schemas")] {
        server.run(&format!(": < /dev/tcp/127.0.0.1/{port}"))?;
        let (is_open, _) = other.attempt(&format!(": < /dev/tcp/{address}/{port}"))?;
        checks.add(Promise::Loopback, service, ensure(!is_open, format!("another machine reaches port {port}")));
    }
    let health = server.run("curl --silent localhost:19092/health")?;
    checks.add(Promise::Loopback, "health on loopback", ensure(!health.contains(WARNING), health));
    checks.add(Promise::LocalSecrets, "topic data", check_private(server, ".local/share/vltava"));
    server.stop(node)?;

    // This also shows that the other machine could have connected above.
    let node = server.serve(&format!("vltava serve --listen {address}:9092"))?;
    let read =
        other.run(&format!("vltava consume diary --from-beginning --exit-at-end -b {address}:9092 | grep private"));
    checks.add(Promise::Loopback, "a named address", read);
    let warning = network.wait("the warning", PATIENCE / 6, || {
        let health = other.run(&format!("curl --silent {address}:19092/health"))?;
        ensure(health.contains(WARNING), health)
    });
    checks.add(Promise::Loopback, "health of an open listener", warning);
    server.stop(node)?;
    secrets(other, checks)
}

/// A bucket and a password are the only settings of the drill, because they are what could leak.
fn secrets(machine: Machine, checks: &Checks) -> Outcome {
    let settings = format!("--set vltava.remote.storage.url=file://bucket --set ssl.key.password={SECRET}");
    let mut node = machine.serve(&format!("vltava serve {settings}"))?;
    checks.add(Promise::LocalSecrets, "--set in ps", check_hidden(&node));
    machine.run("echo secret | vltava user add alice --password-file - && echo 1 | vltava produce diary --create")?;
    checks.add(Promise::LocalSecrets, "-X in ps", check_client(machine, &mut node));

    machine
        .network
        .wait("a metadata backup", PATIENCE, || machine.run("find bucket -type f -path '*metadata*' | grep ."))?;
    checks.add(Promise::LocalSecrets, "the bucket", check_private(machine, "bucket"));
    machine.stop(node)
}

/// The node is paused meanwhile, so that the command keeps waiting for it.
fn check_client(machine: Machine, node: &mut Process) -> Outcome {
    node.signal("STOP")?;
    let sasl = "-X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=PLAIN -X sasl.username=alice";
    let mut client = machine.spawn(&format!("vltava topic list --timeout 120 {sasl} -X sasl.password={SECRET}"))?;
    let outcome = machine.network.wait("the password to be hidden", PATIENCE / 6, || {
        client.check_running()?;
        check_hidden(&client)
    });
    node.signal("CONT")?;
    outcome
}

fn check_hidden(process: &Process) -> Outcome {
    let arguments = std::fs::read_to_string(format!("/proc/{}/cmdline", process.id()))?.replace('\0', " ");
    ensure(arguments.starts_with("vltava ") && !arguments.contains(SECRET), format!("it shows `{arguments}`"))
}

/// Fails if every user can read a file in the directory.
fn check_private(machine: Machine, directory: &str) -> Outcome {
    let found = machine.run(&format!("find {directory} -type d ! -perm -o=x -prune -o -type f -perm -o=r -print"))?;
    let first = found.lines().next().unwrap_or_default();
    ensure(found.is_empty(), format!("every user can read {} files, such as {first}", found.lines().count()))
}
