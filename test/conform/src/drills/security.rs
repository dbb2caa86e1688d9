//! The drills for turning on TLS and authentication in a new or running cluster, and for rotating each secret.
//!
//! Node N runs in `nodeN`, as on a machine of its own. Its files are generated in `secure-N` and installed in `nodeN/secure`.

use super::cluster::{Deployment, SETTINGS, VOTERS};
use super::manual::port;
use super::{Drill, Outcome, ensure, releases};

const ADMIN_PASSWORD: (&str, &str) = ("security.md", "Admin password");
const STAGED: (&str, &str) = ("security.md", "Node credential or CA");
const SERVE: &str = "vltava serve --config secure/server.properties";

pub const DRILLS: &[Drill] = &[
    Drill {
        name: "secure-new",
        covers: &[("production.md", "3. Generate each node's files")],
        is_quick: true,
        run: secure_new,
    },
    Drill { name: "secure", covers: &[("security.md", "Secure a running cluster")], is_quick: false, run: secure },
    Drill {
        name: "rotate-admin-password",
        covers: &[ADMIN_PASSWORD],
        is_quick: false,
        run: |cluster| start_secured(cluster).and_then(|()| admin_password(cluster)),
    },
    Drill { name: "rotate-node-credential", covers: &[STAGED], is_quick: false, run: node_credential },
    Drill {
        name: "rotate-certificate",
        covers: &[("security.md", "Node certificate")],
        is_quick: false,
        run: certificate,
    },
    Drill {
        name: "rotate-ca",
        covers: &[STAGED],
        is_quick: false,
        run: |cluster| start_secured(cluster).and_then(|()| ca(cluster)),
    },
    Drill { name: "rotate-from-9a06232", covers: &[STAGED, ADMIN_PASSWORD], is_quick: false, run: from_release },
];

fn on(id: u16, command: &str) -> String {
    format!("env --chdir node{id} {command}")
}

fn configure(cluster: &mut Deployment, command: &str) -> Outcome {
    for id in 1..=3 {
        let listeners = format!("listeners=PLAINTEXT://localhost:{}", port(id));
        let config = format!("node.id={id}\nlog.dirs=data\n{listeners}\ncontroller.quorum.voters={VOTERS}\n{SETTINGS}");
        cluster.site.write(&format!("node{id}/server.properties"), &config)?;
        cluster.site.write(&format!("kafka-{id}.properties"), &config)?;
        cluster.define(id, &on(id, command));
    }
    Ok(())
}

fn install(cluster: &Deployment, id: u16) -> Outcome {
    let files = "{server.properties,broker.pem,authority.pem}";
    cluster.run(&format!("mkdir -p node{id}/secure && cp -u secure-{id}/{files} node{id}/secure")).map(drop)
}

fn roll(cluster: &mut Deployment, ids: &[u16]) -> Outcome {
    for id in ids {
        install(cluster, *id)?;
        cluster.restart(*id)?;
    }
    cluster.progress()
}

fn use_admin(cluster: &mut Deployment) {
    cluster.client_config = Some(cluster.site.directory.join("secure-1/client.properties"));
}

fn secure_new(cluster: &mut Deployment) -> Outcome {
    configure(cluster, SERVE)?;
    for id in 1..=3 {
        // On one machine, the nodes cannot share their ports.
        let command = cluster.documented(&format!("--to secure-{id}"))?;
        let command = command.replace("cluster.properties", &format!("kafka-{id}.properties"));
        generate(cluster, id, &command.replace("/etc/vltava", "/etc/vltava/secure"))?;
    }
    use_admin(cluster);
    cluster.start_all()?;
    let describe = "vltava cluster describe --command-config secure-1/client.properties";
    cluster.run(describe)?;
    // On a busy machine, a login can take so long that the command shows its broker as silent.
    cluster.wait("three live brokers", |cluster| {
        let described = cluster.run(describe)?;
        ensure(described.matches("alive").count() == 3, described)
    })?;
    // Mistake: a command without credentials.
    cluster.refuse("vltava cluster describe --timeout 1", "--command-config")?;
    // The other drills here restart a secured cluster.
    cluster.ends_with_full_restart = false;
    cluster.populate()
}

/// Runs the manual's `vltava secure` for a node, and installs the files.
fn generate(cluster: &Deployment, id: u16, command: &str) -> Outcome {
    let command = command.replace(&format!("kafka-{id}.example.com"), "127.0.0.1");
    let command = command.replace("/etc/vltava", &format!("$PWD/node{id}"));
    cluster.run(&command)?;
    // Mistake: a second run would replace the CA.
    cluster.refuse(&command, "--to")?;
    install(cluster, id)
}

fn secure(cluster: &mut Deployment) -> Outcome {
    let plain = "vltava serve --config server.properties";
    let secured = cluster.documented("vltava serve")?.replace("/etc/vltava/", "");
    configure(cluster, plain)?;
    cluster.start_all()?;
    cluster.populate()?;

    for id in 1..=3 {
        let command = cluster.documented(if id == 1 { "--to secure-1" } else { "--like" })?;
        generate(cluster, id, &command.replace("-2", &format!("-{id}")))?;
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
    use_admin(cluster);
    cluster.accept_changes(&["admin"])?;
    cluster.verify()?;
    cluster.step("sed ")?;
    (1..=3).try_for_each(|id| roll(cluster, &[id]))?;
    cluster.step("cluster describe")?;
    // Mistake: a client was forgotten.
    cluster.refuse("vltava cluster describe", "")
}

fn start_secured(cluster: &mut Deployment) -> Outcome {
    start_secured_by(cluster, &cluster.site.binary.clone())
}

fn start_secured_by(cluster: &mut Deployment, binary: &std::path::Path) -> Outcome {
    configure(cluster, SERVE)?;
    for id in 1..=3 {
        let like = if id == 1 { "" } else { "--like ../secure-1" };
        cluster.run(&on(
            id,
            &format!("'{}' secure --config server.properties --host 127.0.0.1 {like}", binary.display()),
        ))?;
        cluster.run(&format!("cp -a node{id}/secure secure-{id}"))?;
        binary.clone_into(&mut cluster.node(id)?.binary);
    }
    cluster.site.write("new-password", "a \"new\" password;\n")?;
    use_admin(cluster);
    cluster.start_all()?;
    cluster.populate()
}

/// Waits until each node refuses a client with these options.
fn wait_refused(cluster: &mut Deployment, options: &str, reason: &str) -> Outcome {
    (1..=3).try_for_each(|id| {
        let command = format!("vltava topic list --bootstrap localhost:{} {options}", port(id));
        cluster.wait("a refusal", |cluster| cluster.refuse(&command, reason))
    })
}

fn admin_password(cluster: &mut Deployment) -> Outcome {
    cluster.run("cp secure-1/client.properties old.properties")?;
    cluster.step("rotate admin-password")?;
    wait_refused(cluster, "--command-config old.properties", "credentials")?;
    // Interruption: the password has changed, but the files have not.
    cluster.run("cp old.properties secure-1/client.properties")?;
    cluster.step("rotate admin-password")?;
    cluster.step("rotate admin-password")?;
    cluster.wait_output(&cluster.documented("user list")?, "admin")?;
    cluster.accept_changes(&["admin"])?;
    cluster.verify()?;
    roll(cluster, &[1, 2, 3])?;

    // Mistake: the only administrator is removed. No restart revives the first password.
    cluster.stop_load();
    cluster.admin("vltava user remove admin")?;
    cluster.stop_all()?;
    (1..=3).try_for_each(|id| cluster.start(id))?;
    wait_refused(cluster, "--command-config old.properties", "credentials")?;
    cluster.wait_output(&cluster.documented("<(cat")?, "admin")?;
    cluster.wait_healthy()?;
    cluster.progress()
}

fn node_credential(cluster: &mut Deployment) -> Outcome {
    start_secured(cluster)?;
    cluster.run("(cat secure-1/client.properties; grep ^sasl.jaas secure-1/server.properties) > old.properties")?;
    cluster.run("vltava user list --command-config old.properties")?;
    rotate_node_credential(cluster)?;
    wait_refused(cluster, "--command-config old.properties", "credentials")
}

fn staged(cluster: &Deployment, secret: &str, step: &str) -> Outcome<String> {
    Ok(cluster.documented(&format!("--step {step}"))?.replace("node-credential", secret))
}

/// Runs a step as if it had been interrupted after the first directory, and checks that the next must wait for the rest.
fn interrupted_step(cluster: &Deployment, secret: &str, [step, next]: [&str; 2]) -> Outcome {
    let command = staged(cluster, secret, step)?;
    cluster.run(&command.replace('*', "1"))?;
    cluster.refuse(&staged(cluster, secret, next)?, &format!("complete --step {step}"))?;
    cluster.run(&command).map(drop)
}

fn rotate_node_credential(cluster: &mut Deployment) -> Outcome {
    cluster.refuse(&cluster.documented("node-credential --step switch")?, "--step add")?;
    interrupted_step(cluster, "node-credential", ["add", "switch"])?;
    roll(cluster, &[1, 2, 3])?;
    cluster.run("cp secure-1/server.properties previous.properties")?;
    interrupted_step(cluster, "node-credential", ["switch", "remove"])?;
    roll(cluster, &[1])?;
    // Interruption: all nodes crash while they use different credentials. Node 1 then rolls back.
    (1..=3).try_for_each(|id| cluster.kill(id))?;
    cluster.start_all()?;
    cluster.run("cp previous.properties secure-1/server.properties")?;
    roll(cluster, &[2, 1])?;
    cluster.step("node-credential --step switch")?;
    roll(cluster, &[3, 1])?;
    cluster.step("node-credential --step remove")?;
    roll(cluster, &[1, 2, 3])
}

/// Installs a node's files, and waits until it presents that certificate.
fn reload(cluster: &mut Deployment, id: u16) -> Outcome {
    install(cluster, id)?;
    let expected = cluster.run(&format!("openssl x509 -in secure-{id}/broker.pem"))?;
    cluster.wait_output(&format!("openssl s_client -connect localhost:{} </dev/null", port(id)), &expected)
}

fn certificate(cluster: &mut Deployment) -> Outcome {
    start_secured(cluster)?;
    let show =
        |cluster: &Deployment, what: &str| cluster.run(&format!("openssl x509 -in secure-2/broker.pem -noout {what}"));
    for _ in 0..2 {
        let (key, names) = (show(cluster, "-pubkey")?, show(cluster, "-subject -ext subjectAltName")?);
        cluster.step("rotate certificate")?;
        ensure(show(cluster, "-pubkey")? != key, "the key is unchanged")?;
        ensure(show(cluster, "-subject -ext subjectAltName")? == names, "the names have changed")?;
        reload(cluster, 2)?;
        roll(cluster, &[3])?;
    }
    // Mistakes: no CA key, and that of another cluster.
    cluster.refuse("vltava secure rotate certificate secure-2", "--like")?;
    cluster.run("vltava secure --config kafka-1.properties --to other")?;
    cluster.refuse("vltava secure rotate certificate --like other secure-2", "belongs to no certificate")
}

fn ca(cluster: &mut Deployment) -> Outcome {
    cluster.run("cp secure-1/authority.pem old.pem")?;
    interrupted_step(cluster, "ca", ["add", "switch"])?;
    (1..=3).try_for_each(|id| install(cluster, id))?;
    // Restarts the clients.
    cluster.verify()?;
    interrupted_step(cluster, "ca", ["switch", "remove"])?;
    reload(cluster, 1)?;
    // Interruption: a crash makes the nodes reconnect while their certificates are from different CAs.
    cluster.kill(1)?;
    cluster.start_all()?;
    (2..=3).try_for_each(|id| reload(cluster, id))?;
    cluster.run(&staged(cluster, "ca", "remove")?)?;
    (1..=3).try_for_each(|id| install(cluster, id))?;
    cluster.verify()?;
    ensure(cluster.run("ls secure-*/*.key")? == "secure-1/authority.key\n", "an old CA key remains")?;
    cluster.refuse("openssl verify -CAfile secure-2/authority.pem old.pem", "verification failed")?;
    // Mistake: a client was forgotten.
    wait_refused(
        cluster,
        "--command-config secure-1/client.properties -X ssl.truststore.location=old.pem",
        "certificate",
    )?;
    cluster.run("vltava secure --config kafka-3.properties --like secure-1 --to added").map(drop)
}

fn from_release(cluster: &mut Deployment) -> Outcome {
    start_secured_by(cluster, &releases::binary("9a06232", &cluster.site.options)?)?;
    (1..=3).for_each(|id| cluster.define(id, &on(id, SERVE)));
    cluster.stop_all()?;
    cluster.start_all()?;
    // A node whose files are generated now works with the others.
    cluster.run("rm -r secure-3")?;
    cluster.run(
        "vltava secure --config kafka-3.properties --like secure-1 --to secure-3 --install-dir $PWD/node3/secure",
    )?;
    roll(cluster, &[3])?;
    // Mistake: this would lock the nodes out.
    let add = "vltava user add admin --password-file new-password --command-config secure-1/client.properties";
    cluster.refuse(add, "node-credential")?;
    cluster.refuse(&cluster.documented("rotate admin-password")?, "node-credential")?;
    rotate_node_credential(cluster)?;
    admin_password(cluster)?;
    ca(cluster)
}
