//! Drills: the procedures of the manual, run as written on real processes under acknowledged load.
//!
//! A drill names the sections that it covers and takes its commands from their text. It runs the procedure twice, interrupts
//! it, and makes the likely mistakes. The runner then restarts the cluster, kills one more node and compares the contents.

mod availability;
pub mod cluster;
mod copying;
mod damage;
mod defaults;
mod disks;
mod faketime;
mod groups;
mod healing;
mod kraft;
pub(crate) mod ledger;
mod live;
mod load;
pub mod manual;
mod memory;
mod mirroring;
mod network;
pub mod options;
mod racks;
mod recovery;
mod releases;
mod restarts;
mod scaling;
mod security;
pub mod site;
pub(crate) mod snapshot;
pub mod tiering;
mod topics;
mod tutorial;
mod upgrades;
mod zookeeper;

use cluster::Deployment;
use options::{Options, USAGE};
use site::Site;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

pub use vltava_process::DEADLINE;

pub type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The error of a drill that this machine cannot run. It counts as neither passed nor failed.
#[derive(Debug)]
pub struct Skipped(pub String);

impl std::fmt::Display for Skipped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Skipped {}

pub struct Drill {
    pub name: &'static str,
    /// Pages under `docs/` and headings. The drill fails unless it uses every command in their code blocks.
    pub covers: &'static [(&'static str, &'static str)],
    /// Whether `--quick`, and so `cargo xtask test --nightly`, runs it. It then needs no release before 0.5, and is skipped where it lacks namespaces.
    pub is_quick: bool,
    /// Starts a cluster of at least three nodes and leaves it running for [`Deployment::finish`], unless it clears [`Deployment::has_nodes`].
    pub run: fn(&mut Deployment) -> Outcome,
}

fn all() -> impl Iterator<Item = &'static Drill> {
    [
        defaults::DRILLS,
        tutorial::DRILLS,
        topics::DRILLS,
        groups::DRILLS,
        racks::DRILLS,
        restarts::DRILLS,
        availability::DRILLS,
        memory::DRILLS,
        disks::DRILLS,
        damage::DRILLS,
        scaling::DRILLS,
        healing::DRILLS,
        upgrades::DRILLS,
        recovery::DRILLS,
        tiering::DRILLS,
        tiering::BACKUP_DRILLS,
        copying::DRILLS,
        mirroring::DRILLS,
        security::DRILLS,
        kraft::DRILLS,
        live::DRILLS,
        zookeeper::DRILLS,
    ]
    .into_iter()
    .flatten()
}

pub fn run(arguments: &[String]) -> Result<(), String> {
    run_from(&Vec::from_iter(all()), arguments)
}

/// The long drills of tiered storage, which need MinIO and much disk space.
pub fn run_tiered(arguments: &[String]) -> Result<(), String> {
    run_from(&Vec::from_iter(tiering::LONG_DRILLS), arguments)
}

fn run_from(drills: &[&Drill], arguments: &[String]) -> Result<(), String> {
    let all = || drills.iter().copied();
    if arguments.iter().any(|argument| argument == "--help") {
        println!("{USAGE}");
        return Ok(());
    }
    let options = Options::parse(arguments)?;
    if let Some(name) = options.names.iter().find(|name| !all().any(|drill| drill.name.starts_with(*name))) {
        return Err(format!("no drill matches `{name}`; --list shows the names"));
    }
    let selected: Vec<&Drill> = all().filter(|drill| options.selects(drill)).collect();
    if options.list {
        for drill in selected {
            let sections: Vec<_> = drill.covers.iter().map(|(page, heading)| format!("{page}: {heading}")).collect();
            println!("{:28} {}", drill.name, sections.join("; "));
        }
        return Ok(());
    }
    let [next, failed, skipped] = [0; 3].map(AtomicUsize::new);
    thread::scope(|scope| {
        for _ in 0..options.jobs.min(selected.len()) {
            scope.spawn(|| {
                while let Some(drill) = selected.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let start = Instant::now();
                    match run_one(drill, &options) {
                        Ok(summary) => println!("ok      {} ({} s): {summary}", drill.name, start.elapsed().as_secs()),
                        Err(reason) if reason.is::<Skipped>() => {
                            println!("skipped {}: {reason}", drill.name);
                            skipped.fetch_add(1, Ordering::Relaxed);
                        }
                        Err(error) => {
                            println!("FAILED  {} ({} s): {error}", drill.name, start.elapsed().as_secs());
                            failed.fetch_add(1, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    let (failed, skipped) = (failed.into_inner(), skipped.into_inner());
    println!("{} passed, {failed} failed, {skipped} skipped", selected.len() - failed - skipped);
    if failed == 0 { Ok(()) } else { Err("some drills failed".to_owned()) }
}

fn run_one(drill: &Drill, options: &Options) -> Outcome<String> {
    let site = Rc::new(Site::new(drill, options)?);
    let mut cluster = Deployment::new(Rc::clone(&site));
    let outcome = (drill.run)(&mut cluster).and_then(|()| site.manual.check_all_used()).and_then(|()| cluster.finish());
    drop(cluster);
    match outcome {
        Ok(summary) if options.keep => Ok(format!("{summary}; kept in {}", site.directory.display())),
        Err(error) if !error.is::<Skipped>() => {
            let (tail, directory) = (site.transcript_tail(), site.directory.display());
            Err(format!("{error}\n{tail}\ntranscript.log, the node logs and the data are kept in {directory}").into())
        }
        passed_or_skipped => {
            std::fs::remove_dir_all(&site.directory)?;
            passed_or_skipped
        }
    }
}

/// Fails with `message` unless `condition` holds.
pub fn ensure(condition: bool, message: impl Into<String>) -> Outcome {
    if condition { Ok(()) } else { Err(message.into().into()) }
}
