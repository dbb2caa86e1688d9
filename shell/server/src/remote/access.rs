//! Checks at startup that the bucket exists, and that this node may list, write, read and delete its objects.
//!
//! - If the bucket does not exist, the node exits. A `file://` directory is created instead, if the cluster has never
//!   used a bucket.
//! - If a check fails on a new node, it exits with the cause. A node that has run before logs the error, and serves its
//!   local records.

use super::ObjectBucket;
use super::errors::{is_bucket_missing, is_request_rejected};
use broker::remote::{Bucket, Error, ErrorKind, Result};
use bytes::Bytes;
use std::ops::ControlFlow;
use std::sync::{Arc, mpsc};
use std::time::Duration;

const DIRECTORY: &str = "access-checks";
/// How long a restart waits for a bucket that does not respond. A new node waits for the request's own error.
const RESTART_WAIT_MAX: Duration = Duration::from_secs(5);

/// A node that has run before starts during an outage or without valid credentials too, because it has local records to serve.
pub(crate) fn check_access(
    bucket: &Arc<ObjectBucket>,
    is_new: bool,
    is_read_only: bool,
) -> std::result::Result<(), String> {
    let (sender, results) = mpsc::channel();
    // Throttling must not end a new node.
    let probed =
        if is_new { Arc::new(ObjectBucket::open(bucket.location.clone().with_retries())?) } else { Arc::clone(bucket) };
    std::thread::spawn(move || {
        let listed = probed.list(DIRECTORY, &mut |_, _| ControlFlow::Break(()));
        let _ = sender.send(listed.map(|()| if is_read_only { Ok(()) } else { write_and_delete(&probed) }));
    });
    let timed_out =
        || Error { kind: ErrorKind::Unavailable, message: format!("{} did not respond in time", bucket.describe("")) };
    let result = if is_new { results.recv().ok() } else { results.recv_timeout(RESTART_WAIT_MAX).ok() };
    let (error, is_fatal) = match result.unwrap_or_else(|| Err(timed_out())) {
        Ok(Ok(())) => return Ok(()),
        Err(error) => (error.clone(), is_new || is_bucket_missing(&error.message)),
        // The metadata, which is not loaded yet, may say that this cluster only reads.
        Ok(Err(error)) => (error, is_new),
    };
    let advice = match error.kind {
        _ if is_request_rejected(&error.message) => {
            "The server rejects this kind of request; check the bucket's settings"
        }
        ErrorKind::Denied => {
            "Check the bucket's name and region, and that the credentials may list, read, write and delete its objects. A node that only \
             reads needs vltava.remote.read.only=true"
        }
        ErrorKind::NotFound | ErrorKind::Corrupt | ErrorKind::Conflict | ErrorKind::Unavailable => {
            "Check the endpoint, the network and the credentials"
        }
    };
    let message = format!("cannot use the bucket of vltava.remote.storage.url: {error}. {advice}");
    if is_fatal {
        return Err(message);
    }
    tracing::error!("{message}. Starting with the local records");
    Ok(())
}

fn write_and_delete(bucket: &ObjectBucket) -> Result<()> {
    let (name, content) = (getrandom::u64().unwrap_or_default(), Bytes::from_static(b"This object can be deleted.\n"));
    let key = format!("{DIRECTORY}/{name:016x}");
    bucket.put(&key, content.clone())?;
    let read = bucket.get(&key, content.len() as u64);
    bucket.delete(std::slice::from_ref(&key))?;
    match read? == content {
        true => Ok(()),
        false => Err(Error {
            kind: ErrorKind::Corrupt,
            message: format!("{} was read back with other bytes", bucket.describe(&key)),
        }),
    }
}
