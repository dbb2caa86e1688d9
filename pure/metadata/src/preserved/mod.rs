//! Records that the image keeps verbatim: controller registrations and the ZooKeeper migration state. They are copied
//! into every snapshot, so that Kafka loses nothing.

use crate::generated::{Record, RegisterControllerRecord};
use imbl::OrdMap;
use std::sync::Arc;

/// The key of a record. A later record with the same key replaces it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Controller(i32),
    /// The ZooKeeper migration state.
    Migration,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PreservedRecords(OrdMap<Subject, Arc<Record>>);

impl PreservedRecords {
    /// Applies a record of a preserved type. Returns false for any other.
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
