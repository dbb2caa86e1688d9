//! Records that the image keeps verbatim: controller registrations and the ZooKeeper migration state. They are copied
//! into every snapshot, so that Kafka loses nothing.

use crate::generated::{Record, RegisterControllerRecord};
use imbl::OrdMap;
use std::sync::Arc;

/// What a record is about; a later one about the same replaces it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Controller(i32),
    /// How far a cluster has come on its way from ZooKeeper.
    Migration,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PreservedRecords(OrdMap<Subject, Arc<Record>>);

impl PreservedRecords {
    /// Takes a record of these things; false where it is none.
    pub fn take(&mut self, record: &Record) -> bool {
        let subject = match record {
            Record::RegisterController(one) => Subject::Controller(one.controller_id),
            // Snapshots must omit it: Kafka fails on the removal of a controller that is not registered.
            Record::UnregisterController(one) => {
                self.0.remove(&Subject::Controller(one.controller_id));
                return true;
            }
            Record::ZkMigrationState(_) => Subject::Migration,
            _ => return false,
        };
        self.0.insert(subject, Arc::new(record.clone()));
        true
    }

    pub fn controllers(&self) -> impl Iterator<Item = &RegisterControllerRecord> {
        self.0.values().filter_map(|record| match record.as_ref() {
            Record::RegisterController(controller) => Some(controller),
            _ => None,
        })
    }

    pub fn records(&self) -> impl Iterator<Item = Record> {
        self.0.values().map(|record| Record::clone(record))
    }
}

#[cfg(test)]
mod tests;
