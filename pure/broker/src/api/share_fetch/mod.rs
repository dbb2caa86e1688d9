//! ShareFetch 1 and 2 (KIP-932). 2 adds the acquire mode (KIP-1206) and lock renewal (KIP-1222).
//!
//! A request updates its session, applies its acknowledgements and then acquires records. The acknowledgements come first,
//! because they make room under the record lock limit, and the response has to wait for them in any case.

pub(super) mod acknowledgements;
mod acquisition;
mod response;
pub(super) mod session;

use super::authorization::Caller;
use super::{Request, Shard, Step};
use crate::interface::share::{FetchLimits, SessionUpdate};
use ::metadata::Refused;
use ::metadata::quotas::Limit;
use acknowledgements::Acknowledgements;
use acquisition::{PendingFetch, Wanted};
use response::Response;
use types::{ErrorCode, Instant, PartitionIndex, TopicPartition};
use wire::ShareFetchRequest;
use wire::share_fetch_request::FetchPartition;

pub(crate) fn start(shard: &mut Shard, request: Request, body: ShareFetchRequest) -> Step {
    let caller = Caller::of(shard, &request);
    let member = session::authorize_member(shard, &caller, body.group_id.as_ref(), body.member_id.as_ref());
    let member = match member.and_then(|member| validate(&body).map(|()| member)) {
        Ok(member) => member,
        Err(refused) => return response::fail(shard, &request, refused),
    };
    let (update, acknowledgements) = (session_update(&body), parse_acknowledgements(&body));
    let wanted = wanted(shard, &request, &body);
    let response = Response::new(request.clone(), &member.group, &update.added);
    let (epoch, reader, forgotten) = (update.epoch, member.clone(), update.forgotten.clone());
    let then: session::Then = Box::new(move |shard, session| {
        let session = match session {
            Ok(session) => session,
            Err(refused) => return fail_session(shard, response.request, refused, wanted.deadline),
        };
        shard.leave_share_session(&reader, &forgotten);
        let closing = (epoch == SessionUpdate::FINAL_EPOCH).then_some(session.id);
        acknowledgements::apply(shard, &caller, &reader, acknowledgements, closing).then(move |shard, results| {
            let mut fetch = PendingFetch::new(response, caller, reader, session, wanted);
            fetch.response.set_acknowledged(results);
            fetch.attempt(shard)
        })
    });
    match epoch {
        SessionUpdate::INITIAL_EPOCH => session::open(shard, &request, member, &update, then),
        _ => session::resume(shard, &member, &update, then),
    }
}

fn validate(body: &ShareFetchRequest) -> Result<(), Refused> {
    let limits = [body.max_bytes, body.min_bytes, body.max_records, body.max_wait_ms];
    let message = if body.is_renew_ack && limits != [0; 4] {
        "MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0 if IsRenewAck is true"
    } else if body.share_session_epoch == SessionUpdate::INITIAL_EPOCH && has_acknowledgements(body) {
        "a request that opens a share session cannot have acknowledgements"
    } else if !matches!(body.share_acquire_mode, 0 | 1) {
        "unknown share acquire mode"
    } else {
        return Ok(());
    };
    Err(Refused::new(ErrorCode::INVALID_REQUEST, message))
}

/// At the session limit the response is delayed, as in Kafka, because clients retry at once.
fn fail_session(shard: &mut Shard, request: Request, refused: Refused, deadline: Instant) -> Step {
    if refused.code != ErrorCode::SHARE_SESSION_LIMIT_REACHED || deadline <= shard.context.now.at {
        return response::fail(shard, &request, refused);
    }
    Step::at(deadline, move |shard| response::fail(shard, &request, refused))
}

fn partitions(body: &ShareFetchRequest) -> impl Iterator<Item = (TopicPartition, &FetchPartition)> {
    body.topics.iter().flat_map(|topic| {
        let key = |index| TopicPartition { topic: topic.topic_id, partition: PartitionIndex(index) };
        topic.partitions.iter().map(move |partition| (key(partition.partition_index), partition))
    })
}

fn has_acknowledgements(body: &ShareFetchRequest) -> bool {
    partitions(body).any(|(_, partition)| !partition.acknowledgement_batches.is_empty())
}

fn parse_acknowledgements(body: &ShareFetchRequest) -> Acknowledgements {
    let parse = |partition: &FetchPartition| {
        let batches = partition.acknowledgement_batches.iter();
        let batches = batches.map(|batch| (batch.first_offset, batch.last_offset, &batch.acknowledge_types[..]));
        acknowledgements::parse(batches, body.is_renew_ack)
    };
    let any = has_acknowledgements(body);
    partitions(body).filter(|_| any).map(|(key, partition)| (key, parse(partition))).collect()
}

fn session_update(body: &ShareFetchRequest) -> SessionUpdate {
    let forgotten = body.forgotten_topics_data.iter().flat_map(|topic| {
        topic.partitions.iter().map(|index| TopicPartition { topic: topic.topic_id, partition: PartitionIndex(*index) })
    });
    SessionUpdate {
        epoch: body.share_session_epoch,
        added: partitions(body).map(|(key, _)| key).collect(),
        forgotten: forgotten.collect(),
        is_fetch: body.max_records > 0,
    }
}

fn wanted(shard: &mut Shard, request: &Request, body: &ShareFetchRequest) -> Wanted {
    let unsigned = |value: i32| u32::try_from(value).unwrap_or(0);
    let bytes_max = shard.context.settings.fetch.max_bytes;
    let bytes_max = bytes_max.min(shard.throttler().burst_max(request, Limit::Fetch).max(1));
    let bytes = unsigned(body.max_bytes).min(u32::try_from(bytes_max).unwrap_or(u32::MAX));
    let limits = FetchLimits {
        records: unsigned(body.max_records),
        bytes,
        min_one_batch: true,
        batch_size: unsigned(body.batch_size),
        is_strict: body.share_acquire_mode == 1,
    };
    let deadline = shard.context.now.at.plus_ms(unsigned(body.max_wait_ms).into());
    Wanted { limits, min_bytes: unsigned(body.min_bytes).min(bytes), deadline }
}
