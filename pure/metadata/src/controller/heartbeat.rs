//! Broker heartbeats: unfencing, controlled shutdown and failed log directories.
//!
//! Most heartbeats change nothing. Those read one registration and no partitions.

use super::brokers::{awaits_sole_leader, fence, hand_over, registered, registration_change, unfence};
use super::partition_change::{Rules, walk_broker};
use super::{Heartbeat, HeartbeatReply};
use crate::config::Settings;
use crate::generated::{BrokerRegistrationChangeRecord, Record};
use crate::image::{Broker, Image, Partition};
use crate::{MetadataVersion, Refused};
use types::Uuid;

pub(super) fn heartbeat(
    image: &Image,
    settings: &Settings,
    request: &Heartbeat,
) -> Result<(Vec<Record>, HeartbeatReply), Refused> {
    let broker = registered(image, request.broker, request.epoch)?;
    let is_caught_up = request.metadata_offset.0 >= broker.epoch;
    let (mut records, broker) = directories(image, settings, broker, request);
    let image = &super::after(image, &records);
    let (changes, is_fenced, should_shut_down) = match (broker.fenced, request.want_shutdown) {
        (true, true) => (Vec::new(), true, true),
        (true, false) => {
            // A broker in controlled shutdown must register again to be unfenced.
            let may_unfence = is_caught_up && !request.want_fence && !broker.in_controlled_shutdown;
            if may_unfence { (unfence(image, settings, &broker), false, false) } else { (Vec::new(), true, false) }
        }
        (false, false) if request.want_fence => (fence(image, settings, &broker), true, false),
        (false, false) => (Vec::new(), false, false),
        (false, true) => shut_down(image, settings, &broker, request),
    };
    records.extend(changes);
    Ok((records, HeartbeatReply { is_caught_up, is_fenced, should_shut_down }))
}

/// Returns the records, whether they fence the broker, and whether it may shut down.
fn shut_down(image: &Image, settings: &Settings, broker: &Broker, request: &Heartbeat) -> (Vec<Record>, bool, bool) {
    let is_needed = || awaits_sole_leader(image, settings, broker.id);
    if request.want_fence || (!broker.in_controlled_shutdown && image.leaderships(broker.id) == 0 && !is_needed()) {
        return (fence(image, settings, broker), true, true);
    }
    let mut records = Vec::new();
    if image.leaderships(broker.id) > 0 || !broker.in_controlled_shutdown {
        records = hand_over(image, settings, broker.id);
    }
    if !records.is_empty() || !broker.in_controlled_shutdown {
        // Repeated after each change, to mark the offset that the other brokers must have applied.
        records.push(registration_change(broker, 0, 1));
    }
    if records.is_empty() && request.others_know && !is_needed() {
        return (fence(image, settings, broker), true, true);
    }
    (records, false, false)
}

/// Applies a heartbeat's offline and cordoned directories. Returns the records and the updated broker.
fn directories(image: &Image, settings: &Settings, broker: &Broker, request: &Heartbeat) -> (Vec<Record>, Broker) {
    let mut next = broker.clone();
    next.directories.retain(|directory| !request.offline_directories.contains(directory));
    if let Some(cordoned) = &request.cordoned_directories
        && image.metadata_version() >= MetadataVersion::CORDONED_DIRECTORIES
    {
        next.cordoned_directories.clone_from(cordoned);
    }
    let failed = next.directories != broker.directories;
    let cordons = next.cordoned_directories != broker.cordoned_directories;
    if !failed && !cordons {
        return (Vec::new(), next);
    }
    let mut records = vec![Record::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
        broker_id: broker.id.0,
        broker_epoch: broker.epoch,
        // An empty list means no change. A broker without any online directory shuts down anyway.
        log_dirs: if failed { next.directories.clone() } else { Vec::new() },
        cordoned_log_dirs: cordons.then(|| next.cordoned_directories.clone()),
        ..Default::default()
    })];
    if failed {
        records.extend(leave_directories(image, settings, &next, &request.offline_directories));
    }
    (records, next)
}

/// Removes the replicas in failed directories from their ISRs.
pub(super) fn leave_directories(image: &Image, settings: &Settings, broker: &Broker, failed: &[Uuid]) -> Vec<Record> {
    let rules = Rules::new(image, settings).without(broker.id);
    let is_lost = |partition: &Partition| {
        let is_in_sync = partition.isr.contains(&broker.id) || partition.leader == Some(broker.id);
        is_in_sync && partition.directory(broker.id).is_some_and(|directory| failed.contains(&directory))
    };
    walk_broker(&rules, broker.id, is_lost, |change| change.leave_isr(broker.id))
}
