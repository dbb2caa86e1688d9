//! A load that registers schemas through every node at once, and checks that each confirmed id keeps its schema.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use types::Rng;
use vltava_process::{DEADLINE, poll};

const WRITERS: u64 = 6;
const TIMEOUT: Duration = Duration::from_secs(5);
/// A node is left alone for this long after it has failed.
const BACKOFF: Duration = Duration::from_millis(100);

/// Returns the status and the JSON of the response.
pub fn call(address: SocketAddr, method: &str, path: &str, body: &Value) -> io::Result<(u16, Value)> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let headers = format!(
        "Host: {address}\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    stream.write_all(format!("{method} {path} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    let parse =
        || Some((response.get(9..12)?.parse().ok()?, serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?));
    parse().ok_or_else(|| io::Error::other(format!("the response is incomplete: {response}")))
}

/// A registration that a node has confirmed.
#[derive(Debug)]
struct Confirmed {
    subject: String,
    schema: String,
    version: i64,
    id: i64,
}

#[derive(Default)]
struct History {
    confirmed: Vec<Confirmed>,
    failed: usize,
    findings: Vec<String>,
}

pub struct Registrations {
    nodes: Vec<SocketAddr>,
    is_ending: Arc<AtomicBool>,
    writers: Vec<JoinHandle<History>>,
}

impl Registrations {
    /// Each writer waits for `pause` between its registrations.
    pub fn start(nodes: &[SocketAddr], seed: u64, pause: Duration) -> Result<Registrations, String> {
        let configure =
            || call(nodes[0], "PUT", "/config", &json!({ "compatibility": "NONE" })).ok().filter(|it| it.0 == 200);
        poll(DEADLINE, configure).ok_or("the schema registry accepts no change")?;
        let (is_ending, numbers) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let start = |writer: u64| {
            let (nodes, is_ending, numbers) = (nodes.to_vec(), is_ending.clone(), numbers.clone());
            thread::spawn(move || {
                let (mut rng, mut history) = (Rng::new(seed ^ writer << 32), History::default());
                while !is_ending.load(Ordering::Relaxed) {
                    // Two writers register each schema, at about the same time.
                    history.register(&nodes, &mut rng, numbers.fetch_add(1, Ordering::Relaxed) / 2);
                    thread::sleep(pause);
                }
                history
            })
        };
        let writers = (0..WRITERS).map(start).collect();
        Ok(Registrations { nodes: nodes.to_vec(), is_ending, writers })
    }

    /// Checks every node, once all are running. Returns a summary, or the findings.
    pub fn finish(mut self) -> Result<String, String> {
        self.is_ending.store(true, Ordering::Relaxed);
        let mut all = History::default();
        for writer in self.writers.drain(..) {
            let history = writer.join().map_err(|_| "a writer of schemas has panicked")?;
            all.confirmed.extend(history.confirmed);
            all.findings.extend(history.findings);
            all.failed += history.failed;
        }
        self.nodes.iter().try_for_each(|node| all.check(*node))?;
        match (all.confirmed.len(), &all.findings[..]) {
            (0, _) => Err("no registration was confirmed".to_owned()),
            (count, []) => {
                Ok(format!("{count} registrations were confirmed and {} failed: each id keeps its schema", all.failed))
            }
            (_, findings) => Err(findings[..findings.len().min(20)].join("\n")),
        }
    }
}

impl Drop for Registrations {
    fn drop(&mut self) {
        self.is_ending.store(true, Ordering::Relaxed);
    }
}

impl History {
    fn register(&mut self, nodes: &[SocketAddr], rng: &mut Rng, number: u64) {
        let mut any_node = || nodes[usize::try_from(rng.below(nodes.len() as u64)).expect("it is an index")];
        let (writer, reader) = (any_node(), any_node());
        let subject = format!("load-{}-{}", number / 16, rng.below(2));
        let schema = format!(r#"{{"type":"fixed","name":"F{number}","size":1}}"#);
        let response =
            match call(writer, "POST", &format!("/subjects/{subject}/versions"), &json!({ "schema": schema })) {
                Ok((200, response)) => response,
                Ok((..500, response)) => return self.findings.push(format!("{writer} refused {schema}: {response}")),
                Ok(_) | Err(_) => {
                    self.failed += 1;
                    return thread::sleep(BACKOFF);
                }
            };
        let [id, version] = ["id", "version"].map(|name| response[name].as_i64().unwrap_or(-1));
        // Any node must now have it, or fail.
        let path = if rng.one_in(2) {
            format!("/schemas/ids/{id}")
        } else {
            format!("/subjects/{subject}/versions/{version}")
        };
        if let Ok((..500, read)) = call(reader, "GET", &path, &Value::Null)
            && (read["schema"] != schema || read["id"] != id)
        {
            self.findings.push(format!("{writer} confirmed {response}, and then {path} of {reader} was {read}"));
        }
        self.confirmed.push(Confirmed { subject, schema, version, id });
    }

    fn check(&mut self, node: SocketAddr) -> Result<(), String> {
        let list = || call(node, "GET", "/schemas?limit=1000000", &Value::Null).ok().filter(|it| it.0 == 200);
        let (_, listed) = poll(DEADLINE, list).ok_or_else(|| format!("{node} does not list its schemas"))?;
        let (mut places, mut schemas, mut ids) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        for entry in listed.as_array().into_iter().flatten() {
            let (id, schema) = (entry["id"].as_i64(), entry["schema"].as_str());
            if *schemas.entry(id).or_insert(schema) != schema || *ids.entry(schema).or_insert(id) != id {
                self.findings.push(format!("on {node}, the id or the schema of {entry} is also in another pair"));
            }
            places.insert((entry["subject"].as_str(), entry["version"].as_i64()), (id, schema));
        }
        for it in &self.confirmed {
            let found = places.get(&(Some(it.subject.as_str()), Some(it.version)));
            if found != Some(&(Some(it.id), Some(it.schema.as_str()))) {
                self.findings.push(format!("{it:?} is {found:?} on {node}"));
            }
        }
        Ok(())
    }
}
