//! `vltava bucket`: verifies the bucket, and works with what it keeps after a deletion.

mod deleted;
mod purge;
mod source;
mod undelete;
mod verify;

pub use source::{Source, inspect, inspect_to_apply, time, title};

use clap::{Args, Subcommand};
use terminal::error::CliError;

/// Verify the bucket, and undelete or purge deleted records.
#[derive(Debug, Args)]
#[command(after_help = "These commands need the bucket's settings, as a broker does.

Examples:
  vltava bucket verify --config server.properties --read
  vltava bucket deleted --from s3://backups/kafka
  vltava bucket undelete rivers --from s3://backups/kafka")]
pub struct Bucket {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Verify(verify::Verify),
    Deleted(deleted::Deleted),
    Undelete(undelete::Undelete),
    Purge(purge::Purge),
}

impl Bucket {
    pub fn run(self) -> Result<(), CliError> {
        match self.command {
            Command::Verify(verify) => verify.run(),
            Command::Deleted(deleted) => deleted.run(),
            Command::Undelete(undelete) => undelete.run(),
            Command::Purge(purge) => purge.run(),
        }
    }
}
