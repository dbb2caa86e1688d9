//! The SASL authentication state of each connection, and credential lookup.
//!
//! The `sasl` crate implements the mechanisms, and `api/sasl` handles the requests.

use crate::context::Context;
use crate::interface::ConnId;
use crate::interface::security::ListenerSecurity;
use base64ct::{Base64, Encoding};
use sasl::gssapi::Acceptor;
use sasl::{Credential, CredentialStore, Digest, SaslMechanism, ServerExchange, TokenUser, TokenValidator};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::{HashMap, Instant, Text};
use wire::ApiKey;

/// The minimum interval between re-authentications.
const REAUTHENTICATION_MIN_MS: u64 = 1000;
/// The most delegation tokens whose SCRAM credential is cached. Deriving one takes milliseconds.
const TOKENS_REMEMBERED_MAX: usize = 1000;

/// The key from which token secrets are derived. Anyone who knows it can forge a token.
pub(crate) const TOKEN_KEY: &str = "delegation.token.secret.key";

#[derive(Default)]
pub(crate) struct SaslSessions {
    sessions: HashMap<ConnId, SaslSession>,
    tokens: RefCell<BTreeMap<(String, bool), Credential>>,
}

pub(crate) struct SaslSession {
    pub security: Arc<ListenerSecurity>,
    pub stage: Stage,
    /// The result of the last successful authentication.
    pub known: Option<Identity>,
}

/// The result of a successful authentication.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub principal: Text,
    pub mechanism: SaslMechanism,
    /// When it must re-authenticate.
    pub until: Option<Instant>,
    since: Instant,
}

pub(crate) enum Stage {
    AwaitingHandshake,
    Authenticating {
        login: ServerExchange,
        /// The tokens are not wrapped in requests (SaslHandshake version 0).
        is_raw: bool,
    },
    Authenticated,
    /// It connected to a controller listener that requires no authentication.
    ControllerListener,
    /// Authentication failed, and the delayed response is pending.
    Refused,
}

impl SaslSessions {
    pub fn open(&mut self, connection: ConnId, security: Arc<ListenerSecurity>) {
        let stage = if security.is_for_controllers { Stage::ControllerListener } else { Stage::AwaitingHandshake };
        self.sessions.insert(connection, SaslSession { security, stage, known: None });
    }

    pub fn close(&mut self, connection: ConnId) {
        self.sessions.remove(&connection);
    }

    pub fn session(&mut self, connection: ConnId) -> Option<&mut SaslSession> {
        self.sessions.get_mut(&connection)
    }

    /// The limit of a frame on a SASL connection that has not authenticated yet.
    pub fn frame_bytes_max(&self, connection: ConnId) -> Option<usize> {
        let session = self.sessions.get(&connection)?;
        (session.known.is_none() && !session.security.is_for_controllers).then_some(session.security.message_bytes_max)
    }

    /// Whether only the metadata log may be fetched here.
    pub fn is_at_controllers(&self, connection: ConnId) -> bool {
        let stage = |session: &SaslSession| matches!(session.stage, Stage::ControllerListener);
        !self.sessions.is_empty() && self.sessions.get(&connection).is_some_and(stage)
    }

    /// Whether the connection's next frame is a raw SASL token.
    pub fn expects_raw_token(&self, connection: ConnId) -> bool {
        !self.sessions.is_empty()
            && self
                .sessions
                .get(&connection)
                .is_some_and(|session| matches!(session.stage, Stage::Authenticating { is_raw: true, .. }))
    }

    /// Checks that the connection may send this request now. The error is the reason for closing it.
    pub fn admits(&self, now: Instant, connection: ConnId, key: ApiKey) -> Result<(), String> {
        if self.sessions.is_empty() {
            return Ok(());
        }
        let Some(session) = self.sessions.get(&connection) else { return Ok(()) };
        let is_admitted = match &session.stage {
            Stage::Authenticated => {
                let has_expired = |known: &Identity| known.until.is_some_and(|until| until <= now);
                if key != ApiKey::SaslHandshake && session.known.as_ref().is_some_and(has_expired) {
                    return Err("the SASL session expired and the client did not re-authenticate".to_owned());
                }
                true
            }
            Stage::AwaitingHandshake => matches!(key, ApiKey::ApiVersions | ApiKey::SaslHandshake),
            // The last two get an error response.
            Stage::Authenticating { .. } => {
                matches!(key, ApiKey::SaslAuthenticate | ApiKey::SaslHandshake | ApiKey::ApiVersions)
            }
            Stage::ControllerListener if self::is_for_controllers(key) => true,
            Stage::ControllerListener => {
                return Err(format!(
                    "{key:?} request on the controller listener; clients must connect to a broker listener"
                ));
            }
            Stage::Refused => false,
        };
        if is_admitted {
            return Ok(());
        }
        Err(format!(
            "{key:?} request before SASL authentication: set the client's security.protocol to SASL_SSL \
             or SASL_PLAINTEXT"
        ))
    }
}

impl SaslSession {
    /// Whether authentication may begin: the first, or a re-authentication of a session that expires.
    pub fn may_begin(&self, now: Instant) -> bool {
        match (&self.stage, &self.known) {
            (Stage::AwaitingHandshake, _) => true,
            (Stage::Authenticated, Some(known)) => {
                known.until.is_some() && known.since.plus_ms(REAUTHENTICATION_MIN_MS) <= now
            }
            _ => false,
        }
    }

    /// Completes an authentication. Returns the session lifetime: the shorter of the credentials' and the listener's,
    /// or 0 if unlimited.
    pub fn complete(
        &mut self,
        now: types::Now,
        principal: Text,
        mechanism: SaslMechanism,
        expires_at_ms: Option<i64>,
    ) -> i64 {
        let own = expires_at_ms.map(|at| u64::try_from(at - now.wall.0).unwrap_or(0));
        let allowed =
            self.security.mechanisms.iter().find(|(known, _)| *known == mechanism).and_then(|(_, most)| *most);
        let lifetime_ms = own.into_iter().chain(allowed).min();
        let until = lifetime_ms.map(|lifetime_ms| now.at.plus_ms(lifetime_ms));
        self.known = Some(Identity { principal, mechanism, until, since: now.at });
        self.stage = Stage::Authenticated;
        lifetime_ms.and_then(|lifetime_ms| i64::try_from(lifetime_ms).ok()).unwrap_or(0)
    }
}

/// The APIs that Kafka serves on a controller listener.
fn is_for_controllers(key: ApiKey) -> bool {
    !matches!(
        key,
        ApiKey::Produce
            | ApiKey::ListOffsets
            | ApiKey::Metadata
            | ApiKey::OffsetCommit
            | ApiKey::OffsetFetch
            | ApiKey::FindCoordinator
            | ApiKey::JoinGroup
            | ApiKey::Heartbeat
            | ApiKey::LeaveGroup
            | ApiKey::SyncGroup
            | ApiKey::DescribeGroups
            | ApiKey::ListGroups
            | ApiKey::DeleteRecords
            | ApiKey::InitProducerId
            | ApiKey::OffsetForLeaderEpoch
            | ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::EndTxn
            | ApiKey::WriteTxnMarkers
            | ApiKey::TxnOffsetCommit
            | ApiKey::AlterReplicaLogDirs
            | ApiKey::DescribeLogDirs
            | ApiKey::DeleteGroups
            | ApiKey::OffsetDelete
            | ApiKey::DescribeProducers
            | ApiKey::DescribeTransactions
            | ApiKey::ListTransactions
            | ApiKey::DescribeTopicPartitions
    )
}

/// The users that a listener accepts: its own, the nodes', and those in the metadata.
pub(crate) struct KnownUsers<'a> {
    pub context: &'a Context,
    pub security: &'a ListenerSecurity,
    pub sasl_sessions: &'a SaslSessions,
}

/// The HMAC of a delegation token, which its owner receives as the password.
pub(crate) fn token_secret(key: &str, id: &str) -> Vec<u8> {
    Digest::Sha512.mac(key.as_bytes(), id.as_bytes())
}

impl CredentialStore for KnownUsers<'_> {
    fn knows_password(&self, user: &str, password: &str) -> bool {
        self.security.passwords.get(user).is_some_and(|known| sasl::is_same(known.as_bytes(), password.as_bytes()))
    }

    fn credential(&self, digest: Digest, user: &str) -> Option<Credential> {
        match self.context.image.users().credential(user, digest.mechanism_code()) {
            Some(it) => Credential::of_stored(&it.salt, it.iterations, [&it.stored_key, &it.server_key]),
            None => Credential::find(&self.context.node.node_credentials, digest, user),
        }
    }

    fn token(&self, digest: Digest, id: &str) -> Option<TokenUser> {
        let token = self.context.image.users().token(id)?;
        let key = self.context.settings.get(setting!(TOKEN_KEY))?;
        if token.expiration_timestamp <= self.context.now.wall.0 {
            return None;
        }
        let mut remembered = self.sasl_sessions.tokens.borrow_mut();
        if remembered.len() >= TOKENS_REMEMBERED_MAX {
            remembered.clear();
        }
        let credential = remembered.entry((id.to_owned(), digest == Digest::Sha512)).or_insert_with(|| {
            let password = Base64::encode_string(&token_secret(key, id));
            Credential::of_password(digest, &password, self.decoy_salt(id), 4096)
        });
        let owner = token.owner.split_once(':').map_or(token.owner.as_str(), |(_, name)| name).to_owned();
        Some(TokenUser { owner, credential: credential.clone(), expires_at_ms: token.expiration_timestamp })
    }

    fn judge(&self) -> Option<&dyn TokenValidator> {
        self.security.judge.as_deref()
    }

    fn acceptor(&self) -> Option<&dyn Acceptor> {
        self.security.acceptor.as_deref()
    }

    /// The same on every node, and different for each cluster.
    fn decoy_salt(&self, user: &str) -> Vec<u8> {
        Digest::Sha256.mac(self.context.node.cluster_id.as_bytes(), user.as_bytes())[..16].to_vec()
    }
}
