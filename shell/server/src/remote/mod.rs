//! Remote storage on a real object store: its configuration, its requests, and the check of its access at startup.

mod access;
mod archive;
mod bucket;
mod errors;
mod location;
mod retries;
#[cfg(test)]
mod tests;
mod timeouts;
mod versions;

pub(crate) use access::check_access;
pub(crate) use bucket::{ObjectBucket, Operation, Totals};
pub(crate) use location::Location;
