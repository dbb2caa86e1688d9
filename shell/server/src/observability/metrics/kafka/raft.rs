//! This node's part in the metadata quorum. A node whose metadata is in ZooKeeper has none of these.

use crate::observability::metrics::definition::{Sample, Value, optional, sample};
use crate::observability::metrics::recent::Counter;
use crate::observability::metrics::scrape::{Metric, Scrape};
use broker::quorum;
use broker::types::NodeId;

pub const METRICS: &[Metric] = &[
    Metric::gauge("kafka_server_raftmetrics_current_state", state).labels(&["current_state"]).help("1 for the role of this node: leader, follower, observer, candidate, prospective or unattached. The last two can end in -voted.").mbean("kafka.server:type=raft-metrics,name=current-state"),
    Metric::gauge("kafka_server_raftmetrics_current_leader", |scrape| of_quorum(scrape, |quorum| id(quorum.leader))).help("The leader of the quorum, or -1.").mbean("kafka.server:type=raft-metrics,name=current-leader"),
    Metric::gauge("kafka_server_raftmetrics_current_vote", |scrape| of_quorum(scrape, |quorum| id(quorum.voted))).help("The node that this one voted for in this epoch, or -1.").mbean("kafka.server:type=raft-metrics,name=current-vote"),
    Metric::gauge("kafka_server_raftmetrics_current_epoch", |scrape| of_quorum(scrape, |quorum| i64::from(quorum.epoch.0))).help("The epoch of the quorum.").mbean("kafka.server:type=raft-metrics,name=current-epoch"),
    Metric::gauge("kafka_server_raftmetrics_high_watermark", |scrape| of_quorum(scrape, |quorum| quorum.high_watermark.0)).help("The high watermark of the metadata log.").mbean("kafka.server:type=raft-metrics,name=high-watermark"),
    Metric::gauge("kafka_server_raftmetrics_log_end_offset", |scrape| of_quorum(scrape, |quorum| quorum.log_end_offset.0)).help("The end offset of the metadata log.").mbean("kafka.server:type=raft-metrics,name=log-end-offset"),
    Metric::gauge("kafka_server_raftmetrics_append_records_rate", |scrape| of_quorum(scrape, |_| scrape.recent.rate(&Counter::AppendedRecords))).help("Records per second appended as the leader.").mbean("kafka.server:type=raft-metrics,name=append-records-rate"),
    Metric::gauge("kafka_server_raftmetrics_fetch_records_rate", |scrape| of_quorum(scrape, |_| scrape.recent.rate(&Counter::FetchedRecords))).help("Records per second fetched from the leader.").mbean("kafka.server:type=raft-metrics,name=fetch-records-rate"),
    Metric::gauge("kafka_server_raftmetrics_commit_latency_avg", |scrape| of_quorum(scrape, |_| commit_latency_ms(scrape))).help("Mean milliseconds to commit a batch, divided by its records. NaN if this node committed none as the leader.").mbean("kafka.server:type=raft-metrics,name=commit-latency-avg"),
    Metric::counter("kafka_server_raftchannelmetrics_request", |scrape| of_quorum(scrape, |_| scrape.cluster().raft_channel.requests)).help("Requests sent to other nodes of the quorum.").mbean("kafka.server:type=raft-channel-metrics,name=request-total"),
    Metric::counter("kafka_server_raftchannelmetrics_response", |scrape| of_quorum(scrape, |_| scrape.cluster().raft_channel.responses)).help("Responses to those requests.").mbean("kafka.server:type=raft-channel-metrics,name=response-total"),
    Metric::counter("kafka_server_raftchannelmetrics_outgoing_byte", |scrape| of_quorum(scrape, |_| scrape.cluster().raft_channel.outgoing_bytes)).help("Bytes of those requests.").mbean("kafka.server:type=raft-channel-metrics,name=outgoing-byte-total"),
    Metric::counter("kafka_server_raftchannelmetrics_incoming_byte", |scrape| of_quorum(scrape, |_| scrape.cluster().raft_channel.incoming_bytes)).help("Bytes of those responses.").mbean("kafka.server:type=raft-channel-metrics,name=incoming-byte-total"),
];

fn of_quorum<V: Into<Value>>(scrape: &Scrape, value: impl FnOnce(quorum::Metrics) -> V) -> Vec<Sample> {
    optional(scrape.cluster().quorum.map(value))
}

fn state(scrape: &Scrape) -> Vec<Sample> {
    scrape.cluster().quorum.iter().map(|quorum| sample(&[&quorum.state], true)).collect()
}

fn id(node: Option<NodeId>) -> i64 {
    node.map_or(-1, |node| node.0.into())
}

fn commit_latency_ms(scrape: &Scrape) -> f64 {
    scrape.recent.rate(&Counter::CommitUs) / scrape.recent.rate(&Counter::Commits) / 1e3
}
