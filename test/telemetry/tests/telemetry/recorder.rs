//! Reads the clients' metrics with a recorder of the `metrics` crate.

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, SharedString, Unit};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use vltava_client::{
    Client, ConfigChange, ConfigResource, Consumer, ConsumerConfig, Error, NewTopic, Producer, ProducerConfig,
    ProducerRecord, ShareConsumer, ShareConsumerConfig,
};
use vltava_process::{DEADLINE, Scratch, Serve, free_address, poll};

/// By name and labels. Only gauges have a name that does not end in `_total`.
static SERIES: Mutex<BTreeMap<String, Arc<AtomicU64>>> = Mutex::new(BTreeMap::new());

struct Recorder;

impl metrics::Recorder for Recorder {
    fn describe_counter(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_gauge(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}
    fn describe_histogram(&self, _: KeyName, _: Option<Unit>, _: SharedString) {}

    fn register_counter(&self, key: &Key, _: &Metadata<'_>) -> Counter {
        Counter::from_arc(register(key))
    }

    fn register_gauge(&self, key: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::from_arc(register(key))
    }

    fn register_histogram(&self, key: &Key, _: &Metadata<'_>) -> Histogram {
        panic!("the guide lists no histogram: {key}")
    }
}

fn register(key: &Key) -> Arc<AtomicU64> {
    let labels = String::from_iter(key.labels().map(|label| format!(" {}={}", label.key(), label.value())));
    SERIES.lock().expect("no holder panics").entry(format!("{}{labels}", key.name())).or_default().clone()
}

fn value(series: &str) -> Option<f64> {
    let bits = SERIES.lock().expect("no holder panics").get(series)?.load(Ordering::Acquire);
    Some(if series.contains("_total ") { bits as f64 } else { f64::from_bits(bits) })
}

#[track_caller]
fn await_value(series: &str, is_expected: impl Fn(f64) -> bool) {
    assert!(poll(DEADLINE, || value(series).filter(|it| is_expected(*it))).is_some(), "{series}: {:?}", value(series));
}

/// The names in the table of the guide.
fn documented_names() -> BTreeSet<String> {
    let (_, section) = include_str!("../../../../docs/clients.md").split_once("### Client metrics").expect("it exists");
    let rows = section.lines().skip_while(|line| !line.starts_with("|-")).skip(1).take_while(|line| !line.is_empty());
    let mut rows = Vec::from_iter(rows.map(|row| Vec::from_iter(row.split('`').skip(1).step_by(2))));
    let common = rows.pop().expect("the last row is for all clients");
    rows.iter().flat_map(|row| row[1..].iter().chain(&common[1..]).map(|name| format!("{}{name}", row[0]))).collect()
}

#[test]
fn every_client_publishes_the_metrics_of_the_guide() {
    assert!(metrics::set_global_recorder(Recorder).is_ok());
    let (directory, address) = (Scratch::new(env!("CARGO_TARGET_TMPDIR"), "metrics"), free_address());
    let _broker = Serve::new().at(&address, directory.join("data")).start(directory.join("log")).expect("it starts");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let result = runtime.block_on(async {
        let client = Client::connect(&address).await?;
        client.create_topic(NewTopic { name: "t".into(), partitions: Some(1), ..NewTopic::default() }).await?;
        let from_start = vec![("share.auto.offset.reset".into(), ConfigChange::Set("earliest".into()))];
        client.alter_configs(ConfigResource::Group("workers".into()), from_start, false).await?;
        let options = format!("bootstrap.servers={address}\nclient.id=shop\n");
        produce(&options, &address).await?;
        consume(&options).await?;
        work(&options).await
    });
    assert_eq!(result, Ok(()));
    let series = SERIES.lock().expect("no holder panics");
    let names = series.keys().filter_map(|series| series.split(' ').next()).map(str::to_owned);
    assert_eq!(BTreeSet::from_iter(names), documented_names());
}

/// Two producers with the same labels, which are closed at once, store ten records and fail one each.
async fn produce(options: &str, address: &str) -> Result<(), Error> {
    for _ in 0..2 {
        let producer = Producer::new(ProducerConfig::from_text(&format!("{options}max.request.size=9000000"))?)?;
        for _ in 0..5 {
            producer.deliver(ProducerRecord::new("t", "a")).await?;
        }
        producer.deliver(ProducerRecord::new("t", vec![0; 2 << 20])).await.expect_err("the broker refuses it");
        producer.close().await;
    }
    await_value("vltava_producer_records_total client_id=shop", |it| it == 10.0);
    await_value("vltava_producer_records_failed_total client_id=shop", |it| it == 2.0);
    await_value("vltava_producer_delivery_microseconds_total client_id=shop", |it| it > 0.0);
    await_value(&format!("vltava_producer_round_trip_microseconds_total client_id=shop broker={address}"), |it| {
        it > 0.0
    });
    Ok(())
}

async fn consume(options: &str) -> Result<(), Error> {
    const LAG: &str = "vltava_consumer_lag client_id=shop group=billing topic=t partition=0";
    let options = format!("{options}group.id=billing\nauto.offset.reset=earliest\nmax.poll.records=1");
    let consumer = Consumer::new(ConsumerConfig::from_text(&options)?)?;
    consumer.subscribe_to(["t"]).await?;
    assert_eq!(consumer.poll(DEADLINE).await?.iter().count(), 1);
    await_value(LAG, |it| it == 9.0);
    await_value("vltava_consumer_records_total client_id=shop group=billing", |it| it == 1.0);
    drop(consumer);
    await_value(LAG, |it| it == 0.0);
    Ok(())
}

async fn work(options: &str) -> Result<(), Error> {
    let consumer = ShareConsumer::new(ShareConsumerConfig::from_text(&format!("{options}group.id=workers"))?)?;
    consumer.subscribe(["t"])?;
    let count = consumer.poll(DEADLINE).await?.len() as f64;
    assert!(count > 0.0 && consumer.commit_sync().await?.values().all(Result::is_ok));
    await_value("vltava_share_consumer_acknowledgements_total client_id=shop group=workers", |it| it == count);
    await_value("vltava_share_consumer_partitions client_id=shop group=workers", |it| it == 1.0);
    Ok(())
}
