//! A mirror link copies schemas between the registries of two brokers.

use crate::world::{TIMEOUT_MAX, World};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

fn call(world: &World, request: &str, body: Option<Value>) -> Value {
    let (address, body) = (world.registry().replace("http://", ""), body.map(|it| it.to_string()).unwrap_or_default());
    let mut stream = TcpStream::connect(&address).expect("the registry listens");
    let headers = format!("Host: {address}\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    write!(stream, "{request} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n{body}").expect("it reads the request");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("it responds");
    serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON")
}

fn register(world: &World, subject: &str, schema: &str) -> Value {
    call(world, &format!("POST /subjects/{subject}/versions"), Some(json!({ "schema": schema })))
}

fn contents(world: &World) -> [Value; 3] {
    let mut versions = call(world, "GET /schemas?subjectPrefix=:*:&deleted=true", None);
    versions.as_array_mut().expect("a list").iter_mut().for_each(|version| version["ts"] = Value::Null);
    [versions, call(world, "GET /config", None), call(world, "GET /config/levels", None)]
}

#[track_caller]
fn run(world: &World, command: &str) {
    let output = world.run(command);
    assert!(!output.contains("\nexit "), "{output}");
}

#[test]
fn schemas_keep_their_ids_and_a_failover_skips_the_following_ones() {
    let (source, copy) = (&World::start(), &World::start());
    run(source, "topic create gauges");
    register(source, "unit", r#"{"type":"enum","name":"Unit","symbols":["CM"]}"#);
    let references = json!([{ "name": "Unit", "subject": "unit", "version": 1 }]);
    let gauge = json!({ "schema": r#"{"type":"array","items":"Unit"}"#, "references": references });
    call(source, "POST /subjects/gauges-value/versions", Some(gauge));
    register(source, "levels", r#""int""#);
    register(source, "levels", r#""long""#);
    assert_eq!(register(source, ":.staging:levels", r#""string""#)["id"], 5);
    assert_eq!(call(source, "DELETE /subjects/levels/versions/1", None), 1);
    call(source, "PUT /config", Some(json!({ "compatibility": "FULL" })));
    call(source, "PUT /config/levels", Some(json!({ "compatibility": "NONE" })));

    let create =
        format!("mirror create east --source-bootstrap {} --source-registry {}", source.bootstrap(), source.registry());
    run(copy, &format!("{create} --dry-run"));
    assert_eq!(contents(copy)[0], json!([]));
    run(copy, &create);
    while contents(copy) != contents(source) || !copy.run("topic list").contains("gauges") {
        assert!(copy.is_within_timeout(), "{:?}\n{}", contents(copy), copy.log());
        std::thread::sleep(Duration::from_millis(50));
    }
    assert_eq!(register(copy, "levels", r#""long""#)["id"], 4);
    let refusal = register(copy, "levels", r#""double""#).to_string();
    assert!(refusal.contains("mirror link east"), "{refusal}");

    run(copy, "mirror failover east --yes");
    assert_eq!(register(copy, "levels", r#""double""#)["id"], 1_000_006);
}

/// Forwards connections to a registry until it is cut.
struct Relay {
    url: String,
    is_cut: Arc<AtomicBool>,
}

impl Relay {
    fn to(world: &World) -> Relay {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let relay =
            Relay { url: format!("http://{}", listener.local_addr().expect("it is bound")), is_cut: Arc::default() };
        let (address, is_cut) = (world.registry().replace("http://", ""), relay.is_cut.clone());
        std::thread::spawn(move || -> std::io::Result<()> {
            loop {
                let (client, server) = (listener.accept()?.0, TcpStream::connect(&address)?);
                for (from, to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
                    let is_cut = is_cut.clone();
                    std::thread::spawn(move || forward(from, to, &is_cut));
                }
            }
        });
        relay
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream, is_cut: &AtomicBool) -> std::io::Result<()> {
    let mut buffer = [0; 4096];
    loop {
        match from.read(&mut buffer)? {
            count if count > 0 && !is_cut.load(Ordering::SeqCst) => to.write_all(&buffer[..count])?,
            _ => return to.shutdown(Shutdown::Both),
        }
    }
}

#[track_caller]
fn wait_until(world: &World, holds: impl Fn() -> bool) {
    assert!(vltava_process::poll(TIMEOUT_MAX, || holds().then_some(())).is_some(), "{}", world.log());
}

#[test]
fn a_record_waits_for_its_schema_and_a_failback_keeps_that_schema() {
    let (east, west) = (&World::start(), &World::start());
    let relay = Relay::to(east);
    run(east, "topic create gauges --partitions 1");
    register(east, "gauges-value", r#""int""#);
    run(west, &format!("mirror create east --source-bootstrap {} --source-registry {}", east.bootstrap(), relay.url));
    wait_until(west, || call(west, "GET /schemas/ids/1", None)["schema"] == r#""int""#);
    relay.is_cut.store(true, Ordering::SeqCst);
    assert_eq!(register(east, "gauges-value", r#""long""#)["id"], 2);
    for record in [b"\0\0\0\0\x01old", b"\0\0\0\0\x02new"] {
        assert!(east.feed("produce gauges", record).status.success());
    }
    let read = || west.run("consume gauges --from-beginning --exit-at-end");
    wait_until(west, || read().contains("old"));
    wait_until(west, || read().contains("new") || west.run("mirror describe east").contains("wait for their schemas"));
    run(west, "mirror failover east --yes");
    assert!(!read().contains("new"), "a record is exposed without its schema");

    let id = register(west, "gauges-value", r#""double""#)["id"].clone();
    let source = format!("--source-bootstrap {} --source-registry {}", west.bootstrap(), west.registry());
    run(east, &format!("mirror create west {source} --reverse --set-aside {}", east.file("saved")));
    wait_until(east, || call(east, "GET /subjects/gauges-value/versions/2", None)["id"] == id);
    assert_eq!(call(east, "GET /schemas/ids/2", None)["schema"], r#""long""#);
}
