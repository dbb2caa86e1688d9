//! The drill for moving from a managed service, for which a secured node stands in.

use super::{SINGLE_BROKER, SINGLE_NODE, SINGLE_REGISTRY};
use super::{check_read_only, move_applications, register, start_trio, wait_safe_point};
use crate::drills::cluster::{Deployment, SETTINGS};
use crate::drills::{Drill, Outcome, ensure, manual};

const PAGE: &str = "mirroring.md";
/// With static keys, no broker looks for the credentials of its machine.
const ENVIRONMENT: &str =
    "SSL_CERT_FILE=secure/authority.pem AWS_ACCESS_KEY_ID=drill AWS_SECRET_ACCESS_KEY=drill AWS_REGION=eu-central-1";
const PASSWORD: &str = "secret-of-the-link";

pub const DRILL: Drill = Drill {
    name: "mirror-managed-service",
    covers: &[(PAGE, "Configure the source"), (PAGE, "Try Vltava on a live copy"), (PAGE, "Move"), (PAGE, "Rollback")],
    is_quick: true,
    run,
};

fn run(active: &mut Deployment) -> Outcome {
    start_source(active)?;
    let mut other = start_trio(active, ENVIRONMENT)?;
    active.populate()?;
    other.wait_healthy()?;
    active.stop_load();
    abandon_trial(active, &other)?;
    active.progress()?;
    try_copy(active, &mut other)?;

    // Mistake: the applications still run.
    other.refuse(&other.documented("promote move$")?, "in the source")?;
    active.stop_applications()?;
    other.step("promote move --dry-run")?;
    other.step("promote move$")?;
    other.step("promote move$")?;
    ensure(other.run(&register("long"))?.contains("id 2"), "id 1 is not copied")?;
    move_applications(active, &mut other)?;
    ensure(active.step("group list")?.contains("archivers"), "the group is not listed")?;
    active.wait_output(&active.documented("mirror describe")?, &active.documented("no further records")?)?;
    active.step("remove move$")?;
    let (_, leaks) = active.attempt(&format!("grep -rls {PASSWORD} data node-*.log"))?;
    ensure(leaks.is_empty(), format!("the source's password is in {leaks}"))?;
    active.ends_with_full_restart = false;
    other.kill(SINGLE_NODE)
}

fn start_source(source: &mut Deployment) -> Outcome {
    let addresses = format!("listeners=PLAINTEXT://{SINGLE_BROKER}\nvltava.schema.registry.listen={SINGLE_REGISTRY}");
    source
        .site
        .write("source.properties", &format!("node.id={SINGLE_NODE}\nlog.dirs=source\n{addresses}\n{SETTINGS}"))?;
    source.run("vltava secure --config source.properties --host 127.0.0.1")?;
    let module = format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_admin=\"admin\" user_mirror=\"{PASSWORD}\";"
    );
    let plain = format!(
        "--set sasl.enabled.mechanisms=SCRAM-SHA-512,PLAIN --set 'listener.name.sasl_ssl.plain.sasl.jaas.config={module}'"
    );
    // SCRAM would take most of the drill's CPU time.
    let admin = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password=admin\n";
    source.site.write("admin.properties", &(source.run("grep ^ssl secure/client.properties")? + admin))?;
    source.client_config = Some(source.site.directory.join("admin.properties"));
    source.define(SINGLE_NODE, &format!("vltava serve --config secure/server.properties {plain}"));
    source.start_all()?;
    source.admin(&format!("echo {PASSWORD} | vltava user add mirror --password-file - --mechanism SCRAM-SHA-512"))?;
    source.admin(&register("string"))?;
    allow(source, "--cluster --operation Describe")?;
    allow(source, "--topic '*' --group '*' --operation Describe --operation DescribeConfigs")
}

fn allow(source: &Deployment, what: &str) -> Outcome {
    let connection = format!("--bootstrap-server {SINGLE_BROKER} --command-config admin.properties");
    source.run(&format!("vltava kafka-acls {connection} --add --allow-principal User:mirror {what}")).map(drop)
}

/// Installs the page's file for a SASL mechanism, with the stand-in's addresses and credentials.
fn install(destination: &Deployment, mechanism: &str) -> Outcome {
    let localize = |line: &str| match line.split_once('=') {
        Some((name @ "bootstrap.servers", _)) => format!("{name}={SINGLE_BROKER}\n"),
        Some((name @ "schema.registry.url", _)) => format!("{name}=https://{SINGLE_REGISTRY}\n"),
        Some((name @ "sasl.username", _)) => format!("{name}=mirror\n"),
        Some((name @ "sasl.password", _)) => format!("{name}={PASSWORD}\n"),
        Some((name @ "basic.auth.user.info", _)) => format!("{name}=mirror:{PASSWORD}\n"),
        Some(_) | None => format!("{line}\n"),
    };
    let file: String = manual::properties(PAGE, mechanism)?.lines().map(localize).collect();
    destination.site.write("sources/cloud.properties", &file)
}

fn abandon_trial(source: &Deployment, destination: &Deployment) -> Outcome {
    let check = destination.documented("--acls --dry-run")?;
    // Mistakes: no file, a mechanism that the source lacks, and a missing permission.
    destination.refuse(&check, "cloud.properties")?;
    install(destination, "AWS_MSK_IAM")?;
    destination.refuse(&check, "OAUTHBEARER")?;
    install(destination, "PLAIN")?;
    destination.refuse(&check, "Read")?;
    allow(source, "--topic '*' --operation Read")?;
    install(destination, "SCRAM")?;
    destination.run(&check)?;

    install(destination, "PLAIN")?;
    destination.run(&format!("{} --no-schemas", destination.documented("--acls$")?))?;
    // Mistake: this would leave read-only topics behind.
    destination.refuse(&destination.documented("remove move$")?, "--delete-topics")?;
    destination.step("--delete-topics")?;
    ensure(!destination.run("vltava topic list")?.contains("lakes"), "a mirror is left")
}

fn try_copy(source: &Deployment, destination: &mut Deployment) -> Outcome {
    destination.run(&format!("{} --quiet-period 1s", destination.documented("--acls$")?))?;
    wait_safe_point(source, destination)?;
    ensure(destination.step("mirror describe")?.contains("mirroring"), "the link is not mirroring")?;
    destination.step("mirror verify")?;
    ensure(destination.step("--group trial")?.lines().count() == 10, "expected ten records")?;
    check_read_only(destination)
}
