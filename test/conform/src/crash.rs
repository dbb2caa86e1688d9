//! The crash test: repeatedly produces with `acks=all`, kills the broker, restarts it and verifies its data.
//!
//! One client (`cases/librdkafka/crash.py`) runs through all crashes. It checks that no acknowledged record is lost or
//! duplicated, that offsets are contiguous, and that committed offsets survive.

use crate::broker::Broker;
use crate::case;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use types::Rng;

/// The client that produces and verifies.
struct Load {
    child: Child,
    requests: ChildStdin,
    responses: BufReader<ChildStdout>,
}

impl Load {
    fn start(broker: &Broker) -> Result<Load, String> {
        let mut command = case::command("librdkafka/crash.py");
        command.env("BOOTSTRAP", broker.bootstrap()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().map_err(|error| format!("cannot start {command:?}: {error}"))?;
        let requests = child.stdin.take().expect("stdin is piped");
        let responses = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let mut load = Load { child, requests, responses };
        match load.response()?.as_str() {
            "ready" => Ok(load),
            other => Err(format!("the load does not start: {other}")),
        }
    }

    fn verify(&mut self, request: &str) -> Result<String, String> {
        writeln!(self.requests, "{request}").map_err(|error| format!("the load generator has exited: {error}"))?;
        let response = self.response()?;
        response.strip_prefix("ok ").map(str::to_owned).ok_or(response)
    }

    fn response(&mut self) -> Result<String, String> {
        let mut line = String::new();
        self.responses.read_line(&mut line).map_err(|error| format!("the load generator has exited: {error}"))?;
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

pub fn run(rounds: u64, seed: u64) -> Result<(), String> {
    let mut broker = Broker::start(&[]);
    let mut load = Load::start(&broker)?;
    let mut rng = Rng::new(seed);
    let mut slowest = Duration::ZERO;
    for round in 1..=rounds {
        thread::sleep(Duration::from_millis(30 + rng.below(700)));
        broker.kill();
        // Sometimes kill it again right after startup, and sometimes leave it down for longer.
        if rng.one_in(5) {
            broker.again();
            broker.kill();
        }
        if rng.one_in(3) {
            thread::sleep(Duration::from_millis(rng.below(300)));
        }
        let start = Instant::now();
        broker.again();
        slowest = slowest.max(start.elapsed());
        let everything = round == rounds || round % 10 == 0;
        let response = load.verify(if everything { "verify all" } else { "verify" });
        let counts = response.map_err(|what| report(&broker, round, seed, &what))?;
        println!("round {round}: {counts} records and commits hold");
    }
    drop(load);
    broker.stop();
    println!(
        "{rounds} rounds: no records lost or duplicated, offsets contiguous, commits intact; slowest start {slowest:.0?} (seed {seed})"
    );
    Ok(())
}

/// Keeps the data directory for debugging, and returns the error message.
fn report(broker: &Broker, round: u64, seed: u64, what: &str) -> String {
    let kept = broker.directory().with_extension("kept");
    let moved = std::fs::rename(broker.directory(), &kept).is_ok();
    let place = if moved { kept } else { broker.directory().to_path_buf() };
    format!("round {round} of seed {seed}: {what}\nthe broker's directory is {}", place.display())
}
