//! A scenario's connections to one broker. Records requests and responses, and normalizes the values that differ
//! between any two brokers: ids, timestamps and addresses.

use crate::batches;
use crate::tree::{Fact, Tree};
use bytes::{Bytes, BytesMut};
use std::collections::{BTreeMap, VecDeque};
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::mpsc::{Sender, channel};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use types::codec::Reader;
use types::{Text, Uuid};
use wire::{ApiKey, Call, Response, ResponseHeader};

/// How long an answer may take. Nothing that a story asks makes a broker wait for so long.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The longest answer that is read.
const ANSWER_BYTES_MAX: usize = 256 << 20;
/// A time this near is the moment of the run: two brokers are never asked at the same one.
pub(crate) const NOW_MS: i64 = 3_600_000;
/// What an answer that never came says.
const SILENCE: &str = "no answer";
const CLOSED: &str = "the connection was closed";

/// The topic and group configs that Kafka 4.3 lacks: those of Kafka 4.4, and Vltava's own.
const NEWER_CONFIGS: &[&str] = &[
    "errors.deadletterqueue.copy.record.enable",
    "errors.deadletterqueue.group.enable",
    "errors.deadletterqueue.topic.name",
    "max.decompressed.message.bytes",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
    "streams.assignor.name",
    "streams.rack.aware.assignment.tags",
    "vltava.share.retry.backoff.max.ms",
    "vltava.share.retry.backoff.ms",
];

/// A question and what it brought.
pub struct Exchange {
    pub key: ApiKey,
    pub version: i16,
    pub asked: String,
    pub answer: Vec<Fact>,
}

/// An exchange before its ids have names: those of an answer are learned from it.
struct Raw {
    key: ApiKey,
    version: i16,
    asked: String,
    answer: Tree,
    notes: Vec<Fact>,
}

struct Connection {
    stream: TcpStream,
    /// Numbers of the questions that are still open, with what was asked.
    open: VecDeque<(i32, i16, String)>,
}

pub struct Side {
    address: String,
    /// Names of this run alone: topics, groups and the like begin with it.
    pub prefix: String,
    /// The directory of the broker's remote storage, if it has any.
    pub bucket: Option<PathBuf>,
    connections: BTreeMap<usize, Connection>,
    correlation_id: i32,
    /// What ids that this broker made stand for.
    names: BTreeMap<String, String>,
    topics: BTreeMap<String, Uuid>,
    exchanges: Vec<Raw>,
    /// What the next question's bytes do not say to who reads a report.
    about: String,
    /// Requests a restart of both brokers, which is done when the enclosed sender is dropped.
    restarts: Sender<Sender<()>>,
}

impl Side {
    #[must_use]
    pub fn new(address: &str, prefix: &str, restarts: Sender<Sender<()>>) -> Side {
        Side {
            address: address.to_owned(),
            prefix: prefix.to_owned(),
            bucket: None,
            connections: BTreeMap::new(),
            correlation_id: 0,
            names: BTreeMap::new(),
            topics: BTreeMap::new(),
            exchanges: Vec::new(),
            about: String::new(),
            restarts,
        }
    }

    /// Returns once both brokers have been restarted on their data.
    pub fn restart_broker(&mut self) {
        self.connections.clear();
        let (done, waiting) = channel();
        self.restarts.send(done).expect("the runner outlives the scenario");
        let _ = waiting.recv();
    }

    /// How many questions were asked.
    #[must_use]
    pub fn number(&self) -> i32 {
        self.correlation_id
    }

    /// A name that no other story uses.
    #[must_use]
    pub fn name(&self, what: &str) -> Text {
        Text::from(format!("{}{what}", self.prefix))
    }

    /// Answers that hold `id` are read as if they held `name`.
    pub fn call_it(&mut self, id: impl ToString, name: &str) {
        let id = id.to_string();
        if !id.is_empty() && id != "-1" {
            self.names.insert(id, name.to_owned());
        }
    }

    pub fn learn_topic(&mut self, name: &str, id: Uuid) {
        if !id.is_zero() {
            self.topics.insert(name.to_owned(), id);
            self.call_it(id, &format!("id of {name}"));
        }
    }

    /// The id of a topic that was made or seen, or one that no topic has.
    #[must_use]
    pub fn topic_id(&self, name: &str) -> Uuid {
        self.topics.get(name).copied().unwrap_or(Uuid([7; 16]))
    }

    /// Asks on the first connection.
    pub fn ask<C: Call + std::fmt::Debug>(&mut self, version: i16, request: &C) -> Option<C::Response> {
        self.ask_on(0, version, request)
    }

    /// Asks on a connection of its own number, and waits for the answer.
    pub fn ask_on<C: Call + std::fmt::Debug>(&mut self, on: usize, version: i16, request: &C) -> Option<C::Response> {
        self.send(on, version, request);
        self.receive::<C>(on)
    }

    /// Asks and says nothing of it in the record of the run: for what prepares or ends a story.
    pub fn ask_aside<C: Call + std::fmt::Debug>(&mut self, version: i16, request: &C) -> Option<C::Response> {
        let before = self.exchanges.len();
        let response = self.ask(version, request);
        self.exchanges.truncate(before);
        response
    }

    pub fn send<C: Call + std::fmt::Debug>(&mut self, on: usize, version: i16, request: &C) {
        self.correlation_id += 1;
        let id = self.correlation_id;
        let client = Text::from("compare");
        let frame = wire::encode_request(id, Some(&client), version, request);
        let asked = format!("{}{request:?}", std::mem::take(&mut self.about));
        if let Some(connection) = self.connect(on) {
            // What a broker has closed is told when its answer is read.
            let _ = connection.stream.write_all(&frame);
            connection.open.push_back((id, version, asked));
        }
    }

    fn connect(&mut self, on: usize) -> Option<&mut Connection> {
        if !self.connections.contains_key(&on) {
            let stream = TcpStream::connect(&self.address).ok()?;
            stream.set_nodelay(true).ok()?;
            stream.set_read_timeout(Some(ANSWER_MAX)).ok()?;
            self.connections.insert(on, Connection { stream, open: VecDeque::new() });
        }
        self.connections.get_mut(&on)
    }

    /// The answer to the oldest open question of a connection.
    pub fn receive<C: Call + std::fmt::Debug>(&mut self, on: usize) -> Option<C::Response> {
        let (id, version, asked) = self.connections.get_mut(&on)?.open.pop_front()?;
        let answer = self.read_frame(on);
        let (answer, response) = match answer {
            Ok(frame) => understand::<C>(id, version, &frame),
            Err(why) => {
                self.connections.remove(&on);
                (said(why), None)
            }
        };
        self.exchanges.push(Raw { key: C::KEY, version, asked, answer, notes: Vec::new() });
        response
    }

    /// All that was asked and answered, without what differs between any two brokers.
    #[must_use]
    pub fn finish(mut self) -> Vec<Exchange> {
        let now = now_ms();
        let exchanges = std::mem::take(&mut self.exchanges);
        let finish = |mut raw: Raw| {
            raw.answer.rewrite("", &mut |name, value| self.take_out(now, name, value));
            raw.answer.remove_named(NEWER_CONFIGS);
            raw.answer.sort();
            // Short ids may stand anywhere in a number.
            for (id, name) in self.names.iter().filter(|(id, _)| id.len() > 6) {
                raw.asked = raw.asked.replace(id, name);
            }
            let answer = raw.answer.facts().into_iter().chain(raw.notes).collect();
            Exchange { key: raw.key, version: raw.version, asked: raw.asked, answer }
        };
        exchanges.into_iter().map(finish).collect()
    }

    /// Replaces what differs between any two brokers.
    fn take_out(&self, now: i64, name: &str, value: &mut String) {
        let plain = value.trim_matches('"');
        // A small number is an id only where it is called one.
        let known = self.names.get(plain).filter(|_| plain.len() > 6 || name.ends_with("_id"));
        if let Some(known) = known {
            value.clone_from(known);
        } else if name == "records" {
            for (id, name) in &self.names {
                *value = value.replace(&format!("producer {id} "), &format!("producer {name} "));
            }
        } else if name == "coordinator_epoch" && value != "-1" {
            "an epoch".clone_into(value);
        } else if name == "member_id" && plain.starts_with("compare-") {
            // Its own answer is still to come, or never came.
            "a member".clone_into(value);
        } else if name.ends_with("error_message") && value != "None" && value != "\"\"" {
            "a message".clone_into(value);
        } else if matches!(
            name,
            "port"
                | "cluster_id"
                | "total_bytes"
                | "usable_bytes"
                | "throttle_time_ms"
                | "log_dir"
                | "host"
                | "client_host"
        ) {
            format!("a {name}").clone_into(value);
        } else if value.parse::<i64>().is_ok_and(|number| (number - now).abs() < NOW_MS) {
            "now".clone_into(value);
        }
    }

    fn read_frame(&mut self, on: usize) -> Result<Bytes, &'static str> {
        let connection = self.connections.get_mut(&on).ok_or(CLOSED)?;
        let fail = |error: std::io::Error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => SILENCE,
            _ => CLOSED,
        };
        let mut length = [0; 4];
        connection.stream.read_exact(&mut length).map_err(fail)?;
        let length = wire::announced_length(&length, ANSWER_BYTES_MAX).map_err(|_| "an answer without end")?;
        let mut frame = BytesMut::zeroed(length.unwrap_or_default());
        connection.stream.read_exact(&mut frame).map_err(fail)?;
        Ok(frame.freeze())
    }

    /// Asks again until `enough` of the answer, for up to ten seconds, and records nothing of it: what was changed is seen a
    /// moment later.
    pub fn wait_until<C: Call + std::fmt::Debug>(
        &mut self,
        version: i16,
        request: &C,
        mut enough: impl FnMut(&C::Response) -> bool,
    ) -> bool {
        let give_up = Instant::now() + Duration::from_secs(10);
        while Instant::now() < give_up {
            if self.ask_aside(version, request).is_some_and(|response| enough(&response)) {
                return true;
            }
            std::thread::sleep(Duration::from_millis(3));
        }
        false
    }

    /// Asks again until `enough` of the answer, for up to ten seconds, and records the last answer alone.
    pub fn ask_until<C: Call + std::fmt::Debug>(
        &mut self,
        version: i16,
        request: &C,
        enough: impl Fn(&C::Response) -> bool,
    ) -> Option<C::Response> {
        let (before, give_up) = (self.exchanges.len(), Instant::now() + Duration::from_secs(10));
        loop {
            let answer = self.ask(version, request);
            if Instant::now() > give_up || answer.as_ref().is_none_or(&enough) {
                return answer;
            }
            self.exchanges.truncate(before);
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Says of the next question what its bytes hide.
    pub fn about(&mut self, what: &dyn std::fmt::Display) {
        self.about.push_str(&format!("{what} "));
    }

    /// Keeps only this of the last answer, whose fields are each broker's own.
    pub fn keep_only(&mut self, what: &dyn std::fmt::Debug) {
        if let Some(last) = self.exchanges.last_mut() {
            last.answer = said(&format!("{what:?}"));
        }
    }

    /// Notes something of an answer that its fields do not say by themselves.
    pub fn note(&mut self, path: &str, value: impl ToString) {
        if let Some(last) = self.exchanges.last_mut() {
            last.notes.push(Fact { path: path.to_owned(), place: path.to_owned(), value: value.to_string() });
        }
    }
}

/// The answer as a tree, and as the type of its question.
fn understand<C: Call>(id: i32, version: i16, frame: &Bytes) -> (Tree, Option<C::Response>) {
    let key = C::KEY;
    let body = |frame: &Bytes| {
        let mut reader = Reader::new(frame.clone());
        let header = ResponseHeader::decode(&mut reader, key.response_header_version(version)).ok()?;
        (header.correlation_id == id).then_some(reader)
    };
    let decoded = body(frame).and_then(|mut reader| {
        let any = Response::decode(key, &mut reader, version).ok()?;
        (reader.remaining() == 0).then_some(any)
    });
    let Some(any) = decoded else {
        return (said(&format!("one that cannot be read: {:?}", &frame[..frame.len().min(80)])), None);
    };
    let response = body(frame).and_then(|mut reader| C::decode_response(&mut reader, version).ok());
    (Tree::of(&batches::described(any)), response)
}

/// What stands in the place of an answer that is none.
fn said(what: &str) -> Tree {
    Tree::Fields(vec![("answer".to_owned(), Tree::Leaf(what.to_owned()))])
}

pub(crate) fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).expect("milliseconds fit 64 bits")
}
