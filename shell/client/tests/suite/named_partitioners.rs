//! Selects a registered partitioner from a properties file.

use crate::harness::*;
use crate::security::TempDir;
use vltava_client::{
    PartitionIndex, Partitioner, Producer, ProducerConfig, ProducerRecord, Topic, register_partitioner,
};

#[derive(Debug)]
struct Fixed(i32);

impl Partitioner for Fixed {
    fn partition(&self, _: &ProducerRecord, _: &Topic) -> Result<PartitionIndex, String> {
        Ok(PartitionIndex(self.0))
    }
}

#[test]
fn partitioner_class_selects_the_latest_registration() {
    with_cluster(async |bootstrap| {
        let directory = TempDir::new("named-partitioner");
        let text = format!("bootstrap.servers={bootstrap}\npartitioner.class=com.example.Fixed");
        let path = directory.write("producer.properties", text.as_bytes());
        assert!(
            ProducerConfig::from_file(&path).is_err_and(|error| error.to_string().contains("register_partitioner"))
        );
        for partition in [1, 0] {
            register_partitioner("com.example.Fixed", move || Fixed(partition));
            let producer = Producer::new(ProducerConfig::from_file(&path)?)?;
            assert_eq!(producer.deliver(ProducerRecord::new(topic(), "v").key("k")).await?.partition.0, partition);
        }
        let error = ProducerConfig::from_text("partitioner.class=Fixed").expect_err("names match exactly");
        assert!(error.to_string().contains("com.example.Fixed, "), "{error}");
        Ok(())
    });
}
