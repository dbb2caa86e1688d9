//! Keeps the names that a caller may not describe out of the responses of Vltava's own APIs.
//!
//! A name that can be told from the text around it is replaced. Any other text is shown only to a caller who may describe
//! everything that it could name. No entry is removed, so verdicts and counts are the same for all callers.

mod mirror;

use super::{Request, Shard};
use crate::requests::authorizer::Requester;
use ::metadata::acl::ResourceType::{Group, Topic, TransactionalId};
use ::metadata::acl::{AccessRequest, Operation, PatternType, ResourceType};
use ::metadata::health::{self, Names};
use std::sync::Arc;
use types::Text;

/// No topic can have this name.
const HIDDEN: &str = "(hidden)";

pub(super) struct Disclosure<'a> {
    shard: &'a Shard,
    requester: Arc<Requester>,
    /// The types of which the caller may not describe every name.
    restricted: Vec<ResourceType>,
}

impl<'a> Disclosure<'a> {
    pub fn to(shard: &'a Shard, request: &Request) -> Disclosure<'a> {
        let caller = Disclosure { shard, requester: request.requester(shard), restricted: Vec::new() };
        let restricted = [Topic, Group, TransactionalId].into_iter().filter(|it| !caller.sees_all(*it)).collect();
        Disclosure { restricted, ..caller }
    }

    /// The message of a health issue or of a reason not to stop. One of an unknown kind could name anything.
    pub fn message(&self, kind: &str, text: &str) -> Text {
        let named: &[ResourceType] = match health::find(kind).map_or(Names::Anything, |code| code.names) {
            Names::Partitions => return self.partitions_in(text),
            Names::Nothing => &[],
            Names::Topics => &[Topic],
            Names::TopicsAndGroups => &[Topic, Group],
            Names::Anything => &[Topic, Group, TransactionalId],
        };
        self.withheld(named).map_or_else(|| text.to_owned(), |why| format!("{} {why}", kind.replace('_', " "))).into()
    }

    /// For a text that names topics only in words of the form `TOPIC-PARTITION`. They need not exist any more.
    pub fn partitions_in(&self, text: &str) -> Text {
        let shown = |word: &str| {
            let is_index = |index: &str| index.trim_end_matches([',', '.', ':', ';']).parse::<u32>().is_ok();
            match word.rsplit_once('-').filter(|(topic, index)| is_plain(topic) && is_index(index)) {
                Some((topic, index)) => format!("{}-{index}", self.topic(topic)),
                None => word.to_owned(),
            }
        };
        Vec::from_iter(text.split(' ').map(shown)).join(" ").into()
    }

    pub fn topic<'n>(&self, name: &'n str) -> &'n str {
        if self.sees(Topic, name) { name } else { HIDDEN }
    }

    /// What replaces a text that could name any resource of these types. `None` if the caller may read it.
    fn withheld(&self, named: &[ResourceType]) -> Option<String> {
        let missing = Vec::from_iter(named.iter().filter(|it| self.restricted.contains(it)).map(|it| it.name()));
        (!missing.is_empty()).then(|| format!("(the details need DESCRIBE on every {})", missing.join(" and ")))
    }

    /// Every name gets the decision of an ACL's literal name, of a name that has only an ACL's prefix, or of one without ACLs.
    fn sees_all(&self, resource: ResourceType) -> bool {
        let acls = self.shard.context.image.rules().iter().filter(|acl| acl.resource_type == resource.code());
        let mut names = acls.map(|acl| match acl.pattern_type == PatternType::Prefixed.code() {
            true => format!("{}\0", acl.resource_name),
            false => acl.resource_name.to_string(),
        });
        self.shard.authorization.trusts(&self.requester.principal)
            || self.sees(resource, "\0") && names.all(|name| self.sees(resource, &name))
    }

    /// Bypasses the shard's cache, from which these names would evict those of produce and fetch requests.
    fn sees(&self, resource: ResourceType, name: &str) -> bool {
        let Requester { principal, host, .. } = &*self.requester;
        let access = AccessRequest { principal, host, operation: Operation::Describe, resource, name };
        let authorizer = self.shard.authorization.authorizer();
        authorizer.is_none_or(|it| it.decide_in(&self.shard.context.image, &access).is_allowed())
    }
}

/// Whether it has only the characters of a topic name.
fn is_plain(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}
