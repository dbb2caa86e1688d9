//! Traffic by topic. Each metric also has a series without a topic, which is the total.

use crate::observability::metrics::definition::{Sample, single};
use crate::observability::metrics::scrape::{Metric, Scrape};
use broker::TopicMetrics;

pub const METRICS: &[Metric] = &[
    MESSAGES_IN,
    MESSAGES_IN.untyped("kafka_server_brokertopicmetrics_messagesinpersec"),
    BYTES_IN,
    BYTES_IN.untyped("kafka_server_brokertopicmetrics_bytesinpersec"),
    BYTES_OUT,
    BYTES_OUT.untyped("kafka_server_brokertopicmetrics_bytesoutpersec"),
    Metric::counter("kafka_server_brokertopicmetrics_replicationbytesout", |scrape| {
        total(scrape, |topic| topic.replication_bytes_out)
    })
    .help("Bytes sent to followers.")
    .mbean("kafka.server:type=BrokerTopicMetrics,name=ReplicationBytesOutPerSec"),
    Metric::counter("kafka_server_brokertopicmetrics_totalproducerequests", |scrape| {
        traffic(scrape, |topic| topic.produce_requests)
    })
    .labels(&["topic"])
    .help("Appends as the leader: one for each partition in a produce request.")
    .mbean("kafka.server:type=BrokerTopicMetrics,name=TotalProduceRequestsPerSec"),
    Metric::counter("kafka_server_brokertopicmetrics_totalfetchrequests", |scrape| {
        traffic(scrape, |topic| topic.fetch_requests)
    })
    .labels(&["topic"])
    .help("Fetch requests of consumers and followers, counted once for each partition in the request or its session.")
    .mbean("kafka.server:type=BrokerTopicMetrics,name=TotalFetchRequestsPerSec"),
    Metric::counter("kafka_server_brokertopicmetrics_failedproducerequests", |scrape| {
        traffic(scrape, |topic| topic.failed_produce_requests)
    })
    .labels(&["topic"])
    .help("Appends that failed, except for a wrong leader, an oversized or corrupt batch, or a storage error.")
    .mbean("kafka.server:type=BrokerTopicMetrics,name=FailedProduceRequestsPerSec"),
    Metric::counter("kafka_server_brokertopicmetrics_failedfetchrequests", |scrape| {
        traffic(scrape, |topic| topic.failed_fetch_requests)
    })
    .labels(&["topic"])
    .help("Reads that failed with CORRUPT_MESSAGE or UNKNOWN_SERVER_ERROR.")
    .mbean("kafka.server:type=BrokerTopicMetrics,name=FailedFetchRequestsPerSec"),
];

const MESSAGES_IN: Metric =
    Metric::counter("kafka_server_brokertopicmetrics_messagesin", |scrape| traffic(scrape, |topic| topic.records_in))
        .labels(&["topic"])
        .help("Records appended as the leader.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=MessagesInPerSec");
const BYTES_IN: Metric =
    Metric::counter("kafka_server_brokertopicmetrics_bytesin", |scrape| traffic(scrape, |topic| topic.bytes_in))
        .labels(&["topic"])
        .help("Bytes appended as the leader.")
        .mbean("kafka.server:type=BrokerTopicMetrics,name=BytesInPerSec");
const BYTES_OUT: Metric = Metric::counter("kafka_server_brokertopicmetrics_bytesout", |scrape| {
    traffic(scrape, |topic| topic.bytes_out - topic.replication_bytes_out)
})
.labels(&["topic"])
.help("Bytes sent to consumers.")
.mbean("kafka.server:type=BrokerTopicMetrics,name=BytesOutPerSec");

fn traffic(scrape: &Scrape, value: fn(&TopicMetrics) -> u64) -> Vec<Sample> {
    let mut samples = total(scrape, value);
    samples.extend(scrape.per_topic(value));
    samples
}

fn total(scrape: &Scrape, value: fn(&TopicMetrics) -> u64) -> Vec<Sample> {
    single(scrape.traffic.values().map(value).sum::<u64>())
}
