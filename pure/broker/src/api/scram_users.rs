//! DescribeUserScramCredentials 0 and AlterUserScramCredentials 0 (KIP-554).
//!
//! Clients send salted passwords. Only the keys derived from them are stored.

use super::authorization::Caller;
use super::{Outcome, Request, Shard, ShardOp, Step};
use ::metadata::acl::Operation;
use ::metadata::controller::{Command, PasswordChange, Reply};
use ::metadata::users::SCRAM_SHA_512;
use ::metadata::{Refused, UserScramCredentialRecord};
use sasl::{Credential, Digest};
use std::collections::{BTreeMap, BTreeSet};
use types::{ErrorCode, Text};
use wire::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use wire::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use wire::describe_user_scram_credentials_response::{CredentialInfo, DescribeUserScramCredentialsResult};
use wire::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};

const NODE_USER: &str = "The nodes authenticate as this user, with the password in their configuration. Give them another \
                         credential first: see `vltava secure rotate node-credential --help`";

pub(crate) fn start_describe(shard: &mut Shard, request: Request, body: DescribeUserScramCredentialsRequest) -> Step {
    let users = shard.context.image.users();
    // How often each user is requested. An empty request means all users.
    let mut named: BTreeMap<Text, usize> = BTreeMap::new();
    for user in body.users.into_iter().flatten() {
        *named.entry(user.name).or_default() += 1;
    }
    if named.is_empty() {
        named = users.credentials().map(|credential| (credential.name.clone(), 1)).collect();
    }
    let result = |(user, times): (Text, usize)| {
        let info = |mechanism, iterations| CredentialInfo { mechanism, iterations, ..Default::default() };
        let infos: Vec<_> = users.passwords_of(&user).map(|it| info(it.mechanism, it.iterations)).collect();
        let refused =
            |code, why: &str| (code, Some(Refused::new(code, format!("{why}: {user}")).message.into()), Vec::new());
        let (error_code, error_message, credential_infos) = match (times, infos.is_empty()) {
            (1, false) => (ErrorCode::NONE, None, infos),
            (1, true) => refused(ErrorCode::RESOURCE_NOT_FOUND, "The user has no SCRAM credentials."),
            _ => refused(ErrorCode::DUPLICATE_RESOURCE, "The request names the user more than once."),
        };
        DescribeUserScramCredentialsResult { user, error_code, error_message, credential_infos, ..Default::default() }
    };
    let results = named.into_iter().map(result).collect();
    request.reply(&DescribeUserScramCredentialsResponse { error_message: None, results, ..Default::default() })
}

pub(crate) fn start_alter(shard: &mut Shard, request: Request, body: AlterUserScramCredentialsRequest) -> Step {
    let remove = body
        .deletions
        .iter()
        .map(|gone| PasswordChange::Remove { user: gone.name.detached(), mechanism: gone.mechanism });
    let mut changes: Vec<PasswordChange> = remove.chain(body.upsertions.iter().map(change)).collect();
    if let Err(code) = Caller::of(shard, &request).may_on_cluster(shard, Operation::Alter) {
        let users = changes.iter().map(|change| change.subject().0.clone());
        let refused = Refused::new(code, "Altering SCRAM credentials requires the ALTER permission on the cluster");
        let results = users.map(|user| (user, Err(refused.clone()))).collect();
        return altered(shard, &request, results);
    }
    let protected: BTreeSet<Text> =
        changes.iter().filter(|change| is_protected(shard, change)).map(|change| change.subject().0.clone()).collect();
    changes.retain(|change| !protected.contains(change.subject().0));
    Step::one(ShardOp::controller(Command::AlterPasswords { changes }), move |shard, outcome| {
        let results = match outcome {
            Outcome::Controller(Reply::AlterPasswords(mut results)) => {
                let refused = Refused::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, NODE_USER);
                results.extend(protected.into_iter().map(|user| (user, Err(refused.clone()))));
                results
            }
            other => {
                let named = body.deletions.into_iter().map(|gone| gone.name);
                let named = named.chain(body.upsertions.into_iter().map(|new| new.name));
                other.refuse_all(named.collect())
            }
        };
        altered(shard, &request, results)
    })
}

/// A stored credential overrides the one in the nodes' configuration. Adding a different one would lock the nodes out, and
/// deleting one would revive the configured password. One that is already stored can be replaced, as in Kafka.
fn is_protected(shard: &Shard, change: &PasswordChange) -> bool {
    let (node, user) = (&shard.context.node, change.subject().0);
    let of_user = node.node_credentials.iter().filter(|(_, name, _)| **name == **user);
    let mut configured = of_user.map(|(digest, ..)| digest.mechanism_code());
    let record = match change {
        PasswordChange::Remove { mechanism, .. } => return configured.any(|used| used == *mechanism),
        PasswordChange::Set(record) => record,
    };
    // The controller rejects any other number.
    let Ok(iterations @ 4096..=16_384) = u32::try_from(record.iterations) else { return false };
    let digest = if record.mechanism == SCRAM_SHA_512 { Digest::Sha512 } else { Digest::Sha256 };
    let is_same = |password: &str| {
        Credential::of_password(digest, password, record.salt.to_vec(), iterations).stored_key == record.stored_key
    };
    configured.any(|used| shard.context.image.users().credential(user, used).is_none())
        && !node.security.badges.values().any(|own| *own.username == **user && is_same(&own.password))
}

fn change(new: &ScramCredentialUpsertion) -> PasswordChange {
    // An unknown mechanism is rejected later, so its digest does not matter.
    let digest = if new.mechanism == SCRAM_SHA_512 { Digest::Sha512 } else { Digest::Sha256 };
    let Credential { stored_key, server_key, .. } = Credential::of_salted(digest, &new.salted_password, Vec::new(), 0);
    PasswordChange::Set(Box::new(UserScramCredentialRecord {
        name: new.name.detached(),
        mechanism: new.mechanism,
        salt: new.salt.to_vec().into(),
        stored_key: stored_key.into(),
        server_key: server_key.into(),
        iterations: new.iterations,
        ..Default::default()
    }))
}

fn altered(shard: &mut Shard, request: &Request, results: Vec<(Text, Result<(), Refused>)>) -> Step {
    let result = |(user, result)| {
        let (error_code, error_message) = request.counted_error(shard, result);
        AlterUserScramCredentialsResult { user, error_code, error_message, ..Default::default() }
    };
    let results = results.into_iter().map(result).collect();
    request.reply(&AlterUserScramCredentialsResponse { results, ..Default::default() })
}
