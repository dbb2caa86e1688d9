//! CreateDelegationToken 0 to 3, RenewDelegationToken and ExpireDelegationToken 0 to 2, DescribeDelegationToken 0 to 3
//! (KIP-48). A token authenticates as its owner for a limited time, so that the owner's password need not be
//! distributed.
//!
//! A token's HMAC is derived from its id and `delegation.token.secret.key`, and is never stored.

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use crate::requests::authorizer::Requester;
use crate::requests::sasl_authentication::{TOKEN_KEY, token_secret};
use ::metadata::DelegationTokenRecord;
use ::metadata::acl::{ANONYMOUS, Operation, ResourceType};
use ::metadata::controller::{Command, Reply};
use std::sync::Arc;
use types::{ErrorCode, Text, Uuid};
use wire::describe_delegation_token_response::{DescribedDelegationToken, DescribedDelegationTokenRenewer};
use wire::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};

const USER: &str = "User";

pub(crate) fn start_create(shard: &mut Shard, request: Request, body: CreateDelegationTokenRequest) -> Step {
    let requester = request.requester(shard);
    let owner = match (body.owner_principal_type, body.owner_principal_name) {
        (kind, Some(name)) if !name.is_empty() => Text::from(format!("{}:{name}", kind.unwrap_or_default())),
        _ => requester.principal.clone(),
    };
    let (principal_type, principal_name) = split_principal(&owner);
    let (token_requester_principal_type, token_requester_principal_name) = split_principal(&requester.principal);
    let response = CreateDelegationTokenResponse {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        ..Default::default()
    };
    let may_for_others = || Caller::of(shard, &request).may(shard, Operation::CreateTokens, ResourceType::User, &owner);
    let key = if !may_use_token_apis(&requester) {
        Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED)
    } else if owner != requester.principal && may_for_others().is_err() {
        Err(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED)
    } else if body.renewers.iter().any(|renewer| renewer.principal_type != *USER) {
        Err(ErrorCode::INVALID_PRINCIPAL_TYPE)
    } else {
        secret_key(shard, &requester)
    };
    let key = match key {
        Ok(key) => key,
        Err(error_code) => {
            return request.reply_counted(shard, error_code, &CreateDelegationTokenResponse { error_code, ..response });
        }
    };
    let now = shard.context.now.wall.0;
    let max_ms = shard.context.settings.get(setting!("delegation.token.max.lifetime.ms"));
    let lifetime = if body.max_lifetime_ms > 0 { max_ms.min(body.max_lifetime_ms) } else { max_ms };
    let max_timestamp = now.saturating_add(lifetime);
    let renewers = body.renewers.iter().map(|renewer| Text::from(format!("{USER}:{}", renewer.principal_name)));
    let token_id = Text::from(Uuid::random(&mut shard.context.rng).to_string());
    let token = DelegationTokenRecord {
        owner: owner.detached(),
        requester: requester.principal.clone(),
        renewers: renewers.collect(),
        issue_timestamp: now,
        max_timestamp,
        expiration_timestamp: max_timestamp.min(now.saturating_add(renewal_ms(shard))),
        token_id: token_id.clone(),
        ..Default::default()
    };
    let response = CreateDelegationTokenResponse {
        issue_timestamp_ms: token.issue_timestamp,
        expiry_timestamp_ms: token.expiration_timestamp,
        max_timestamp_ms: token.max_timestamp,
        hmac: token_secret(&key, &token_id).into(),
        token_id,
        ..response
    };
    Step::one(ShardOp::controller(Command::SetToken(Box::new(token))), move |shard, outcome| {
        let response = match failure(outcome) {
            None => response,
            // The HMAC of a token that was not created must not be returned.
            Some(error_code) => CreateDelegationTokenResponse { error_code, ..Default::default() },
        };
        request.reply_counted(shard, response.error_code, &response)
    })
}

pub(crate) fn start_renew(shard: &mut Shard, request: Request, body: RenewDelegationTokenRequest) -> Step {
    let change = owned(shard, &request, &body.hmac).map(|token| {
        let max_ms = renewal_ms(shard);
        let period = if body.renew_period_ms > 0 { max_ms.min(body.renew_period_ms) } else { max_ms };
        expire_in(shard, token, period)
    });
    change_expiry(shard, request, change, |error_code, expiry_timestamp_ms| RenewDelegationTokenResponse {
        error_code,
        expiry_timestamp_ms,
        ..Default::default()
    })
}

pub(crate) fn start_expire(shard: &mut Shard, request: Request, body: ExpireDelegationTokenRequest) -> Step {
    // A negative period expires the token at once, and is echoed in the response.
    let change = owned(shard, &request, &body.hmac).map(|token| match body.expiry_time_period_ms {
        period @ ..0 => (Command::RemoveTokens { ids: vec![token.token_id] }, period),
        period => expire_in(shard, token, period),
    });
    change_expiry(shard, request, change, |error_code, expiry_timestamp_ms| ExpireDelegationTokenResponse {
        error_code,
        expiry_timestamp_ms,
        ..Default::default()
    })
}

/// The command that makes a token expire after this period, and its new expiry time.
fn expire_in(shard: &Shard, token: DelegationTokenRecord, period_ms: i64) -> (Command, i64) {
    let until = token.max_timestamp.min(shard.context.now.wall.0.saturating_add(period_ms));
    (Command::SetToken(Box::new(DelegationTokenRecord { expiration_timestamp: until, ..token })), until)
}

/// Runs the command, and responds with the expiry time.
fn change_expiry<M: wire::Body + 'static>(
    shard: &mut Shard,
    request: Request,
    change: Result<(Command, i64), ErrorCode>,
    response: fn(ErrorCode, i64) -> M,
) -> Step {
    match change {
        Ok((command, expiry_ms)) => {
            Step::one(ShardOp::controller(command), move |shard, outcome| match failure(outcome) {
                None => request.reply(&response(ErrorCode::NONE, expiry_ms)),
                Some(code) => request.reply_counted(shard, code, &response(code, -1)),
            })
        }
        Err(code) => request.reply_counted(shard, code, &response(code, -1)),
    }
}

pub(crate) fn start_describe(shard: &mut Shard, request: Request, body: DescribeDelegationTokenRequest) -> Step {
    let requester = request.requester(shard);
    let key = match secret_key(shard, &requester) {
        Ok(key) => key,
        Err(error_code) => {
            let response = DescribeDelegationTokenResponse { error_code, ..Default::default() };
            return request.reply_counted(shard, error_code, &response);
        }
    };
    // A null list matches all owners, and an empty one none.
    let owners: Option<Vec<Text>> = body.owners.map(|owners| {
        owners.iter().map(|owner| Text::from(format!("{}:{}", owner.principal_type, owner.principal_name))).collect()
    });
    let caller = Caller::of(shard, &request);
    let is_shown = |token: &DelegationTokenRecord| {
        let matches_filter = owners.as_ref().is_none_or(|owners| owners.iter().any(|owner| has_part_in(token, owner)));
        matches_filter
            && (has_part_in(token, &requester.principal)
                || caller.sees(shard, Operation::Describe, ResourceType::DelegationToken, &token.token_id)
                || caller.sees(shard, Operation::DescribeTokens, ResourceType::User, &token.owner))
    };
    let shown = shard.context.image.users().tokens().filter(|token| is_shown(token));
    let tokens = shown.map(|token| {
        let (principal_type, principal_name) = split_principal(&token.owner);
        let (token_requester_principal_type, token_requester_principal_name) = split_principal(&token.requester);
        let renewer = |renewer: &Text| {
            let (principal_type, principal_name) = split_principal(renewer);
            DescribedDelegationTokenRenewer { principal_type, principal_name, ..Default::default() }
        };
        DescribedDelegationToken {
            principal_type,
            principal_name,
            token_requester_principal_type,
            token_requester_principal_name,
            issue_timestamp: token.issue_timestamp,
            expiry_timestamp: token.expiration_timestamp,
            max_timestamp: token.max_timestamp,
            token_id: token.token_id.clone(),
            hmac: token_secret(&key, &token.token_id).into(),
            renewers: token.renewers.iter().map(renewer).collect(),
            ..Default::default()
        }
    });
    let tokens = tokens.collect();
    request.reply(&DescribeDelegationTokenResponse { tokens, ..Default::default() })
}

/// Token requests need an authenticated principal that did not use a token itself.
fn may_use_token_apis(requester: &Arc<Requester>) -> bool {
    !requester.by_token && !requester.principal.is_empty() && requester.principal != *ANONYMOUS
}

fn secret_key(shard: &Shard, requester: &Arc<Requester>) -> Result<Text, ErrorCode> {
    if !may_use_token_apis(requester) {
        return Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    let key = shard.context.settings.get(setting!(TOKEN_KEY)).filter(|key| !key.is_empty());
    key.cloned().ok_or(ErrorCode::DELEGATION_TOKEN_AUTH_DISABLED)
}

fn renewal_ms(shard: &Shard) -> i64 {
    shard.context.settings.get(setting!("delegation.token.expiry.time.ms"))
}

/// The type and the name of a principal.
fn split_principal(principal: &Text) -> (Text, Text) {
    let (kind, name) = principal.split_once(':').unwrap_or((USER, principal));
    (Text::from(kind), Text::from(name))
}

/// Whether a principal owns a token or may renew it.
fn may_change(token: &DelegationTokenRecord, principal: &Text) -> bool {
    token.owner == *principal || token.renewers.contains(principal)
}

/// A principal that requested a token for another owner may describe it, but not change it.
fn has_part_in(token: &DelegationTokenRecord, principal: &Text) -> bool {
    may_change(token, principal) || token.requester == *principal
}

/// The token with this HMAC, if the caller may change it and it has not expired.
fn owned(shard: &Shard, request: &Request, secret: &[u8]) -> Result<DelegationTokenRecord, ErrorCode> {
    let requester = request.requester(shard);
    let key = secret_key(shard, &requester)?;
    let mut tokens = shard.context.image.users().tokens();
    let token = tokens.find(|token| sasl::is_same(&token_secret(&key, &token.token_id), secret));
    let token = token.ok_or(ErrorCode::DELEGATION_TOKEN_NOT_FOUND)?;
    if token.has_expired(shard.context.now.wall.0) {
        return Err(ErrorCode::DELEGATION_TOKEN_EXPIRED);
    }
    if !may_change(token, &requester.principal) {
        return Err(ErrorCode::DELEGATION_TOKEN_OWNER_MISMATCH);
    }
    Ok((**token).clone())
}

fn failure(outcome: Outcome) -> Option<ErrorCode> {
    match outcome {
        Outcome::Controller(Reply::Tokens) => None,
        other => Some(other.into_failure().0),
    }
}
