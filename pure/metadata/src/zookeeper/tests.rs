//! Imports znodes written by Kafka 3.9.

use super::*;
use crate::Image;
use crate::config::Resource;

const TREE: &str = include_str!("../zookeeper_tree.txt");

fn tree() -> Tree {
    let node = |line: &str| {
        let (path, data) = line.split_once('\t')?;
        Some((path.to_owned(), if data == "null" { Vec::new() } else { data.as_bytes().to_vec() }))
    };
    TREE.lines().filter_map(node).collect()
}

#[test]
fn all_kafka_metadata_is_imported() {
    let cluster = read(&tree()).expect("Kafka wrote it");
    let mut image = Image::default();
    image.apply_all(&cluster.records).expect("it is consistent");
    let names: Vec<String> = image.topics().map(|topic| topic.name.to_string()).collect();
    assert_eq!(names, ["__consumer_offsets", "__transaction_state", "compact", "plain"]);
    let plain = image.topic_by_name("plain").expect("just seen");
    assert_eq!((plain.id.to_string().as_str(), plain.partitions.len()), ("R3AYIRt4TJ-3Myh-uDwpCQ", 3));
    let first = &plain.partitions[0];
    assert_eq!((first.leader, first.leader_epoch.0, &first.isr[..]), (None, 1, &[types::NodeId(1)][..]));
    let set = |resource| image.overrides(&resource).map(|set| format!("{set:?}")).unwrap_or_default();
    assert!(set(Resource::topic("plain")).contains("86400000"));
    assert!(set(Resource::new(ResourceKind::Broker, "")).contains("99999999"));
    assert_eq!((image.rules().len(), image.users().credentials().count(), image.quotas().count()), (1, 1, 4));
    assert_eq!(image.next_producer_id().0, 2 * PRODUCER_IDS_APART);
    assert_eq!(read(&tree()), Ok(cluster), "every node reads the same");
}

#[test]
fn running_or_invalid_clusters_are_rejected() {
    let with = |path: &str, data: &str| {
        let mut tree = tree();
        tree.insert(path.to_owned(), data.as_bytes().to_vec());
        read(&tree).expect_err("it is refused")
    };
    assert!(with("/brokers/ids/1", "{}").contains("brokers of this cluster are still running: 1"));
    assert!(with("/admin/delete_topics/plain", "").contains("topic plain is being deleted"));
    assert!(with("/brokers/topics/plain", "{\"partitions\":{\"0\":[1]}}").contains("plain has no topic id"));
    assert!(with("/config/topics/plain", "{oops").contains("invalid JSON in znode /config/topics/plain"));
    assert_eq!(
        read(&Tree::new()),
        Err("no Kafka cluster found at this ZooKeeper path (/cluster/id has no id); check the chroot in \
            zookeeper.connect"
            .to_owned())
    );
}

/// Kafka does not know the ids that Vltava allocated, and may run between two migrations.
#[test]
fn each_migration_gets_its_own_producer_id_range() {
    let mut last = 0;
    for epoch in ["1", "2", "7", "4000000"] {
        let tree = Tree::from([("/controller_epoch".to_owned(), epoch.as_bytes().to_vec())]);
        let next = producer_ids(&tree).expect("it is a number").next_producer_id;
        assert!(next >= last + PRODUCER_IDS_APART, "{epoch}: {next} after {last}");
        last = next;
    }
}

#[test]
fn entity_names_are_percent_decoded() {
    assert_eq!(configs::unescaped("CN%3Dalice%2CO%3Drivers%"), "CN=alice,O=rivers%");
}
