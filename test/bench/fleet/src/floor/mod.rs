//! The floor: one of three single-threaded processes that replicate and serve the `fleet` workload.
//!
//! For each batch it reads the request, appends to a file, completes the followers' long polls, and after their
//! appends and next fetches completes the produce request and the consumers' long polls. It has no checksums, indexes,
//! producer state, authorization, metrics, groups, controller or recovery, and it never reads or syncs a file.

mod leader;
mod partition;
mod session;
mod setup;

use crate::arguments::Arguments;
use crate::connection::{Connection, READ_BYTES_MAX, TIMEOUT};
use crate::fetch::{Fetcher, Session};
use crate::poller::Poller;
use crate::wire::TopicId;
use crate::{Result, tls};
use leader::Leader;
use partition::{Partition, REPLICAS};
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const TOPIC_ID: TopicId = [1; 16];
const LISTENER_TOKEN: usize = usize::MAX;
/// Clients have the tokens from zero, and the fetchers those from here.
const FETCHER_TOKEN: usize = LISTENER_TOKEN - REPLICAS;

pub fn run(arguments: &Arguments) -> Result<()> {
    let (brokers, node) = (arguments.brokers()?, arguments.count("id")? - 1);
    if brokers.len() != REPLICAS || node >= REPLICAS {
        return Err("--brokers must list three addresses, and --id must be 1, 2 or 3".into());
    }
    let (listener, tls) = (TcpListener::bind(brokers[node])?, tls::server(arguments)?);
    let mut leader = Leader::new(node, brokers, create_partitions(arguments)?);
    let mut fetchers = connect_fetchers(&leader, &tls::client(arguments)?)?;
    let mut poller = Poller::new()?;
    poller.add(&listener, LISTENER_TOKEN)?;
    for (index, fetcher) in fetchers.iter().enumerate() {
        poller.add(&fetcher.connection.socket, FETCHER_TOKEN + index)?;
    }
    let (mut tokens, mut buffer, mut now) = (Vec::new(), vec![0; READ_BYTES_MAX], Instant::now());
    loop {
        poller.wait(leader.timeout(now), &mut tokens)?;
        now = Instant::now();
        for &token in &tokens {
            match token {
                LISTENER_TOKEN => {
                    let connection = Connection::accept(listener.accept()?.0, &tls)?;
                    poller.add(&connection.socket, leader.next_token())?;
                    leader.add(connection);
                }
                FETCHER_TOKEN.. => {
                    let mut append = |index: usize, bytes: &[u8]| leader.partitions[index].append_as_follower(bytes);
                    fetchers[token - FETCHER_TOKEN].on_readable(&mut buffer, &mut append)?;
                }
                _ => leader.on_readable(now, token, &mut buffer)?,
            }
        }
        leader.finish_turn(now);
    }
}

fn create_partitions(arguments: &Arguments) -> Result<Vec<Partition>> {
    let directory: PathBuf = arguments.get("dir")?;
    std::fs::create_dir_all(&directory)?;
    (0..arguments.count("partitions")?)
        .map(|index| Partition::create(&directory.join(format!("{index}.log"))))
        .collect()
}

/// Node `n` leads the partitions whose index is `n` modulo three.
fn connect_fetchers(local: &Leader, tls: &tls::Client) -> Result<Vec<Fetcher>> {
    let connect = |node: usize| {
        let start = Instant::now();
        let connection = loop {
            match Connection::connect(local.brokers[node], tls) {
                Err(_) if start.elapsed() < TIMEOUT => std::thread::sleep(Duration::from_millis(10)),
                result => break result?,
            }
        };
        let offsets = (node..local.partitions.len()).step_by(REPLICAS).map(|index| (index, 0)).collect();
        let mut fetcher = Fetcher { connection, session: Session::new(TOPIC_ID, Some(local.node), offsets) };
        fetcher.send().map(|()| fetcher)
    };
    (0..REPLICAS).filter(|node| *node != local.node).map(connect).collect()
}
