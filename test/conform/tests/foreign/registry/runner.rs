//! Runs the cases of third-party clients against three nodes with a schema registry each.

use std::process::Command;
use std::time::Duration;
use vltava_client::{Client, NewTopic};
use vltava_process::{Cluster, Process, Scratch, Serve, free_address, poll};

const START_MAX: Duration = Duration::from_secs(60);
/// Enough for a JVM on a busy machine.
const CASE_MAX: Duration = Duration::from_secs(120);

pub struct CaseRunner {
    nodes: Cluster,
    directory: Scratch,
    urls: String,
}

impl CaseRunner {
    pub fn start(name: &str) -> CaseRunner {
        let directory = Scratch::new(std::env::temp_dir(), &format!("vltava-registry-{name}"));
        let [clients, peers, registries] = [(); 3].map(|()| [(); 3].map(|()| free_address()));
        let mut nodes = Cluster::default();
        for (id, (client, registry)) in (1..).zip(clients.iter().zip(&registries)) {
            let serve = Serve::new().at(client, directory.join(format!("{id}"))).voter(id, &peers);
            let serve =
                serve.set([&format!("vltava.schema.registry.listen={registry}"), "group.initial.rebalance.delay.ms=0"]);
            nodes
                .spawn(id, client, serve.into_command(), directory.join(format!("{id}.log")))
                .expect("the binary starts");
        }
        nodes.wait_ready(START_MAX).expect("the nodes start");
        for (id, registry) in (1..).zip(&registries) {
            nodes.process(id).and_then(|node| node.wait_listening(registry, START_MAX)).expect("its registry listens");
        }
        let urls = registries.map(|address| format!("http://{address}")).join(",");
        CaseRunner { nodes, directory, urls }
    }

    pub fn bootstrap(&self) -> String {
        self.nodes.bootstrap()
    }

    /// The URLs of the registries, separated by commas.
    pub fn urls(&self) -> &str {
        &self.urls
    }

    /// Creates a topic and runs a case on it. The error has the case's output.
    pub fn run(&self, topic: &str, case: Command) -> Result<(), String> {
        self.create_topic(topic);
        self.run_on_existing(topic, case)
    }

    pub fn run_on_existing(&self, topic: &str, mut case: Command) -> Result<(), String> {
        case.env("BOOTSTRAP", self.nodes.bootstrap()).env("REGISTRIES", &self.urls).env("TOPIC", topic);
        // Most HTTP clients would send even loopback requests to the environment's proxy.
        case.env("no_proxy", "127.0.0.1").env("NO_PROXY", "127.0.0.1").env("PYTHONDONTWRITEBYTECODE", "1");
        let mut process = Process::spawn(&mut case, self.directory.join(format!("{topic}.out")))?;
        match process.wait_for(CASE_MAX) {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!("-- {topic}: {status}\n{}", process.output())),
            Err(error) => Err(format!("-- {topic}: {error}")),
        }
    }

    pub fn create_topic(&self, name: &str) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let client = runtime.block_on(Client::connect(&self.nodes.bootstrap())).expect("the cluster is reachable");
        let is_complete = || runtime.block_on(client.overview()).is_ok_and(|overview| overview.brokers.len() == 3);
        poll(START_MAX, || is_complete().then_some(())).expect("all brokers register");
        let topic =
            NewTopic { name: name.into(), partitions: Some(1), replication_factor: Some(3), ..NewTopic::default() };
        runtime.block_on(client.create_topic(topic)).expect("the topic is new");
    }
}
