use super::*;
use crate::interface::operation::CallId;
use replica::Isolation;
use types::{BrokerEpoch, NodeId, Uuid};

const FETCH: ReplyTo = ReplyTo { shard: ShardId(0), call: CallId(7), index: 0 };
const NOTHING_LEFT: PartitionResponse = PartitionResponse { must: false, all: true, offsets: Some(committed(5)) };
const CONNECTION: ConnId = ConnId(1);

const fn committed(offset: i64) -> Offsets {
    Offsets { high_watermark: Offset(offset), last_stable_offset: Offset(offset), log_start_offset: Offset(0) }
}

fn incremental(follower: Option<(NodeId, BrokerEpoch)>, isolation: Isolation) -> Reader {
    Reader { follower, isolation, incremental: true, ..Reader::default() }
}

impl Sessions {
    fn of(&mut self, id: i32) -> &mut Session {
        self.get(id).expect("the session is open")
    }
}

fn wanted(offset: i64) -> PartitionRequest {
    PartitionRequest {
        fetch_offset: Offset(offset),
        max_bytes: 100,
        current_leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        log_start_offset: Offset::NONE,
        high_watermark: None,
        is_full: false,
        has_consumers: false,
    }
}

fn key(partition: i32) -> PartKey {
    (TopicKey::Name(Text::from_static("t")), PartitionIndex(partition))
}

fn id_key(partition: i32) -> PartKey {
    (TopicKey::Id(Uuid::ZERO), PartitionIndex(partition))
}

/// A session with partitions 1 and 2, whose first incremental fetch has begun to read both.
fn reading() -> (Sessions, i32) {
    let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 1, Budget::new(1 << 31), 1, Arc::default()), Rng::new(1));
    let parts = vec![(id_key(1), wanted(0)), (id_key(2), wanted(0))];
    let first = SessionRequest { uses_ids: true, parts, ..request(0, 0, &[], &[]) };
    let id = sessions.open(Instant(0), &mut rng, first).expect("a new session").id;
    let second = SessionRequest { uses_ids: true, ..request(id, 1, &[], &[]) };
    sessions.open(Instant(0), &mut rng, second).expect("the next epoch");
    assert_eq!(stale(&mut sessions, id), [1, 2]);
    (sessions, id)
}

fn stale(sessions: &mut Sessions, id: i32) -> Vec<i32> {
    sessions.of(id).stale(&incremental(None, Isolation::HighWatermark)).iter().map(|part| part.key.1.0).collect()
}

fn request(id: i32, epoch: i32, parts: &[(i32, i64)], forgotten: &[i32]) -> SessionRequest {
    SessionRequest {
        connection: CONNECTION,
        id,
        epoch,
        is_of_follower: false,
        uses_ids: false,
        parts: parts.iter().map(|(partition, offset)| (key(*partition), wanted(*offset))).collect(),
        forgotten: forgotten.iter().map(|partition| key(*partition)).collect(),
    }
}

fn offsets(sessions: &mut Sessions, id: i32) -> Vec<(i32, i64)> {
    sessions.invalidate();
    let parts = sessions.of(id).stale(&incremental(None, Isolation::HighWatermark));
    parts.iter().map(|part| (part.key.1.0, part.wanted.fetch_offset.0)).collect()
}

#[test]
fn a_request_counts_once_for_each_partition_that_it_covers() {
    let (mut sessions, mut rng) = (Sessions::new(ShardId(3), 1, Budget::new(1 << 31), 1, Arc::default()), Rng::new(1));
    let mut fetch = |at_ms, request, collects| {
        let id = sessions.open(Instant(0).plus_ms(at_ms), &mut rng, request).expect("a valid request").id;
        if collects {
            sessions.collect_request_counts();
        }
        let mut sum = 0;
        sessions.take_request_counts(|_, requests| sum += requests);
        (id, sum)
    };
    assert_eq!(fetch(0, request(0, -1, &[(0, 0), (1, 0)], &[]), false), (-1, 2));
    let (id, first) = fetch(0, request(0, 0, &[(0, 0), (1, 0), (2, 0)], &[]), true);
    assert_eq!(first, 3);
    assert_eq!(fetch(0, request(id, 1, &[], &[]), true).1, 3);
    assert_eq!(fetch(0, request(id, 2, &[(3, 0)], &[]), false).1, 0);
    assert_eq!(fetch(0, request(id, 3, &[], &[0]), false).1, 1);
    assert_eq!(fetch(EVICT_AFTER_MS, request(0, 0, &[(0, 0)], &[]), true).1, 2 * 3 + 1);
    assert_eq!((sessions.count(), sessions.evictions()), (1, 1));
}

#[test]
fn a_session_remembers_changes_and_forgets() {
    let (mut sessions, mut rng, now) =
        (Sessions::new(ShardId(3), 2, Budget::new(1 << 31), 1, Arc::default()), Rng::new(1), Instant(0));
    let opened = sessions.open(now, &mut rng, request(0, 0, &[(0, 0), (1, 0), (2, 0)], &[])).expect("a new session");
    assert!(opened.id & 0xff == 3 && opened.listing.is_some());
    let next = sessions.open(now, &mut rng, request(opened.id, 1, &[(1, 7), (2, 1)], &[2])).expect("the next epoch");
    assert_eq!(offsets(&mut sessions, opened.id), [(0, 0), (1, 7)]);
    assert!(next.listing.is_none());
    let wrong = sessions.open(now, &mut rng, request(opened.id, 1, &[], &[]));
    assert_eq!(wrong, Err(ErrorCode::INVALID_FETCH_SESSION_EPOCH));
    sessions.of(opened.id).turn(key(0));
    sessions.open(now, &mut rng, request(opened.id, 2, &[], &[])).expect("the next epoch");
    assert_eq!(offsets(&mut sessions, opened.id), [(1, 7), (0, 0)]);
    let ended = sessions.open(now, &mut rng, request(opened.id, -1, &[(0, 1)], &[])).expect("the last one");
    assert_eq!(ended.id, -1);
    let gone = sessions.open(now, &mut rng, request(opened.id, 3, &[], &[]));
    assert_eq!(gone, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
}

#[test]
fn a_session_that_forgets_its_last_partition_is_closed() {
    let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 2, Budget::new(1 << 31), 1, Arc::default()), Rng::new(1));
    let id = sessions.open(Instant(0), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session").id;
    let emptied = sessions.open(Instant(0), &mut rng, request(id, 1, &[], &[0]));
    assert_eq!((emptied, sessions.count()), (Ok(Opened { id: -1, listing: Some(Vec::new()) }), 0));
}

#[test]
fn only_changed_partitions_are_sent() {
    let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 2, Budget::new(1 << 31), 1, Arc::default()), Rng::new(1));
    let id = sessions.open(Instant(0), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session").id;
    let response = NOTHING_LEFT;
    assert!(sessions.of(id).record_sent(&key(0), response));
    assert!(!sessions.of(id).record_sent(&key(0), response));
    assert!(sessions.of(id).record_sent(&key(0), PartitionResponse { offsets: Some(committed(6)), ..response }));
    assert!(sessions.of(id).record_sent(&key(0), PartitionResponse { must: true, offsets: None, ..response }));
    assert!(sessions.of(id).record_sent(&key(0), response));
}

#[test]
fn only_stale_partitions_are_read() {
    let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 2, Budget::new(1 << 31), 1, Arc::default()), Rng::new(1));
    let parts = (0..3).map(|partition| (id_key(partition), wanted(0))).collect();
    let request = SessionRequest {
        connection: CONNECTION,
        id: 0,
        epoch: 0,
        is_of_follower: false,
        uses_ids: true,
        parts,
        forgotten: Vec::new(),
    };
    let id = sessions.open(Instant(0), &mut rng, request).expect("a new session").id;
    let response = NOTHING_LEFT;
    let read_stale = |sessions: &mut Sessions, broker_epoch: i64, changed: &[i32]| -> Vec<i32> {
        let follower = Some((NodeId(2), BrokerEpoch(broker_epoch)));
        changed.iter().for_each(|index| assert_eq!(sessions.of(id).note_change(id_key(*index), true), None));
        let parts = sessions.of(id).stale(&incremental(follower, Isolation::LogEnd));
        parts.iter().map(|part| part.key.1.0).collect()
    };
    assert_eq!(read_stale(&mut sessions, 0, &[]), [0, 1, 2]);
    sessions.of(id).record_sent(&id_key(0), response);
    sessions.of(id).record_sent(&id_key(1), PartitionResponse { all: false, ..response });
    sessions.of(id).record_sent(&id_key(2), response);
    assert_eq!(read_stale(&mut sessions, 0, &[]), [1], "more data was available than was sent");
    assert_eq!(read_stale(&mut sessions, 0, &[2, 9]), [1, 2], "changed partitions are returned if requested");
    let parts = vec![(id_key(0), wanted(3))];
    let again = SessionRequest {
        connection: CONNECTION,
        id,
        epoch: 1,
        is_of_follower: false,
        uses_ids: true,
        parts,
        forgotten: vec![id_key(1)],
    };
    sessions.open(Instant(0), &mut rng, again).expect("the next epoch");
    assert_eq!(read_stale(&mut sessions, 0, &[]), [0, 2], "newly requested partitions are returned");
    let settle = |sessions: &mut Sessions, broker_epoch| {
        sessions.of(id).record_sent(&id_key(0), response);
        sessions.of(id).record_sent(&id_key(2), response);
        assert_eq!(read_stale(sessions, broker_epoch, &[]), [0; 0], "idle partitions are not read");
    };
    settle(&mut sessions, 0);
    assert_eq!(read_stale(&mut sessions, 1, &[]), [0, 2], "all after the follower has registered again");
    settle(&mut sessions, 1);
    sessions.invalidate();
    assert_eq!(read_stale(&mut sessions, 1, &[]), [0, 2], "and after an ACL change");
    for isolation in [Isolation::Committed, Isolation::HighWatermark] {
        assert_eq!(sessions.of(id).stale(&incremental(None, isolation)).len(), 2, "and with another isolation level");
        for index in [0, 2] {
            sessions.of(id).record_sent(&id_key(index), response);
        }
        assert_eq!(sessions.of(id).stale(&incremental(None, isolation)), []);
    }
}

#[test]
fn a_session_follows_only_its_own_shards_and_partitions() {
    let (mut sessions, id) = reading();
    assert!(sessions.of(id).wait(FETCH));
    assert_eq!(sessions.of(id).note_change(id_key(5), true), None);
    assert_eq!(sessions.of(id).note_change(id_key(1), false), None);
    assert_eq!(sessions.of(id).note_change(id_key(1), true), Some(FETCH));
    sessions.of(id).add_shards([ShardId(2), ShardId(4), ShardId(2)].into_iter());
    assert_eq!(Vec::from_iter(sessions.of(id).shards()), [ShardId(2), ShardId(4)]);
}

#[test]
fn a_followers_activity_reaches_new_shards_and_those_that_stopped_watching() {
    let (mut session, at) = (Session::default(), |ms| Instant(0).plus_ms(ms));
    let activity = session.note_activity(at(0), 1000).expect("no shard has it yet");
    assert_eq!([49, 50].map(|ms| session.is_activity_due(at(ms))), [false, true]);
    assert!(session.note_activity(at(100), 1000).is_none() && activity.last() == at(100));
    session.add_shards([ShardId(2)].into_iter());
    assert_eq!([200, 300, 1300].map(|ms| session.note_activity(at(ms), 1000).is_some()), [true, false, true]);
}

#[test]
fn a_change_during_a_read_is_not_lost() {
    let (mut sessions, id) = reading();
    assert_eq!(sessions.of(id).note_change(id_key(1), true), None);
    [1, 2].into_iter().for_each(|index| assert!(sessions.of(id).record_sent(&id_key(index), NOTHING_LEFT)));
    assert!(!sessions.of(id).wait(FETCH));
    assert_eq!(stale(&mut sessions, id), [1]);
    assert!(sessions.of(id).wait(FETCH));
}

#[test]
fn a_waiting_fetch_reads_again_only_the_partitions_with_new_offsets() {
    let (mut sessions, id) = reading();
    let more = PartitionResponse { all: false, ..NOTHING_LEFT };
    [1, 2].into_iter().for_each(|index| assert!(sessions.of(id).record_sent(&id_key(index), more)));
    sessions.of(id).note_idle(&id_key(1), committed(5));
    sessions.of(id).note_idle(&id_key(2), committed(6));
    assert_eq!(stale(&mut sessions, id), [2]);
}

#[test]
fn forgotten_partitions_and_those_of_an_evicted_session_are_released() {
    let ((mut sessions, id), mut rng) = (reading(), Rng::new(2));
    let forget = SessionRequest { uses_ids: true, forgotten: vec![id_key(2), id_key(9)], ..request(id, 2, &[], &[]) };
    sessions.open(Instant(0), &mut rng, forget).expect("the next epoch");
    assert_eq!(sessions.take_released(), [(id, id_key(2))]);
    sessions.open(Instant(0).plus_ms(EVICT_AFTER_MS), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session");
    assert_eq!(sessions.take_released(), [(id, id_key(1))]);
    assert!(sessions.get(id).is_none());
}

#[test]
fn a_full_cache_keeps_what_is_in_use() {
    let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 1, Budget::new(1 << 31), 1, Arc::default()), Rng::new(1));
    let first = sessions.open(Instant(0), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session").id;
    assert_eq!(sessions.open(Instant(0), &mut rng, request(0, 0, &[(0, 0)], &[])).expect("no session").id, -1);
    let later = Instant(0).plus_ms(EVICT_AFTER_MS);
    let second = sessions.open(later, &mut rng, request(0, 0, &[(0, 0)], &[])).expect("a new session").id;
    assert!(second > 0 && second != first);
    let follower = || SessionRequest { is_of_follower: true, ..request(0, 0, &[(0, 0)], &[]) };
    let third = sessions.open(later, &mut rng, follower()).expect("a new session").id;
    assert!(third > 0 && sessions.get(second).is_some(), "followers have their own slots");
    assert_eq!(sessions.open(later, &mut rng, follower()).expect("no session").id, -1, "and as many");
    sessions.expire_followers(later.plus_ms(EVICT_AFTER_MS));
    assert_eq!([second, third].map(|id| sessions.get(id).is_some()), [true, false]);
}

#[test]
fn a_fetch_without_a_session_reads_what_differs_from_the_last_one() {
    let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 0, Budget::new(1 << 31), 1, Arc::default()), Rng::new(1));
    let mut last: BTreeMap<i32, i64> = BTreeMap::new();
    for _ in 0..2000 {
        let mut draw = |bound| i32::try_from(rng.below(bound)).expect("it is small");
        let parts = Vec::from_iter((0..draw(12)).map(|_| (draw(8), i64::from(draw(8) / 7))));
        let changed = draw(16);
        let opened = sessions.open(Instant(0), &mut rng, request(0, -1, &parts, &[])).expect("it needs no slot");
        let (session, wanted) = (sessions.of(opened.id), BTreeMap::from_iter(parts.iter().copied()));
        session.note_change(key(changed), true);
        let mut read = session.stale(&Reader::default()).into_iter().peekable();
        for (at, (key, offsets)) in opened.listing.expect("a full response").into_iter().enumerate() {
            let (index, part) = (key.1.0, read.next_if(|part| part.position == at));
            let is_first = parts.iter().position(|(it, _)| *it == index) == Some(at);
            assert_eq!(offsets, (is_first && last.contains_key(&index)).then(|| committed(index.into())));
            let differs = index == changed || last.get(&index) != wanted.get(&index);
            assert_eq!(part.map(|it| it.wanted.fetch_offset.0), (is_first && differs).then(|| wanted[&index]));
            session.record_sent(&key, PartitionResponse { offsets: Some(committed(index.into())), ..NOTHING_LEFT });
        }
        let left = last.keys().filter(|index| !wanted.contains_key(index)).map(|index| (opened.id, key(*index)));
        assert_eq!((read.next(), sessions.take_released()), (None, left.collect()));
        last = wanted;
    }
}

#[test]
fn an_implicit_session_ends_when_it_is_idle_or_memory_is_short_and_no_client_can_name_it() {
    let budget = Budget::new(1 << 31);
    let (mut sessions, mut rng) = (Sessions::new(ShardId(0), 1, budget.clone(), 1, Arc::default()), Rng::new(1));
    let id = sessions.open(Instant(0), &mut rng, request(0, -1, &[(0, 0)], &[])).expect("no session").id;
    assert_eq!(
        sessions.open(Instant(0), &mut rng, request(id, 1, &[], &[])),
        Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)
    );
    sessions.close(id);
    let later = Instant(0).plus_ms(60_000);
    sessions.expire_implicit(later);
    sessions.keep_implicit(later, CONNECTION, Some(budget.charge(Pool::Sessions, 700)));
    assert_eq!(sessions.implicit_bytes(CONNECTION), 700, "a fetch in progress keeps it");
    sessions.expire_implicit(later.plus_ms(5000));
    assert_eq!((sessions.take_released(), budget.used(Pool::Sessions)), (vec![(id, key(0))], 0));
    let id = sessions.open(later, &mut rng, request(0, -1, &[(0, 0)], &[])).expect("no session").id;
    sessions.keep_implicit(later, CONNECTION, Some(budget.charge(Pool::Sessions, budget.max(Pool::Sessions))));
    assert_eq!((sessions.take_released(), budget.used(Pool::Sessions)), (vec![(id, key(0))], 0));
}

#[test]
fn the_sessions_of_followers_share_their_memory_across_shards() {
    let (budget, total, rng) = (Budget::with_limits(0, |_| 3 << 20), Arc::<AtomicUsize>::default(), &mut Rng::new(1));
    let [mut first, mut second] = [1, 2].map(|id| Sessions::new(ShardId(id), 1000, budget.clone(), 64, total.clone()));
    let parts =
        Vec::from_iter((0..).map(|index| (index, 0)).take(budget.max(Pool::Replication) / 3 / entry_bytes(&key(0))));
    let mut open = |sessions: &mut Sessions| {
        let request = SessionRequest { is_of_follower: true, ..request(0, 0, &parts, &[]) };
        sessions.open(Instant(0), rng, request).expect("a full request").id
    };
    let _responses = budget.charge(Pool::Replication, budget.max(Pool::Replication) / 2);
    let id = open(&mut first);
    assert!(id > 0 && open(&mut second) < 0);
    first.close(id);
    assert!(open(&mut second) > 0);
}
