//! What an offender works with: the cluster, its size, its topic, and the tally of what it sees.

use super::super::connection::{Connection, produce, produce_codes};
use super::super::report::counts;
use super::super::trial::Site;
use crate::drills::Outcome;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;
use types::ErrorCode;
use vltava_client::{Bytes, NewTopic};

pub const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Small, so that thousands of stalled connections do not take the machine's TCP memory.
const SOCKET_BUFFER_BYTES: u32 = 64 << 10;
const FILL_REQUEST_BYTES: usize = 1 << 20;

#[derive(Clone, Default)]
pub struct Tally(Rc<RefCell<BTreeMap<String, u64>>>);

impl Tally {
    pub fn add(&self, what: impl Into<String>, count: u64) {
        if count > 0 {
            *self.0.borrow_mut().entry(what.into()).or_default() += count;
        }
    }

    pub fn add_codes(&self, codes: impl IntoIterator<Item = ErrorCode>) {
        let (accepted, refused): (Vec<_>, Vec<_>) = codes.into_iter().partition(|code| code.is_ok());
        self.add("accepted", accepted.len() as u64);
        refused.iter().for_each(|code| self.add(code.to_string(), 1));
    }

    pub fn get(&self, what: &str) -> u64 {
        self.0.borrow().get(what).copied().unwrap_or(0)
    }

    pub fn summary(&self) -> Option<String> {
        Some(counts(&self.0.borrow())).filter(|summary| !summary.is_empty())
    }
}

#[derive(Clone)]
pub struct Context {
    pub site: Site,
    /// Also its client id and the name of its topic.
    pub name: &'static str,
    pub size: usize,
    pub tally: Tally,
}

impl Context {
    pub fn partitions(&self) -> i32 {
        self.size.try_into().expect("the size of a topic is capped")
    }

    pub async fn connect(&self) -> Outcome<Connection> {
        Connection::open(self.site.target.kafka, self.name).await
    }

    pub async fn socket(&self, address: SocketAddr) -> Outcome<TcpStream> {
        let socket = TcpSocket::new_v4()?;
        socket.set_send_buffer_size(SOCKET_BUFFER_BYTES)?;
        socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
        let stream = socket.connect(address).await?;
        self.tally.add("opened", 1);
        Ok(stream)
    }

    /// Runs `count` numbered clients. One that fails has lost its connection, and starts again.
    pub async fn clients<F>(&self, count: usize, client: impl Fn(Context, usize) -> F + Clone + 'static) -> Outcome
    where
        F: Future<Output = Outcome> + 'static,
    {
        let mut tasks = JoinSet::new();
        for number in 0..count {
            let (context, client) = (self.clone(), client.clone());
            tasks.spawn_local(async move {
                while client(context.clone(), number).await.is_err() {
                    context.tally.add("closed", 1);
                    sleep(RETRY_PAUSE).await;
                }
            });
            // A burst beyond the listener's backlog would wait for the kernel's retransmissions.
            if number % 100 == 99 {
                sleep(Duration::from_millis(20)).await;
            }
        }
        tasks.join_all().await;
        Ok(())
    }

    /// Creates its topic with the target as every leader, and waits until the replicas are open.
    pub async fn create_topic(&self, partitions: i32, replicas: usize, configs: &[(&str, &str)]) -> Outcome {
        let mut nodes = Vec::from_iter(self.site.nodes.iter().map(|node| node.id));
        nodes.sort_by_key(|id| *id != self.site.target.id);
        let assignment = (0..partitions).map(|_| nodes[..replicas].to_vec()).collect();
        let configs = configs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        self.site
            .admin
            .create_topic(NewTopic { name: self.name.into(), assignment, configs, ..<_>::default() })
            .await?;
        let (mut connection, request) =
            (self.connect().await?, super::super::connection::fetch(self.name, partitions, 0));
        loop {
            let response = connection.call(&request).await?;
            let answers = response.responses.iter().flat_map(|topic| &topic.partitions);
            if answers.filter(|partition| partition.error_code.is_ok()).count() == request.topics[0].partitions.len() {
                return Ok(());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Appends each batch to every partition of its topic.
    pub async fn fill(&self, partitions: i32, batches: impl IntoIterator<Item = Bytes>) -> Outcome {
        let (mut connection, all) = (self.connect().await?, Vec::from_iter(0..partitions));
        for batch in batches {
            for some in all.chunks((FILL_REQUEST_BYTES / batch.len()).max(1)) {
                let response = connection.call(&produce(self.name, some.iter().map(|it| (*it, batch.clone())))).await?;
                if let Some(code) = produce_codes(&response).find(|code| !code.is_ok()) {
                    return Err(format!("a write was refused with {code}").into());
                }
            }
        }
        Ok(())
    }
}
