//! Nodes that each have a disk and a boot id of their own, and can lose power.

use super::Options;
use super::load::{PARTITIONS, TOPICS};
use crate::chaos::disk::{self, Disk, Shutdown};
use crate::chaos::replicas;
use crate::drills::Outcome;
use crate::mixed::check_log;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};
use types::Rng;
use vltava_process::{Cluster, DEADLINE, Serve, free_address};

/// The images are sparse.
const DISK_BYTES: u64 = 8 << 30;
/// The time limit of each step of a round.
const STEP_MAX: Duration = Duration::from_secs(90);

/// Starts a node in a mount namespace of its own, with a new boot id, by which it tells a reboot from a kill. The
/// namespace's copies of the other nodes' mounts would keep those file systems alive after their cuts.
const BOOT: &str = r#"set -e
for other in ../*/disk; do [ "$other" -ef disk ] || umount "$other"; done
cat /proc/sys/kernel/random/uuid > boot_id
mount --bind boot_id /proc/sys/kernel/random/boot_id
echo booted
exec "$0" "$@""#;

/// The nodes are numbered from 1.
pub struct Machines {
    /// Declared first, so that the nodes end before their disks are unmounted.
    processes: Cluster,
    disks: Vec<Disk>,
    homes: Vec<PathBuf>,
}

impl Machines {
    pub fn start(options: &Options, count: usize, directory: &Path) -> Outcome<Machines> {
        let binary = std::path::absolute(options.binary.clone().unwrap_or_else(vltava_process::binary))?;
        let directory = std::path::absolute(directory)?;
        let homes = Vec::from_iter((1..=count).map(|number| directory.join(format!("n{number}"))));
        let disks = homes.iter().map(|home| Disk::mount(home, options.file_system, DISK_BYTES));
        let mut machines = Machines { processes: Cluster::default(), disks: disks.collect::<Outcome<_>>()?, homes };
        let peers = Vec::from_iter((0..count).map(|_| free_address()));
        for (number, (home, disk)) in (1..).zip(machines.homes.iter().zip(&machines.disks)) {
            let (mut launcher, address) = (Command::new("unshare"), free_address());
            launcher.args(["--mount", "sh", "-c", BOOT]).arg(&binary).current_dir(home);
            let serve = Serve::through(launcher).at(&address, disk.data()).set(&options.settings);
            let serve = if count > 1 { serve.voter(number, &peers) } else { serve };
            machines.processes.spawn(number, address, serve.into_command(), home.join("log"))?;
        }
        Ok(machines)
    }

    pub fn bootstrap(&self) -> String {
        self.processes.bootstrap()
    }

    /// Runs a step. Fails as soon as a node exits, or at the time limit.
    pub async fn watch<T>(&mut self, step: impl Future<Output = Outcome<T>>) -> Outcome<T> {
        watch(&mut self.processes, step).await
    }

    /// Cuts the power of `nodes` the moment that `step` completes, and mounts their disks again. With `modified_since`,
    /// a random subset of the files modified since then is written back first, as the kernel might have done.
    pub async fn cut_after(
        &mut self,
        step: impl Future<Output = Outcome>,
        nodes: &[usize],
        modified_since: Option<SystemTime>,
        rng: &mut Rng,
    ) -> Outcome {
        let disks = Vec::from_iter(nodes.iter().map(|number| &self.disks[number - 1]));
        let mut shutdowns = disks.iter().map(|disk| disk.prepare_shutdown()).collect::<Outcome<Vec<_>>>()?;
        watch(&mut self.processes, step).await?;
        // A killed process sees no I/O error. Its exit is not awaited yet, because a running fsync would then complete,
        // and hide an acknowledgement that was sent too early.
        for number in nodes {
            let id = self.processes.process(*number)?.id();
            kill_process(Pid::from_raw(id.try_into()?).ok_or("a process has the id 0")?, Signal::KILL)?;
        }
        if let Some(since) = modified_since {
            disks.iter().try_for_each(|disk| write_back(&disk.data(), since, rng))?;
        }
        shutdowns.iter_mut().try_for_each(Shutdown::trigger)?;
        shutdowns.into_iter().try_for_each(Shutdown::finish)?;
        nodes.iter().for_each(|number| self.processes.kill(*number));
        disk::remount(&disks)
    }

    /// Starts nodes after a cut. Does not wait for their recovery.
    pub fn boot(&mut self, nodes: &[usize]) -> Outcome {
        nodes.iter().try_for_each(|number| self.processes.respawn(*number))?;
        // A child of the boot script would outlive another cut, and keep the disk mounted.
        Ok(nodes.iter().try_for_each(|number| self.processes.process(*number)?.wait_output("booted\n", DEADLINE))?)
    }

    /// Ends the nodes, and checks their logs. Consumers read only leaders, so this also compares the replicas.
    pub fn finish(mut self) -> Outcome {
        self.processes.check_running()?;
        self.processes.kill_all();
        for (number, home) in (1..).zip(&self.homes) {
            check_log(number, &String::from_utf8_lossy(&fs::read(home.join("log"))?))?;
        }
        let data = Vec::from_iter(self.disks.iter().map(Disk::data));
        for topic in TOPICS {
            (0..PARTITIONS).try_for_each(|index| replicas::compare(&data, &format!("{topic}-{index}")).map(drop))?;
        }
        Ok(())
    }
}

async fn watch<T>(processes: &mut Cluster, step: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    let mut step = std::pin::pin!(tokio::time::timeout(STEP_MAX, step));
    loop {
        processes.check_running()?;
        if let Ok(outcome) = tokio::time::timeout(Duration::from_millis(100), &mut step).await {
            return outcome.map_err(|_| format!("the cluster did not respond within {STEP_MAX:?}"))?;
        }
    }
}

fn write_back(directory: &Path, modified_since: SystemTime, rng: &mut Rng) -> Outcome {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        // A system call of the dying node may still remove it.
        let Ok(file) = File::open(&path) else { continue };
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            write_back(&path, modified_since, rng)?;
        } else if metadata.modified()? >= modified_since && rng.one_in(2) {
            file.sync_data()?;
        }
    }
    Ok(())
}
