//! The defaults of the images and of the Debian package yield to the user's settings, and no data is left behind.

use super::Quorum;
use std::fs;
use std::time::{Duration, UNIX_EPOCH};

/// What `serve --dry-run` prints.
fn plan(cluster: &Quorum, flags: &str, variables: &str) -> String {
    let variables = variables.split(' ').filter_map(|pair| pair.split_once('='));
    let output = cluster.command(&format!("serve --dry-run {flags}")).envs(variables).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[test]
fn the_drop_in_images_yield_to_variables_and_files() {
    let cluster = Quorum::new();
    fs::write(cluster.root.join("file"), "log.dir=mine").unwrap();
    for image in ["apache", "confluent", "bitnami"] {
        for (flags, variables) in [
            ("", "VLTAVA_LOG_DIR=mine"),
            ("--config file", ""),
            ("", "VLTAVA_LOG_DIRS=mine VLTAVA_LISTENERS=A://:1 VLTAVA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT"),
        ] {
            let plan = plan(&cluster, flags, &format!("VLTAVA_KAFKA_ENV={image} {variables}"));
            assert!(plan.starts_with("mine"), "{image} {flags} {variables}: {plan}");
        }
    }
}

#[test]
fn serve_takes_the_arguments_of_kafka_server_start() {
    let cluster = Quorum::new();
    fs::write(cluster.root.join("file"), "log.dirs=mine").unwrap();
    assert!(plan(&cluster, "file", "").starts_with("mine"));
    assert!(plan(&cluster, "file --override log.dirs=other", "").starts_with("other"));
    let refused = plan(&cluster, "--set log.dirs=mine ssl.key.password=s3cret", "");
    assert!(refused.contains("put --set before") && !refused.contains("s3cret"), "{refused}");
}

#[test]
fn a_variable_that_was_overridden_does_not_abandon_the_data() {
    let cluster = Quorum::new();
    let packaged = include_str!("../../../../../packaging/server.properties");
    fs::write(cluster.root.join("file"), packaged.replace("/var/lib/vltava", "packaged")).unwrap();
    let check = |flags: &str, expected: &str| {
        let plan = plan(&cluster, &format!("--config file {flags}"), "VLTAVA_LOG_DIR=mine");
        assert!(plan.contains(expected), "{plan}");
    };
    let format = |name: &str, cluster_id: &str| {
        fs::create_dir_all(cluster.root.join(name)).unwrap();
        let properties = format!("version=1\nnode.id=1\ncluster.id={cluster_id}");
        fs::write(cluster.root.join(name).join("meta.properties"), properties).unwrap();
    };
    check("", "mine");
    format("packaged", "real");
    check("", "packaged holds a node's data");
    format("mine", "other");
    check("", "packaged holds a node's data");
    check("--data-dir mine", "cluster.id=other");
    format("mine", "real");
    check("", "cluster.id=real");
    let write_segment = |name: &str, at_ms| {
        fs::create_dir_all(cluster.root.join(name).join("rivers-0")).unwrap();
        let segment = fs::File::create(cluster.root.join(name).join("rivers-0/00000000000000000000.log")).unwrap();
        segment.set_modified(UNIX_EPOCH + Duration::from_millis(at_ms)).unwrap();
    };
    write_segment("packaged", 9500);
    for (copy_ms, is_current) in [(9500, true), (9400, false), (9000, true), (8000, false)] {
        write_segment("mine", copy_ms);
        let plan = plan(&cluster, "--config file", "VLTAVA_LOG_DIR=mine");
        assert_eq!(plan.contains("packaged holds a node's data"), !is_current, "{copy_ms}: {plan}");
    }
}

#[test]
fn the_default_image_does_not_ignore_a_request_for_authentication() {
    let cluster = Quorum::new();
    let image = format!("VLTAVA_IMAGE_DATA_DIR={}/image KAFKA_LISTENERS=SASL_PLAINTEXT://:1", cluster.root.display());
    let refused = plan(&cluster, "--data-dir mine", &image);
    assert!(refused.contains("refusing to listen without authentication"), "{refused}");
    let own = "VLTAVA_LISTENERS=SASL_PLAINTEXT://:1,PLAINTEXT://127.0.0.1:2 VLTAVA_INTER_BROKER_LISTENER_NAME=PLAINTEXT \
               VLTAVA_LISTENER_NAME_SASL__PLAINTEXT_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256";
    let accepted = plan(&cluster, "--data-dir mine", &format!("{image} {own}"));
    assert!(accepted.starts_with("mine"), "{accepted}");
}
