//! Opens the log directories at startup: scans all of them, plans for each, and only then changes any.

use crate::boot::identity::{Identity, identity};
use crate::boot::{BootError, Start, stored_image};
use crate::interface::Level;
use crate::log_dir::{
    self, Directory, Header, IsReplicated, LastRun, METADATA_DIR, MetaProperties, Missing, Owner, Refusal, Scan,
    Startup, Step, has_metadata_log, replica_dirs,
};
use crate::{metadata_repair, takeover};
use log::journal::{Journal, Replayed};
use log::{Disk, DynDisk, Trust};
use metadata::Image;
use metadata::controller::LastStop;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use types::{NodeId, Rng, Text, Uuid};

/// The opened log directories. The metadata directory is the first.
pub(super) struct Opened {
    pub owner: Owner,
    pub directories: Vec<Directory>,
    pub last_stop: LastStop,
    pub notes: Vec<(Level, String)>,
}

/// What startup will do. The metadata directory is the first.
pub(super) struct Plan {
    owner: Owner,
    directories: Vec<Planned>,
    notes: Vec<(Level, String)>,
}

struct Planned {
    directory: Directory,
    /// Or why the directory stays offline.
    steps: Result<Vec<Step>, String>,
}

/// Whether a node with these log directories has never run.
pub fn is_new(disks: &[Result<DynDisk, Missing>]) -> bool {
    metadata_dir(disks).is_ok_and(|at| {
        disks[at].as_ref().is_ok_and(|disk| !disk.exists(MetaProperties::FILE) && !has_metadata_log(disk))
    })
}

impl Plan {
    /// Writes nothing.
    pub fn new(start: &Start, bucket: Option<&dyn remote::Bucket>, rng: &mut Rng) -> Result<Plan, BootError> {
        if let Err(reason) = takeover::compatibility::check(&start.disks, &start.settings) {
            // Damage may be the cause.
            refuse_damaged_metadata(start, start.settings.node_id(), Trust::PowerLost)?;
            return Err(BootError(reason));
        }
        let mut scans = scan_all(&start.disks)?;
        let first_at = metadata_dir(&start.disks)?;
        let (disk, scan) = scans.remove(first_at).map_err(|missing| BootError(missing.reason))?;
        let has_lost_metadata = has_lost_metadata(start, (&disk, &scan), &scans)?;
        let Identity { owner, must_catch_up, joining } = identity(start, &disk, &scan, bucket, rng)?;
        // Only damaged checkpoints need it.
        let image = LazyCell::new(|| stored_image(&disk));
        let is_replicated = |topic: &str, index| {
            let compares = |image: &Image| Some(image.compares_logs(image.topic_by_name(topic)?.partition(index)?));
            image.as_ref().and_then(compares).unwrap_or(false)
        };
        let mut first = Startup::plan(&scan, &owner, &is_replicated, rng)
            .map_err(|(Refusal::Foreign(reason) | Refusal::Damaged(reason))| BootError(reason))?;
        refuse_damaged_metadata(start, owner.node_id, first.last_run.trust)?;
        first.join_quorum(must_catch_up || has_lost_metadata, joining);
        let is_voter = start.voters.iter().any(|(id, ..)| *id == owner.node_id);
        let is_empty_voter = first.is_new() && is_voter && (must_catch_up || has_lost_metadata);
        let mut warnings = Vec::from_iter(is_empty_voter.then(|| empty_voter_warning(&disk)));
        warnings.extend(first.warnings());
        let known = &first.header().directories;
        let plan_other = |other| Planned::other(other, &owner, known, &is_replicated, rng, &mut warnings);
        let mut directories = scans.into_iter().map(plan_other).collect::<Result<Vec<_>, _>>()?;
        let ids = directories.iter().map(|planned| (planned.directory.path.clone(), planned.directory.id));
        let ids = ids.chain([(Text::from(disk.describe("")), first.header().directory_id)]);
        first.record_directories(ids.filter(|(_, id)| !id.is_zero()).collect(), start.disks.len());
        directories.insert(METADATA_DIR, Planned::online(disk.clone(), first));
        directories[METADATA_DIR].directory.takes_replicas = !start.metadata_apart;
        let positions = [first_at].into_iter().chain((0..start.disks.len()).filter(|at| *at != first_at));
        for (planned, at) in directories.iter_mut().zip(positions) {
            planned.directory.configured_path = configured_path(start, at);
        }
        check_ids(&directories)?;
        let mut notes = Vec::from_iter(warnings.into_iter().map(|text| (Level::Warn, text)));
        if is_empty_voter && bucket.is_some() && start.join.is_empty() {
            notes.push(restore_note(start));
        }
        Ok(Plan { owner, directories, notes })
    }

    /// One line per directory, step and warning.
    pub fn describe(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for Planned { directory, steps } in &self.directories {
            let recovery = match directory.last_run.stop {
                _ if directory.is_new => "new",
                LastStop::Clean => "shut down cleanly",
                LastStop::Killed => "not shut down cleanly; the end of each log is checked",
                LastStop::PowerLost => "may have lost unsynced data; each log is checked from its recovery point",
            };
            match steps {
                Ok(steps) => {
                    lines.push(format!("{}: {recovery}", directory.path));
                    lines.extend(steps.iter().map(|step| format!("  {step}")));
                }
                Err(reason) => lines.push(format!("{}: offline: {reason}", directory.path)),
            }
        }
        lines.extend(self.notes.iter().map(|(_, text)| format!("warning: {text}")));
        lines
    }

    /// Performs the steps, and replays the journals. A disk failure makes a directory offline, except the metadata directory.
    pub fn apply(self, first_token: u64) -> Result<Opened, BootError> {
        let Plan { owner, directories: planned, mut notes } = self;
        let (mut directories, mut last_stop) = (Vec::<Directory>::new(), LastStop::Clean);
        for (at, Planned { directory, steps }) in planned.into_iter().enumerate() {
            let apply = |steps: Vec<Step>| {
                let disk = directory.disk.as_ref().expect("a directory with steps is online");
                let applied = log_dir::apply(disk, &steps);
                applied.and_then(|()| Journal::open(disk, first_token)).map_err(|error| error.message)
            };
            match steps.and_then(apply) {
                Ok((journal, Replayed { segments, bytes, failed })) => {
                    let path = &directory.path;
                    let restored =
                        || format!("restored {bytes} bytes of {segments} segments from the journal of {path}");
                    notes.extend((segments > 0).then(|| (Level::Info, restored())));
                    let postponed = |error| format!("a log stays offline until the journal is replayed: {error}");
                    notes.extend(failed.into_values().map(|error| (Level::Warn, postponed(error))));
                    // The node's last shutdown is the least clean of its directories'.
                    if at == METADATA_DIR || !directory.is_new {
                        let first = directories.first().unwrap_or(&directory);
                        last_stop = last_stop.max(self::last_stop(&directory.last_run, &first.last_run));
                    }
                    directories.push(Directory { journal: Some(journal), ..directory });
                }
                Err(reason) if at == METADATA_DIR => return Err(BootError(reason)),
                Err(reason) => {
                    notes.push((Level::Error, format!("a log directory is offline: {reason}")));
                    directories.push(offline(directory.path, directory.id));
                }
            }
        }
        Ok(Opened { owner, directories, last_stop, notes })
    }
}

fn refuse_damaged_metadata(start: &Start, node: NodeId, trust: Trust) -> Result<(), BootError> {
    let Some(disk) = start.disks.iter().flatten().find(|disk| has_metadata_log(disk)) else { return Ok(()) };
    let voters = &Vec::from_iter(start.voters.iter().map(|(id, ..)| *id));
    let listener = super::controller_listener(&start.settings);
    let config = quorum::SalvageConfig { node, voters, listener: listener.as_ref(), trust };
    metadata_repair::refuse_damage(disk, &config).map_err(BootError)
}

/// The entry in `log.dirs` of the disk at this position.
fn configured_path(start: &Start, at: usize) -> Option<Text> {
    let paths = [setting!("log.dirs"), setting!("log.dir")]
        .map(|it| start.settings.get(it))
        .into_iter()
        .find(|it| !it.is_empty())?;
    paths.get(at.checked_sub(usize::from(start.metadata_apart))?).cloned()
}

impl Planned {
    fn online(disk: DynDisk, startup: Startup<'_>) -> Planned {
        let (steps, is_new, header) = (Ok(startup.steps()), startup.is_new(), startup.header().clone());
        let directory = Directory {
            id: header.directory_id,
            path: Text::from(disk.describe("")),
            disk: Some(disk),
            journal: None,
            header,
            last_run: startup.last_run,
            takes_replicas: true,
            is_new,
            is_replacement: false,
            configured_path: None,
        };
        Planned { directory, steps }
    }

    /// A directory other than the metadata directory. Damage makes it offline; another node's or cluster's is an error.
    fn other(
        scanned: Scanned,
        owner: &Owner,
        known: &BTreeMap<Text, Uuid>,
        is_replicated: IsReplicated,
        rng: &mut Rng,
        warnings: &mut Vec<String>,
    ) -> Result<Planned, BootError> {
        let Missing { path, reason } = match scanned {
            Err(missing) => missing,
            Ok((disk, scan)) => match Startup::plan(&scan, owner, is_replicated, rng) {
                Err(Refusal::Foreign(reason)) => return Err(BootError(reason)),
                Err(Refusal::Damaged(reason)) => Missing { path: Text::from(disk.describe("")), reason },
                Ok(startup) => {
                    warnings.extend(startup.warnings());
                    let mut planned = Planned::online(disk, startup);
                    let Directory { path, is_new, is_replacement, .. } = &mut planned.directory;
                    *is_replacement = *is_new && known.contains_key(path);
                    warnings.extend(is_replacement.then(|| {
                        format!(
                            "log directory {path} was in use, but is empty now. Unless its disk was replaced, stop this node \
                             and mount the disk. Replicas with another copy are fetched again; the others stay offline"
                        )
                    }));
                    return Ok(planned);
                }
            },
        };
        let id = known.get(&path).copied().unwrap_or(Uuid::ZERO);
        Ok(Planned { directory: offline(path, id), steps: Err(reason) })
    }
}

fn offline(path: Text, id: Uuid) -> Directory {
    let (header, last_run) = (Header::default(), LastRun::none());
    Directory {
        id,
        path,
        disk: None,
        journal: None,
        header,
        last_run,
        takes_replicas: true,
        is_new: false,
        is_replacement: false,
        configured_path: None,
    }
}

type Scanned = Result<(DynDisk, Scan), Missing>;

/// Also rejects message formats from before Kafka 0.11. After a crash, each log's recovery reports them.
fn scan_all(disks: &[Result<DynDisk, Missing>]) -> Result<Vec<Scanned>, BootError> {
    let mut old = BTreeSet::new();
    let mut scan = |disk: DynDisk| {
        let missing = |reason| Missing { path: Text::from(disk.describe("")), reason };
        let scan = Scan::read(&disk).map_err(|error| missing(error.message))?;
        if scan.overview.shutdown.is_kafka() {
            old.extend(takeover::old_formats(&disk).map_err(missing)?);
        }
        Ok((disk, scan))
    };
    let scans: Vec<Scanned> = disks.iter().map(|disk| disk.clone().and_then(&mut scan)).collect();
    types::mark!(
        "directory-fails-during-scan",
        disks.iter().zip(&scans).any(|(disk, scan)| disk.is_ok() && scan.is_err())
    );
    if old.is_empty() {
        return Ok(scans);
    }
    let topics = Vec::from_iter(old).join(", ");
    Err(BootError(format!(
        "these topics have records in an unsupported message format (before Kafka 0.11): {topics}. \
         Start Kafka again, copy them to new topics and delete the originals; nothing was changed"
    )))
}

/// The directory with the metadata log, or the first one of a new node. An unreadable directory may hold the log, and
/// starting another would make this node forget its cluster.
fn metadata_dir(disks: &[Result<DynDisk, Missing>]) -> Result<usize, BootError> {
    if let Some(at) = disks.iter().position(|disk| disk.as_ref().is_ok_and(has_metadata_log)) {
        return Ok(at);
    }
    match disks.iter().find_map(|disk| disk.as_ref().err()) {
        Some(missing) => Err(BootError(missing.reason.clone())),
        None => Ok(METADATA_DIR),
    }
}

/// Whether the node has replicas but no metadata, which it fetches from other nodes. Without any, it must not start an empty
/// cluster, in which all of its replicas would be strays.
fn has_lost_metadata(start: &Start, first: (&DynDisk, &Scan), others: &[Scanned]) -> Result<bool, BootError> {
    let is_content = |file: &String| matches!(file.rsplit('.').next(), Some("log" | "checkpoint"));
    let is_emptied = || first.0.list("__cluster_metadata-0").is_ok_and(|files| !files.iter().any(is_content));
    let has_log = first.1.overview.has_metadata_log && !is_emptied() || first.0.exists(quorum::REPAIRING);
    if start.in_zookeeper.is_some() || has_log {
        return Ok(false);
    }
    let all = [first].into_iter().chain(others.iter().flatten().map(|(disk, scan)| (disk, scan)));
    let replica =
        all.filter(|(_, scan)| scan.properties(start.settings.node_id()).is_some()).find_map(|(disk, scan)| {
            scan.replica_names().find(|name| replica_dirs::has_segments(disk, name)).map(|name| disk.describe(name))
        });
    let Some(replica) = replica else { return Ok(false) };
    if !start.join.is_empty() || start.voters.iter().any(|(id, ..)| *id != start.settings.node_id()) {
        return Ok(true);
    }
    Err(BootError(format!(
        "{replica} is a replica, but this node has no metadata log, {}; nothing was changed. Set zookeeper.connect or \
         metadata.log.dir if the metadata is there, or fetch it from another node with --join",
        first.0.describe("__cluster_metadata-0")
    )))
}

fn empty_voter_warning(disk: &DynDisk) -> String {
    format!(
        "{} is empty, so this voter copies all its data from the running cluster. Unless its disk was replaced, stop it and \
         check log.dirs",
        disk.describe("")
    )
}

/// A warning only if no other voter has responded. One that has may be empty too, but then it has logged the warning.
fn restore_note(start: &Start) -> (Level, String) {
    let text = "if no other voter has kept its disk, this node waits until `vltava restore` has rebuilt one from the \
                bucket; a new cluster needs empty directories and another prefix";
    (if start.join_cluster_id.is_none() { Level::Warn } else { Level::Info }, text.to_owned())
}

fn check_ids(planned: &[Planned]) -> Result<(), BootError> {
    let mut paths = BTreeMap::new();
    for Directory { id, path, .. } in planned.iter().map(|planned| &planned.directory).filter(|it| !it.id.is_zero()) {
        if let Some(first) = paths.insert(id, path) {
            return Err(BootError(format!(
                "{first} and {path} have the same directory.id, so they are the same log directory or copies of one; remove \
                 one from log.dirs"
            )));
        }
    }
    Ok(())
}

/// Directories of different runs show that one of them is an older copy.
fn last_stop(run: &LastRun, first: &LastRun) -> LastStop {
    if run.broker_epoch == first.broker_epoch { run.stop } else { LastStop::PowerLost }
}
