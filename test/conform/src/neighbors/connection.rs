//! A Kafka connection without a client's retries and limits, and the requests that offenders send on it.

use crate::drills::Outcome;
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use types::codec::Reader;
use types::{ErrorCode, Text, Timestamp};
use vltava_client::Bytes;
use vltava_client::batches::{Builder, Template};
use wire::fetch_request::{FetchPartition, FetchTopic};
use wire::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use wire::produce_request::{PartitionProduceData, TopicProduceData};
use wire::{ApiKey, Call, FetchRequest, ProduceRequest, ProduceResponse, Records, ResponseHeader};
use wire::{OffsetCommitRequest, OffsetCommitResponse};

const RESPONSE_BYTES_MAX: usize = 128 << 20;

pub struct Connection<S = TcpStream> {
    stream: BufReader<S>,
    client_id: String,
}

impl Connection {
    pub async fn open(address: SocketAddr, client_id: &str) -> Outcome<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection::over(stream, client_id))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub fn over(stream: S, client_id: &str) -> Connection<S> {
        Connection { stream: BufReader::with_capacity(1024, stream), client_id: client_id.to_owned() }
    }

    pub async fn send(&mut self, bytes: &[u8]) -> Outcome {
        self.stream.write_all(bytes).await?;
        Ok(self.stream.flush().await?)
    }

    pub async fn call<Q: Call>(&mut self, request: &Q) -> Outcome<Q::Response> {
        self.call_encoded::<Q>(&frame(&self.client_id, request)).await
    }

    pub async fn call_encoded<Q: Call>(&mut self, frame: &[u8]) -> Outcome<Q::Response> {
        self.send(frame).await?;
        self.receive::<Q>().await
    }

    /// Sends all requests before it reads a response, so the responses must fit in the sockets' buffers.
    pub async fn pipeline<Q: Call>(&mut self, requests: &[Q]) -> Outcome<Vec<Q::Response>> {
        let frames = Vec::from_iter(requests.iter().map(|request| frame(&self.client_id, request)));
        self.send(&frames.concat()).await?;
        let mut responses = Vec::new();
        for _ in requests {
            responses.push(self.receive::<Q>().await?);
        }
        Ok(responses)
    }

    /// Returns when the broker closes the connection.
    pub async fn closed(mut self) {
        let _ = self.stream.read_u8().await;
    }

    pub async fn receive<Q: Call>(&mut self) -> Outcome<Q::Response> {
        let length = usize::try_from(self.stream.read_i32().await?)?;
        crate::drills::ensure(length <= RESPONSE_BYTES_MAX, "a response is too large")?;
        let mut message = vec![0; length];
        self.stream.read_exact(&mut message).await?;
        let (mut reader, version) = (Reader::new(message.into()), version(Q::KEY));
        ResponseHeader::decode(&mut reader, Q::KEY.response_header_version(version))?;
        Ok(Q::decode_response(&mut reader, version)?)
    }
}

pub fn frame<Q: Call>(client_id: &str, request: &Q) -> Bytes {
    wire::encode_request(0, Some(&client_id.into()), version(Q::KEY), request)
}

/// Recent versions that name topics, so that no request needs a topic id.
fn version(key: ApiKey) -> i16 {
    match key {
        ApiKey::Produce => 11,
        ApiKey::Fetch | ApiKey::Metadata => 12,
        ApiKey::OffsetCommit => 8,
        ApiKey::FindCoordinator | ApiKey::InitProducerId => 4,
        _ => 2,
    }
}

pub fn now() -> Timestamp {
    let since = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    Timestamp(since.as_millis().try_into().expect("the time fits"))
}

/// A batch of one record without a key.
pub fn batch(timestamp: Timestamp, value_bytes: usize) -> Bytes {
    let mut batch = Builder::new(Template::default());
    batch.append(timestamp, None, Some(&vec![b'x'; value_bytes]), &[]);
    batch.finish()
}

/// One batch for each of these partitions, with `acks=all`.
pub fn produce(topic: &str, batches: impl IntoIterator<Item = (i32, Bytes)>) -> ProduceRequest {
    let data = |(index, batch)| PartitionProduceData { index, records: Some(Records::Bytes(batch)), ..<_>::default() };
    let partition_data = batches.into_iter().map(data).collect();
    let topic_data = vec![TopicProduceData { name: topic.into(), partition_data, ..<_>::default() }];
    ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..<_>::default() }
}

pub fn produce_codes(response: &ProduceResponse) -> impl Iterator<Item = ErrorCode> {
    response.responses.iter().flat_map(|topic| &topic.partition_responses).map(|partition| partition.error_code)
}

/// Commits offset 0 for a topic's first partitions, without being a member of the group.
pub fn commit(group_id: Text, topic: &str, partitions: i32) -> OffsetCommitRequest {
    let offset = |partition_index| OffsetCommitRequestPartition { partition_index, ..<_>::default() };
    let partitions = (0..partitions).map(offset).collect();
    let topics = vec![OffsetCommitRequestTopic { name: topic.into(), partitions, ..<_>::default() }];
    OffsetCommitRequest { group_id, topics, ..<_>::default() }
}

pub fn commit_code(response: &OffsetCommitResponse) -> ErrorCode {
    let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
    codes.find(|code| !code.is_ok()).unwrap_or_default()
}

/// A fetch of a topic's first partitions, without a session and with the Java consumer's size limits.
pub fn fetch(topic: &str, partitions: i32, fetch_offset: i64) -> FetchRequest {
    let from = |partition| FetchPartition { partition, fetch_offset, partition_max_bytes: 1 << 20, ..<_>::default() };
    let topic = FetchTopic { topic: topic.into(), partitions: (0..partitions).map(from).collect(), ..<_>::default() };
    FetchRequest { max_bytes: 50 << 20, topics: vec![topic], ..<_>::default() }
}
