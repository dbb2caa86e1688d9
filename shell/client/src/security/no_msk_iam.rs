//! Refuses IAM authentication in builds without the `msk-iam` feature.

use super::Source;
use super::login_handlers::Properties;

const MISSING: &str = "IAM authentication is not in this build: enable the `msk-iam` feature of vltava-client";

pub fn translate(_: Properties) -> Result<Properties, String> {
    Err(MISSING.to_owned())
}

pub fn source(_: &[(String, u16)]) -> Result<Source, String> {
    Err(MISSING.to_owned())
}
