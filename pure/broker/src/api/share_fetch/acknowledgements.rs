//! Validates and applies the acknowledgements of a ShareFetch or ShareAcknowledge request.

use crate::api::authorization::Caller;
use crate::interface::operation::{Outcome, ShardOp};
use crate::interface::share::{AcknowledgeType, Acknowledgement, Action, Member, Op, SessionId};
use crate::shard::Shard;
use crate::shard::requests::Step;
use ::metadata::Refused;
use ::metadata::acl::Operation;
use std::collections::BTreeMap;
use types::{ErrorCode, Offset, TopicPartition};

/// As in Kafka, the last entry for a partition counts.
pub(in crate::api) type Acknowledgements = BTreeMap<TopicPartition, Result<Vec<Acknowledgement>, Refused>>;
pub(in crate::api) type Results = Vec<(TopicPartition, Result<(), Refused>)>;

/// The first offset, the last offset, and one type for all of them or one for each.
pub(in crate::api) type Batch<'a> = (i64, i64, &'a [i8]);

/// Converts the batches of one partition to runs of one type.
pub(in crate::api) fn parse<'a>(
    batches: impl Iterator<Item = Batch<'a>>,
    may_renew: bool,
) -> Result<Vec<Acknowledgement>, Refused> {
    let invalid = |message| Refused::new(ErrorCode::INVALID_REQUEST, message);
    let (mut runs, mut previous_last) = (Vec::<Acknowledgement>::new(), -1);
    for (first, last, types) in batches {
        if first > last || first < previous_last || last == i64::MAX {
            return Err(invalid("acknowledgement batches must be in ascending order of offsets"));
        }
        if types.len() != 1 && usize::try_from(last.abs_diff(first) + 1) != Ok(types.len()) {
            return Err(invalid("an acknowledgement batch must have one type, or one for each offset"));
        }
        previous_last = last;
        for (offset, code) in (first..=last).zip(types) {
            let kind = match code {
                0 => AcknowledgeType::Gap,
                1 => AcknowledgeType::Accept,
                2 => AcknowledgeType::Release,
                3 => AcknowledgeType::Reject,
                4 if may_renew => AcknowledgeType::Renew,
                4 => return Err(invalid("renewing a lock requires IsRenewAck")),
                _ => return Err(invalid("unknown acknowledge type")),
            };
            let offsets = Offset(offset)..Offset(if types.len() == 1 { last } else { offset }).next();
            match runs.last_mut() {
                Some(run) if (run.offsets.end, run.kind) == (offsets.start, kind) => run.offsets.end = offsets.end,
                _ => runs.push(Acknowledgement { offsets, kind }),
            }
        }
    }
    Ok(runs)
}

pub(super) fn authorize(shard: &Shard, caller: &Caller, partition: TopicPartition) -> Result<(), ErrorCode> {
    caller.may_by_id(shard, Operation::Read, partition.topic)?;
    shard.resolve_id(partition.topic, partition.partition).map(drop)
}

/// If the session is `closing`, its other records are released.
pub(in crate::api) fn apply(
    shard: &Shard,
    caller: &Caller,
    member: &Member,
    all: Acknowledgements,
    closing: Option<SessionId>,
) -> Applying {
    let partitions = all.keys().copied().collect();
    let shard_op = |(partition, parsed): (TopicPartition, Result<_, Refused>)| match authorize(shard, caller, partition)
        .map_err(|code| Refused::new(code, ""))
        .and(parsed)
    {
        Ok(acknowledgements) if Vec::is_empty(&acknowledgements) => ShardOp::refused(ErrorCode::NONE, String::new()),
        Ok(acknowledgements) => ShardOp::Share(Box::new(Op {
            shard: shard.context.shard_of(partition),
            member: member.clone(),
            action: Action::Acknowledge { partition, acknowledgements },
        })),
        Err(refused) => ShardOp::refused(refused.code, refused.message),
    };
    let mut shard_ops: Vec<ShardOp> = all.into_iter().map(shard_op).collect();
    if let Some(session) = closing {
        shard_ops.extend(shard.on_every_shard(member, || Action::Closed(session)));
    }
    Applying { partitions, shard_ops }
}

pub(in crate::api) struct Applying {
    partitions: Vec<TopicPartition>,
    shard_ops: Vec<ShardOp>,
}

impl Applying {
    /// Continues when all are stored or have failed.
    pub fn then(self, then: impl FnOnce(&mut Shard, Results) -> Step + Send + 'static) -> Step {
        Step::all(self.shard_ops, move |shard, outcomes| {
            let result = |outcome| match outcome {
                Outcome::Changed | Outcome::Refused { code: ErrorCode::NONE, .. } => Ok(()),
                other => Err(other.into_refused()),
            };
            then(shard, self.partitions.into_iter().zip(outcomes.into_iter().map(result)).collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use types::Rng;

    #[test]
    fn seeded_batches_keep_the_type_of_every_offset() {
        let mut rng = Rng::new(7);
        let mut valid = 0;
        for _ in 0..20_000 {
            let mut pick = |bound| i64::try_from(rng.below(bound)).unwrap();
            let mut at = [0, 0, 0, -2, i64::MIN, i64::MAX - 6][usize::try_from(pick(6)).unwrap()];
            let mut batch = |_| {
                let first = at.saturating_add(pick(3));
                at = first.saturating_add(pick(5) - 1);
                let length = [1, at.saturating_sub(first) + 1, pick(3)][usize::try_from(pick(3)).unwrap()];
                (first, at, (0..length).map(|_| i8::try_from(pick(21) / 4).unwrap()).collect::<Vec<_>>())
            };
            let batches: Vec<_> = (0..2).map(&mut batch).collect();
            let Ok(runs) = parse(batches.iter().map(|(first, last, types)| (*first, *last, &types[..])), true) else {
                continue;
            };
            valid += 1;
            let each =
                |run: Acknowledgement| (run.offsets.start.0..run.offsets.end.0).map(move |at| (at, run.kind as i8));
            let expected =
                batches.iter().flat_map(|(first, last, types)| (*first..=*last).zip(types.iter().copied().cycle()));
            assert_eq!(runs.into_iter().flat_map(each).collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        }
        assert!(valid > 1_000, "{valid}");
    }
}
