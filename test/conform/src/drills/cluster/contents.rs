//! Gives a cluster a history and a load, and verifies that it still has everything that it acknowledged.

use super::Deployment;
use crate::drills::ledger::Ledger;
use crate::drills::load::{GROUP, PARTITIONS, TOPICS, TRANSACTIONAL_ID};
use crate::drills::snapshot::{self, Snapshot};
use crate::drills::{Outcome, ensure};

/// What a cluster had acknowledged at some moment, such as that of a backup.
#[derive(Clone)]
pub struct Checkpoint(Ledger, Snapshot);

impl Deployment {
    /// Creates topics, records, offsets, ACLs, a user and a quota, and starts the load on `rivers` and `payments`.
    pub fn populate(&mut self) -> Outcome {
        let replicas = self.nodes.len().min(3);
        for topic in [TOPICS[0], TOPICS[1], "lakes"] {
            let layout = format!("--partitions {PARTITIONS} --replication-factor {replicas}");
            let configs = format!("--config min.insync.replicas={} --config segment.bytes=1048576", replicas.min(2));
            self.admin(&format!("vltava topic create {topic} {layout} {configs}"))?;
        }
        self.wait_healthy()?;
        self.admin("seq -f %01000g 1500 | vltava produce lakes --partition 0")?;
        self.admin("seq 100 | vltava produce lakes --partition 1 --key k --header h=v --compression zstd")?;
        self.admin("vltava topic delete-records lakes:0 --before 100")?;
        self.admin("vltava group reset-offsets archivers --to lakes:0=700 --to lakes:1=7 --execute")?;
        self.progress()?;
        self.accept_changes(&[""])?;
        self.change_metadata()
    }

    /// Runs a command that is not part of the procedure, with the clients' credentials and a generous timeout.
    pub fn admin(&self, line: &str) -> Outcome<String> {
        let config = self.client_config.as_ref().map(|path| format!(" --command-config '{}'", path.display()));
        // The file names only one node, which may be down.
        self.run(&format!("{line} --timeout 120 -X bootstrap.servers=$VLTAVA_BOOTSTRAP{}", config.unwrap_or_default()))
    }

    /// Proves that the controller works, with changes that must survive from now on.
    pub fn change_metadata(&mut self) -> Outcome {
        let name = format!("tenant-{:03}", self.expected.len());
        if self.has_all_features {
            self.admin(&format!("echo secret | vltava user add {name} --password-file - --mechanism SCRAM-SHA-512"))?;
            self.admin(&format!("vltava acl allow {name} --consume lakes"))?;
            self.admin(&format!("vltava quota set --user {name} --produce 10MB"))?;
        } else {
            let replicas = self.running().len().min(3);
            self.admin(&format!("vltava topic create {name} --partitions 1 --replication-factor {replicas}"))?;
        }
        self.expected = self.wait("the metadata change", |cluster| {
            let actual = cluster.snapshot()?;
            snapshot::compare(&cluster.expected, &actual, &[&name])?;
            let added = actual.len() - cluster.expected.len();
            ensure(added == if cluster.has_all_features { 3 } else { 1 }, format!("{added} entries were added"))?;
            Ok(actual)
        })?;
        Ok(())
    }

    /// Accepts deliberate changes to the topics, users and so on with these names. Everything else must be unchanged.
    pub fn accept_changes(&mut self, names: &[&str]) -> Outcome {
        let mut previous = Snapshot::new();
        self.expected = self.wait("a stable snapshot", |cluster| {
            let actual = cluster.snapshot()?;
            snapshot::compare(&cluster.expected, &actual, names)?;
            snapshot::compare(&std::mem::replace(&mut previous, actual.clone()), &actual, &[])?;
            Ok(actual)
        })?;
        Ok(())
    }

    fn snapshot(&self) -> Outcome<Snapshot> {
        self.query(async |client| snapshot::take(client, self.has_all_features).await)
    }

    /// Starts the load if it is stopped, and waits for new acknowledgements from every partition and both coordinators.
    pub fn progress(&mut self) -> Outcome {
        if !self.load.is_running() {
            self.wait("a connection", |cluster| cluster.load.start(cluster.admin_config()?, cluster.has_all_features))?;
        }
        let before = self.load.ledger().rounds;
        self.wait("acknowledgements", |cluster| {
            let ledger = cluster.load.ledger();
            // The first round may have started earlier.
            let done: Vec<bool> = ledger.rounds.iter().zip(before).map(|(now, before)| *now >= before + 2).collect();
            let state = format!("records, transactions, commits: {done:?}; last error: {:?}", ledger.errors.last());
            ensure(!done.contains(&false), state)
        })
    }

    pub fn stop_load(&mut self) {
        self.load.stop();
    }

    /// Stops the load and aborts its open transaction, so that every record can be uploaded. A restore lowers the load's
    /// committed offset, which is only a counter, to the end of its partition; that is accepted from now on.
    pub fn prepare_restore(&mut self) -> Outcome {
        self.stop_load();
        let end = self.wait("the end of the open transaction", |cluster| {
            cluster.query(async |client| {
                client.fence_producer(TRANSACTIONAL_ID).await?;
                let records = snapshot::read(client, TOPICS[0]).await?;
                Ok(records.get(&0).and_then(|records| records.last()).map_or(0, |record| record.offset.0 + 1))
            })
        })?;
        let mut ledger = self.load.ledger();
        ledger.offset_acknowledged = ledger.offset_acknowledged.min(end);
        Ok(())
    }

    /// Stops the load as applications stop before a promotion: with no open transaction, and a committed offset within the log.
    pub fn stop_applications(&mut self) -> Outcome {
        self.prepare_restore()?;
        let offset = self.load.ledger().offset_acknowledged;
        self.admin(&format!("vltava group reset-offsets {GROUP} --to {}:0={offset} --execute", TOPICS[0])).map(drop)
    }

    /// Fails if any error has reached the application.
    pub fn check_no_client_errors(&self) -> Outcome {
        let errors = &self.load.ledger().errors;
        ensure(errors.is_empty(), format!("clients saw errors: {errors:?}"))
    }

    #[must_use]
    pub fn checkpoint(&self) -> Checkpoint {
        Checkpoint(self.load.ledger().clone(), self.expected.clone())
    }

    /// Stops the load and expects the contents of `checkpoint` from now on.
    pub fn rewind(&mut self, checkpoint: &Checkpoint) {
        self.stop_load();
        Checkpoint(*self.load.ledger(), self.expected) = checkpoint.clone();
    }

    /// Stops the load, compares records, offsets, configurations, ACLs, users and quotas, and restarts the load.
    pub fn verify(&mut self) -> Outcome {
        self.stop_load();
        let ledger = self.load.ledger().clone();
        self.wait("the expected contents", |cluster| {
            cluster.query(async |client| {
                if cluster.has_all_features {
                    client.fence_producer(TRANSACTIONAL_ID).await?;
                }
                snapshot::check_load(client, &ledger).await?;
                snapshot::check_followers(client, &cluster.running()).await
            })?;
            snapshot::compare(&cluster.expected, &cluster.snapshot()?, &[])
        })?;
        self.progress()
    }

    /// The end of every drill: a full restart, the loss of the active controller, and a comparison. Returns a summary.
    pub fn finish(&mut self) -> Outcome<String> {
        if !self.has_nodes {
            return Ok(self.results.join("\n        "));
        }
        self.site.note("final check");
        self.wait_healthy()?;
        self.verify()?;
        if self.ends_with_full_restart {
            self.stop_all()?;
            self.start_all()?;
            self.progress()?;
        }
        let controller = self.controller()?;
        self.kill(controller)?;
        self.progress()?;
        self.change_metadata()?;
        let records = self.load.ledger().acknowledged().count();
        self.verify()?;
        self.stop_load();
        self.running().into_iter().try_for_each(|id| self.kill(id))?;
        let summary = format!("{records} acknowledged records and {} other entries verified", self.expected.len());
        Ok([&[summary], &self.results[..]].concat().join("\n        "))
    }
}
