//! What a node exposes, without any setting, to other machines and to the other users of its own.

use super::node::{AS_ROOT, MTLS, Node, PLAIN, STORES, wait};

const SERVE: &str = "vltava serve --listen ADDRESS --data-dir data --set vltava.remote.storage.url=file://bucket";

/// Starts a node under this umask, and lets it write a record and a backup.
fn write_files(node: &mut Node, umask: &str) {
    node.serve(&format!("bash -c 'umask {umask}; exec {SERVE}'"));
    node.run("vltava topic create orders; echo record | vltava produce orders");
    wait("a backup", || !node.run("find bucket -type f -path '*metadata*' 2>/dev/null || true").is_empty());
    node.kill();
}

fn segment_mode(node: &Node) -> u32 {
    node.mode("data/orders-0/00000000000000000000.log")
}

#[test]
fn new_files_are_private_and_existing_directories_are_closed_to_other_users() {
    let mut node = Node::new();
    write_files(&mut node, "002");
    assert_eq!(node.run("find data bucket -perm /077"), "");
    node.run("chmod -R go+rX data bucket");
    node.serve(SERVE);
    let cluster = format!("bucket/{}", node.run("sed -n 's/^cluster.id=//p' data/meta.properties").trim());
    assert_eq!([node.mode("data"), node.mode(&cluster), node.mode("bucket")], [0o750, 0o750, 0o755]);
    node.kill();
    node.run("chmod 755 data");
    node.refuse(&format!("timeout 60 {SERVE} --set vltava.cluster.id=another"), "(CLUSTER_ID) is another");
    assert_eq!(node.mode("data"), 0o755, "a refused start closes nothing");
    node.run("mkdir data/postgresql bucket/photos; chmod 755 bucket/*");
    node.serve(SERVE);
    assert_eq!([node.mode("data"), node.mode("bucket/photos")], [0o755; 2], "other programs use them");
    assert_eq!(node.mode(&cluster), 0o750);
    // As in the images, whose volumes work with any user id.
    node.run("chmod 1777 data");
    node.serve(SERVE);
    assert_eq!(node.mode("data"), 0o777);
}

#[test]
fn a_bucket_that_several_users_share_keeps_the_inherited_umask() {
    for (mode, umask, expected) in [("775", "002", 0o660), ("777", "000", 0o666)] {
        let mut node = Node::new();
        node.run(&format!("mkdir -m {mode} bucket"));
        write_files(&mut node, umask);
        let backup = node.run("find bucket -type f -path '*metadata*' | head -n 1");
        assert_eq!((node.mode(backup.trim()), segment_mode(&node) & 0o007), (expected, 0));
    }
}

#[test]
fn a_umask_or_a_setgid_directory_lets_the_group_read_records_but_not_credentials() {
    for (prepare, umask) in [("true", "027"), ("chgrp $(id -g) .; chmod 2775 .", "022")] {
        let mut node = Node::new();
        node.run(prepare);
        write_files(&mut node, umask);
        let modes = [segment_mode(&node), node.mode("data/__cluster_metadata-0"), node.mode("bucket")];
        assert_eq!(modes, [0o640, 0o700, 0o700], "{prepare}");
        assert_eq!(node.run("find data bucket -perm /007"), "");
    }
}

#[test]
#[cfg(all(target_os = "linux", target_env = "gnu"))]
fn secrets_leave_the_process_list_and_still_apply() {
    let mut node = Node::new();
    node.write("server.properties", PLAIN);
    node.serve("vltava serve server.properties --data-dir data --set vltava.http.password=hunter2 --node-id 1");
    let arguments = |pid: &str| node.run(&format!("tr '\\0' ' ' </proc/$(cat {pid})/cmdline"));
    assert!(arguments("data/.lock").ends_with(" --set vltava.http.password=******* --node-id 1 "));
    node.run(&format!("vltava topic create orders {AS_ROOT}; echo record | vltava produce orders {AS_ROOT}"));
    let of_tool = AS_ROOT.replace("-X", "--command-property");
    for command in [
        format!("consume orders {AS_ROOT}"),
        format!("kafka-console-consumer --bootstrap-server ADDRESS --topic orders {of_tool}"),
    ] {
        let shown = node.run(&format!(
            "rm -f read; timeout 60 sh -c 'echo $$ >pid; exec vltava {command} --from-beginning' >read 2>&1 &
             until grep -qsx record read; do kill -0 $!; sleep 0.05; done
             tr '\\0' ' ' </proc/$(cat pid)/cmdline; kill $!"
        ));
        assert!(shown.contains("sasl.username=root") && shown.contains("sasl.password=**** "), "{shown}");
    }
}

#[test]
fn health_warns_of_a_listener_that_other_machines_reach_without_authentication() {
    let on_all_interfaces = |settings: &str| settings.replace("://ADDRESS", "://:PORT");
    let plaintext = "listeners=PLAINTEXT://ADDRESS\n";
    for (settings, exposed) in [
        (plaintext.to_owned(), None),
        (on_all_interfaces(plaintext), Some("listener PLAINTEXT")),
        (format!("{plaintext}vltava.schema.registry.listen=:0\n"), Some("the schema registry")),
        (
            "listeners=PLAINTEXT://ADDRESS,CONTROLLER://:0\ncontroller.listener.names=CONTROLLER\n".to_owned(),
            Some("listener CONTROLLER"),
        ),
        (on_all_interfaces(PLAIN), None),
        (on_all_interfaces(MTLS) + STORES, None),
        (on_all_interfaces(MTLS).replace("required", "requested") + STORES, Some("listener SSL")),
    ] {
        let mut node = Node::new();
        node.certificates("first");
        let port = node.address.rsplit(':').next().expect("a port").to_owned();
        node.start(&[&settings.replace("PORT", &port)]);
        let warning = format!("without authentication to {}", exposed.unwrap_or_default());
        assert_eq!(node.read("log").contains(&warning), exposed.is_some(), "{settings}");
        if exposed.is_some() && settings.starts_with("listeners=PLAINTEXT") {
            assert_eq!(node.run("vltava doctor").matches(&warning).count(), 1, "a note, so doctor succeeds");
        }
    }
}
