//! `vltava secure` on one node. The rotations of a cluster are drills.

use super::node::{BASE, Node, PLAIN, free_address};

const SERVE: &str = "vltava serve --config secure/server.properties";
const AS_ADMIN: &str = "--command-config secure/client.properties";

fn secured() -> Node {
    let node = Node::new();
    node.write("server.properties", &format!("{BASE}listeners=PLAINTEXT://ADDRESS\n"));
    node.run("vltava secure --config server.properties --host localhost");
    node
}

#[test]
fn the_first_password_never_comes_back() {
    let mut node = secured();
    node.serve(SERVE);
    node.run(&format!("echo changed | vltava user add admin --password-file - {AS_ADMIN}"));
    node.run(r#"sed 's/password="[^"]*"/password="changed"/' secure/client.properties > changed.properties"#);
    let check = |node: &mut Node| {
        node.serve(SERVE);
        node.refuse(&format!("vltava topic list {AS_ADMIN}"), "credentials");
    };
    check(&mut node);
    node.run("vltava user remove admin --command-config changed.properties");
    check(&mut node);
}

#[test]
fn the_nodes_user_cannot_be_changed_by_a_client() {
    let mut node = secured();
    node.serve(SERVE);
    let user = r#""$(sed -n 's/.*username="\([^"]*\)".*/\1/p' secure/server.properties)""#;
    node.refuse(&format!("echo changed | vltava user add {user} --password-file - {AS_ADMIN}"), "node-credential");
    // Kafka needs the same password in the metadata, so a rollback must be able to store it.
    node.run(r#"sed -n 's/.*password="\([^"]*\)".*/\1/p' secure/server.properties > same"#);
    node.run(&format!("vltava user add {user} --password-file same {AS_ADMIN}"));
    node.refuse(&format!("vltava user remove {user} {AS_ADMIN}"), "node-credential");
}

#[test]
fn a_secured_node_starts_without_security_only_on_purpose() {
    const BARE: &str = "vltava serve --config server.properties";
    let mut node = secured();
    node.serve(SERVE);
    node.run(&format!("vltava acl allow alice --produce pay {AS_ADMIN}; vltava topic create pay {AS_ADMIN}"));
    node.kill();
    for flags in ["", "--dry-run"] {
        node.refuse(&format!("timeout 60 {BARE} {flags}"), "--remove-security");
    }
    node.serve(&format!("env VLTAVA_REMOVE_SECURITY=true {BARE}"));
    node.serve(BARE);
    node.run("vltava topic describe pay");
    assert!(node.read("log").contains("does not enforce them"), "{}", node.read("log"));
}

#[test]
fn a_torn_metadata_log_does_not_hide_that_a_node_was_secured() {
    let mut node = secured();
    node.serve(SERVE);
    node.run(&format!("vltava topic create pay {AS_ADMIN}"));
    node.kill();
    node.run("for log in data/__cluster_metadata-0/*.log; do truncate -s -4 $log; printf torn >> $log; done");
    node.run("rm data/__cluster_metadata-0/.vltava_committed");
    node.refuse("timeout 60 vltava serve --config server.properties", "--remove-security");
}

#[test]
fn the_host_is_advertised() {
    let mut node = secured();
    node.serve(SERVE);
    let described = node.run(&format!("vltava cluster describe {AS_ADMIN}"));
    assert!(described.contains(&node.address.replace("127.0.0.1", "localhost")), "{described}");
    let two = "listeners=IN://127.0.0.2:1,OUT://127.0.0.3:2\nlistener.security.protocol.map=IN:PLAINTEXT,OUT:PLAINTEXT\n\
               inter.broker.listener.name=IN\nadvertised.listeners=IN://127.0.0.2:1,\\\n  OUT://127.0.0.3:7\n";
    node.write("two.properties", two);
    node.run("vltava secure --config two.properties --host localhost --to two");
    assert!(node.read("two/server.properties").contains("\nadvertised.listeners=IN://127.0.0.2:1,OUT://localhost:7\n"));
    assert!(node.read("two/client.conf").starts_with("bootstrap.servers=localhost:7\n"));
    node.refuse("vltava secure --listen ADDRESS --host localhost:9092 --to other", "without a port");
}

#[test]
fn the_printed_steps_work_with_an_install_directory() {
    let mut node = Node::new();
    node.write("server.properties", &format!("{BASE}listeners=PLAINTEXT://ADDRESS\n"));
    let steps = node.run(r#"vltava secure --config server.properties --to 'node 1' --install-dir "$PWD/etc""#);
    assert!(
        steps.contains("Copy server.properties, broker.pem and authority.pem") && !steps.contains("Stop"),
        "{steps}"
    );
    node.run("mkdir etc; cp 'node 1'/{server.properties,broker.pem,authority.pem} etc");
    let printed = |start: &str| steps.lines().map(str::trim).find(|line| line.starts_with(start)).expect(start);
    node.serve(printed("vltava serve"));
    node.run(&format!("echo secret | {} --password-file -", printed("vltava user")));
    node.run(printed("vltava acl"));
}

#[test]
fn a_command_without_credentials_is_told_how_to_pass_them() {
    let mut with_tls = secured();
    with_tls.serve(SERVE);
    for node in [with_tls, Node::started(&[PLAIN])] {
        for command in ["topic list", "doctor"] {
            let output = node.attempt(&format!("vltava {command} --timeout 2")).expect_err(command);
            assert!(output.contains("--command-config") && !output.contains("vltava serve"), "{output}");
        }
    }
}

#[test]
fn the_ca_key_is_not_copied() {
    let node = secured();
    node.run("vltava secure --config server.properties --like secure --to second");
    assert_eq!(node.run("ls second"), "authority.pem\nbroker.pem\nclient.conf\nclient.properties\nserver.properties\n");
    assert_eq!(node.run("find secure second -type f -perm /077"), "");
}

#[test]
fn the_flags_of_serve_become_settings() {
    let (mut node, peer) = (Node::new(), free_address());
    let flags = format!(
        "--node-id 7 --listen ADDRESS --peer-listen {peer} --voters 7@{peer} --data-dir disk \
         --set num.partitions=5 --set vltava.http.listen=none --log-format json"
    );
    node.serve(&format!("vltava serve {flags}"));
    node.run("vltava topic create before");
    node.refuse(&format!("vltava secure {flags} --set ssl.keystore.location=other"), "is generated");
    node.run(&format!("vltava secure {flags}"));
    node.serve(SERVE);
    node.run(&format!("vltava topic describe before {AS_ADMIN}; vltava topic create after {AS_ADMIN}"));
    node.run(&format!("echo record | vltava produce after -p 4 {AS_ADMIN}"));
    assert!(
        node.read("secure/server.properties").contains("\nvltava.log.format=json\n")
            && std::net::TcpStream::connect(peer).is_ok()
    );
}

#[test]
fn a_malformed_credential_stops_the_start() {
    let node = secured();
    for setting in ["node.alternate=hunter2", "node.alternate=vltava-nodes-1:hunter2", "initial.admin=hunter2"] {
        let error = node.attempt(&format!("timeout 60 {SERVE} --set vltava.security.{setting}")).expect_err(setting);
        assert!(error.contains("vltava.security.") && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn the_alternate_node_credential_is_accepted_while_it_is_set() {
    let mut node = secured();
    node.run(r#"sed 's/username=.*/username="next" password="secret";/' secure/client.properties > next.properties"#);
    node.serve(&format!("{SERVE} --set vltava.security.node.alternate=next:secret"));
    node.run("vltava topic list --command-config next.properties");
    node.serve(SERVE);
    node.refuse("vltava topic list --command-config next.properties", "credentials");
}

#[test]
fn earlier_authorization_settings_get_a_warning() {
    let node = Node::new();
    node.write("old.properties", "allow.everyone.if.no.acl.found=true\nsuper.users=User:admin;User:ops\n");
    let output = node.run("vltava secure --config old.properties --listen ADDRESS");
    assert!(output.contains("every user can change ACLs") && output.contains("User:ops is no longer"), "{output}");
    assert!(!output.contains("User:admin is no longer"), "{output}");
}

#[test]
fn a_password_beyond_ascii_is_escaped_for_java() {
    let mut node = secured();
    node.serve(SERVE);
    node.write("password", "řeka🌊");
    node.run(&format!("vltava user add admin --password-file password {AS_ADMIN}"));
    node.run("vltava secure rotate admin-password --password-file password secure");
    assert!(node.read("secure/client.properties").contains(r"\u0159eka\ud83c\udf0a"));
    assert!(node.read("secure/client.conf").contains("řeka🌊"));
    node.run(&format!("vltava user list {AS_ADMIN}"));
}
