//! Compares the metrics with Apache Kafka's MBeans under the same workload.

use super::{Prometheus, SETTINGS, start_workload};
use conform_suite::foreign;
use conform_suite::kafka::Kafka;
use conform_suite::nodes::{Nodes, ctl};
use std::time::{Duration, Instant};
use std::{fs, thread};

/// A selector, and the parts that identify the MBeans and their attribute. Each is summed for each node.
type Pair = (&'static str, &'static str);

const TRAFFIC: &[Pair] = &[
    (r#"kafka_server_brokertopicmetrics_messagesin_total{topic="orders"}"#, "name=MessagesInPerSec topic=orders Count"),
    (r#"kafka_server_brokertopicmetrics_bytesin_total{topic="orders"}"#, "name=BytesInPerSec topic=orders Count"),
    (r#"kafka_server_brokertopicmetrics_bytesoutpersec{topic="orders"}"#, "name=BytesOutPerSec topic=orders Count"),
    (
        r#"kafka_server_brokertopicmetrics_totalproducerequests_total{topic="orders"}"#,
        "name=TotalProduceRequestsPerSec topic=orders Count",
    ),
    (
        r#"kafka_server_brokertopicmetrics_failedproducerequests_total{topic="compacted"}"#,
        "name=FailedProduceRequestsPerSec topic=compacted Count",
    ),
    (
        r#"kafka_server_brokertopicmetrics_failedfetchrequests_total{topic="orders"}"#,
        "name=FailedFetchRequestsPerSec topic=orders Count",
    ),
    (r#"kafka_network_requestmetrics_requestspersec{request="Produce"}"#, "name=RequestsPerSec request=Produce Count"),
    (
        r#"kafka_network_requestmetrics_errorspersec{error="INVALID_RECORD"}"#,
        "name=ErrorsPerSec error=INVALID_RECORD Count",
    ),
    ("kafka_coordinator_group_groupmetadatamanager_numgroups", "name=NumGroups Value"),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsstable", "name=NumGroupsStable Value"),
    ("kafka_coordinator_group_groupmetadatamanager_numgroupsempty", "name=NumGroupsEmpty Value"),
    ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", "name=PreferredReplicaImbalanceCount Value"),
    ("kafka_server_replicamanager_leadercount", "type=ReplicaManager name=LeaderCount Value"),
    ("kafka_server_replicamanager_underreplicatedpartitions", "name=UnderReplicatedPartitions Value"),
    (
        "kafka_server_fetchsessioncache_incrementalfetchsessionevictionspersec",
        "name=IncrementalFetchSessionEvictionsPerSec Count",
    ),
];

/// These agree after a failure too. Which brokers lead the internal topics is random.
const STATE: &[Pair] = &[
    ("kafka_server_kafkaserver_brokerstate", "name=BrokerState Value"),
    ("kafka_server_replicamanager_partitioncount", "type=ReplicaManager name=PartitionCount Value"),
    ("kafka_server_replicafetchermanager_maxlag", "type=ReplicaFetcherManager name=MaxLag Value"),
    (r#"kafka_log_log_size{topic="orders"}"#, "type=Log name=Size topic=orders Value"),
    (r#"kafka_log_log_logendoffset{topic="orders"}"#, "name=LogEndOffset topic=orders Value"),
    (r#"kafka_cluster_partition_replicascount{topic="orders"}"#, "name=ReplicasCount topic=orders Value"),
    (r#"kafka_cluster_partition_atminisr{topic="orders"}"#, "name=AtMinIsr topic=orders Value"),
    (r#"kafka_cluster_partition_atminisr{topic="compacted"}"#, "name=AtMinIsr topic=compacted Value"),
    (r#"kafka_cluster_partition_underminisr{topic="compacted"}"#, "name=UnderMinIsr topic=compacted Value"),
    ("kafka_controller_kafkacontroller_activecontrollercount", "name=ActiveControllerCount Value"),
    ("kafka_controller_kafkacontroller_activebrokercount", "name=ActiveBrokerCount Value"),
    ("kafka_controller_kafkacontroller_fencedbrokercount", "name=FencedBrokerCount Value"),
    ("kafka_controller_kafkacontroller_globaltopiccount", "name=GlobalTopicCount Value"),
    ("kafka_controller_kafkacontroller_globalpartitioncount", "name=GlobalPartitionCount Value"),
    ("kafka_controller_kafkacontroller_offlinepartitionscount", "name=OfflinePartitionsCount Value"),
    ("kafka_controller_controllerstats_uncleanleaderelections_total", "name=UncleanLeaderElectionsPerSec Count"),
];

/// Counters of polling, whose rates on the idle cluster depend on timing.
const POLLING: &[Pair] = &[
    (
        r#"kafka_server_brokertopicmetrics_totalfetchrequests_total{topic="orders"}"#,
        "name=TotalFetchRequestsPerSec topic=orders Count",
    ),
    (
        r#"kafka_network_requestmetrics_requestspersec{request="FetchConsumer"}"#,
        "name=RequestsPerSec request=FetchConsumer Count",
    ),
];
const POLLING_TIME: Duration = Duration::from_secs(60);
const SETTLING_MAX: Duration = Duration::from_secs(90);

struct Clusters {
    prometheus: Prometheus,
    kafka: Kafka,
    /// The number of running nodes in each.
    nodes: usize,
}

impl Clusters {
    /// Vltava's and Kafka's values, sorted, because roles such as the controller go to random nodes.
    fn values(&self, (selector, parts): &Pair) -> [Vec<f64>; 2] {
        let of_node = |node: usize| {
            let mbeans =
                fs::read_to_string(self.kafka.directory.join(format!("{node}/mbeans"))).expect("Kafka wrote it");
            let value = |line: &str| {
                let (name, value) = line.rsplit_once(' ')?;
                let matches = parts.split(' ').all(|part| name.split(',').any(|known| known == part));
                matches.then(|| value.parse::<f64>().expect("a number"))
            };
            mbeans.lines().filter_map(value).fold(0.0, |sum, value| sum + value)
        };
        let mut kafka: Vec<f64> = (0..self.nodes).map(of_node).collect();
        kafka.sort_by(f64::total_cmp);
        // Both create some metrics only when they first count something.
        [self.prometheus.query(&format!("sum by (instance) ({selector}) or sum by (instance) (up == 1) * 0")), kafka]
    }

    fn expect_equal(&self, pairs: &[Pair]) {
        let start = Instant::now();
        let mut differing = Vec::new();
        for pair in pairs {
            let [vltava, kafka] = loop {
                let values = self.values(pair);
                if values[0] == values[1] || start.elapsed() > SETTLING_MAX {
                    break values;
                }
                thread::sleep(Duration::from_millis(500));
            };
            println!("{}: {vltava:?} and {kafka:?}", pair.0);
            differing.extend((vltava != kafka).then_some(pair.0));
        }
        assert!(differing.is_empty(), "Vltava and Kafka differ in {differing:?}");
    }

    fn expect_similar_rates(&self) {
        let totals = |pair| self.values(pair).map(|values| values.iter().sum::<f64>());
        let before: Vec<[f64; 2]> = POLLING.iter().map(totals).collect();
        thread::sleep(POLLING_TIME);
        for (pair, before) in POLLING.iter().zip(before) {
            let after = totals(pair);
            let [vltava, kafka] = [after[0] - before[0], after[1] - before[1]];
            println!("{} in {POLLING_TIME:?}: {vltava} and {kafka}", pair.0);
            assert!((0.8..1.25).contains(&(vltava / kafka)), "{}", pair.0);
        }
    }
}

#[test]
#[ignore = "needs Prometheus and Kafka"]
fn values_agree_with_kafkas_mbeans() {
    foreign::install().expect("the clients can be installed");
    let kafka = Kafka::start(
        3,
        &[SETTINGS, &["metric.reporters=MBeanFile,org.apache.kafka.common.metrics.JmxReporter"]].concat(),
    );
    let nodes = Nodes::start(SETTINGS).expect("the nodes start");
    let prometheus = Prometheus::start(&nodes, "4s");
    let _workloads =
        [start_workload(&kafka.bootstrap, &kafka.directory), start_workload(&nodes.bootstrap(), nodes.directory())];
    let mut clusters = Clusters { prometheus, kafka, nodes: 3 };
    clusters.expect_equal(&[TRAFFIC, STATE].concat());
    clusters.expect_similar_rates();

    clusters.kafka.kill_last();
    ctl(nodes.directory(), "kill", 3).expect("the node ends");
    clusters.nodes = 2;
    clusters.prometheus.expect("kafka_controller_kafkacontroller_fencedbrokercount", &[1.0; 2]);
    clusters.expect_equal(STATE);
}
