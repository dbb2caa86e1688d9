//! A member of a streams group that heartbeats and accepts its tasks, in place of a Kafka Streams application.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;
use types::ErrorCode;
use types::codec::Reader;
use wire::streams_group_heartbeat_request::{Subtopology, TaskIds, TopicInfo, Topology};
use wire::{Call, FindCoordinatorRequest, ResponseHeader, StreamsGroupHeartbeatRequest};

/// Leaves its group when it is dropped.
pub struct StreamsMember {
    stop: mpsc::Sender<()>,
    thread: Option<JoinHandle<()>>,
}

impl StreamsMember {
    /// Joins on a single broker. Subtopology 0 reads `input` and writes `GROUP-by-key-repartition`; subtopology 1 reads
    /// that, and has the changelog `GROUP-counts-changelog`.
    pub fn join(address: &str, group: &str, input: &str) -> StreamsMember {
        let mut stream = TcpStream::connect(address).expect("the broker is running");
        let (request, (stop, stopped)) = (first_heartbeat(group, input), mpsc::channel());
        let thread = std::thread::spawn(move || {
            let mut request = request;
            while stopped.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout) {
                heartbeat(&mut stream, &mut request);
            }
            call(&mut stream, &StreamsGroupHeartbeatRequest { member_epoch: -1, topology: None, ..request });
        });
        StreamsMember { stop, thread: Some(thread) }
    }
}

impl Drop for StreamsMember {
    fn drop(&mut self) {
        let _ = self.stop.send(());
        let result = self.thread.take().map(JoinHandle::join);
        assert!(std::thread::panicking() || result.is_some_and(|result| result.is_ok()), "the member failed");
    }
}

fn first_heartbeat(group: &str, input: &str) -> StreamsGroupHeartbeatRequest {
    let topic = |suffix: &str| TopicInfo { name: format!("{group}-{suffix}").into(), ..Default::default() };
    let subtopologies = vec![
        Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec![input.into()],
            repartition_sink_topics: vec![topic("by-key-repartition").name],
            ..Default::default()
        },
        Subtopology {
            subtopology_id: "1".into(),
            repartition_source_topics: vec![topic("by-key-repartition")],
            state_changelog_topics: vec![topic("counts-changelog")],
            ..Default::default()
        },
    ];
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "thread-1".into(),
        process_id: Some("process-1".into()),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { subtopologies, ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

fn heartbeat(stream: &mut TcpStream, request: &mut StreamsGroupHeartbeatRequest) {
    let response = call(stream, request);
    match response.error_code {
        ErrorCode::NONE => {}
        ErrorCode::COORDINATOR_NOT_AVAILABLE | ErrorCode::NOT_COORDINATOR | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => {
            call(stream, &FindCoordinatorRequest { key: request.group_id.clone(), ..Default::default() });
            return;
        }
        _ => panic!("{response:?}"),
    }
    (request.member_epoch, request.topology) = (response.member_epoch, None);
    if let Some(assigned) = response.active_tasks {
        let owned = assigned.into_iter().map(|ids| TaskIds {
            subtopology_id: ids.subtopology_id,
            partitions: ids.partitions,
            ..Default::default()
        });
        request.active_tasks = Some(owned.collect());
    }
}

/// Uses version 0.
fn call<C: Call>(stream: &mut TcpStream, request: &C) -> C::Response {
    stream.write_all(&wire::encode_request(1, Some(&"app".into()), 0, request)).expect("the broker is running");
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("the broker responds");
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut frame).expect("the broker responds");
    let mut reader = Reader::new(frame.into());
    ResponseHeader::decode(&mut reader, C::KEY.response_header_version(0)).expect("a valid header");
    C::decode_response(&mut reader, 0).expect("a valid response")
}
