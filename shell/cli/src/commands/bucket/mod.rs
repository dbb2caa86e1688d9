//! `vltava bucket`: verifies the bucket, and works with what it keeps after a deletion.

mod deleted;
mod purge;
mod source;
mod undelete;
mod verify;

pub use source::{Source, inspect, inspect_to_apply, time, title};

use clap::Subcommand;
use terminal::error::CliError;

/// Verify the bucket, and undelete or purge deleted records.
#[derive(Debug, Subcommand)]
#[command(after_help = "These commands need the bucket's settings, as a broker does.

Examples:
  vltava bucket verify --config server.properties --read
  vltava bucket deleted --from s3://backups/kafka
  vltava bucket undelete rivers --from s3://backups/kafka")]
pub enum Bucket {
    Verify(verify::Verify),
    Deleted(deleted::Deleted),
    Undelete(undelete::Undelete),
    Purge(purge::Purge),
}

impl Bucket {
    pub fn run(self) -> Result<(), CliError> {
        match self {
            Bucket::Verify(verify) => verify.run(),
            Bucket::Deleted(deleted) => deleted.run(),
            Bucket::Undelete(undelete) => undelete.run(),
            Bucket::Purge(purge) => purge.run(),
        }
    }
}
