//! A bucket in memory, for tests and the simulator.

use crate::{Bucket, Error, ErrorKind, Result};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::sync::{MutexGuard, PoisonError};

#[derive(Debug, Default)]
pub struct MemoryBucket {
    #[expect(clippy::disallowed_types, reason = "jobs may run on other threads; tests only")]
    objects: std::sync::Mutex<BTreeMap<String, Bytes>>,
}

impl MemoryBucket {
    /// For inspecting and damaging it.
    pub fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn below(&self, directory: &str) -> Vec<(String, u64)> {
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        let objects = self.objects();
        let below = objects.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(&prefix));
        below.map(|(key, bytes)| (key.clone(), bytes.len() as u64)).collect()
    }
}

/// Small and odd, so that the pieces of a download end within batch headers.
const PIECE_BYTES: usize = 211;

impl Bucket for MemoryBucket {
    fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        let before = self.objects().insert(key.to_owned(), bytes.clone());
        assert!(before.is_none_or(|before| before == bytes), "{key} was overwritten with other bytes");
        Ok(())
    }

    fn get(&self, key: &str, bytes_max: u64) -> Result<Bytes> {
        let missing = || Error { kind: ErrorKind::NotFound, message: format!("{} does not exist", self.describe(key)) };
        let bytes = self.objects().get(key).cloned().ok_or_else(missing)?;
        if bytes.len() as u64 > bytes_max { Err(Error::corrupt(self, key, "it is too large")) } else { Ok(bytes) }
    }

    fn get_range(&self, key: &str, range: Range<u64>, visit: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        let bytes = self.get(key, u64::MAX)?;
        let within = |position: u64| usize::try_from(position).unwrap_or(usize::MAX).min(bytes.len());
        bytes[within(range.start)..within(range.end)].chunks(PIECE_BYTES).try_for_each(visit)
    }

    fn list(&self, directory: &str, visit: &mut dyn FnMut(&str, u64) -> ControlFlow<()>) -> Result<()> {
        let _ = self.below(directory).iter().try_for_each(|(key, size)| visit(key, *size));
        Ok(())
    }

    fn list_directories(&self, directory: &str) -> Result<Vec<String>> {
        let name = |(key, _): (String, u64)| {
            Some(key[directory.len()..].trim_start_matches('/').split_once('/')?.0.to_owned())
        };
        Ok(Vec::from_iter(self.below(directory).into_iter().filter_map(name).collect::<BTreeSet<_>>()))
    }

    fn delete(&self, keys: &[String]) -> Result<()> {
        keys.iter().for_each(|key| drop(self.objects().remove(key)));
        Ok(())
    }

    fn describe(&self, key: &str) -> String {
        format!("memory:///{key}")
    }
}
