//! AlterMirror: the life of a link, and the phases of its topics.

use super::{acls, mirror_failback, mirror_topics};
use crate::acl::{Acl, Permission};
use crate::api_error::refuse;
use crate::config::Settings;
use crate::generated::{Record, RemoveAccessControlEntryRecord};
use crate::mirror::{Action, Altered, Change, Link, MirroredTopic, Spec};
use crate::mirror::{acl_record, cut_record, link_record, pause_records, stop_record, topic_record};
use crate::{Image, KafkaRelease, Refused, capability, registry_topic};
use std::collections::BTreeSet;
use types::{ErrorCode, Rng, Text};

const LINKS_MAX: usize = 32;

pub(super) fn alter(
    image: &Image,
    settings: &Settings,
    kafka: Option<KafkaRelease>,
    change: &Change,
    rng: &mut Rng,
) -> Result<(Vec<Record>, Altered), Refused> {
    image.require(capability::MIRRORING)?;
    let (name, mut failures) = (&change.link, Vec::new());
    let link = || find(image, change);
    let mut records = match &change.action {
        Action::Create(_) if kafka.is_some() => {
            return refuse!(UNSUPPORTED_VERSION, "A cluster with Apache Kafka nodes cannot have mirror links.");
        }
        Action::Create(spec) => vec![create(image, name, spec, rng)?],
        Action::Alter(spec) => reconfigure(image, link()?, spec)?,
        Action::Pause => pause_records(image, link()?),
        Action::Resume => vec![changed(Link { is_paused: false, ..link()?.clone() })],
        Action::Promote(_) if link()?.is_paused => {
            return refuse!(INVALID_REQUEST, "Link {name} is paused: run `vltava mirror resume {name}` first.");
        }
        Action::Promote(topics) | Action::Failover(topics) | Action::Advance(topics) => {
            change_phases(image, link()?, &change.action, topics)?
        }
        Action::Refuse(_) => change_phases(image, link()?, &change.action, &[])?,
        Action::Remove => remove(image, link()?)?,
        Action::SyncTopics { topics, now } => {
            mirror_topics::Sync::new(image, settings, link()?, *now, false).run(topics, rng, &mut failures)
        }
        Action::AdoptDiverged { topics, since } => {
            mirror_topics::Sync::new(image, settings, link()?, *since, true).run(topics, rng, &mut failures)
        }
        Action::Rewind { topic, cuts } => mirror_failback::rewind(image, settings, link()?, *topic, cuts)?,
        Action::Recreate { topic, now } => mirror_failback::recreate(image, settings, link()?, *topic, *now, rng)?,
        Action::SyncAcls(acls) => sync_acls(image, link()?, acls, rng, &mut failures),
        Action::Stop { partition, reason } => {
            let is_own = image.read_only_mirror(partition.topic).is_some_and(|(_, topic)| topic.link == *name);
            let is_new = is_own && image.partition(*partition).is_some() && image.mirror_stop(*partition).is_none();
            Vec::from_iter(is_new.then(|| stop_record(*partition, Some(reason))))
        }
    };
    let after = super::after(image, &records);
    let obsolete = after.mirrors().stops.keys().filter(|it| after.read_only_mirror(it.topic).is_none());
    records.extend(obsolete.map(|partition| stop_record(*partition, None)));
    let obsolete = after.mirrors().cuts.keys().filter(|it| after.mirror_of(it.topic).is_none());
    records.extend(obsolete.map(|partition| cut_record(*partition, None)));
    // Only a planned promotion has seen the source's last schema. Otherwise copied records may use ids that are unknown here.
    if image.schema_link().is_some() && after.schema_link().is_none() && !matches!(change.action, Action::Advance(_)) {
        records.push(registry_topic::replacement_record(image));
    }
    Ok((records, Altered { epoch: after.link(name).map_or(-1, |link| link.epoch), failures }))
}

fn find<'a>(image: &'a Image, Change { link: name, epoch, .. }: &Change) -> Result<&'a Link, Refused> {
    match image.link(name) {
        None => refuse!(RESOURCE_NOT_FOUND, "There is no mirror link {name}."),
        Some(link) if epoch.is_some_and(|epoch| epoch != link.epoch) => {
            refuse!(INVALID_UPDATE_VERSION, "Link {name} was changed at the same time: try again.")
        }
        Some(link) => Ok(link),
    }
}

fn changed(link: Link) -> Record {
    link_record(&link.name.clone(), Some(&Link { epoch: link.epoch + 1, ..link }))
}

fn create(image: &Image, name: &Text, spec: &Spec, rng: &mut Rng) -> Result<Record, Refused> {
    Spec::validate_name("link", name).map_err(|why| Refused::new(ErrorCode::INVALID_REQUEST, why))?;
    if image.link(name).is_some() {
        return refuse!(DUPLICATE_RESOURCE, "Link {name} already exists.");
    }
    if image.links().count() >= LINKS_MAX {
        return refuse!(POLICY_VIOLATION, "A cluster has at most {LINKS_MAX} links.");
    }
    check_spec(image, name, spec)?;
    // JSON readers keep 53 bits.
    let epoch = rng.below(1 << 52).cast_signed();
    Ok(changed(Link { name: name.clone(), epoch, is_paused: false, refusal: String::new(), spec: spec.clone() }))
}

fn check_spec(image: &Image, name: &Text, spec: &Spec) -> Result<(), Refused> {
    // The image would lose a link that it cannot read back.
    Spec::parse(&spec.to_string()).map_err(|why| Refused::new(ErrorCode::INVALID_REQUEST, why))?;
    if spec.cluster_id.is_empty() {
        return refuse!(INVALID_REQUEST, "The link must have the cluster id of its source.");
    }
    match image.schema_link().filter(|other| spec.copies_schemas && other.name != *name) {
        Some(other) => {
            refuse!(INVALID_REQUEST, "Link {} already copies schemas, whose ids would conflict.", other.name)
        }
        None => Ok(()),
    }
}

fn reconfigure(image: &Image, link: &Link, spec: &Spec) -> Result<Vec<Record>, Refused> {
    check_spec(image, &link.name, spec)?;
    if spec.cluster_id != link.spec.cluster_id {
        return refuse!(INVALID_REQUEST, "Link {} copies from cluster {}.", link.name, link.spec.cluster_id);
    }
    if link.spec.keeps_history() && !spec.keeps_history() {
        return refuse!(
            INVALID_REQUEST,
            "Without its own retention, link {} would delete records that only this cluster has. Lower the link's retention, \
             and then each topic's with `vltava topic alter`.",
            link.name
        );
    }
    if !image.is_link_open(&link.name)
        && (&spec.topics, &spec.excluded_topics) != (&link.spec.topics, &link.spec.excluded_topics)
    {
        return refuse!(
            INVALID_REQUEST,
            "All topics of link {} are promoted: create another link for further ones.",
            link.name
        );
    }
    let mut records = vec![changed(Link { spec: spec.clone(), ..link.clone() })];
    let dropped = image.link_topics(&link.name).filter(|(name, it)| it.phase.is_copying() && !spec.selects_topic(name));
    for (name, topic) in dropped {
        if image.topic(topic.id).is_some() {
            return refuse!(
                INVALID_REQUEST,
                "The filter would leave out the mirror {name}. Promote that topic first, or pause the link and delete it."
            );
        }
        records.push(topic_record(name, None));
    }
    Ok(records)
}

fn change_phases(image: &Image, link: &Link, action: &Action, named: &[Text]) -> Result<Vec<Record>, Refused> {
    let is_foreign = |name: &&Text| image.mirrored_topic(name).is_none_or(|topic| topic.link != link.name);
    if let Some(name) = named.iter().find(is_foreign) {
        return refuse!(UNKNOWN_TOPIC_OR_PARTITION, "Link {} has no topic {name}.", link.name);
    }
    if image.link_topics(&link.name).next().is_none() {
        return refuse!(INVALID_REQUEST, "Link {} has no topics yet.", link.name);
    }
    let named = BTreeSet::from_iter(named);
    let selected = image.link_topics(&link.name).filter(|(name, _)| named.is_empty() || named.contains(name));
    let mut records = Vec::from_iter(selected.filter_map(|(name, topic)| {
        Some(topic_record(name, Some(&MirroredTopic { phase: action.next_phase(topic.phase)?, ..topic.clone() })))
    }));
    if !records.is_empty() {
        let refusal = if let Action::Refuse(reason) = action { reason.clone() } else { String::new() };
        records.push(changed(Link { refusal, ..link.clone() }));
    }
    Ok(records)
}

/// The topics and the copied ACLs stay.
fn remove(image: &Image, Link { name: link, .. }: &Link) -> Result<Vec<Record>, Refused> {
    if let Some((name, _)) = image.link_topics(link).find(|(_, it)| image.read_only_mirror(it.id).is_some()) {
        return refuse!(
            INVALID_REQUEST,
            "Topic {name} is still a mirror of link {link}. Promote the link's topics, or remove it with --delete-topics."
        );
    }
    let topics = image.link_topics(link).map(|(name, _)| topic_record(name, None));
    let acls = image.mirrors().acls.iter().filter(|(_, owner)| *owner == link).map(|(id, _)| acl_record(*id, None));
    Ok(topics.chain(acls).chain([link_record(link, None)]).collect())
}

/// Deletes only ACLs that the source has had. A denial that existed here before stays, unless the link is reversed.
fn sync_acls(
    image: &Image,
    link: &Link,
    wanted: &[Acl],
    rng: &mut Rng,
    failures: &mut Vec<(Text, String)>,
) -> Vec<Record> {
    // Denials come first, in case there are too many ACLs for one request.
    let mut wanted = wanted.to_vec();
    wanted.sort_by_key(|acl| acl.permission_type);
    let (mut records, results) = acls::create(image, &wanted, rng);
    for (acl, refused) in wanted.iter().zip(results).filter_map(|(acl, result)| Some((acl, result.err()?))) {
        if acl.permission_type == Permission::Deny.code() {
            // Without this denial, the others would allow more than the source does.
            records
                .retain(|it| matches!(it, Record::AccessControlEntry(it) if it.permission_type == acl.permission_type));
        }
        failures.push((acl.resource_name.clone(), refused.message));
    }
    let created =
        records.iter().filter_map(|it| if let Record::AccessControlEntry(acl) = it { Some(acl.id) } else { None });
    records.extend(Vec::from_iter(created.map(|id| acl_record(id, Some(&link.name)))));
    let wanted = BTreeSet::from_iter(wanted.iter().map(acls::content));
    let is_adopted = |acl: &&Acl| {
        let may_be_revoked = link.spec.is_reverse || acl.permission_type == Permission::Allow.code();
        may_be_revoked && !image.mirrors().acls.contains_key(&acl.id) && wanted.contains(&acls::content(acl))
    };
    records.extend(image.rules().iter().filter(is_adopted).map(|acl| acl_record(acl.id, Some(&link.name))));
    for (id, _) in image.mirrors().acls.iter().filter(|(_, owner)| **owner == link.name) {
        let acl = image.rules().get(*id);
        if acl.is_none_or(|acl| !wanted.contains(&acls::content(acl))) {
            let removal = RemoveAccessControlEntryRecord { id: *id, ..Default::default() };
            records.extend(acl.map(|_| Record::RemoveAccessControlEntry(removal)));
            records.push(acl_record(*id, None));
        }
    }
    records
}
