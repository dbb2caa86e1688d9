//! Creates the topic, and finds its leaders and end offsets.

use crate::arguments::Arguments;
use crate::connection::Connection;
use crate::wire::{CREATE_TOPICS, ELECT_LEADERS, LIST_OFFSETS, METADATA, Reader, TopicId, Writer};
use crate::{Result, tls};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const SETUP_TIMEOUT: Duration = Duration::from_secs(180);
const REPLICAS: u8 = 3;
const PREFERRED_ELECTION: i8 = 0;
const TOPIC_ALREADY_EXISTS: i16 = 36;

#[derive(Clone)]
pub struct Cluster {
    pub tls: tls::Client,
    pub topic: String,
    pub topic_id: TopicId,
    pub brokers: Vec<SocketAddr>,
    /// For each partition, an index into `brokers`.
    pub leaders: Vec<usize>,
}

impl Cluster {
    /// Waits until the leaders are balanced and serve their partitions, and every ISR is full.
    pub fn prepare(arguments: &Arguments) -> Result<Cluster> {
        let (tls, topic, brokers) = (tls::client(arguments)?, arguments.get("topic")?, arguments.brokers()?);
        let leaders = vec![0; arguments.count("partitions")?];
        let mut cluster = Cluster { tls, topic, topic_id: TopicId::default(), brokers, leaders };
        let mut bootstrap = cluster.connect(0)?;
        let ids = retry(|| broker_ids(&mut bootstrap))?;
        retry(|| cluster.create_topic(&mut bootstrap, &ids))?;
        retry(|| {
            cluster.read_metadata(&mut bootstrap)?;
            cluster.balance(&mut bootstrap)?;
            (0..cluster.brokers.len()).try_for_each(|broker| cluster.end_offsets(broker).map(drop))
        })?;
        Ok(cluster)
    }

    /// A broker that was still fenced when the topic was created leads nothing. Fails until an election has fixed that.
    fn balance(&self, connection: &mut Connection) -> Result<()> {
        let led = |broker| self.leaders.iter().filter(|leader| **leader == broker).count();
        let counts: Vec<usize> = (0..self.brokers.len()).map(led).collect();
        if counts.iter().all(|count| *count >= self.leaders.len() / counts.len()) {
            return Ok(());
        }
        connection.call(ELECT_LEADERS, |request| {
            request.i8(PREFERRED_ELECTION).length(1).bytes(&self.topic).length(self.leaders.len());
            (0..self.leaders.len()).fold(request, Writer::index).no_tags().i32(30_000).no_tags();
        })?;
        Err(format!("the brokers lead {counts:?} partitions of topic {}; use a new topic", self.topic).into())
    }

    pub fn connect(&self, broker: usize) -> Result<Connection> {
        Connection::connect(self.brokers[broker], &self.tls)
    }

    /// Assigns the replicas, so that every system has the same placement.
    fn create_topic(&self, connection: &mut Connection, ids: &[i32]) -> Result<()> {
        let response = connection.call(CREATE_TOPICS, |request| {
            request.length(1).bytes(&self.topic).i32(-1).i16(-1).length(self.leaders.len());
            for partition in 0..self.leaders.len() {
                let replicas = ids.iter().copied().cycle().skip(partition % ids.len()).take(REPLICAS.into());
                replicas.fold(request.index(partition).length(REPLICAS.into()), Writer::i32).no_tags();
            }
            request.length(1).bytes("min.insync.replicas").bytes("2").no_tags().no_tags().i32(30_000).i8(0).no_tags();
        })?;
        let mut response = Reader(&response);
        response.skip(4)?.length()?;
        response.bytes()?;
        match response.i16()? {
            0 | TOPIC_ALREADY_EXISTS => Ok(()),
            code => Err(format!("failed to create topic {}: error code {code}", self.topic).into()),
        }
    }

    fn read_metadata(&mut self, connection: &mut Connection) -> Result<()> {
        let response = connection.call(METADATA, |request| {
            request.length(1).raw(&TopicId::default()).bytes(&self.topic).no_tags().i8(0).i8(0).no_tags();
        })?;
        let mut response = Reader(&response);
        let ids: Vec<i32>;
        (ids, self.brokers) = read_brokers(&mut response)?.into_iter().unzip();
        let (_cluster_id, _controller, _topics) = (response.bytes()?, response.i32()?, response.length()?);
        response.success("Metadata")?.bytes()?;
        self.topic_id = response.array()?;
        if response.skip(1)?.length()? != self.leaders.len() {
            return Err(format!("topic {} exists with another number of partitions", self.topic).into());
        }
        for _ in 0..self.leaders.len() {
            let (partition, leader) = (response.success("Metadata")?.index(self.leaders.len())?, response.i32()?);
            self.leaders[partition] = ids.iter().position(|id| *id == leader).ok_or("a partition has no leader")?;
            let replicas = response.skip(4)?.length()?;
            let in_sync = response.skip(4 * replicas)?.length()?;
            let offline = response.skip(4 * in_sync)?.length()?;
            response.skip(4 * offline)?.tags()?;
            if in_sync < REPLICAS.into() {
                return Err(format!("partition {partition} has only {in_sync} in-sync replicas").into());
            }
        }
        Ok(())
    }

    /// Fails if a leader moved or an ISR shrank, after which the load would not be the stated one.
    pub fn check_unchanged(&self) -> Result<()> {
        let mut current = self.clone();
        current.read_metadata(&mut self.connect(0)?)?;
        if self.leaders == current.leaders { Ok(()) } else { Err("a leader changed during the run".into()) }
    }

    /// The high watermarks of the partitions that `broker` leads.
    pub fn end_offsets(&self, broker: usize) -> Result<BTreeMap<usize, i64>> {
        let led: Vec<usize> = (0..self.leaders.len()).filter(|partition| self.leaders[*partition] == broker).collect();
        let response = self.connect(broker)?.call(LIST_OFFSETS, |request| {
            request.i32(-1).i8(0).length(1).bytes(&self.topic).length(led.len());
            for partition in &led {
                request.index(*partition).i32(-1).i64(-1).no_tags();
            }
            request.no_tags().no_tags();
        })?;
        let mut response = Reader(&response);
        let mut offsets = BTreeMap::new();
        for _ in 0..response.skip(4)?.length()? {
            response.bytes()?;
            for _ in 0..response.length()? {
                offsets.insert(response.index(self.leaders.len())?, response.success("ListOffsets")?.skip(8)?.i64()?);
                response.skip(4)?.tags()?;
            }
            response.tags()?;
        }
        Ok(offsets)
    }
}

fn broker_ids(connection: &mut Connection) -> Result<Vec<i32>> {
    let response = connection.call(METADATA, |request| _ = request.length(0).i8(0).i8(0).no_tags())?;
    let ids: Vec<i32> = read_brokers(&mut Reader(&response))?.into_iter().map(|(id, _)| id).collect();
    if ids.len() < REPLICAS.into() { Err(format!("only brokers {ids:?} are available").into()) } else { Ok(ids) }
}

/// Reads the start of a Metadata response. The order is by id, because Kafka shuffles it.
fn read_brokers(response: &mut Reader<'_>) -> Result<Vec<(i32, SocketAddr)>> {
    let mut brokers = Vec::new();
    for _ in 0..response.skip(4)?.length()? {
        brokers.push((response.i32()?, read_address(response)?));
        let _rack = response.bytes()?;
        response.tags()?;
    }
    brokers.sort_unstable();
    Ok(brokers)
}

pub fn read_address(response: &mut Reader<'_>) -> Result<SocketAddr> {
    let (host, port) = (str::from_utf8(response.bytes()?)?, u16::try_from(response.i32()?)?);
    let mut addresses = std::net::ToSocketAddrs::to_socket_addrs(&(host, port))?;
    Ok(addresses.find(SocketAddr::is_ipv4).ok_or_else(|| format!("{host} has no IPv4 address"))?)
}

/// Repeats `attempt` while a new cluster is not ready, and returns its last error after the timeout.
pub fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match attempt() {
            Err(_) if start.elapsed() < SETUP_TIMEOUT => std::thread::sleep(Duration::from_millis(200)),
            result => return result,
        }
    }
}
