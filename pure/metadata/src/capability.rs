//! The requests that a cluster refuses beside Kafka, or below a `metadata.version`.
//!
//! The metadata log holds only what `metadata.version` allows: SCRAM users from 3.5-IV2, delegation tokens from 3.6-IV2,
//! controller registrations from 3.7-IV0, log directories from 3.7-IV2, eligible leader replicas from 4.0-IV1, cordoned
//! directories from 4.3-IV0, and UnregisterController from 4.4-IV2.

use crate::api_error::refuse;
use crate::controller::Command;
use crate::snapshot::METADATA_VERSION;
use crate::{Image, MetadataVersion, Refused};

/// Something that not every cluster can do, with its name in a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// Needs every node to run Vltava.
    Native(&'static str),
    /// Needs this `metadata.version`.
    Since(&'static str, MetadataVersion),
}

pub const SCRAM_USERS: Capability = Capability::Since("SCRAM users", MetadataVersion::SCRAM);
pub const DELEGATION_TOKENS: Capability = Capability::Since("delegation tokens", MetadataVersion::DELEGATION_TOKENS);
pub const CONTROLLER_UNREGISTRATION: Capability =
    Capability::Since("controller unregistration", MetadataVersion::CONTROLLER_UNREGISTRATION);
pub const REPLICA_REPAIR: Capability = Capability::Native("the comparison and repair of replicas");
pub const UNDELETING: Capability = Capability::Native("undeleting");
pub const BALANCER: Capability = Capability::Native("healing, balancing and decommissioning");
pub const MAINTENANCE: Capability = Capability::Native("maintenance");
pub const MIRRORING: Capability = Capability::Native("mirror links");

impl Image {
    /// Fails with a message for the client unless the cluster has the capability.
    pub fn require(&self, capability: Capability) -> Result<(), Refused> {
        match capability {
            Capability::Native(name) if !self.is_native() => refuse!(
                UNSUPPORTED_VERSION,
                "Cannot use {name} until the migration from Apache Kafka has ended. `vltava migrate status` lists the \
                 remaining nodes; if there are none, run `vltava cluster upgrade --finalize`."
            ),
            Capability::Since(name, since) if self.metadata_version() < since => refuse!(
                UNSUPPORTED_VERSION,
                "The current {METADATA_VERSION} does not support {name}: level {} is required.",
                since.0
            ),
            Capability::Native(_) | Capability::Since(..) => Ok(()),
        }
    }
}

/// Refuses a command that needs a capability which the cluster lacks. Any node can check this, without the controller.
pub fn check_command(image: &Image, command: &Command) -> Result<(), Refused> {
    match command {
        Command::AlterPasswords { .. } => image.require(SCRAM_USERS),
        Command::SetToken(_) | Command::RemoveTokens { .. } => image.require(DELEGATION_TOKENS),
        Command::ReportLogs { .. } | Command::PlanElections { .. } => image.require(REPLICA_REPAIR),
        Command::BeginMaintenance(_) | Command::EndMaintenance { .. } => image.require(MAINTENANCE),
        Command::AlterMirror(_) => image.require(MIRRORING),
        Command::MoveReplicas(_) => image.require(BALANCER),
        Command::UnregisterController { .. } => image.require(CONTROLLER_UNREGISTRATION),
        _ => Ok(()),
    }
}
