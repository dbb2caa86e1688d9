//! Runs a lane against a scripted source with a compacted log of 9 offsets, whose fetch responses are empty for various reasons.

use super::super::lane::{Lane, Members};
use super::super::{Context, Memory};
use super::*;
use crate::peer::{EARLIEST, LATEST, Peer};
use crate::{Endpoint, Error, Host, LocalBoxFuture, SchemaSummary, Source, Spec, Transport};
use client::Target;
use futures_util::FutureExt;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use types::memory::Budget;
use types::{ErrorCode, Instant};
use wire::append_mirrored_response::MirroredLog;
use wire::fetch_response::{FetchableTopicResponse, PartitionData};
use wire::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::*;

const END: i64 = 9;

#[derive(Clone, Copy, Default)]
struct Script {
    /// The log's only batch has the offsets below this one.
    records: i64,
    /// Other partitions use up the responses of the lane.
    is_crowded: bool,
    /// The log is in tiered storage, and its reads time out.
    is_remote: bool,
    /// A fetch of the partition alone exceeds a quota.
    is_throttled: bool,
    /// The broker cannot list its local log start offset.
    is_old: bool,
    /// The lookup of a timestamp finds nothing, as after a record with a higher one.
    hides_timestamps: bool,
    /// The records are a backfill, and the source tells their arrival if it is asked.
    is_backfill: bool,
}

#[derive(Clone, Default)]
struct World {
    script: Rc<Cell<Script>>,
    now: Rc<Cell<Instant>>,
    appended: Rc<RefCell<Vec<String>>>,
}

impl World {
    fn respond(&self, request: Request) -> crate::Result<Response> {
        Ok(match request {
            Request::Metadata(_) => MetadataResponse::default().into(),
            Request::OffsetForLeaderEpoch(_) => OffsetForLeaderEpochResponse::default().into(),
            Request::ListOffsets(it) => self.list_offsets(it.topics[0].partitions[0].timestamp)?.into(),
            Request::Fetch(it) => {
                let mut response = self.fetch(it.topics[0].partitions[0].fetch_offset, it.max_bytes == 1);
                if self.script.get().is_backfill && arrivals::is_requested(&it.unknown_tagged_fields) {
                    let fields = &mut response.responses[0].partitions[0].unknown_tagged_fields;
                    arrivals::write(fields, &[(Offset(0), Timestamp(7))]);
                }
                response.into()
            }
            Request::AppendMirrored(it) => {
                for (offset, time) in arrivals::read(&it.partitions[0].unknown_tagged_fields) {
                    self.appended.borrow_mut().push(format!("{offset} arrived at {}", time.0));
                }
                self.append(it.partitions[0].records.as_ref()).into()
            }
            other => panic!("unexpected request: {other:?}"),
        })
    }

    fn list_offsets(&self, timestamp: i64) -> crate::Result<ListOffsetsResponse> {
        let script = self.script.get();
        let offset = match timestamp {
            EARLIEST => 0,
            LATEST => END,
            -4 if script.is_old => return Err(Error::new(ErrorCode::UNSUPPORTED_VERSION, "too old")),
            -4 if script.is_remote => END,
            -4 => 0,
            0..=1 if script.records > 0 && !script.hides_timestamps => 0,
            _ => -1,
        };
        let partitions = vec![ListOffsetsPartitionResponse { offset, ..Default::default() }];
        let topics = vec![ListOffsetsTopicResponse { name: "t".into(), partitions, ..Default::default() }];
        Ok(ListOffsetsResponse { topics, ..Default::default() })
    }

    fn fetch(&self, offset: i64, is_alone: bool) -> FetchResponse {
        let script = self.script.get();
        let is_throttled = script.is_throttled && is_alone;
        let is_served = !script.is_remote && !is_throttled && (is_alone || !script.is_crowded);
        let records = (is_served && offset < script.records).then(|| batch(0..script.records, "a"));
        let records = records.map(|it| Records::Bytes(it.into()));
        let partitions = vec![PartitionData { high_watermark: END, records, ..Default::default() }];
        let responses = vec![FetchableTopicResponse { topic: "t".into(), partitions, ..Default::default() }];
        FetchResponse { responses, throttle_time_ms: is_throttled.into(), ..Default::default() }
    }

    fn append(&self, records: Option<&Records>) -> AppendMirroredResponse {
        let Some(Records::Bytes(records)) = records else { panic!("an append has records") };
        let mut end = 0;
        for (header, _) in Batches::new(records).map(Result::unwrap) {
            end = header.next_offset().0;
            let kind = if is_filler(&header) { "gap " } else { "" };
            self.appended.borrow_mut().push(format!("{kind}{}..{end}", header.base_offset));
        }
        let log =
            MirroredLog { high_watermark: end, last_stable_offset: end, log_end_offset: end, ..Default::default() };
        AppendMirroredResponse { partitions: vec![log], ..Default::default() }
    }
}

impl Transport for World {
    fn call(&self, _: Target, request: Request, _: u64) -> LocalBoxFuture<'static, crate::Result<Response>> {
        std::future::ready(self.respond(request)).boxed_local()
    }
}

impl Host for World {
    fn node(&self) -> NodeId {
        HERE.leader
    }

    fn image(&self) -> Arc<metadata::Image> {
        Arc::default()
    }

    fn budget(&self) -> Arc<Budget> {
        Budget::new(1 << 30)
    }

    fn request_bytes_max(&self) -> usize {
        100 << 20
    }

    fn now(&self) -> Now {
        Now { at: self.now.get(), wall: Timestamp(0) }
    }

    fn sleep_until(&self, at: Instant) -> LocalBoxFuture<'static, ()> {
        let now = self.now.clone();
        std::future::poll_fn(move |_| if now.get() >= at { Poll::Ready(()) } else { Poll::Pending }).boxed_local()
    }

    fn spawn(&self, _: LocalBoxFuture<'static, ()>) {
        panic!("a lane starts no task");
    }

    fn connect(&self, _: &Endpoint) -> crate::Result<Rc<dyn Transport>> {
        Ok(Rc::new(self.clone()))
    }

    fn copy_schemas(&self, _: &Spec, _: bool) -> LocalBoxFuture<'static, crate::Result<Option<SchemaSummary>>> {
        panic!("a lane copies no schemas");
    }

    fn schema_ids(&self, _: Vec<String>) -> LocalBoxFuture<'static, crate::Result<crate::SchemaIds>> {
        panic!("a lane reads no schemas");
    }

    fn log(&self, _: bool, _: &str) {}
}

/// Runs each script for a minute. Returns what was appended in it, and the partition's state at its end.
fn check(scripts: &[Script]) -> Vec<String> {
    let world = World::default();
    let (host, spec): (Rc<dyn Host>, _) = (Rc::new(world.clone()), Spec::new(Source::Address("source:1".to_owned())));
    let context = Rc::new(Context {
        link: "link".into(),
        is_paused: false,
        source: Peer::source(&host, &spec),
        local: Peer::local(&host),
        memory: Memory::new(host.budget(), host.request_bytes_max()),
        pace: RefCell::default(),
        partitions: RefCell::default(),
        host,
        spec,
    });
    let lane = LaneKey { node: SOURCE.leader, is_backfill: true, slot: 0 };
    let mut partition = Copy::new(Rules { delete_retention_ms: Some(86_400_000), ..Rules::default() }).partition;
    partition.stage = Stage::Routed(Assignment { lane, route: SOURCE, step: Step::Unchecked, is_outdated: false });
    let (name, member, members) = (partition.name.clone(), Rc::new(RefCell::new(partition)), Rc::<Members>::default());
    members.borrow_mut().insert(name, member.clone());
    let mut running = Lane::new(lane, &context, members).run().boxed_local();
    let minute = |script: &Script| {
        world.script.set(*script);
        for _ in 0..600 {
            let _ = running.poll_unpin(&mut std::task::Context::from_waker(Waker::noop()));
            world.now.set(world.now.get().plus_ms(100));
        }
        let status = member.borrow().status(world.now());
        let problem = status.problem.map(|it| format!(": {}", it.split(". ").next().unwrap()));
        format!("[{}] {:?}{}", world.appended.take().join(", "), status.state, problem.unwrap_or_default())
    };
    scripts.iter().map(minute).collect()
}

#[test]
fn records_that_the_source_withholds_are_awaited_and_reported() {
    let served = Script { records: END, ..Script::default() };
    let unhelpful = Script { hides_timestamps: true, ..served };
    for withheld in [
        Script { is_crowded: true, ..unhelpful },
        Script { is_crowded: true, is_throttled: true, ..unhelpful },
        Script { is_remote: true, ..unhelpful },
        Script { is_remote: true, is_old: true, ..served },
    ] {
        let reported = "[] Failing: the source returns no records at offset 0, although its log ends at 9";
        assert_eq!(check(&[withheld, served]), [reported, "[0..9] Copying"]);
    }
}

#[test]
fn a_tail_that_the_source_shows_to_be_cleaned_becomes_a_gap() {
    for is_old in [false, true] {
        assert_eq!(check(&[Script { records: 4, is_old, ..Script::default() }]), ["[0..4, gap 4..9] Copying"]);
        assert_eq!(check(&[Script { records: 0, is_old, ..Script::default() }]), ["[gap 0..9] Copying"]);
    }
}

#[test]
fn the_arrival_of_a_backfill_is_passed_on() {
    let backfill = Script { records: END, is_backfill: true, ..Script::default() };
    assert_eq!(check(&[backfill]), ["[0 arrived at 7, 0..9] Copying"]);
}
