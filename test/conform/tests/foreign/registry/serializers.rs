//! Confluent's clients read what the Rust client's serializers write, and write the same value for its deserializers.

#[path = "../../../../../shell/client/tests/suite/schemas/shop/mod.rs"]
mod shop;

use super::runner::CaseRunner;
use conform_suite::{case, foreign, home};
use std::fmt::Debug;
use std::process::Command;
use std::time::Duration;
use vltava_client::schema_registry::SchemaRegistry;
use vltava_client::serial::{self, Deserializer, Serializer, TypedConsumer, TypedProducer};
use vltava_client::{Client, ConsumerOptions, Error, Offset, PartitionIndex, ProducerOptions, ProducerRecord};

#[test]
#[ignore = "needs third-party clients"]
fn confluents_clients_and_ours_read_each_other() -> Result<(), Box<dyn std::error::Error>> {
    foreign::install()?;
    let runner = CaseRunner::start("serializers");
    let connect = |class| {
        SchemaRegistry::from_map([("schema.registry.url", runner.urls()), ("value.schema.id.serializer", class)])
    };
    for (place, class) in [("prefix", "PrefixSchemaIdSerializer"), ("header", "HeaderSchemaIdSerializer")] {
        let registry = connect(class)?;
        let python = |format| {
            let mut command = case::command("registry/with_rust.py");
            command.args([format, place]);
            command
        };
        exchange(&runner, &format!("avro-{place}"), shop::avro(&registry)?, shop::order(), python("avro"))?;
        exchange(&runner, &format!("json-{place}"), shop::json(&registry)?, shop::purchase(), python("json"))?;
        exchange(
            &runner,
            &format!("protobuf-{place}"),
            shop::protobuf(&registry)?,
            shop::purchase(),
            python("protobuf"),
        )?;
    }
    let classpath = format!("{}:{}", foreign::install_confluent_client()?, foreign::classpath());
    let java = case::java(&classpath, &home().join("cases/registry/FlinkEcho.java").to_string_lossy());
    exchange(&runner, "java", shop::avro(&connect("PrefixSchemaIdSerializer")?)?, shop::order(), java)?;
    Ok(())
}

fn exchange<T: Debug + PartialEq + Send + Sync + 'static>(
    runner: &CaseRunner,
    topic: &str,
    codec: impl Serializer<T> + Deserializer<Option<T>> + Clone + 'static,
    value: T,
    case: Command,
) -> Result<(), Error> {
    runner.create_topic(topic);
    vltava_client::blocking::wait(async {
        let client = Client::connect(&runner.bootstrap()).await?;
        let producer = TypedProducer::new(client.producer(ProducerOptions::default()), serial::bytes, codec.clone());
        producer.send(ProducerRecord::new(topic, ""), None, Some(&value)).await?.await?;
        runner.run_on_existing(topic, case).unwrap_or_else(|output| panic!("{output}"));

        let typed = TypedConsumer::new(client.consumer(ConsumerOptions::default()), serial::read_bytes, codec);
        typed.consumer.assign([((topic.into(), PartitionIndex(0)), Some(Offset(1)))]).await?;
        let read = typed.poll(Duration::from_secs(60)).await?;
        assert_eq!(Vec::from_iter(read.into_iter().map(|record| record.value)), [Some(value)], "{topic}");
        Ok(())
    })
}
