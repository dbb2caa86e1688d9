//! Broker registration, fencing and unregistration, and the allocation of producer id blocks.

use super::partition_change::{Change, Rules, walk, walk_broker};
use super::{
    LastStop, ProducerIds, Registration, after, features, finalize, internal_replication, min_isr, repeated, users,
};
use crate::api_error::refuse;
use crate::config::Settings;
use crate::generated::{BrokerRegistrationChangeRecord, ProducerIdsRecord, Record, UnregisterBrokerRecord};
use crate::image::{Broker, Image, Partition};
use crate::snapshot::{METADATA_VERSION, broker_record, feature_record};
use crate::upgrade;
use crate::{MetadataVersion, Refused};
use types::{ErrorCode, NodeId, ProducerId, Text};

/// The size of the producer id block that a broker is allocated.
pub const PRODUCER_IDS_PER_BLOCK: i32 = 1000;

/// A broker's registration, if `epoch` is its current broker epoch.
pub(super) fn registered(image: &Image, id: NodeId, epoch: i64) -> Result<&Broker, Refused> {
    let Some(broker) = image.broker(id) else {
        return refuse!(BROKER_ID_NOT_REGISTERED, "Broker {id} is not registered.");
    };
    if broker.epoch != epoch {
        return refuse!(STALE_BROKER_EPOCH, "Expected broker epoch {}, but broker {id} sent {epoch}.", broker.epoch);
    }
    Ok(broker)
}

pub(super) fn allocate_producer_ids(
    image: &Image,
    broker: NodeId,
    epoch: i64,
) -> Result<(Vec<Record>, ProducerIds), Refused> {
    registered(image, broker, epoch)?;
    let first = image.next_producer_id();
    let next = first.0.checked_add(PRODUCER_IDS_PER_BLOCK.into()).expect("blocks of 1,000 do not use up 2^63 ids");
    let record =
        ProducerIdsRecord { broker_id: broker.0, broker_epoch: epoch, next_producer_id: next, ..Default::default() };
    let block = ProducerIds { first: ProducerId(first.0), count: PRODUCER_IDS_PER_BLOCK };
    Ok((vec![Record::ProducerIds(record)], block))
}

/// Registers a broker. The cluster's first registration also finalizes the features and cluster-wide configs. The
/// previous incarnation is cleaned up first: the broker leads nothing and is in no ISR until it is unfenced.
pub(super) fn register(
    image: &Image,
    settings: &Settings,
    registration: &Registration,
) -> Result<(Vec<Record>, i64), Refused> {
    let previous = image.broker(registration.broker.id);
    check(image, registration, previous)?;
    let mut broker = registration.broker.clone();
    if image.metadata_version() < MetadataVersion::DIRECTORIES {
        // Kafka fails to write an image that holds more than its `metadata.version` allows.
        broker.directories.clear();
    }
    let broker = &broker;
    if let Some(previous) = previous.filter(|previous| previous.incarnation == broker.incarnation) {
        // The same incarnation registers again, and keeps its epoch and state.
        let (fenced, in_controlled_shutdown) = (previous.fenced, previous.in_controlled_shutdown);
        let same = Broker { epoch: previous.epoch, fenced, in_controlled_shutdown, ..broker.clone() };
        return Ok((vec![broker_record(&same)], previous.epoch));
    }
    let mut records = first_features(image, settings);
    records.extend(finalize::on_registration(image, settings, broker));
    // Only once, so that a restart neither resets a changed password nor restores a deleted user.
    if image.feature(METADATA_VERSION).is_none() && image.users().credentials().next().is_none() {
        records.extend(users::initial(settings));
    }
    records.extend(min_isr::unify(&after(image, &records), settings));
    let image = &after(image, &records);
    records.extend(users::initial_admin(image, &users::admin_credentials(settings)));
    let settings = &settings.with_dynamic(image);
    if broker.is_alive() {
        records.push(broker_record(broker));
        records.extend(restart_unfenced(image, settings, broker, registration.last_stop));
    } else {
        records.extend(restart(image, settings, broker, registration.last_stop));
        records.push(broker_record(broker));
    }
    Ok((records, broker.epoch))
}

fn check(image: &Image, registration: &Registration, previous: Option<&Broker>) -> Result<(), Refused> {
    let broker = &registration.broker;
    let other_incarnation = previous.filter(|previous| previous.incarnation != broker.incarnation);
    if other_incarnation.is_some_and(|previous| registration.replaces_living && !previous.in_controlled_shutdown) {
        let message = format!("Another running process is registered as broker {}.", broker.id);
        return Err(Refused::new(ErrorCode::DUPLICATE_BROKER_REGISTRATION, message));
    }
    // Until its data is migrated, a cluster can return to its old release.
    if broker.is_vltava() && !(image.has_run_vltava() && image.may_have_old_nodes()) {
        upgrade::check_node(&format!("Broker {}", broker.id), broker.supported_format(), image.format())?;
    }
    for (name, level) in image.features() {
        let (low, high) = broker.feature_range(name).unwrap_or((0, 0));
        if !(low..=high).contains(&level) {
            let message =
                format!("The cluster has finalized {name}={level}, but the broker supports only {low} to {high}.");
            return Err(Refused::new(ErrorCode::UNSUPPORTED_VERSION, message));
        }
    }
    if broker.endpoints.is_empty() {
        return refuse!(INVALID_REGISTRATION, "Broker {} has no listener.", broker.id);
    }
    for endpoint in &broker.endpoints {
        check_listener(&endpoint.name, endpoint.security_protocol)?;
    }
    if !repeated(&broker.directories).is_empty() {
        return refuse!(INVALID_REGISTRATION, "Broker {} lists a log directory id more than once.", broker.id);
    }
    for other in image.brokers().filter(|other| other.id != broker.id) {
        if let Some(shared) = broker.directories.iter().find(|directory| other.directories.contains(*directory)) {
            let message = format!(
                "Broker {} has the log directory {shared} of broker {}: a data directory must not be copied to another \
                 node.",
                broker.id, other.id
            );
            return Err(Refused::new(ErrorCode::INVALID_REGISTRATION, message));
        }
    }
    Ok(())
}

/// Rejects a listener that Kafka nodes would fail to replay.
pub(super) fn check_listener(name: &str, security_protocol: i16) -> Result<(), Refused> {
    /// PLAINTEXT, SSL, SASL_PLAINTEXT and SASL_SSL.
    const SECURITY_PROTOCOLS: std::ops::RangeInclusive<i16> = 0..=3;
    if name.is_empty() || !SECURITY_PROTOCOLS.contains(&security_protocol) {
        return refuse!(INVALID_REGISTRATION, "Every listener needs a name and a known security protocol.");
    }
    Ok(())
}

fn first_features(image: &Image, settings: &Settings) -> Vec<Record> {
    if image.feature(METADATA_VERSION).is_some() {
        return Vec::new();
    }
    features::initial(settings).map(|(name, level)| feature_record(&Text::from_static(name), level)).collect()
}

/// A broker registers fenced: its leaderships move, and it is no longer eligible for logs that it may have lost.
fn restart(image: &Image, settings: &Settings, broker: &Broker, last_stop: LastStop) -> Vec<Record> {
    let id = broker.id;
    let was_fenced = image.broker(id).is_none_or(|previous| previous.fenced);
    let rules = Rules::new(image, settings).without(id);
    walk_broker(
        &rules,
        id,
        |partition| partition.counts_on(id) || partition.leader == Some(id) || partition.last_known_elr.contains(&id),
        |change| {
            note_losses(image, change, broker, last_stop);
            if !was_fenced || change.before.eligible_leader_replicas.contains(&id) {
                change.leave_on_failure(id);
            }
        },
    )
}

/// A broker registers unfenced and keeps its leaderships, except where logs are compared. After an unclean shutdown it gets a new
/// leader epoch, so that new records are not confused with those that the crash lost.
fn restart_unfenced(image: &Image, settings: &Settings, broker: &Broker, last_stop: LastStop) -> Vec<Record> {
    let id = broker.id;
    let rules = Rules::new(image, settings).with(broker);
    let is_settled = |partition: &Partition| {
        last_stop == LastStop::Clean && partition.leader == Some(id) && image.has_directory(broker, partition)
    };
    let is_compared = |partition: &Partition| partition.replicas.contains(&id) && rules.compares_logs(partition);
    let affects = |partition: &Partition| {
        let leaderless = partition.leader.is_none_or(|leader| !rules.is_alive(leader));
        (leaderless || partition.replicas.contains(&id)) && !is_settled(partition) && !is_compared(partition)
    };
    let mut records = walk(&rules, affects, |change| {
        note_losses(image, change, broker, last_stop);
        change.new_epoch = last_stop != LastStop::Clean && change.before.leader == Some(id);
    });
    records.extend(walk_broker(&Rules::new(image, settings).without(id), id, is_compared, |change| {
        note_losses(image, change, broker, last_stop);
        if change.before.leader.is_some() {
            change.leave_isr(id);
        }
    }));
    records
}

/// The logs of an older copy still take part in comparisons, but nothing vouches for them.
pub(super) fn distrust(image: &Image, settings: &Settings, id: NodeId) -> Vec<Record> {
    let rules = Rules::new(image, settings).without(id);
    let affects = |it: &Partition| rules.may_distrust(it) && (it.counts_on(id) || it.last_known_elr.contains(&id));
    walk_broker(&rules, id, affects, |change| change.lost_history(id))
}

fn note_losses(image: &Image, change: &mut Change<'_>, broker: &Broker, last_stop: LastStop) {
    let is_lost = change.before.directory(broker.id).is_some_and(|directory| image.is_lost(directory));
    if !is_lost && !broker.has_directory(change.before) {
        change.lost_log(broker.id);
    } else if is_lost || last_stop == LastStop::PowerLost {
        change.lost_end(broker.id);
    }
}

/// Unfences a broker, and elects it for the leaderless partitions that it is eligible for.
pub(super) fn unfence(image: &Image, settings: &Settings, broker: &Broker) -> Vec<Record> {
    let alive = Broker { fenced: false, ..broker.clone() };
    let rules = Rules::new(image, settings).with(&alive);
    let mut records = vec![registration_change(broker, -1, 0)];
    if image.leaderless_count() > 0 {
        records.extend(walk_broker(&rules, broker.id, |partition| partition.leader.is_none(), |_| ()));
    }
    records
}

/// Fences a broker: its leaderships move, and it leaves every ISR.
pub(super) fn fence(image: &Image, settings: &Settings, broker: &Broker) -> Vec<Record> {
    let mut records = leave(image, settings, broker.id);
    records.push(registration_change(broker, 1, 0));
    records
}

/// Fences all brokers at once. The ISRs stay as they are, so whichever member returns first can lead.
pub(super) fn fence_all(image: &Image, settings: &Settings) -> Vec<Record> {
    let unfenced = image.brokers().filter(|broker| !broker.fenced);
    let mut records: Vec<Record> = unfenced.map(|broker| registration_change(broker, 1, 0)).collect();
    let fenced = after(image, &records);
    records.extend(walk(&Rules::new(&fenced, settings), |partition| partition.leader.is_some(), |_| ()));
    records
}

fn leave(image: &Image, settings: &Settings, id: NodeId) -> Vec<Record> {
    let rules = Rules::new(image, settings).without(id);
    let affects = |partition: &Partition| partition.isr.contains(&id) || partition.leader == Some(id);
    walk_broker(&rules, id, affects, |change| change.leave_on_failure(id))
}

/// Controlled shutdown: moves the leaderships that another replica can take, and leaves the ISRs that have other
/// members.
pub(super) fn hand_over(image: &Image, settings: &Settings, id: NodeId) -> Vec<Record> {
    let rules = Rules::new(image, settings).without(id);
    let affects = |partition: &Partition| partition.isr.contains(&id) && partition.isr.len() > 1;
    walk_broker(&rules, id, affects, |change| {
        change.stays_led = true;
        change.leave_on_failure(id);
    })
}

/// Whether the broker's departure leaves a sole leader that has yet to confirm itself. It cannot once the quorum is gone.
pub(super) fn awaits_sole_leader(image: &Image, settings: &Settings, id: NodeId) -> bool {
    let rules = Rules::new(image, settings);
    let is_awaited = |partition: &Partition| {
        partition.counts_on(id)
            && super::confirms_sole_leader(rules.image, partition)
            && partition.isr.iter().filter(|node| **node != id && rules.is_alive(**node)).count() == 1
    };
    image.topics_of(id).any(|topic| topic.partitions.iter().any(|it| is_awaited(it)) && rules.topic(topic).min_isr == 1)
}

/// `fenced` and `leaving` are 1 to set, -1 to clear and 0 for no change.
pub(super) fn registration_change(broker: &Broker, fenced: i8, leaving: i8) -> Record {
    Record::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        fenced,
        in_controlled_shutdown: leaving,
        ..Default::default()
    })
}

pub(super) fn unregister(image: &Image, settings: &Settings, id: NodeId) -> Result<Vec<Record>, Refused> {
    let Some(broker) = image.broker(id) else {
        return refuse!(BROKER_ID_NOT_REGISTERED, "Broker ID {id} is not currently registered");
    };
    let mut records = leave(image, settings, id);
    records.extend(internal_replication::on_unregister(image));
    records.extend(crate::cordon::on_unregister(image, id));
    let (broker_id, broker_epoch) = (id.0, broker.epoch);
    records.push(Record::UnregisterBroker(UnregisterBrokerRecord { broker_id, broker_epoch, ..Default::default() }));
    Ok(records)
}
