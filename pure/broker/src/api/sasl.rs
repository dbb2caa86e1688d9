//! SaslHandshake 0 and 1 and SaslAuthenticate 0 to 2: client authentication.
//!
//! SASL tokens are sent raw after handshake 0, and in requests after handshake 1. SaslAuthenticate 1 adds session
//! lifetimes and re-authentication (KIP-368).

use super::{Request, Shard, Step};
use crate::interface::audit::{AuditAction, AuditEvent};
use crate::interface::{ConnId, Frame};
use crate::requests::sasl_authentication::{KnownUsers, SaslSession, Stage};
use crate::requests::with_length;
use ::metadata::Refused;
use bytes::Bytes;
use sasl::{Authenticated, AuthenticationFailure, SaslMechanism, ServerExchange, ServerStep};
use types::{ErrorCode, Text};
use wire::{
    ApiKey, ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};

/// The reason for closing a connection that sent another request during authentication.
const IN_BETWEEN: &str = "unexpected request during SASL authentication";
/// The retry interval of an authentication that arrived before this node has loaded its users.
const RETRY_MS: u64 = 50;
/// How often the validation of a Kerberos ticket is polled.
const POLL_MS: u64 = 5;
/// The longest valid mechanism name (RFC 4422).
const MECHANISM_CHARS_MAX: usize = 20;

/// The response to a SASL message and the session lifetime; none while the message is being validated.
type Response = Option<(Vec<u8>, i64)>;

pub(crate) fn start_handshake(shard: &mut Shard, request: Request, body: SaslHandshakeRequest) -> Step {
    let now = shard.context.now.at;
    let session = shard.sasl_sessions.session(request.slot.connection).filter(|session| session.may_begin(now));
    let Some(session) = session else {
        let error_code = ErrorCode::ILLEGAL_SASL_STATE;
        shard.context.metrics.error(request.key, error_code);
        let step = request.reply(&SaslHandshakeResponse { error_code, ..Default::default() });
        let is_authenticating = is_authenticating(shard, request.slot.connection);
        return if is_authenticating { refuse(shard, step, IN_BETWEEN.to_owned()) } else { step };
    };
    let mechanisms = session.security.names();
    let wanted = SaslMechanism::named(&body.mechanism).filter(|_| mechanisms.contains(&body.mechanism));
    // Re-authentication must use the same mechanism.
    let is_kept = |wanted: &SaslMechanism| session.known.as_ref().is_none_or(|known| known.mechanism == *wanted);
    let Some(mechanism) = wanted.filter(is_kept) else {
        session.stage = Stage::Refused;
        let names = mechanisms.iter().map(Text::as_str).collect::<Vec<_>>().join(", ");
        let error_code = ErrorCode::UNSUPPORTED_SASL_MECHANISM;
        let step = request.reply_counted(shard, error_code, &SaslHandshakeResponse { error_code, mechanisms });
        let requested: String = body.mechanism.chars().take(MECHANISM_CHARS_MAX).collect();
        return refuse(
            shard,
            step,
            format!("the client requested mechanism {requested:?}, but sasl.enabled.mechanisms has {names}"),
        );
    };
    session.stage = Stage::Authenticating { login: ServerExchange::begin(mechanism), is_raw: request.version == 0 };
    request.reply(&SaslHandshakeResponse { mechanisms, ..Default::default() })
}

pub(crate) fn start_authenticate(shard: &mut Shard, request: Request, body: SaslAuthenticateRequest) -> Step {
    let connection = request.slot.connection;
    if !is_authenticating(shard, connection) {
        let error_code = ErrorCode::ILLEGAL_SASL_STATE;
        shard.context.metrics.error(request.key, error_code);
        let error_message =
            Some(Text::from_static("SaslAuthenticate request received after successful authentication"));
        return request.reply(&SaslAuthenticateResponse { error_code, error_message, ..Default::default() });
    }
    if must_wait(shard, &body.auth_bytes) {
        return after(shard, RETRY_MS, move |shard| start_authenticate(shard, request, body));
    }
    match authenticate(shard, connection, &body.auth_bytes) {
        Ok(None) => after(shard, POLL_MS, move |shard| start_authenticate(shard, request, body)),
        Ok(Some((message, session_lifetime_ms))) => request.reply(&SaslAuthenticateResponse {
            auth_bytes: message.into(),
            session_lifetime_ms,
            ..Default::default()
        }),
        Err(AuthenticationFailure { told, why }) => {
            let error_code = ErrorCode::SASL_AUTHENTICATION_FAILED;
            shard.context.metrics.error(request.key, error_code);
            let error_message = Some(Text::from(Refused::new(error_code, told).message));
            let step = request.reply(&SaslAuthenticateResponse { error_code, error_message, ..Default::default() });
            refuse(shard, step, why)
        }
    }
}

/// Rejects ApiVersions during authentication.
pub(super) fn refuse_versions(shard: &mut Shard, request: &Request) -> Option<Step> {
    if request.key != ApiKey::ApiVersions || !is_authenticating(shard, request.slot.connection) {
        return None;
    }
    let error_code = ErrorCode::ILLEGAL_SASL_STATE;
    let step = request.reply_counted(shard, error_code, &ApiVersionsResponse { error_code, ..Default::default() });
    Some(refuse(shard, step, IN_BETWEEN.to_owned()))
}

/// Handles a raw SASL token.
pub(crate) fn on_raw_sasl(shard: &mut Shard, connection: ConnId, message: Bytes) -> Step {
    if must_wait(shard, &message) {
        return after(shard, RETRY_MS, move |shard| on_raw_sasl(shard, connection, message));
    }
    match authenticate(shard, connection, &message) {
        Ok(None) => after(shard, POLL_MS, move |shard| on_raw_sasl(shard, connection, message)),
        // Even an empty token is sent, because the client waits for it.
        Ok(Some((token, _))) => Step::Reply(Frame::of(with_length(&token))),
        // Raw SASL has no way to return an error message.
        Err(AuthenticationFailure { why, .. }) => refuse(shard, Step::Silent, why),
    }
}

pub(super) fn awaits_handshake(shard: &mut Shard, connection: ConnId) -> bool {
    shard.sasl_sessions.session(connection).is_some_and(|session| matches!(session.stage, Stage::AwaitingHandshake))
}

fn is_authenticating(shard: &mut Shard, connection: ConnId) -> bool {
    shard.sasl_sessions.session(connection).is_some_and(|session| matches!(session.stage, Stage::Authenticating { .. }))
}

/// Whether the SCRAM user may be in metadata that this node has not loaded yet. The nodes' own users need no metadata.
fn must_wait(shard: &Shard, message: &[u8]) -> bool {
    let user = sasl::user_of_scram(message).filter(|_| !shard.membership.knows_image());
    user.is_some_and(|user| !shard.context.node.node_credentials.iter().any(|(_, name, _)| *name == user))
}

/// Evaluates a SASL message, and audits the result if it ends the authentication.
fn authenticate(shard: &mut Shard, connection: ConnId, message: &[u8]) -> Result<Response, AuthenticationFailure> {
    let mechanism = shard.sasl_sessions.session(connection).and_then(|session| match &session.stage {
        Stage::Authenticating { login, .. } => Some(login.mechanism().name()),
        _ => None,
    });
    let result = evaluate(shard, connection, message);
    let is_over = shard
        .sasl_sessions
        .session(connection)
        .is_some_and(|session| !matches!(session.stage, Stage::Authenticating { .. }));
    if let Some(mechanism) =
        mechanism.filter(|_| is_over && shard.authorization.wanted.is_some_and(|wanted| wanted.logins))
    {
        let refused = result.as_ref().err().map(|refusal| refusal.why.clone());
        let requester = shard.connections.peer(connection).map(|peer| peer.requester.clone()).unwrap_or_default();
        let principal = if refused.is_none() { requester.principal.clone() } else { Text::default() };
        let deed = AuditAction::Login { mechanism, refused };
        shard.authorization.note_event(AuditEvent { principal, host: requester.host.clone(), client: None, deed });
    }
    result
}

fn evaluate(shard: &mut Shard, connection: ConnId, message: &[u8]) -> Result<Response, AuthenticationFailure> {
    let refused = |why: &str| AuthenticationFailure { told: why.to_owned(), why: why.to_owned() };
    let session =
        shard.sasl_sessions.session(connection).ok_or_else(|| refused("no SASL authentication is in progress"))?;
    let security = session.security.clone();
    let Stage::Authenticating { mut login, is_raw } = std::mem::replace(&mut session.stage, Stage::Refused) else {
        return Err(refused("no SASL authentication is in progress"));
    };
    if message.len() > security.message_bytes_max {
        return Err(refused("the SASL message exceeds sasl.server.max.receive.size"));
    }
    let mut nonces = std::mem::take(&mut shard.context.nonces);
    let users = KnownUsers { context: &shard.context, security: &security, sasl_sessions: &shard.sasl_sessions };
    let step = login.evaluate(message, &users, &mut nonces);
    shard.context.nonces = nonces;
    let now = shard.context.now;
    let session =
        shard.sasl_sessions.session(connection).ok_or_else(|| refused("no SASL authentication is in progress"))?;
    match step {
        ServerStep::Pending => {
            session.stage = Stage::Authenticating { login, is_raw };
            Ok(None)
        }
        ServerStep::More(token) => {
            session.stage = Stage::Authenticating { login, is_raw };
            Ok(Some((token, 0)))
        }
        ServerStep::Welcome(token, Authenticated { name, by_delegation_token, expires_at_ms }) => {
            let principal = Text::from(format!("User:{name}"));
            if principal.len() > types::limits::STRING_BYTES_MAX {
                return Err(refused("the principal is too long for a response to hold"));
            }
            check_unchanged(session, &principal)?;
            let lifetime_ms = session.complete(now, principal.clone(), login.mechanism(), expires_at_ms);
            shard.connections.name_principal(connection, principal, by_delegation_token);
            Ok(Some((token, lifetime_ms)))
        }
        ServerStep::Refused(refusal) => Err(refusal),
    }
}

/// Re-authentication must not change the principal.
fn check_unchanged(session: &SaslSession, principal: &Text) -> Result<(), AuthenticationFailure> {
    match session.known.as_ref().filter(|known| known.principal != *principal) {
        None => Ok(()),
        Some(known) => {
            let why =
                format!("Cannot change principals during re-authentication from {} to {principal}", known.principal);
            Err(AuthenticationFailure { told: why.clone(), why })
        }
    }
}

/// Responds after a delay and then closes the connection, to slow down password guessing.
fn refuse(shard: &Shard, step: Step, why: String) -> Step {
    let delay_ms = shard.context.settings.unsigned(setting!("connection.failed.authentication.delay.ms"));
    let Step::Reply(frame) = step else { return after(shard, delay_ms, |_| Step::Close(why)) };
    after(shard, delay_ms, |_| Step::Last(frame, why))
}

fn after(shard: &Shard, delay_ms: u64, then: impl FnOnce(&mut Shard) -> Step + Send + 'static) -> Step {
    Step::at(shard.context.now.at.plus_ms(delay_ms), then)
}
