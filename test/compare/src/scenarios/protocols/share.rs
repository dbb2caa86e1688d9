//! Share groups: sessions, acquisition, every acknowledgement type, lock expiry, lag and offset administration.

use super::{GROUP, administer, configure, delete_group, publish_to_coordinators, with_short_session};
use crate::batches::{Batch, Record};
use crate::random::Dice;
use crate::scenarios::{PAST_MS, drop_topic, make_topic, wait_for_coordinator};
use crate::side::Side;
use record::Codec;
use std::time::Duration;
use types::{ErrorCode, Text};
use wire::{Records, ShareFetchRequest, ShareGroupHeartbeatRequest};

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

#[derive(Default)]
struct Member {
    id: Text,
    epoch: i32,
    session_epoch: i32,
    /// The offset ranges that it has acquired and not acknowledged.
    acquired: Vec<(i64, i64)>,
}

pub(super) struct Group {
    name: Text,
    topic: Text,
    members: [Member; 2],
    /// Sessions end with their connections, so each group has its own.
    first_connection: usize,
    /// Whether a record may have been released.
    has_redeliveries: bool,
}

pub fn run(side: &mut Side, dice: &mut Dice) {
    let mut group = Group::start(side, dice, "share");
    group.run(side, dice);
    match dice.range(0, 7) {
        0 => group.expire_locks(side),
        1 => group.expire_session(side),
        _ => {}
    }
    group.finish(side, dice);
}

/// Turns off Vltava's default back-off and dead letters. Kafka has neither, and refuses the request.
fn ask_for_kafkas_delivery(side: &mut Side, group: &Text) {
    let config = |(name, value): (&str, &str)| {
        message!(incremental_alter_configs_request::AlterableConfig {
            name: Text::from(name),
            value: Some(Text::from(value)),
        })
    };
    let configs = [("vltava.share.retry.backoff.ms", "0"), ("errors.deadletterqueue.topic.name", "")];
    let resources = vec![message!(incremental_alter_configs_request::AlterConfigsResource {
        resource_type: GROUP,
        resource_name: group.clone(),
        configs: configs.map(config).into(),
    })];
    side.call_unrecorded(1, &message!(IncrementalAlterConfigsRequest { resources }));
}

impl Group {
    pub(super) fn start(side: &mut Side, dice: &mut Dice, label: &str) -> Group {
        let (name, topic) = (side.name(label), side.name(&format!("{label}-t")));
        make_topic(side, &topic, 1, &[]);
        publish_to_coordinators(side);
        wait_for_coordinator(side, &name);
        let configs = [
            ("share.auto.offset.reset", Some("earliest")),
            ("share.delivery.count.limit", Some(dice.pick(&["2", "3", "5"]))),
            ("share.renew.acknowledge.enable", Some(dice.pick(&["true", "true", "false"]))),
        ];
        ask_for_kafkas_delivery(side, &name);
        configure(side, GROUP, &name, &configs);
        // Kafka requires a UUID in ShareFetch.
        let member = |id: &'static str| Member { id: Text::from(id), ..Member::default() };
        let members = ["AAAAAAAAAAAAAAAAAAAAEA", "AAAAAAAAAAAAAAAAAAAAIA"].map(member);
        let first_connection = usize::try_from(side.number()).expect("counts up from 0");
        let mut group = Group { name, topic, members, first_connection, has_redeliveries: false };
        (0..2).for_each(|at| group.join(side, at));
        group.open(side, dice);
        group
    }

    /// Kafka loads a share partition during its first fetch, so that one must wait for records.
    pub(super) fn open(&mut self, side: &mut Side, dice: &mut Dice) {
        self.has_redeliveries |= self.members.iter().any(|member| !member.acquired.is_empty());
        self.members.iter_mut().for_each(|member| (member.session_epoch, member.acquired) = (0, Vec::new()));
        self.produce(side, dice);
        self.fetch(side, 0, 2, ShareFetchRequest { max_wait_ms: 9_000, ..self.fetch_request(side, 0) });
    }

    pub(super) fn run(&mut self, side: &mut Side, dice: &mut Dice) {
        for _ in 0..dice.count(5, 40) {
            let at = dice.count(0, 1);
            match dice.range(0, 19) {
                0..=3 => self.produce(side, dice),
                4..=9 => self.fetch_some(side, dice, at),
                10..=15 => self.acknowledge(side, dice, at),
                16 => self.describe_offsets(side),
                17 => self.send_unusual(side, dice, at),
                18 if dice.one_in(3) => self.close(side, at),
                _ => administer(side, dice, &self.name, &self.topic),
            }
        }
    }

    pub(super) fn finish(&mut self, side: &mut Side, dice: &mut Dice) {
        self.alter_offsets(side, 0);
        delete_group(side, &self.name);
        for at in 0..2 {
            self.close(side, at);
            side.call(1, &ShareGroupHeartbeatRequest { member_epoch: -1, ..self.heartbeat_request(at) });
        }
        self.describe_offsets(side);
        if dice.one_in(2) {
            self.alter_offsets(side, dice.range(0, 1));
            self.describe_offsets(side);
        }
        if dice.one_in(2) {
            let topic = |topic_name| {
                message!(delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic { topic_name })
            };
            let topics = vec![topic(self.topic.clone()), topic(side.name("unknown"))];
            side.call(0, &message!(DeleteShareGroupOffsetsRequest { group_id: self.name.clone(), topics }));
            self.describe_offsets(side);
        }
        delete_group(side, &self.name);
        drop_topic(side, &self.topic);
    }

    fn heartbeat_request(&self, at: usize) -> ShareGroupHeartbeatRequest {
        message!(ShareGroupHeartbeatRequest {
            group_id: self.name.clone(),
            member_id: self.members[at].id.clone(),
            member_epoch: self.members[at].epoch,
            subscribed_topic_names: Some(vec![self.topic.clone()]),
        })
    }

    /// The number of epochs before the first assignment depends on when the share state is initialized.
    fn join(&mut self, side: &mut Side, at: usize) {
        let response = side.call_until(1, &self.heartbeat_request(at), |response| {
            response.assignment.as_ref().is_some_and(|assignment| !assignment.topic_partitions.is_empty())
        });
        let Some(response) = response else { return };
        self.members[at].epoch = response.member_epoch;
        let topics = response.assignment.unwrap_or_default().topic_partitions;
        let partitions: Vec<_> = topics.into_iter().map(|topic| topic.partitions).collect();
        side.keep_only(&(response.error_code, response.heartbeat_interval_ms, partitions));
    }

    fn produce(&self, side: &mut Side, dice: &mut Dice) {
        let records = (0..dice.pick(&[1, 2, 5, 12])).map(|delta| Record::any(dice, delta)).collect();
        let records = Some(Records::Bytes(Batch::of(dice.pick(&Codec::ALL), PAST_MS, records).bytes()));
        let partition_data = vec![message!(produce_request::PartitionProduceData { records })];
        let topic_data = vec![message!(produce_request::TopicProduceData { name: self.topic.clone(), partition_data })];
        side.call(9, &message!(ProduceRequest { acks: -1, timeout_ms: 9_000, topic_data }));
    }

    fn fetch_request(&self, side: &Side, at: usize) -> ShareFetchRequest {
        let partitions = vec![message!(share_fetch_request::FetchPartition { partition_index: 0 })];
        message!(ShareFetchRequest {
            group_id: Some(self.name.clone()),
            member_id: Some(self.members[at].id.clone()),
            share_session_epoch: self.members[at].session_epoch,
            max_wait_ms: 30,
            min_bytes: 1,
            max_records: 500,
            batch_size: 500,
            topics: vec![message!(share_fetch_request::FetchTopic {
                topic_id: side.topic_id(&self.topic),
                partitions
            })],
        })
    }

    /// Only an accept is sent with a fetch: in Kafka the fetch may or may not see records that the same request releases.
    fn fetch_some(&mut self, side: &mut Side, dice: &mut Dice, at: usize) {
        let mut request = self.fetch_request(side, at);
        (request.max_records, request.share_acquire_mode) = (dice.pick(&[1, 3, 10, 500]), dice.pick(&[0, 1]));
        let version = dice.version(1..=2);
        // Where the limit is soft, a redelivery ends with its first delivery's range in Kafka, and with a batch in Vltava.
        if self.has_redeliveries && (version == 1 || request.share_acquire_mode == 0) {
            request.max_records = 500;
        }
        if dice.one_in(3)
            && let Some((first_offset, last_offset)) = self.members[at].acquired.pop()
        {
            request.topics[0].partitions[0].acknowledgement_batches =
                vec![message!(share_fetch_request::AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types: vec![ACCEPT]
                })];
        }
        self.fetch(side, at, version, request);
    }

    /// Compares the delivery count of each offset. How ranges are split, and surplus batches, mean nothing to a client.
    fn fetch(&mut self, side: &mut Side, at: usize, version: i16, request: ShareFetchRequest) {
        let Some(response) = side.call_on(self.first_connection + at, version, &request) else { return };
        self.follow_session(at, response.error_code);
        let partitions: Vec<_> = response.responses.iter().flat_map(|topic| &topic.partitions).collect();
        let mut ranges: Vec<(i64, i64, i16)> = Vec::new();
        for acquired in partitions.iter().flat_map(|partition| &partition.acquired_records) {
            match ranges.last_mut() {
                Some(last) if (last.1 + 1, last.2) == (acquired.first_offset, acquired.delivery_count) => {
                    last.1 = acquired.last_offset;
                }
                _ => ranges.push((acquired.first_offset, acquired.last_offset, acquired.delivery_count)),
            }
        }
        let mut sent = Vec::new();
        for partition in &partitions {
            if let Records::Bytes(bytes) = &partition.records {
                let headers = record::Batches::new(bytes).flatten();
                sent.extend(headers.map(|(header, _)| header.base_offset.0..=header.last_offset().0));
            }
        }
        let is_sent = |offset: i64| sent.iter().any(|batch| batch.contains(&offset));
        let has_records = ranges.iter().all(|(first, last, _)| (*first..=*last).all(is_sent));
        let errors =
            partitions.iter().map(|partition| (partition.error_code, ErrorCode(partition.acknowledge_error_code)));
        let errors: Vec<_> = errors.filter(|errors| *errors != (ErrorCode::NONE, ErrorCode::NONE)).collect();
        let lock_ms = (!ranges.is_empty()).then_some(response.acquisition_lock_timeout_ms);
        side.keep_only(&(response.error_code, errors, &ranges, has_records, lock_ms));
        self.members[at].acquired.extend(ranges.iter().map(|(first, last, _)| (*first, *last)));
    }

    fn follow_session(&mut self, at: usize, error: ErrorCode) {
        match error {
            ErrorCode::NONE => self.members[at].session_epoch += 1,
            ErrorCode::SHARE_SESSION_NOT_FOUND => self.members[at].session_epoch = 0,
            _ => {}
        }
    }

    /// Acknowledges some of the member's records, or sometimes records that it does not hold.
    fn acknowledge(&mut self, side: &mut Side, dice: &mut Dice, at: usize) {
        let held = if dice.one_in(10) { None } else { self.members[at].acquired.pop() };
        // Only one offset: Kafka fails with an internal error on a range that spans its start offset.
        let other = dice.range(0, 30);
        let (first, end) = held.unwrap_or((other, other));
        let last = if dice.one_in(3) { dice.range(first, end) } else { end };
        if last < end && held.is_some() {
            self.members[at].acquired.push((last + 1, end));
        }
        let types = match dice.range(0, 9) {
            0 => vec![RENEW],
            1 | 2 => (first..=last).map(|_| dice.pick(&[ACCEPT, RELEASE, REJECT, 0])).collect(),
            3 if dice.one_in(2) => dice.pick(&[vec![], vec![9], vec![ACCEPT; 40]]),
            _ => vec![dice.pick(&[ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT])],
        };
        self.has_redeliveries |= types.contains(&RELEASE);
        let is_renew_ack = types == [RENEW];
        if is_renew_ack {
            self.members[at].acquired.extend(held.map(|_| (first, last)));
        }
        let acknowledgement_batches = vec![message!(share_acknowledge_request::AcknowledgementBatch {
            first_offset: first,
            last_offset: last,
            acknowledge_types: types
        })];
        let partitions = vec![message!(share_acknowledge_request::AcknowledgePartition { acknowledgement_batches })];
        let topic_id = side.topic_id(&self.topic);
        let request = message!(ShareAcknowledgeRequest {
            group_id: Some(self.name.clone()),
            member_id: Some(self.members[at].id.clone()),
            share_session_epoch: self.members[at].session_epoch,
            is_renew_ack,
            topics: vec![message!(share_acknowledge_request::AcknowledgeTopic { topic_id, partitions })],
        });
        if let Some(response) = side.call_on(self.first_connection + at, dice.version(1..=2), &request) {
            self.follow_session(at, response.error_code);
        }
    }

    fn send_unusual(&mut self, side: &mut Side, dice: &mut Dice, at: usize) {
        let mut request = self.fetch_request(side, at);
        match dice.range(0, 5) {
            0 => request.share_session_epoch += 2,
            1 => (request.member_id, request.share_session_epoch) = (Some(Text::from("AAAAAAAAAAAAAAAAAAAAMA")), 1),
            2 => request.group_id = None,
            3 => request.is_renew_ack = true,
            4 => {
                let member_epoch = dice.pick(&[-2, 1_000]);
                return drop(side.call(1, &ShareGroupHeartbeatRequest { member_epoch, ..self.heartbeat_request(at) }));
            }
            _ => {
                let (member_id, member_epoch) = (Text::from(dice.pick(&["", "unknown"])), 1);
                let request = ShareGroupHeartbeatRequest { member_id, member_epoch, ..self.heartbeat_request(at) };
                return drop(side.call(1, &request));
            }
        }
        self.fetch(side, at, 2, request);
    }

    fn close(&mut self, side: &mut Side, at: usize) {
        let (group_id, member_id) = (Some(self.name.clone()), Some(self.members[at].id.clone()));
        let request = message!(ShareAcknowledgeRequest { group_id, member_id, share_session_epoch: -1 });
        side.call_on(self.first_connection + at, 2, &request);
        (self.members[at].session_epoch, self.members[at].acquired) = (0, Vec::new());
        self.has_redeliveries = true;
        // Kafka releases the member's records after responding.
        std::thread::sleep(Duration::from_millis(150));
    }

    fn expire_locks(&mut self, side: &mut Side) {
        const LOCK: &str = "share.record.lock.duration.ms";
        configure(side, GROUP, &self.name, &[(LOCK, Some("1000"))]);
        self.produce(side, &mut Dice::new(0));
        self.fetch(side, 0, 2, self.fetch_request(side, 0));
        configure(side, GROUP, &self.name, &[(LOCK, None)]);
        std::thread::sleep(Duration::from_millis(1_500));
        self.fetch(side, 1, 2, self.fetch_request(side, 1));
        self.acknowledge(side, &mut Dice::new(0), 0);
    }

    fn expire_session(&mut self, side: &mut Side) {
        with_short_session(side, &self.name, "share", |side| drop(side.call_unrecorded(1, &self.heartbeat_request(1))));
        let request = message!(ShareGroupDescribeRequest { group_ids: vec![self.name.clone()] });
        let response = side.call_until(1, &request, |it| it.groups.iter().all(|group| group.members.len() == 1));
        let group = response.and_then(|mut response| response.groups.pop()).unwrap_or_default();
        let members: Vec<_> = group.members.iter().map(|it| (&it.member_id, &it.subscribed_topic_names)).collect();
        side.keep_only(&(&group.group_state, &group.assignor_name, members));
        side.call(1, &self.heartbeat_request(1));
    }

    pub(super) fn describe_offsets(&self, side: &mut Side) {
        let groups = vec![message!(describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup {
            group_id: self.name.clone(),
            topics: None
        })];
        side.call(1, &message!(DescribeShareGroupOffsetsRequest { groups }));
    }

    fn alter_offsets(&self, side: &mut Side, start_offset: i64) {
        let partition = |partition_index| {
            message!(alter_share_group_offsets_request::AlterShareGroupOffsetsRequestPartition {
                partition_index,
                start_offset
            })
        };
        let topics = vec![message!(alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic {
            topic_name: self.topic.clone(),
            partitions: vec![partition(0), partition(7)],
        })];
        side.call(0, &message!(AlterShareGroupOffsetsRequest { group_id: self.name.clone(), topics }));
    }
}
