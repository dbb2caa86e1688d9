//! What partitions get instead of a bucket that may be an older copy. They treat it as an outage.

use crate::{Bucket, Error, ErrorKind, Result};
use bytes::Bytes;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

pub(crate) struct Suspended(pub Arc<dyn Bucket>);

impl Suspended {
    fn refuse<T>(&self) -> Result<T> {
        let message = format!("{} is not used until it has the active controller's metadata backup", self.describe(""));
        Err(Error { kind: ErrorKind::Unavailable, message })
    }
}

impl Bucket for Suspended {
    fn put(&self, _: &str, _: Bytes) -> Result<()> {
        self.refuse()
    }

    fn get(&self, _: &str, _: u64) -> Result<Bytes> {
        self.refuse()
    }

    fn get_range(&self, _: &str, _: Range<u64>, _: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        self.refuse()
    }

    fn list(&self, _: &str, _: &mut dyn FnMut(&str, u64) -> ControlFlow<()>) -> Result<()> {
        self.refuse()
    }

    fn list_directories(&self, _: &str) -> Result<Vec<String>> {
        self.refuse()
    }

    fn delete(&self, _: &[String]) -> Result<()> {
        self.refuse()
    }

    fn describe(&self, key: &str) -> String {
        self.0.describe(key)
    }
}
