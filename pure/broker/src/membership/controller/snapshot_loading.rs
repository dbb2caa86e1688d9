//! Replaces the image with a snapshot's.
//!
//! A job builds the image, so that the node keeps voting, fetching and sending heartbeats. The quorum's outputs
//! that need the new image wait for it: the later records, and the node's activation as controller.

use crate::context::Context;
use crate::interface::job::{Job, JobFor, LoadedSnapshot, SnapshotLoad};
use crate::membership::Membership;
use crate::membership::controller::{ControllerHost, Unusable};
use crate::membership::metadata_store::StoreOutput;
use bytes::Bytes;
use metadata::{Delta, Image, decode_records};
use quorum::{Output, SnapshotId};

/// When more waits for the job, the control thread loads the snapshot itself, and so fetches nothing further.
const POSTPONED_BYTES_MAX: usize = 32 << 20;
/// How many records of a snapshot are decoded at once. Decoded, they take several times the memory.
const DECODED_RECORDS_MAX: usize = 16_384;

#[derive(Default)]
pub(super) enum Loading {
    #[default]
    Idle,
    Running {
        id: SnapshotId,
        records: Vec<Bytes>,
        postponed: Postponed,
    },
    /// The image is the snapshot's, and these outputs come before the store's.
    Loaded(Postponed),
    /// The node is stopping. Later records must not be applied to the old image.
    Failed,
}

#[derive(Default)]
pub(super) struct Postponed {
    outputs: Vec<Output>,
    /// Of the committed records.
    bytes: usize,
}

impl Postponed {
    /// Returns the output, unless it needs the new image.
    fn admit(&mut self, output: Output) -> Option<Output> {
        match &output {
            // Only a follower gets a snapshot, and it contains all that was committed before.
            Output::LoadSnapshot { .. } => *self = Postponed::default(),
            Output::Committed { entries, .. } => {
                let sizes = entries.iter().map(|entry| size_of_val(entry) + entry.value.len());
                self.bytes += size_of::<Output>() + sizes.sum::<usize>();
            }
            Output::BecameLeader { .. } => {}
            Output::Resigned { .. } => {
                self.outputs.retain(|earlier| !matches!(earlier, Output::BecameLeader { .. }));
                return Some(output);
            }
            Output::Send { .. }
            | Output::Reply { .. }
            | Output::Job(_)
            | Output::Leader(_)
            | Output::Note(_)
            | Output::Warning(_)
            | Output::Fatal { .. } => return Some(output),
        }
        self.outputs.push(output);
        None
    }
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
        self.loading = Loading::Running { id, records: records.clone(), postponed: Postponed::default() };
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
        !matches!(self.loading, Loading::Idle)
    }

    /// Returns the output, unless it has to wait for a snapshot that is being loaded.
    pub fn admit(&mut self, output: Output) -> Option<Output> {
        match &mut self.loading {
            Loading::Idle => Some(output),
            Loading::Running { postponed, .. } | Loading::Loaded(postponed) => postponed.admit(output),
            Loading::Failed => Postponed::default().admit(output),
        }
    }

    /// The postponed outputs if their turn has come, and otherwise the store's.
    pub fn take_outputs(&mut self) -> Vec<StoreOutput> {
        if let Loading::Running { id, records, postponed } = &self.loading
            && postponed.bytes > POSTPONED_BYTES_MAX
            && let Err(reason) = self.finish_loading(self.snapshot_load(*id, records.clone()).run())
        {
            let reason = format!("failed to load the metadata snapshot: {reason}");
            return vec![StoreOutput::Quorum(Output::Fatal { reason })];
        }
        if let Loading::Loaded(postponed) = &mut self.loading {
            let outputs = std::mem::take(&mut postponed.outputs);
            self.loading = Loading::Idle;
            if !outputs.is_empty() {
                return outputs.into_iter().map(StoreOutput::Quorum).collect();
            }
        }
        self.store.take_outputs(self.applied)
    }

    fn finish_loading(&mut self, result: Result<LoadedSnapshot, Unusable>) -> Result<(), Unusable> {
        let loaded = result.inspect_err(|_| self.loading = Loading::Failed)?;
        // Otherwise it is from a job that the control thread has overtaken.
        if let Loading::Running { id, postponed, .. } = &mut self.loading
            && id.end_offset == loaded.end_offset
        {
            self.loading = Loading::Loaded(std::mem::take(postponed));
            self.adopt(loaded);
        }
        Ok(())
    }
}

impl Membership {
    pub(crate) fn snapshot_loaded(&mut self, context: &mut Context, result: Result<Box<LoadedSnapshot>, String>) {
        let Some(controller_host) = &mut self.controller_host else { return };
        let finished = controller_host.finish_loading(result.map(|loaded| *loaded));
        self.must_apply(context, finished);
        self.drive_quorum(context);
    }
}

impl SnapshotLoad {
    /// Takes seconds in a large cluster.
    pub(crate) fn run(self) -> Result<LoadedSnapshot, String> {
        let mut image = Image::default();
        for chunk in self.records.chunks(DECODED_RECORDS_MAX) {
            image.apply_all(&decode_records(chunk.iter())?).map_err(|error| error.to_string())?;
        }
        Ok(LoadedSnapshot { end_offset: self.end_offset, delta: Delta::between(&self.previous, &image), image })
    }
}
