//! Changes ACLs, SCRAM users and quotas under faults, and checks that every broker applies the last acknowledged change
//! within a time limit.
//!
//! An unacknowledged change may still apply later, so its subject is not used again.

use super::SharedOracle;
use crate::host::Host;
use client::{Admin, Options, Target};
use std::collections::BTreeMap;
use types::{ErrorCode, Instant, NodeId, Now, Rng, Text};
use wire::alter_client_quotas_request::{EntityData, EntryData, OpData};
use wire::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use wire::create_acls_request::AclCreation;
use wire::delete_acls_request::DeleteAclsFilter;
use wire::describe_client_quotas_request::ComponentData;
use wire::describe_user_scram_credentials_request::UserName;
use wire::metadata_request::MetadataRequestTopic;
use wire::*;

const TIMEOUT_MS: u64 = 3000;
/// How long an acknowledged change may take to reach every broker without faults.
const BOUND_MS: u64 = 1500;
/// The principal name of the simulated clients.
pub const CLIENT: &str = "client";

/// The kind of a subject, derived from its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// An ACL that denies access to a topic.
    Acl,
    User,
    Quota,
}

#[derive(Clone, Copy, Debug)]
enum Operation {
    /// Sets this value; 0 removes it.
    Change(i32),
    /// Reads the subject from one broker and expects the acknowledged value.
    Verify { subject: u32, value: i32, node: NodeId },
}

pub struct SecurityAdmin {
    host: Host<Admin>,
    oracle: SharedOracle,
    rng: Rng,
    nodes: Vec<NodeId>,
    subject: u32,
    /// The last acknowledged value of each subject, and the latest time at which it was acknowledged.
    known: BTreeMap<u32, (i32, Instant)>,
    pending: BTreeMap<u64, Operation>,
    healing_since: Option<Instant>,
    /// When the last request was sent.
    sent_at: Instant,
    next_act: Instant,
}

fn kind(subject: u32) -> Kind {
    [Kind::Acl, Kind::User, Kind::Quota][subject as usize % 3]
}

fn name(subject: u32) -> Text {
    Text::from(format!("subject-{subject}"))
}

impl SecurityAdmin {
    #[must_use]
    pub fn new(options: Options, oracle: SharedOracle, nodes: Vec<NodeId>, seed: u64) -> SecurityAdmin {
        SecurityAdmin {
            host: Host::new(Admin::new(options)),
            oracle,
            rng: Rng::new(seed),
            nodes,
            subject: 0,
            known: BTreeMap::new(),
            pending: BTreeMap::new(),
            healing_since: None,
            sent_at: Instant(0),
            next_act: Instant(0),
        }
    }

    fn act(&mut self, now: Now) {
        self.next_act = now.at.plus_ms(20 + self.rng.below(200));
        if self.oracle.borrow().is_healing {
            self.healing_since.get_or_insert(now.at);
        }
        if !self.pending.is_empty() {
            return;
        }
        let settled = now.at.0.saturating_sub(BOUND_MS * 1000);
        let is_calm = self.healing_since.is_some_and(|since| since.0 <= settled);
        let old: Vec<(u32, i32)> = self
            .known
            .iter()
            .filter(|(_, (_, at))| at.0 <= settled)
            .map(|(subject, (value, _))| (*subject, *value))
            .collect();
        if is_calm && !old.is_empty() && !self.rng.one_in(3) {
            let (subject, value) = old[usize::try_from(self.rng.below(old.len() as u64)).expect("few")];
            let node = self.nodes[usize::try_from(self.rng.below(self.nodes.len() as u64)).expect("few")];
            return self.send_request(
                now,
                Target::Node(node),
                describe_request(subject),
                Operation::Verify { subject, value, node },
            );
        }
        if self.rng.one_in(4) {
            self.subject += 1;
        }
        // An ACL is present or absent; users and quotas have values.
        let value = match (self.rng.one_in(3), kind(self.subject)) {
            (true, _) => 0,
            (false, Kind::Acl) => 1,
            (false, _) => 4096 + i32::try_from(self.rng.below(1000)).expect("small"),
        };
        self.send_request(now, Target::Controller, change(self.subject, value), Operation::Change(value));
    }

    fn send_request(&mut self, now: Now, to: Target, request: Request, pending: Operation) {
        // A retry would hide an attempt that got no response (F16).
        let number = self.host.engine.send_once(now.at, to, request, TIMEOUT_MS);
        self.pending.insert(number, pending);
        self.sent_at = now.at;
    }

    /// Whether the broker may not have had the time limit, free of faults, before the last request.
    fn may_be_cut_off(&self, node: NodeId) -> bool {
        let blocked_until = self.oracle.borrow().metadata_blocked_until.get(&node).copied();
        blocked_until.is_some_and(|until| self.sent_at.0.saturating_sub(BOUND_MS * 1000) < until.0)
    }

    fn handle_responses(&mut self) {
        while let Some((number, result)) = self.host.engine.poll() {
            let Some(pending) = self.pending.remove(&number) else { continue };
            match (pending, result) {
                (Operation::Change(value), Ok(response)) if is_done(&response, value) => {
                    self.known.insert(self.subject, (value, self.sent_at.plus_ms(TIMEOUT_MS)));
                }
                (Operation::Change(_), _) => {
                    self.known.remove(&self.subject);
                    self.subject += 1;
                }
                (Operation::Verify { node, .. }, Ok(_)) if self.may_be_cut_off(node) => {
                    types::mark!("acl-check-of-cut-off-broker");
                }
                (Operation::Verify { subject, value, node }, Ok(response)) => {
                    let seen = seen(&response);
                    assert_eq!(
                        seen,
                        value,
                        "{:?} {subject} was acknowledged as {value}, but broker {node} applies {seen}",
                        kind(subject)
                    );
                    self.oracle.borrow_mut().security_changes_seen += 1;
                }
                (Operation::Verify { .. }, Err(_)) => {}
            }
        }
    }
}

/// The request that gives a subject a value.
fn change(subject: u32, value: i32) -> Request {
    let (name, principal) = (name(subject), Text::from(format!("User:{CLIENT}")));
    let (topic, any, literal, describe, deny) = (2, Text::from_static("*"), 3, 8, 2);
    match (kind(subject), value) {
        (Kind::Acl, 0) => {
            let filter = DeleteAclsFilter {
                resource_type_filter: topic,
                resource_name_filter: Some(name),
                pattern_type_filter: literal,
                principal_filter: Some(principal),
                host_filter: Some(any),
                operation: describe,
                permission_type: deny,
                ..Default::default()
            };
            DeleteAclsRequest { filters: vec![filter], ..Default::default() }.into()
        }
        (Kind::Acl, _) => {
            let creation = AclCreation {
                resource_type: topic,
                resource_name: name,
                resource_pattern_type: literal,
                principal,
                host: any,
                operation: describe,
                permission_type: deny,
                ..Default::default()
            };
            CreateAclsRequest { creations: vec![creation], ..Default::default() }.into()
        }
        (Kind::User, 0) => {
            let deletions = vec![ScramCredentialDeletion { name, mechanism: 1, ..Default::default() }];
            AlterUserScramCredentialsRequest { deletions, ..Default::default() }.into()
        }
        (Kind::User, iterations) => {
            let user = ScramCredentialUpsertion { name, mechanism: 1, iterations, ..Default::default() };
            AlterUserScramCredentialsRequest { upsertions: vec![user], ..Default::default() }.into()
        }
        (Kind::Quota, value) => {
            let entity = EntityData {
                entity_type: Text::from_static("client-id"),
                entity_name: Some(name),
                ..Default::default()
            };
            let key = Text::from_static("producer_byte_rate");
            let op = OpData { key, value: f64::from(value), remove: value == 0, ..Default::default() };
            let entry = EntryData { entity: vec![entity], ops: vec![op], ..Default::default() };
            AlterClientQuotasRequest { entries: vec![entry], ..Default::default() }.into()
        }
    }
}

fn is_done(response: &Response, value: i32) -> bool {
    let code = match response {
        Response::CreateAcls(response) => response.results.first().map(|result| result.error_code),
        Response::DeleteAcls(response) => response.filter_results.first().map(|result| result.error_code),
        Response::AlterUserScramCredentials(response) => response.results.first().map(|result| result.error_code),
        Response::AlterClientQuotas(response) => response.entries.first().map(|entry| entry.error_code),
        _ => None,
    };
    // There was nothing to delete.
    code == Some(ErrorCode::NONE) || value == 0 && code == Some(ErrorCode::RESOURCE_NOT_FOUND)
}

/// The request that reveals the value that a broker applies.
fn describe_request(subject: u32) -> Request {
    let name = name(subject);
    match kind(subject) {
        Kind::Acl => {
            let topic = MetadataRequestTopic { name: Some(name), ..Default::default() };
            MetadataRequest { topics: Some(vec![topic]), allow_auto_topic_creation: false, ..Default::default() }.into()
        }
        Kind::User => {
            let users = Some(vec![UserName { name, ..Default::default() }]);
            DescribeUserScramCredentialsRequest { users, ..Default::default() }.into()
        }
        Kind::Quota => {
            let entity_type = Text::from_static("client-id");
            let component = ComponentData { entity_type, match_type: 0, r#match: Some(name), ..Default::default() };
            DescribeClientQuotasRequest { components: vec![component], strict: true, ..Default::default() }.into()
        }
    }
}

fn seen(response: &Response) -> i32 {
    match response {
        Response::Metadata(response) => i32::from(
            response.topics.first().is_some_and(|topic| topic.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        ),
        Response::DescribeUserScramCredentials(response) => {
            let user = response.results.first();
            user.and_then(|user| user.credential_infos.first()).map_or(0, |known| known.iterations)
        }
        Response::DescribeClientQuotas(response) => {
            let entry = response.entries.as_ref().and_then(|entries| entries.first());
            let value = entry.and_then(|entry| entry.values.first()).map_or(0.0, |known| known.value);
            value.to_string().parse().expect("a whole number, as it was set")
        }
        _ => panic!("the response does not match the request: {response:?}"),
    }
}

admin_actor!(SecurityAdmin);
