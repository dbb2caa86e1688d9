//! Three nodes with a schema registry each, and the cases that run on them.

use std::process::Command;
use std::time::Duration;
use vltava_client::{Client, NewTopic};
use vltava_process::{Process, Scratch, Serve, free_address, poll};

const START_MAX: Duration = Duration::from_secs(60);
/// Enough for a JVM on a busy machine.
const CASE_MAX: Duration = Duration::from_secs(120);

pub struct Cluster {
    _nodes: Vec<Process>,
    directory: Scratch,
    bootstrap: String,
    urls: String,
}

impl Cluster {
    pub fn start(name: &str) -> Cluster {
        let directory = Scratch::new(std::env::temp_dir(), &format!("vltava-registry-{name}"));
        let [clients, peers, registries] = [(); 3].map(|()| [(); 3].map(|()| free_address()));
        let voters = Vec::from_iter((1..).zip(&peers).map(|(id, peer)| format!("{id}@{peer}"))).join(",");
        let spawn = |index: usize| {
            let (id, registry) =
                ((index + 1).to_string(), format!("vltava.schema.registry.listen={}", registries[index]));
            let serve = Serve::new().at(&clients[index], directory.join(&id)).voter(&id, &peers[index], &voters);
            let mut serve = serve.set([&registry, "group.initial.rebalance.delay.ms=0"]);
            serve.spawn(directory.join(format!("{id}.log"))).expect("the binary starts")
        };
        let mut nodes = Vec::from_iter((0..3).map(spawn));
        for (node, registry) in nodes.iter_mut().zip(&registries) {
            node.wait_ready(START_MAX).expect("the node starts");
            node.wait_listening(registry, START_MAX).expect("its registry listens");
        }
        let urls = registries.map(|address| format!("http://{address}")).join(",");
        Cluster { _nodes: nodes, directory, bootstrap: clients.join(","), urls }
    }

    /// Creates a topic and runs a case on it. The error has the case's output.
    pub fn run(&self, topic: &str, mut case: Command) -> Result<(), String> {
        self.create_topic(topic);
        case.env("BOOTSTRAP", &self.bootstrap).env("REGISTRIES", &self.urls).env("TOPIC", topic);
        // Most HTTP clients would send even loopback requests to the environment's proxy.
        case.env("no_proxy", "127.0.0.1").env("NO_PROXY", "127.0.0.1").env("PYTHONDONTWRITEBYTECODE", "1");
        let mut process = Process::spawn(&mut case, self.directory.join(format!("{topic}.out")))?;
        match process.wait_for(CASE_MAX) {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("-- {topic}: {status}\n{}", process.output())),
            Err(error) => Err(format!("-- {topic}: {error}")),
        }
    }

    fn create_topic(&self, name: &str) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let client = runtime.block_on(Client::connect(&self.bootstrap)).expect("the cluster is reachable");
        let is_complete = || runtime.block_on(client.overview()).is_ok_and(|overview| overview.brokers.len() == 3);
        poll(START_MAX, || is_complete().then_some(())).expect("all brokers register");
        let topic =
            NewTopic { name: name.into(), partitions: Some(1), replication_factor: Some(3), ..NewTopic::default() };
        runtime.block_on(client.create_topic(topic)).expect("the topic is new");
    }
}
