//! A real Prometheus scrapes three nodes with the configuration in docs/monitoring.md.

mod oracle;

use conform_suite::nodes::Nodes;
use conform_suite::{case, foreign, home};
use serde_json::Value;
use std::fs;
use std::path::Path;
use std::process::Command;
use vltava_process::{DEADLINE, HTTP_OFFSET, Process, free_address, poll};

const SETTINGS: &[&str] =
    &["offsets.topic.num.partitions=5", "group.initial.rebalance.delay.ms=0", "auto.leader.rebalance.enable=false"];

struct Prometheus {
    _process: Process,
    address: String,
}

impl Prometheus {
    /// The interval is also the timeout of a scrape.
    fn start(nodes: &Nodes, interval: &str) -> Prometheus {
        let manual = manual();
        let (_, rest) = manual.split_once("```yaml\nscrape_configs:").expect("the manual has a scrape configuration");
        let jobs = rest.split("```").next().unwrap_or_default();
        let mut config = format!("global:\n  scrape_interval: {interval}\nscrape_configs:{jobs}");
        for (id, address) in (1..).zip(nodes.bootstrap().split(',')) {
            let port: u16 = address.trim_start_matches("127.0.0.1:").parse().expect("a port");
            config = config.replace(&format!("node{id}:19092"), &format!("127.0.0.1:{}", port + HTTP_OFFSET));
        }
        assert!(!config.contains(":19092"), "a target is not one of the test's nodes:\n{config}");
        let (directory, address) = (nodes.directory(), free_address());
        fs::write(directory.join("prometheus.yml"), config).expect("the directory is writable");
        let mut command = Command::new("prometheus");
        command.args([
            "--config.file=prometheus.yml",
            "--storage.tsdb.path=prometheus",
            "--web.listen-address",
            &address,
        ]);
        let process = Process::spawn(command.current_dir(directory), directory.join("prometheus.log"));
        let mut process = process.expect("Prometheus is installed: apt-get install prometheus");
        process.wait_output("Server is ready", DEADLINE).expect("Prometheus starts");
        Prometheus { _process: process, address }
    }

    /// The values of an instant query, sorted.
    fn query(&self, query: &str) -> Vec<f64> {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--noproxy", "*", "--max-time", "30", "--data-urlencode", &format!("query={query}")]);
        let output = curl.arg(format!("http://{}/api/v1/query", self.address)).output().expect("curl is installed");
        let response: Value = serde_json::from_slice(&output.stdout).expect("Prometheus responds with JSON");
        let series = response["data"]["result"].as_array().unwrap_or_else(|| panic!("{query}: {response}"));
        let value = |one: &Value| one["value"][1].as_str().and_then(|text| text.parse().ok()).expect("a number");
        let mut values: Vec<f64> = series.iter().map(value).collect();
        values.sort_by(f64::total_cmp);
        values
    }

    #[track_caller]
    fn expect(&self, query: &str, expected: &[f64]) {
        let mut found = Vec::new();
        poll(DEADLINE, || {
            found = self.query(query);
            (found == expected).then_some(())
        });
        assert_eq!(found, expected, "{query}");
    }
}

fn manual() -> String {
    fs::read_to_string(home().join("../../docs/monitoring.md")).expect("the manual has this page")
}

/// Runs the workload. Its clients stay connected until the process is dropped.
fn start_workload(bootstrap: &str, directory: &Path) -> Process {
    let mut command = case::command("java/Monitored.java");
    let process = Process::spawn(command.env("BOOTSTRAP", bootstrap), directory.join("workload.log"));
    let mut process = process.expect("Java is installed");
    process.wait_output("ready\n", DEADLINE).expect("the workload succeeds");
    process
}

#[test]
#[ignore = "needs Prometheus and third-party clients"]
fn prometheus_has_the_metrics_of_kafkas_dashboards_and_of_java_clients() {
    foreign::install().expect("the clients can be installed");
    let nodes = Nodes::start(SETTINGS).expect("the nodes start");
    let prometheus = Prometheus::start(&nodes, "2s");
    let _workload = start_workload(&nodes.bootstrap(), nodes.directory());

    // A client may have pushed to several brokers.
    prometheus.expect(r#"max(kafka_client_producer_record_send_total{client_id="shop \"1\""})"#, &[301.0]);
    let consumed = r#"kafka_client_consumer_fetch_manager_records_consumed_total{group_id="billing",topic="orders"}"#;
    prometheus.expect(&format!("max({consumed})"), &[300.0]);
    prometheus.expect("sum(vltava_client_telemetry_dropped_points_total)", &[0.0]);

    prometheus.expect(r#"kafka_server_brokertopicmetrics_messagesin_total{topic="orders"}"#, &[100.0; 3]);
    prometheus.expect(r#"kafka_server_brokertopicmetrics_bytesoutpersec{topic="orders"}"#, &[17_300.0; 3]);
    prometheus.expect("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", &[1.0; 3]);
    prometheus.expect("sum(kafka_coordinator_group_groupmetadatamanager_numgroupsstable)", &[1.0]);
    prometheus.expect(r#"kafka_network_requestmetrics_errorspersec{error="INVALID_RECORD"}"#, &[1.0]);
    prometheus.expect("count(0 < kafka_network_socketserver_networkprocessoravgidlepercent < 1)", &[3.0]);

    let names = fs::read_to_string(home().join("cases/monitoring/dashboard-metrics.txt")).expect("the list exists");
    let manual = include_str!("../../../../../docs/metrics.md");
    let (_, rest) = manual.split_once("### Panels without data").expect("the manual lists the exceptions");
    let exceptions: Vec<&str> = rest.split("\n#").next().unwrap_or_default().split('`').skip(1).step_by(2).collect();
    for name in names.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let is_listed =
            |listed: &&str| listed.strip_suffix('*').map_or(*listed == name, |prefix| name.starts_with(prefix));
        let has_data =
            !prometheus.query(&format!(r#"last_over_time({name}{{job="kafka-broker",env="prod"}}[1h])"#)).is_empty();
        assert_eq!(has_data, !exceptions.iter().any(is_listed), "{name} must either have data or be in the manual");
    }
}
