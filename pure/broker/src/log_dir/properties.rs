//! `meta.properties`: the cluster, node and directory ids of a log directory.

use types::{NodeId, Uuid};

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The entries of a `meta.properties` file, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties(Vec<(String, String)>);

impl MetaProperties {
    pub const FILE: &str = "meta.properties";

    /// Reads the subset of Java's properties format that Kafka writes, also after an editor has saved it.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> MetaProperties {
        let text = String::from_utf8_lossy(bytes);
        let lines = text.trim_start_matches(BYTE_ORDER_MARK).split(['\n', '\r']).map(str::trim);
        let entries = lines.filter(|line| !line.starts_with(['#', '!'])).filter_map(|line| line.split_once(['=', ':']));
        MetaProperties(entries.map(|(name, value)| (name.trim().to_owned(), unescape(value.trim()))).collect())
    }

    /// Version 1, which KRaft uses.
    #[must_use]
    pub fn new(cluster_id: &str, node_id: NodeId) -> MetaProperties {
        let mut properties = MetaProperties(Vec::new());
        properties.set("version", "1");
        properties.set("cluster.id", cluster_id);
        properties.set("node.id", &node_id.to_string());
        properties
    }

    #[must_use]
    pub fn cluster_id(&self) -> Option<&str> {
        self.get("cluster.id")
    }

    /// Version 0 calls it `broker.id`.
    #[must_use]
    pub fn node_id(&self) -> Option<NodeId> {
        self.get("node.id").or_else(|| self.get("broker.id"))?.parse().ok().map(NodeId)
    }

    #[must_use]
    pub fn directory_id(&self) -> Option<Uuid> {
        Uuid::parse(self.get("directory.id")?)
    }

    pub fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether its ids differ from the original's, but only by being absent, cut short or wrong in a few characters.
    pub(super) fn is_damaged_copy_of(&self, original: &MetaProperties) -> bool {
        let ids =
            ["cluster.id", "directory.id"].map(|name| [self, original].map(|it| it.get(name).unwrap_or_default()));
        let resembles = |[found, expected]: &[&str; 2]| {
            found.chars().zip(expected.chars()).filter(|(a, b)| a != b).count() <= expected.len().div_ceil(4)
        };
        let is_same = self.node_id() == original.node_id() && ids.iter().all(|[found, expected]| found == expected);
        !is_same && ids.iter().all(resembles)
    }

    /// Whether it has version 0, which Kafka in ZooKeeper mode requires.
    pub(crate) fn is_for_zookeeper(&self) -> bool {
        self.get("version") == Some("0")
    }

    /// Converts to version 0 or 1.
    pub(super) fn for_zookeeper(mut self, is_for_zookeeper: bool) -> MetaProperties {
        let (version, id) = if is_for_zookeeper { ("0", "broker.id") } else { ("1", "node.id") };
        self.set("version", version);
        for (name, _) in self.0.iter_mut().filter(|(name, _)| name == "node.id" || name == "broker.id") {
            id.clone_into(name);
        }
        self
    }

    pub(super) fn with_cluster_id(mut self, id: &str) -> MetaProperties {
        self.set("cluster.id", id);
        self
    }

    pub(super) fn with_directory_id(mut self, id: Uuid) -> MetaProperties {
        self.set("directory.id", &id.to_string());
        self
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.entries().map(|(name, value)| format!("{name}={value}\n")).collect::<String>().into_bytes()
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    fn set(&mut self, name: &str, value: &str) {
        match self.0.iter_mut().rfind(|(known, _)| known == name) {
            Some((_, known)) => value.clone_into(known),
            None => self.0.push((name.to_owned(), value.to_owned())),
        }
    }
}

/// Java escapes these characters in values. Any other backslash is literal, as Vltava writes it.
fn unescape(value: &str) -> String {
    ["=", ":", "#", "!"].into_iter().fold(value.to_owned(), |value, plain| value.replace(&format!("\\{plain}"), plain))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_from_kafka_and_from_editors_are_read() {
        for text in [
            "#\n#Mon Dec 28 07:00:00 UTC 2026\nnode.id=3\nversion=1\ncluster.id=a\\=b\n",
            "\u{feff}broker.id = 3\r\n  cluster.id : a=b \r\nversion=0",
            "node.id=1\rnode.id=3\r# cluster.id=old\rcluster.id=a=b",
        ] {
            let properties = MetaProperties::parse(text.as_bytes());
            assert_eq!((properties.node_id(), properties.cluster_id()), (Some(NodeId(3)), Some("a=b")), "{text:?}");
            assert_eq!(MetaProperties::parse(&properties.encode()), properties);
        }
    }

    #[test]
    fn a_conversion_renames_the_node_id() {
        let kraft = MetaProperties::new("c", NodeId(3));
        let zookeeper = kraft.clone().for_zookeeper(true);
        assert_eq!(zookeeper.encode(), b"version=0\ncluster.id=c\nbroker.id=3\n");
        assert!(zookeeper.is_for_zookeeper() && !kraft.is_for_zookeeper());
        assert_eq!(zookeeper.for_zookeeper(false), kraft);
    }
}
