//! Reads the client files that managed services publish, through the client's `msk-iam` feature.

pub use vltava_client::sources::selects_msk_iam as is_selected;
use vltava_client::{AdminConfig, Error};

/// As `parse`, for a mirror's source.
pub fn admin_config(properties: Vec<(String, String)>) -> Result<AdminConfig, String> {
    parse(properties).map_err(|error| error.to_string())
}

pub fn parse(properties: Vec<(String, String)>) -> Result<AdminConfig, Error> {
    AdminConfig::from_map(properties)
}
