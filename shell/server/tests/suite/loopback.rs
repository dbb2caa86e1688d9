//! Where a node listens if `listeners` is not set.

use server::Server;
use server::config::{Config, Options};
use std::io::{Read, Write};
use std::net::{Ipv6Addr, TcpListener, TcpStream};
use vltava_process::Scratch;

const LOOPBACK: &str = "127.0.0.1:9092";
const ALL_INTERFACES: &str = ":9092";

fn scratch() -> Scratch {
    Scratch::new(env!("CARGO_TARGET_TMPDIR"), "loopback")
}

/// `words` are settings, and variables in upper case. `DIR` stands for the directory.
fn read(directory: &Scratch, words: &str) -> Config {
    let words = format!("log.dirs=DIR/one {words}").replace("DIR/", &format!("{}/", directory.display()));
    let (variables, set): (Vec<_>, _) = words
        .split_whitespace()
        .map(str::to_owned)
        .partition(|word| word.starts_with("VLTAVA_") || word.starts_with("XDG_"));
    let variables = variables.iter().filter_map(|word| word.split_once('='));
    let environment = Vec::from_iter(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    Config::read(&Options { set, ..Options::default() }, &environment).expect("valid settings")
}

fn address(directory: &Scratch, words: &str) -> String {
    let config = read(directory, words);
    assert!(config.http.iter().all(|http| http.address.host == config.listeners[0].address.host));
    config.listeners[0].address.to_string()
}

/// Starts the node on free ports.
fn start(mut config: Config) -> Server {
    config.listeners[0].address.port = 0;
    config.http.iter_mut().for_each(|http| http.address.port = 0);
    Server::start(config, None, || None).expect("the node starts")
}

fn run(directory: &Scratch, words: &str) {
    start(read(directory, words)).stop().expect("the node stops");
}

#[test]
fn a_new_node_stays_on_loopback_until_an_address_is_named() {
    let directory = scratch();
    for words in ["", "num.partitions=3", "vltava.schema.registry.listen=:8081", "controller.quorum.voters="] {
        assert_eq!(address(&directory, words), LOOPBACK, "{words}");
    }
    for words in [
        "listeners=PLAINTEXT://:9092",
        "advertised.listeners=PLAINTEXT://kafka:9092",
        "VLTAVA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092",
        "controller.quorum.voters=1@kafka:9092",
        "controller.quorum.bootstrap.servers=kafka:9092",
        "zookeeper.connect=zookeeper:2181",
        "VLTAVA_IMAGE_DATA_DIR=DIR/one",
        "VLTAVA_KAFKA_ENV=",
    ] {
        assert_eq!(address(&directory, words), ALL_INTERFACES, "{words}");
    }
}

#[test]
fn a_directory_keeps_the_default_that_it_was_created_with() {
    let directory = scratch();
    run(&directory, "listeners=PLAINTEXT://127.0.0.1:0");
    assert_eq!(address(&directory, ""), LOOPBACK);
    run(&directory, "log.dirs=DIR/one,DIR/two");
    assert_eq!(address(&directory, "log.dirs=DIR/two"), LOOPBACK, "an added disk is marked too");
    // As an earlier release leaves them.
    for name in ["one", "two"] {
        std::fs::remove_file(directory.join(name).join(".vltava_loopback")).expect("it was marked");
    }
    run(&directory, "log.dirs=DIR/one,DIR/two,DIR/three listeners=PLAINTEXT://127.0.0.1:0");
    assert_eq!(address(&directory, "log.dirs=DIR/one,DIR/two,DIR/three"), ALL_INTERFACES);
}

#[test]
fn a_replaced_disk_keeps_the_default_of_its_predecessor() {
    let directory = scratch();
    let records = directory.join("state/vltava/mounts");
    std::fs::create_dir_all(&records).expect("the directory is writable");
    let one = directory.canonicalize().expect("it exists").join("one").display().to_string();
    for (record, expected) in [(format!("{one}\n"), LOOPBACK), (format!("{one}\nopen {one}\n"), ALL_INTERFACES)] {
        std::fs::write(records.join("%2Fdisk"), record).expect("the directory is writable");
        assert_eq!(address(&directory, "XDG_STATE_HOME=DIR/state"), expected);
        assert_eq!(address(&directory, "XDG_STATE_HOME=DIR/state log.dirs=DIR/two"), LOOPBACK);
    }
}

#[test]
fn the_debian_package_has_the_default_also_on_an_older_directory() {
    let directory = scratch();
    std::fs::write(directory.join("meta.properties"), "").expect("the directory is writable");
    let config = Some(concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/server.properties").into());
    let options = Options { config, data_dir: Some(directory.to_path_buf()), ..Options::default() };
    assert!(Config::read(&options, &[]).expect("valid settings").has_loopback_default);
}

#[test]
fn localhost_works_in_both_address_families() {
    /// Metadata v1 for no topics, with its length.
    const METADATA: [u8; 18] = [0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    let directory = scratch();
    let server = start(read(&directory, ""));
    let (kafka, http) = (server.addresses()[0], server.http().expect("it is on"));
    assert!(kafka.ip().is_loopback() && http.ip().is_loopback());
    let has_ipv6 = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
    for host in ["127.0.0.1"].into_iter().chain(has_ipv6.then_some("::1")) {
        let exchange = |port: u16, request: &[u8], bytes: usize| {
            let (mut stream, mut response) = (TcpStream::connect((host, port)).expect(host), vec![0; bytes]);
            stream.write_all(request).and_then(|()| stream.read_exact(&mut response)).expect(host);
            response
        };
        assert!(exchange(kafka.port(), &METADATA, 27).ends_with(b"127.0.0.1"), "the advertised host");
        assert_eq!(exchange(http.port(), b"GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n", 12), b"HTTP/1.1 200");
    }
    server.stop().expect("the node stops");
}
