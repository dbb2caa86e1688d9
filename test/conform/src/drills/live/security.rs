//! SASL_SSL and ACLs in a live migration: SCRAM for clients and between brokers, and PLAIN on the controller listener.

use crate::drills::cluster::Deployment;
use crate::drills::{Outcome, ensure};

const MECHANISM: &str = "SCRAM-SHA-512";
/// `node` and `admin` are super users. `app` runs the Java clients, and only `operator` may also alter broker configurations.
const USERS: [&str; 4] = ["node", "admin", "app", "operator"];

/// Creates a CA, a certificate for all nodes, and each user's `USER.properties`.
pub fn install(cluster: &mut Deployment) -> Outcome {
    let request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365";
    cluster.run(&format!("{request} -subj /CN=ca -keyout ca.key -out ca.pem"))?;
    let extensions = "-addext subjectAltName=IP:127.0.0.1,DNS:localhost -addext basicConstraints=CA:FALSE";
    cluster.run(&format!(
        "{request} -subj /CN=node {extensions} -CA ca.pem -CAkey ca.key -keyout node.key -out node.crt"
    ))?;
    cluster.run("cat node.key node.crt > node.pem")?;
    for user in USERS {
        cluster.site.write(&format!("{user}.properties"), &client_settings(cluster, user))?;
    }
    cluster.client_config = Some(cluster.site.directory.join("admin.properties"));
    Ok(())
}

pub fn format_options() -> [String; 4] {
    USERS.map(|user| format!("--add-scram={MECHANISM}=[name={user},password={user}-secret]"))
}

pub fn client_settings(cluster: &Deployment, user: &str) -> String {
    let (trust, login) = (trust_store(cluster), scram_login(user));
    format!("security.protocol=SASL_SSL\nsasl.mechanism={MECHANISM}\nsasl.jaas.config={login}\n{trust}")
}

pub fn node_settings(cluster: &Deployment) -> String {
    format!(
        "super.users=User:node;User:admin\nssl.keystore.type=PEM\nssl.keystore.location={}\n{}\
         sasl.enabled.mechanisms={MECHANISM}\nsasl.mechanism.inter.broker.protocol={MECHANISM}\n\
         listener.name.client.scram-sha-512.sasl.jaas.config={}\n\
         sasl.mechanism.controller.protocol=PLAIN\nlistener.name.controller.sasl.enabled.mechanisms=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
         username=\"node\" password=\"node-secret\" user_node=\"node-secret\";\n",
        cluster.site.directory.join("node.pem").display(),
        trust_store(cluster),
        scram_login("node"),
    )
}

fn trust_store(cluster: &Deployment) -> String {
    format!("ssl.truststore.type=PEM\nssl.truststore.location={}\n", cluster.site.directory.join("ca.pem").display())
}

fn scram_login(user: &str) -> String {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    format!("{module} required username=\"{user}\" password=\"{user}-secret\";")
}

pub fn create_acls(cluster: &Deployment) -> Outcome {
    let resources =
        ["produce", "consume", "manage", "group", "transaction"].map(|option| format!("--{option} 'live-*'"));
    cluster.admin(&format!("vltava acl allow app {}", resources.join(" ")))?;
    cluster.admin("vltava acl allow operator --everything").map(drop)
}

/// A change of a broker's configuration goes to that broker, which forwards it over its own connection as a super user. The
/// controller must authorize the client's principal instead.
pub fn check_forwarded_principal(cluster: &Deployment, broker: u16, round: u32) -> Outcome {
    let alter = |user: &str, value: u32| {
        let change = format!("vltava config alter --broker {broker} log.retention.ms={value}");
        format!("{change} --timeout 120 --command-config {user}.properties")
    };
    cluster.run(&alter("operator", 900_000_000 + round))?;
    let (succeeded, output) = cluster.attempt(&alter("app", 800_000_000))?;
    let is_denied = !succeeded && output.to_lowercase().contains("authoriz");
    ensure(is_denied, format!("broker {broker} did not deny a change by a user without ACLs: {output}"))
}
