//! A schema registry whose refreshes are late and sometimes fail. A value starts with its schema id, in four bytes.

use broker::schemas::{Checker, Refresh, Rules, Snapshot, Validator, Violation};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The ids from 1 to `newest` are registered.
#[derive(Debug, Default)]
pub struct FakeRegistry {
    newest: AtomicU32,
    refreshes: AtomicU32,
}

impl FakeRegistry {
    pub fn register(&self) -> u32 {
        self.newest.fetch_add(1, Relaxed) + 1
    }

    pub fn accepts(&self, value: &[u8]) -> bool {
        check(value, self.newest.load(Relaxed)).is_ok()
    }

    pub fn validator(self: &Arc<Self>) -> Box<dyn Validator> {
        Box::new(FakeValidator { registry: self.clone(), newest: 0 })
    }
}

fn check(value: &[u8], newest: u32) -> Result<(), Violation> {
    match value.first_chunk().map(|id| u32::from_be_bytes(*id)) {
        None | Some(0) => Err(Violation::Unframed("it has no id".to_owned())),
        Some(id) if id > newest => Err(Violation::Mismatch(format!("schema {id} is unknown"))),
        Some(_) => Ok(()),
    }
}

struct FakeValidator {
    registry: Arc<FakeRegistry>,
    newest: u32,
}

impl Validator for FakeValidator {
    fn checker<'a>(&'a mut self, _: &'a str, _: Rules) -> Checker<'a> {
        Box::new(|record| record.value.map_or(Ok(()), |value| check(value, self.newest)))
    }

    fn refresh(&self) -> Refresh {
        // The oldest snapshot that the contract allows.
        let newest = self.registry.newest.load(Relaxed);
        let fails = self.registry.refreshes.fetch_add(1, Relaxed) % 7 >= 5;
        Box::new(move || if fails { Err("it is unavailable".to_owned()) } else { Ok(Box::new(newest)) })
    }

    fn replace(&mut self, snapshot: Snapshot) {
        self.newest = *snapshot.downcast().expect("its own snapshot");
    }
}
