//! Replaces the image with a snapshot's.
//!
//! A job builds the image, so that the node keeps voting, fetching and sending heartbeats. The quorum's outputs that need the new image
//! wait for it.

use crate::context::Context;
use crate::interface::job::{Job, JobFor};
use crate::interface::snapshot_load::{LoadedSnapshot, SnapshotLoad};
use crate::membership::Membership;
use crate::membership::controller::{ControllerHost, Unusable};
use crate::membership::metadata_store::StoreOutput;
use bytes::Bytes;
use quorum::{Output, SnapshotId};

#[derive(Default)]
pub(super) struct Loading {
    is_running: bool,
    /// In their order. They are at most the log since the snapshot, which the leader keeps short.
    postponed: Vec<Output>,
}

impl ControllerHost {
    pub fn start_loading(
        &mut self,
        context: &mut Context,
        id: SnapshotId,
        records: Vec<Bytes>,
    ) -> Result<(), Unusable> {
        // After a migration, this state is already applied.
        if self.applied == id.end_offset {
            return Ok(());
        }
        // The local copy and the migrations read the image together with the store's position.
        if self.store.may_use_zookeeper() {
            return self.load(id, records);
        }
        self.loading.is_running = true;
        context.start_job(JobFor::MetadataLog, Job::LoadSnapshot(Box::new(self.snapshot_load(id, records))));
        Ok(())
    }

    /// Blocks until the snapshot is loaded.
    pub(super) fn load(&mut self, id: SnapshotId, records: Vec<Bytes>) -> Result<(), Unusable> {
        self.snapshot_load(id, records).run().map(|loaded| self.adopt(loaded))
    }

    fn snapshot_load(&self, id: SnapshotId, records: Vec<Bytes>) -> SnapshotLoad {
        SnapshotLoad { end_offset: id.end_offset, records, previous: self.image.clone() }
    }

    fn adopt(&mut self, LoadedSnapshot { end_offset, image, delta }: LoadedSnapshot) {
        self.delta.merge(delta);
        (self.image, self.applied) = (image, end_offset);
    }

    pub(super) fn is_loading(&self) -> bool {
        self.loading.is_running
    }

    /// Returns the output, unless it has to wait for a snapshot that is being loaded.
    pub fn admit(&mut self, output: Output) -> Option<Output> {
        let Loading { is_running: true, postponed } = &mut self.loading else { return Some(output) };
        match output {
            Output::LoadSnapshot { .. } => {
                // Only a follower gets a snapshot, and it contains all that was committed before.
                *postponed = vec![output];
            }
            Output::Committed { .. } | Output::BecameLeader { .. } => postponed.push(output),
            Output::Resigned { .. } => {
                postponed.retain(|earlier| !matches!(earlier, Output::BecameLeader { .. }));
                return Some(output);
            }
            Output::Send { .. }
            | Output::Reply { .. }
            | Output::Job(_)
            | Output::Leader(_)
            | Output::Note(_)
            | Output::Fatal { .. } => return Some(output),
        }
        None
    }

    /// The postponed outputs if their turn has come, and otherwise the store's.
    pub fn take_outputs(&mut self) -> Vec<StoreOutput> {
        if self.loading.is_running || self.loading.postponed.is_empty() {
            return self.store.take_outputs(self.applied);
        }
        self.loading.postponed.drain(..).map(StoreOutput::Quorum).collect()
    }
}

impl Membership {
    pub(crate) fn snapshot_loaded(&mut self, context: &mut Context, result: Result<Box<LoadedSnapshot>, String>) {
        let Some(controller_host) = &mut self.controller_host else { return };
        let adopted = result.map(|loaded| controller_host.adopt(*loaded));
        // After a failure, the later records must not be applied to the old image.
        controller_host.loading.is_running = adopted.is_err();
        self.must_apply(context, adopted);
        self.drive_quorum(context);
    }
}
