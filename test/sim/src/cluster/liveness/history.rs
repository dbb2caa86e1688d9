//! Restarts of the sound nodes while one node stays down.

use super::Liveness;
use super::plan::{PAIR, pick};
use super::sickness::Sickness;
use crate::cluster::{TRANSACTIONS, node};
use crate::node::Crash;
use client::TopicPartition;
use log::{Disk, DiskFile, MemoryDisk, Open};
use metadata::Record;
use record::Batches;
use std::collections::BTreeMap;
use types::{PartitionIndex, Rng};

/// A controlled shutdown without a quorum waits for its timeout.
const STOP_MS: u64 = 40_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum History {
    /// All nodes stop cleanly at once, and their machines reboot.
    RebootAll,
    /// One node dies. Then each other stops cleanly, and its machine reboots.
    RebootInTurn,
    KillAll,
}

impl History {
    pub fn draw(rng: &mut Rng, in_zookeeper: bool) -> History {
        let all = [History::RebootAll, History::RebootInTurn, History::KillAll];
        // `excuse_last_leaderships` reads the quorum's log.
        *pick(rng, &all[usize::from(in_zookeeper)..])
    }
}

impl Liveness {
    pub(super) fn restart_others(&mut self, history: History) {
        let absent = self.choose_process();
        // A machine that refuses connections is fenced at once, and a silent one only after the others have registered.
        let absence = *pick(&mut self.cluster.scenario.rng, &[Sickness::Killed, Sickness::PowerLoss]);
        let all: Vec<usize> = (0..self.plan.nodes).collect();
        let others: Vec<usize> = all.iter().copied().filter(|process| *process != absent).collect();
        match history {
            History::RebootAll => {
                self.reboot(&all);
                self.excuse_last_leaderships(absent);
                self.fall_sick(absent, absence);
                self.start(&others);
            }
            History::RebootInTurn => {
                self.fall_sick(absent, absence);
                for process in others {
                    self.require_writes();
                    self.reboot(&[process]);
                    self.start(&[process]);
                }
            }
            History::KillAll => {
                others.iter().for_each(|process| self.world.crash(*process, Crash::Kill));
                self.fall_sick(absent, absence);
                self.start(&others);
            }
        }
        self.require_service();
    }

    /// Stops nodes cleanly and reboots their machines, without starting the nodes.
    pub(super) fn reboot(&mut self, processes: &[usize]) {
        processes.iter().for_each(|process| self.world.stop(*process));
        self.wait_for(STOP_MS, "a clean shutdown has not ended", |this| {
            let running = processes.iter().filter(|process| this.world.processes[**process].is_up());
            running.map(|process| format!("node {} is running", node(*process))).collect()
        });
        processes.iter().flat_map(|process| &self.world.processes[*process].program.disks).for_each(reboot);
    }

    pub(super) fn start(&mut self, processes: &[usize]) {
        for process in processes {
            let after_us = 1000 * self.cluster.scenario.rng.below(2000);
            self.world.boot_later(*process, after_us);
        }
        self.wait_for(STOP_MS, "nodes have not started", |this| {
            let down = processes.iter().filter(|process| !this.world.processes[**process].is_up());
            down.map(|process| format!("node {} is down", node(*process))).collect()
        });
    }

    /// With `min.insync.replicas=1`, the last member of an ISR may have committed records alone. Electing another
    /// replica could lose them (F3), so such a partition may wait for it.
    fn excuse_last_leaderships(&mut self, absent: usize) {
        let commits_alone = |topic: &str| topic == &*PAIR || self.plan.min_isr == 1 && topic != TRANSACTIONS;
        // The tail of any node's log may be committed after the restart.
        let all = self.world.processes.iter().flat_map(|process| last_isrs(&process.program.disks[0]));
        let alone = all.filter(|((topic, _), isr)| *isr == [node(absent).0] && commits_alone(topic));
        self.excused = alone.map(|(partition, _)| partition).collect();
        self.world.trace.say(self.world.now().at, format_args!("these may stay offline: {:?}", self.excused));
    }
}

/// An orderly reboot writes the page cache back, and changes the boot id.
fn reboot(disk: &MemoryDisk) {
    let directories = disk.list("").expect("the disk is sound");
    for (path, _) in disk.files() {
        disk.open(&path, Open::Read).and_then(|file| file.sync()).expect("the disk is sound");
    }
    for directory in directories.iter().map(String::as_str).chain([""]) {
        disk.sync_folder(directory).expect("the disk is sound");
    }
    disk.lose_power();
}

/// The last ISR of each partition that was not empty, by a node's metadata log. The run is too short for a snapshot.
fn last_isrs(disk: &MemoryDisk) -> BTreeMap<TopicPartition, Vec<i32>> {
    let (mut names, mut isrs) = (BTreeMap::new(), BTreeMap::new());
    for record in metadata_records(disk) {
        let (topic, index, isr) = match record {
            Record::Topic(it) => {
                names.insert(it.topic_id, it.name);
                continue;
            }
            Record::Partition(it) => (it.topic_id, it.partition_id, it.isr),
            Record::PartitionChange(it) => (it.topic_id, it.partition_id, it.isr.unwrap_or_default()),
            _ => continue,
        };
        if !isr.is_empty() {
            isrs.insert((names[&topic].clone(), PartitionIndex(index)), isr);
        }
    }
    isrs
}

fn metadata_records(disk: &MemoryDisk) -> Vec<Record> {
    let mut all = Vec::new();
    let is_segment = |path: &str| path.starts_with("__cluster_metadata-0/") && path.ends_with(".log");
    for (_, bytes) in disk.files().into_iter().filter(|(path, _)| is_segment(path)) {
        let batches = Batches::new(&bytes).map_while(Result::ok);
        for (_, batch) in batches.filter(|(header, _)| !header.attributes.is_control()) {
            let mut records = record::records(batch, batch.len().max(1 << 20)).expect("the log is intact");
            while let Some(record) = records.next_record().expect("the log is intact") {
                all.extend(record.value.and_then(|value| Record::decode(value.to_vec().into()).ok()));
            }
        }
    }
    all
}
