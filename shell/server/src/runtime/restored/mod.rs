//! Keeps a node of a restored cluster away from the original, which its settings may still describe.
//!
//! The data directory or the bootstrap servers show that a cluster was restored. The original's addresses are then removed from the
//! configuration, before anything connects to them.
//!
//! - Nodes that join a restored one ignore `zookeeper.connect`, and all ignore outdated addresses in
//!   `controller.quorum.voters`, with a warning. Such a voter is reached at its advertised controller listener, or else
//!   where it listens.
//! - A read-only restore has the cluster id `ORIGINAL-rehearsal-RANDOM`, although `vltava.cluster.id` may name the
//!   original. Its nodes ignore a new `--join` whose cluster id differs, and refuse to advertise an address of the
//!   original unless they listen there.
//! - An empty node without `--join` counts as a replacement in the original cluster, and does not start while the node
//!   with its id runs.

mod join_record;

use crate::config::{Address, Config, has_metadata};
use crate::network::discovery;
use crate::storage::disk::LocalDisk;
use broker::log::DynDisk;
use broker::origin::{self, FORK_OFFSETS, Origin};
use broker::quorum::Endpoint;
use broker::remote::{Bucket, rehearsal};
use join_record::JoinRecord;
use std::path::Path;

/// A node's membership in a restored cluster.
pub(super) struct Restored {
    origin: Origin,
    cluster_id: String,
    /// This node's address in the metadata log.
    recorded: Option<Address>,
    joined: Option<JoinRecord>,
}

impl Restored {
    /// Contacts nothing but the bootstrap servers, and those only if the node has no metadata yet.
    pub fn find(config: &Config) -> Result<Option<Restored>, String> {
        let stored_id = config.data_dirs.iter().find_map(|path| stored_cluster_id(path));
        if let Some(restored) = Restored::read(config, stored_id.as_deref().unwrap_or_default()) {
            return Ok(Some(restored));
        }
        let is_member =
            config.data_dirs.iter().any(|path| has_metadata(path)) || stored_id.is_some() && config.zookeeper.is_some();
        // Without these settings, the bootstrap servers are the only way to a cluster anyway.
        if is_member || config.join.is_empty() || config.voters.is_empty() && config.zookeeper.is_none() {
            return Ok(None);
        }
        let servers = discovery::others(&config.join, &discovery::own_sockets(config));
        // A file may list bootstrap servers for a cluster that has yet to form, so only the flag is a reason to wait.
        if config.must_join && stored_id.is_none() && !servers.is_empty() {
            let id = discovery::cluster_id(&servers, &config.join_security)?;
            if rehearsal::source(&id).is_some() {
                return Restored::join(config, &id, servers).map(Some);
            }
        }
        let Some(id) = discovery::restored_cluster_id(config, servers.clone()) else { return Ok(None) };
        match stored_id.filter(|stored| **stored != *id) {
            Some(stored) => Err(format!(
                "the data directory belongs to cluster {stored}, but --join (controller.quorum.bootstrap.servers) names the \
                 restored cluster {id}. To join, start with an empty directory"
            )),
            None => Restored::join(config, &id, servers).map(Some),
        }
    }

    /// For a new node that has learned the cluster id from one of `servers`.
    pub fn join(config: &Config, cluster_id: &str, servers: Vec<Address>) -> Result<Restored, String> {
        let servers = discovery::members(config, servers, cluster_id);
        if servers.is_empty() {
            return Err(format!("cannot join the restored cluster {cluster_id}: its nodes have stopped responding"));
        }
        let origin = if rehearsal::source(cluster_id).is_some() { Origin::Rehearsal } else { Origin::Replacement };
        let joined = Some(JoinRecord { cluster_id: cluster_id.to_owned(), servers, voters: listed_voters(config) });
        Ok(Restored { origin, cluster_id: cluster_id.to_owned(), recorded: None, joined })
    }

    fn read(config: &Config, cluster_id: &str) -> Option<Restored> {
        let forked = config.data_dirs.iter().find(|path| has_forked_log(path));
        let log = forked.and_then(|path| origin::read(&DynDisk::new(&LocalDisk::claim(path).ok()?), &config.settings));
        let log = log.unwrap_or_default();
        let joined = config.data_dirs.iter().find_map(|path| JoinRecord::read(path, cluster_id));
        let (origin, recorded) = match (rehearsal::source(cluster_id), log.origin) {
            (Some(_), _) => (Origin::Rehearsal, log.endpoint),
            // Older releases kept the source's id, and could record its addresses.
            (None, Some(Origin::Rehearsal)) => (Origin::Rehearsal, None),
            (None, None) if joined.is_none() => return None,
            (None, Some(Origin::Replacement) | None) => (Origin::Replacement, log.endpoint),
        };
        Some(Restored { origin, cluster_id: cluster_id.to_owned(), recorded: recorded.map(address), joined })
    }

    /// Removes what may lead to the original cluster.
    pub fn supersede(&self, config: &mut Config) {
        let (voters, join) = (self.voters(config), self.bootstrap_servers(config));
        let settings = [
            ("controller.quorum.voters", voters != config.voters),
            ("controller.quorum.bootstrap.servers", config.join.iter().any(|server| !join.contains(server))),
            ("zookeeper.connect", config.zookeeper.take().is_some()),
        ];
        let ignored = Vec::from_iter(settings.iter().filter(|(_, is_ignored)| *is_ignored).map(|(name, _)| *name));
        if !ignored.is_empty() {
            config.notes.push(format!(
                "this cluster was restored and finds its voters in its own metadata; ignoring settings that may name the \
                 original: {}",
                ignored.join(", ")
            ));
        }
        config.replace_voters(voters);
        config.join = join;
        config.must_join |= self.joined.is_some();
    }

    fn voters(&self, config: &Config) -> Vec<(i32, Address)> {
        let own = config.voters.iter().find(|(id, _)| *id == config.settings.node_id().0);
        let is_current = match own {
            Some((_, entry)) => self.reaches_this_node(config, entry),
            None => self.joined.as_ref().is_none_or(|joined| joined.voters != listed_voters(config)),
        };
        match self.origin {
            Origin::Replacement if is_current => config.voters.clone(),
            // Its own entry is the address that it advertises.
            Origin::Rehearsal if is_current => own.into_iter().cloned().collect(),
            Origin::Replacement | Origin::Rehearsal => Vec::new(),
        }
    }

    fn reaches_this_node(&self, config: &Config, entry: &Address) -> bool {
        let own = discovery::own_sockets(config);
        let has_port = own.iter().any(|socket| socket.port() == entry.port);
        // Behind address translation, only the advertised host shows it. A rehearsal may share that host with its source.
        let is_advertised = config.advertised().any(|it| it == *entry || it.host == entry.host && has_port);
        self.recorded.as_ref() == Some(entry)
            || is_advertised && self.origin == Origin::Replacement
            || discovery::is_own(entry, &own)
    }

    fn bootstrap_servers(&self, config: &Config) -> Vec<Address> {
        let known = self.joined.as_ref().map_or(&[][..], |joined| &joined.servers);
        let given = Vec::from_iter(config.join.iter().filter(|server| !known.contains(server)).cloned());
        let given = match self.origin {
            Origin::Replacement => given,
            Origin::Rehearsal if config.must_join && rehearsal::source(&self.cluster_id).is_some() => {
                discovery::members(config, given, &self.cluster_id)
            }
            Origin::Rehearsal => Vec::new(),
        };
        [known, &given].concat()
    }

    /// Refuses a rehearsal that would send its clients and replica fetchers to the source.
    pub fn check_advertised(&self, config: &Config, bucket: &dyn Bucket) -> Result<(), String> {
        if self.origin == Origin::Replacement {
            return Ok(());
        }
        let elsewhere = discovery::others(&Vec::from_iter(config.advertised()), &discovery::own_sockets(config));
        if elsewhere.is_empty() {
            return Ok(());
        }
        let source = origin::source_endpoints(bucket.with_retries().as_deref().unwrap_or(bucket), &self.cluster_id)
            .map_err(|why| format!("cannot compare advertised.listeners with the original cluster's: {why}"))?;
        match source.into_iter().map(address).find(|it| elsewhere.contains(it)) {
            Some(taken) => Err(format!(
                "advertised.listeners has {taken}, an address of the cluster that this one was restored from, so clients and \
                 replicas would connect to the original. Advertise this node's own address"
            )),
            None => Ok(()),
        }
    }

    /// Must precede the formatting of the directories.
    pub fn persist(&self, disks: &[DynDisk]) -> Result<(), String> {
        let is_stored = disks.iter().map(LocalDisk::of).any(|disk| {
            stored_cluster_id(disk.root()).is_some() && JoinRecord::read(disk.root(), &self.cluster_id).is_some()
        });
        let pending = self.joined.as_ref().filter(|_| !is_stored).zip(disks.first());
        pending.map_or(Ok(()), |(joined, disk)| joined.write(disk))
    }
}

fn listed_voters(config: &Config) -> String {
    Vec::from_iter(config.voters.iter().map(|(id, at)| format!("{id}@{at}"))).join(",")
}

fn address(Endpoint { host, port }: Endpoint) -> Address {
    Address { host: host.to_string(), port }
}

fn stored_cluster_id(directory: &Path) -> Option<String> {
    crate::read_meta_properties(directory).ok()??.cluster_id().map(str::to_owned)
}

/// The file names show it, which saves every other cluster from reading its metadata log once more.
fn has_forked_log(directory: &Path) -> bool {
    let files = directory.join("__cluster_metadata-0").read_dir().into_iter().flatten().flatten();
    let mut offsets = files.filter_map(|file| file.file_name().to_str()?.split(['-', '.']).next()?.parse().ok());
    offsets.any(|offset: i64| offset >= FORK_OFFSETS)
}
