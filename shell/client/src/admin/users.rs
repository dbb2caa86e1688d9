//! Administration of SCRAM credentials.

use super::Client;
use crate::error::Error;
use client::{Admin, SaslMechanism, Target, Text};
use std::collections::BTreeMap;

/// The default SCRAM iteration count, as in Kafka's tools.
const ITERATIONS: u32 = 4096;

const SALT_BYTES: usize = 24;

impl Client {
    /// Returns each SCRAM user's mechanisms, such as `SCRAM-SHA-256`, with their iteration counts.
    pub async fn users(&self) -> Result<BTreeMap<Text, BTreeMap<Text, i32>>, Error> {
        let users = self.call(Target::Any, Admin::describe_users()).await?;
        let named = |(mechanism, iterations): (SaslMechanism, i32)| (Text::from_static(mechanism.name()), iterations);
        Ok(users.into_iter().map(|(user, known)| (user, known.into_iter().map(named).collect())).collect())
    }

    /// Creates or replaces a user's SCRAM credential. The password is salted and hashed locally, with 4096 iterations
    /// by default, and is never sent to a broker.
    ///
    /// # Errors
    /// [`Error::BadOption`] unless `mechanism` is `SCRAM-SHA-256` or `SCRAM-SHA-512`.
    pub async fn set_password(
        &self,
        user: impl Into<Text>,
        mechanism: &str,
        password: &str,
        iterations: Option<u32>,
    ) -> Result<(), Error> {
        let mut salt = vec![0; SALT_BYTES];
        getrandom::fill(&mut salt).map_err(|error| Error::BadOption(format!("failed to generate a salt: {error}")))?;
        let iterations = iterations.unwrap_or(ITERATIONS);
        self.call(Target::Controller, Admin::set_password(user.into(), scram(mechanism)?, password, salt, iterations))
            .await
    }

    /// Deletes a user's SCRAM credential. Established connections stay open.
    ///
    /// # Errors
    /// [`Error::Refused`] with `RESOURCE_NOT_FOUND` if it does not exist.
    pub async fn remove_password(&self, user: impl Into<Text>, mechanism: &str) -> Result<(), Error> {
        self.call(Target::Controller, Admin::remove_password(user.into(), scram(mechanism)?)).await
    }
}

/// Looks up a SCRAM mechanism by name.
fn scram(name: &str) -> Result<SaslMechanism, Error> {
    let named = SaslMechanism::named(name).filter(|mechanism| mechanism.digest().is_some());
    named.ok_or_else(|| {
        Error::BadOption(format!("unknown SCRAM mechanism `{name}`: use SCRAM-SHA-256 or SCRAM-SHA-512"))
    })
}
