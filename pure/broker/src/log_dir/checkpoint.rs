//! The job that stores the state of one log directory while the node runs.

use super::{State, kafka_checkpoints};
use log::{DiskError, DynDisk};

pub struct Checkpoint {
    pub(crate) disk: DynDisk,
    /// `None` if nothing has changed, so that it only checks that the disk works.
    pub(crate) state: Option<State>,
}

impl Checkpoint {
    /// Everything is durable if it returns no error. The files that startup relies on are written first.
    pub(crate) fn run(self) -> Vec<DiskError> {
        let disk = &self.disk;
        match &self.state {
            None => Vec::from_iter(kafka_checkpoints::probe(disk).err()),
            Some(state) => match state.write(disk) {
                Ok(()) => kafka_checkpoints::write(disk, &state.replicas),
                Err(error) => vec![error],
            },
        }
    }
}
