//! Injects faults into the nodes and the network, and heals them.

use super::fault::{Fault, How};
use super::net::{End, Net};
use super::node::{Node, PORT, Product, REGISTRY_PORT};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

pub struct Cluster {
    net: Net,
    nodes: Vec<Node>,
}

impl Cluster {
    pub fn count(&self) -> usize {
        self.nodes.len()
    }

    /// Starts `nodes` nodes on empty directories and waits for them.
    pub fn start(nodes: usize, product: &Product, directory: &Path) -> Result<Cluster, String> {
        Cluster::start_in(Net::new(nodes)?, nodes, product, directory)
    }

    /// As `start`, in a network that exists already.
    pub fn start_in(net: Net, nodes: usize, product: &Product, directory: &Path) -> Result<Cluster, String> {
        let nodes = (1..=nodes).map(|number| Node::new(number, nodes, product, directory)).collect::<Result<_, _>>()?;
        let mut cluster = Cluster { net, nodes };
        cluster.nodes.iter_mut().try_for_each(Node::wait_until_open)?;
        Ok(cluster)
    }

    /// Migrates the first `count` nodes, one at a time.
    pub fn replace(&mut self, count: usize, product: &Product) -> Result<(), String> {
        self.nodes.iter_mut().take(count).try_for_each(|node| node.replace(product))
    }

    #[must_use]
    pub fn bootstrap(&self) -> String {
        let address = |number| format!("{}:{PORT}", End::Node(number).address());
        (1..=self.nodes.len()).map(address).collect::<Vec<_>>().join(",")
    }

    #[must_use]
    pub fn registries(&self) -> Vec<SocketAddr> {
        let address =
            |number| format!("{}:{REGISTRY_PORT}", End::Node(number).address()).parse().expect("it is an address");
        (1..=self.nodes.len()).map(address).collect()
    }

    pub fn node(&mut self, number: usize) -> &mut Node {
        &mut self.nodes[number - 1]
    }

    /// Fails if a node has exited unexpectedly.
    pub fn check(&mut self) -> Result<(), String> {
        self.nodes.iter_mut().try_for_each(Node::check)
    }

    pub fn strike(&mut self, fault: &Fault) -> Result<(), String> {
        for number in fault.nodes.iter().copied() {
            match fault.how {
                How::Kill => self.node(number).kill(),
                How::Stop => self.node(number).signal("TERM")?,
                How::Pause => self.node(number).signal("STOP")?,
                How::Slow { kbit, .. } => self.net.narrow(number, kbit)?,
                How::Cut | How::CutFromOne { .. } | How::Deaf | How::Mute | How::DeafToOne { .. } => {}
            }
            self.net.lose(&self.links(fault.how, number), loss(fault.how))?;
        }
        if fault.how == How::Stop {
            self.stopped(fault)?;
        }
        Ok(())
    }

    /// Waits for nodes that received SIGTERM. When a majority stops, the last may hang with no broker to take over its
    /// leaderships, and is killed.
    fn stopped(&mut self, fault: &Fault) -> Result<(), String> {
        let may_hang = fault.takes_majority(self.nodes.len());
        for number in fault.nodes.iter().copied() {
            self.node(number).wait_stopped().or_else(|what| if may_hang { Ok(()) } else { Err(what) })?;
        }
        Ok(())
    }

    /// Undoes a fault. When this returns, a node that was down accepts connections again.
    pub fn heal(&mut self, fault: &Fault) -> Result<(), String> {
        for number in fault.nodes.iter().copied() {
            self.net.lose(&self.links(fault.how, number), 0)?;
            match fault.how {
                How::Kill | How::Stop => self.node(number).spawn()?,
                How::Pause => self.node(number).signal("CONT")?,
                How::Slow { .. } => self.net.widen(number)?,
                How::Cut | How::CutFromOne { .. } | How::Deaf | How::Mute | How::DeafToOne { .. } => {}
            }
        }
        self.nodes.iter_mut().try_for_each(Node::wait_until_open)
    }

    /// The directed links on which a fault drops packets.
    fn links(&self, how: How, number: usize) -> Vec<(End, End)> {
        let node = End::Node(number);
        let others = self.net.others(node).into_iter();
        match how {
            How::Kill | How::Stop | How::Pause => Vec::new(),
            How::Cut | How::Slow { .. } => others.flat_map(|other| [(node, other), (other, node)]).collect(),
            How::Deaf => others.map(|other| (other, node)).collect(),
            How::Mute => others.map(|other| (node, other)).collect(),
            How::CutFromOne { other } => vec![(node, End::Node(other)), (End::Node(other), node)],
            How::DeafToOne { other } => vec![(End::Node(other), node)],
        }
    }

    /// Stops all nodes, one after the other.
    pub fn stop(&mut self) -> Result<(), String> {
        for node in &mut self.nodes {
            node.signal("TERM")?;
        }
        for node in &mut self.nodes {
            // Without the others, the last nodes may hang.
            let _ = node.wait_stopped();
        }
        self.nodes.iter().try_for_each(Node::check_log)
    }

    #[must_use]
    pub fn data(&self) -> Vec<PathBuf> {
        self.nodes.iter().map(Node::data).collect()
    }
}

/// The percentage of packets that a fault drops on its links.
fn loss(how: How) -> u64 {
    match how {
        How::Kill | How::Stop | How::Pause => 0,
        How::Slow { loss_percent, .. } => loss_percent,
        How::Cut | How::CutFromOne { .. } | How::Deaf | How::Mute | How::DeafToOne { .. } => 100,
    }
}
