//! The bucket as a backup: its objects are damaged and uploaded again, and a copy from any moment restores whole transactions.

use super::bucket::bucket;
use super::exactly_once::TOPICS;
use super::restored_groups::Positions;
use super::{Cluster, RECOVERY_MS};
use crate::ledger::SharedLedger;
use crate::mix::Part;
use crate::scenario::Sim;
use crate::tiered::entries;
use broker::remote::{Manifest, MemoryBucket, ObjectId, PartitionKeys, View, offline};
use broker::restore::{Depth, Mode, Options, PartitionReport, Restore, Selection};
use log::{DynDisk, MemoryDisk};
use std::collections::BTreeSet;
use std::sync::Arc;
use types::{NodeId, Rng, TopicPartition};

/// A copy of the bucket, and its planned restore.
struct Rehearsal {
    bucket: Arc<MemoryBucket>,
    restore: Restore,
    reports: Vec<PartitionReport>,
}

impl Rehearsal {
    fn plan(world: &Sim) -> Option<Rehearsal> {
        let (original, bucket) = (bucket(world)?, Arc::new(MemoryBucket::default()));
        bucket.objects().clone_from(&original.objects.objects());
        let options = Options { is_consistent: true, depth: Depth::Records, ..Options::default() };
        let restore = Restore::plan(bucket.clone(), Selection::default(), options).inspect_err(|error| {
            let has_backup = bucket.objects().keys().any(|key| key.contains("/metadata/"));
            assert!(!has_backup || original.has_damaged(None), "an intact bucket cannot be restored: {error}");
        });
        let restore = restore.ok()?;
        let reports =
            restore.partitions().into_iter().map(|it| restore.inspect(it).expect("memory does not fail")).collect();
        Some(Rehearsal { bucket, restore, reports })
    }

    /// `counts_purges` includes the records that were deleted after the restore point and cannot return.
    fn damage(&self, counts_purges: bool) -> impl Iterator<Item = (Option<TopicPartition>, &String)> {
        let partitions =
            self.reports.iter().flat_map(|it| it.damage.iter().map(|damage| (Some(it.partition), &damage.reason)));
        partitions
            .chain(self.restore.damaged_backups.iter().map(|reason| (None, reason)))
            .filter(move |(_, reason)| counts_purges || !reason.contains("deleted after the restore point"))
    }

    /// No replica can repair the objects of deleted records (F1). A wrong clock makes a restore ask for them for longer.
    fn forget_damage_of_deleted(&mut self) {
        for report in &mut self.reports {
            let view = View::read(&*self.bucket, &PartitionKeys::new(&self.restore.cluster_id, report.partition));
            let start = view.map(|it| it.manifest.start).unwrap_or_default();
            report.damage.retain(|it| it.offsets.is_empty() || it.offsets.end > start);
        }
    }

    /// Returns the committed records of the transactions' topics, and the groups' positions. Whatever was damaged, every
    /// partition must be readable.
    fn apply(&self, world: &Sim) -> (BTreeSet<u64>, Positions) {
        let (bucket, before, mut numbers) = (&*self.bucket, self.bucket.objects().clone(), BTreeSet::new());
        let applied = self.restore.apply(
            &DynDisk::new(&MemoryDisk::new(0)),
            NodeId(1),
            &self.reports,
            Mode::Replace,
            world.now(),
            &mut Rng::new(0),
        );
        applied.expect("the disk is empty");
        assert!(before.keys().all(|key| bucket.objects().contains_key(key)), "a restore has deleted an object");
        let mut positions = Positions::default();
        for report in &self.reports {
            let keys = PartitionKeys::new(&self.restore.cluster_id, report.partition);
            let View { manifest, .. } = View::read(bucket, &keys).expect("the restore has written a manifest");
            let read = offline::read_committed(bucket, &keys, &manifest, &mut |header, batch| {
                positions.replay(&self.reports, &report.topic, header.max_timestamp, batch);
                if TOPICS.contains(&&*report.topic) {
                    numbers.extend(entries(batch).into_iter().filter_map(|(.., entry)| entry.number));
                }
            });
            read.expect("a restored partition is intact");
        }
        (numbers, positions)
    }
}

impl Cluster {
    /// It draws from the time, so that the other faults of a seed stay the same.
    pub(super) fn backup_fault(&self, world: &mut Sim, ledger: Option<&SharedLedger>) {
        let rng = &mut Rng::new(world.now().at.0);
        if rng.one_in(8) {
            // A new leader that finds no intact manifest needs the operator.
            self.damage_object(world, rng, |key| key.contains("/segments/"));
        }
        if rng.one_in(if self.clocks_agree() { 3 } else { 12 }) {
            self.rehearse_restore(world, ledger);
        }
    }

    fn clocks_agree(&self) -> bool {
        !self.has(Part::ClockDrift) && !self.has(Part::ClockSteps)
    }

    /// Only of records that are still on disk (F1).
    fn damage_object(&self, world: &mut Sim, rng: &mut Rng, is_wanted: impl Fn(&str) -> bool) -> Option<String> {
        let bucket = bucket(world).filter(|_| self.has(Part::ObjectDamage))?;
        let oracle = self.scenario.oracle.borrow();
        let is_local = |manifest: &Manifest| oracle.natures.get(&manifest.topic).is_none_or(|nature| !nature.tiered);
        let key = bucket.damage(rng, |key, manifest| {
            is_wanted(key) && (manifest.is_some_and(is_local) || key.contains("/metadata/"))
        });
        world.trace.say(world.now().at, format_args!("the object {key:?} is damaged"));
        key
    }

    fn rehearse_restore(&self, world: &Sim, ledger: Option<&SharedLedger>) {
        let Some(mut rehearsal) = Rehearsal::plan(world) else { return };
        rehearsal.restore.return_needed_records(&mut rehearsal.reports).expect("memory does not fail");
        // DeleteRecords does not wait for a bucket that fails.
        let (damage, (numbers, positions)) = (Vec::from_iter(rehearsal.damage(false)), rehearsal.apply(world));
        for (partition, reason) in &damage {
            let is_real = bucket(world).is_some_and(|it| it.has_damaged(*partition) || it.has_damaged(None));
            assert!(is_real, "an intact bucket is reported as damaged: {reason}");
        }
        let clocks_agree = self.clocks_agree();
        let is_backdated = rehearsal.reports.iter().any(PartitionReport::has_backdated_commit);
        assert!(!is_backdated || !clocks_agree || !damage.is_empty(), "a restore blames a clock that was right");
        // The command refuses these without `--force` or `--newest`.
        let is_exact = damage.is_empty()
            && rehearsal.restore.complete_at().is_some()
            && !rehearsal.reports.iter().any(PartitionReport::may_lack_compacted_values);
        if is_exact && clocks_agree {
            positions.check(&rehearsal.reports, &self.scenario.oracle.borrow());
        }
        if let Some(ledger) = ledger.filter(|_| is_exact) {
            ledger.borrow().check_restored(&numbers, clocks_agree, is_backdated);
        }
    }

    /// A healthy cluster repairs any object whose records it has, and its restore point advances.
    pub(super) fn check_backup(&mut self, world: &mut Sim, ledger: Option<&SharedLedger>) {
        if !self.has(Part::Tiering) {
            return;
        }
        let pace = self.calm(world);
        self.await_backup(world, ledger, |_| false);
        let leaders = self.scenario.oracle.borrow().led_by.clone();
        let rng = &mut Rng::new(world.now().at.0);
        let manifest =
            self.damage_object(world, rng, |key| key.contains("/manifests/")).filter(|key| key.ends_with(".manifest"));
        for directory in ["/metadata/", "/segments/", ".page"] {
            self.damage_object(world, rng, |key| key.contains(directory));
        }
        self.rehearse_restore(world, ledger);
        // A new leader that finds no intact manifest needs the operator, and a demotion may still move leaders.
        let needs_operator = |report: &PartitionReport| {
            let key = (report.topic.clone(), report.partition.partition);
            // If the newest metadata backup is damaged too, the report names the manifest that an older one expects.
            let is_damaged = |manifest: &String| {
                let (directory, _) = manifest.rsplit_once('/').expect("it is a manifest");
                let is_older = |reason: &str| reason.contains(directory) && reason.ends_with("does not exist");
                report.damage.iter().any(|it| it.reason.contains(manifest) || is_older(&it.reason))
            };
            let Some(manifest) = manifest.as_ref().filter(|it| is_damaged(it)) else { return false };
            let id = manifest.rsplit(['/', '.']).nth(1).and_then(|id| id.parse::<ObjectId>().ok());
            let (oracle, epoch) = (self.scenario.oracle.borrow(), id.expect("it is a manifest").term.leader_epoch);
            // The leader may have changed just before the damage, and not have read that manifest yet.
            let (writer, leader) =
                (oracle.leader(report.partition.topic, key.1, epoch), oracle.led_by.get(&key).map(|it| it.1));
            leader != leaders.get(&key).map(|it| it.1) || writer.is_some() && leader != writer
        };
        self.await_backup(world, ledger, needs_operator);
        if let Some((bucket, manifest)) = bucket(world).zip(manifest.as_ref())
            && Rehearsal::plan(world).is_some_and(|it| it.reports.iter().any(needs_operator))
        {
            types::mark!("operator-puts-manifest-back");
            bucket.put_back(manifest);
            self.await_backup(world, ledger, |_| false);
        }
        world.pace = pace;
    }

    fn await_backup(
        &self,
        world: &mut Sim,
        ledger: Option<&SharedLedger>,
        needs_operator: impl Fn(&PartitionReport) -> bool,
    ) {
        let deadline = world.now().at.plus_ms(RECOVERY_MS);
        let problem = |world: &Sim| {
            let Some(mut rehearsal) = Rehearsal::plan(world) else { return Some("it has no backup".to_owned()) };
            if self.has(Part::ClockSteps) && self.has(Part::ObjectDamage) {
                rehearsal.forget_damage_of_deleted();
            }
            if rehearsal.reports.extract_if(.., |report| needs_operator(report)).count() > 0 {
                return rehearsal.damage(false).next().map(|(_, reason)| reason.clone());
            }
            // The restore point follows the slowest clock, so markers and deletions by the others can stay beyond it.
            let committed = ledger.filter(|_| !self.has(Part::ClockSteps)).map(|ledger| ledger.borrow().last.0.clone());
            let lacking = || {
                committed?
                    .difference(&rehearsal.apply(world).0)
                    .next()
                    .map(|number| format!("it lacks record {number}"))
            };
            let is_incomplete = rehearsal.restore.complete_at().is_none();
            let damage = rehearsal.damage(self.clocks_agree()).next();
            damage
                .map(|(_, reason)| reason.clone())
                .or(is_incomplete.then(|| "it has no restore point".to_owned()))
                .or_else(lacking)
        };
        while let Some(problem) = problem(world) {
            assert!(
                world.now().at < deadline,
                "the bucket cannot restore the cluster after {RECOVERY_MS} ms: {problem}"
            );
            world.run(world.now().at.plus_ms(1000));
        }
    }
}
