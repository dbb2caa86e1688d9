//! The job that stores the state of one log directory while the node runs.

use super::{Format, State, kafka_checkpoints};
use log::{DiskError, DynDisk};

pub struct Checkpoint {
    pub(crate) disk: DynDisk,
    /// `None` if nothing has changed, so that it only checks that the disk works.
    pub(crate) state: Option<(Format, State)>,
}

impl Checkpoint {
    /// Everything is durable if it returns no error. The files that startup relies on are written first.
    pub(crate) fn run(self) -> Vec<DiskError> {
        let disk = &self.disk;
        match &self.state {
            None => Vec::from_iter(kafka_checkpoints::probe(disk).err()),
            Some((Format::StateFile, state)) => match state.write(disk, Format::StateFile) {
                Ok(()) => kafka_checkpoints::write(disk, &state.replicas),
                Err(error) => vec![error],
            },
            Some((Format::Markers, state)) => match kafka_checkpoints::write(disk, &state.replicas) {
                errors if errors.is_empty() => Vec::from_iter(state.write(disk, Format::Markers).err()),
                errors => errors,
            },
        }
    }
}
