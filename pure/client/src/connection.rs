//! The protocol state of one broker connection: version negotiation, SASL authentication, framing and request
//! correlation.
//!
//! Other responses go to the caller uninterpreted.

use crate::cluster::{Call, Failure, Options};
use crate::protocol;
use crate::stats::BrokerStats;
use bytes::{Bytes, BytesMut};
use sasl::{Credentials, Exchange, SaslMechanism};
use std::collections::{BTreeMap, VecDeque};
use types::{ErrorCode, Instant, Text};
use wire::{
    ApiKey, ApiVersionsRequest, Body, Records, Request, Response, SaslAuthenticateRequest, SaslHandshakeRequest,
};

/// The largest accepted response. No broker sends more than a fetch's maximum plus overhead.
const FRAME_BYTES_MAX: usize = 512 << 20;
/// Batches of at least this size are sent without copying; smaller ones are copied into their request.
const BATCH_IN_PLACE_BYTES_MIN: usize = 2048;
/// The most buffer space that is reserved for a response's announced length before its data arrives.
const FRAME_GROWTH_BYTES_MAX: usize = 64 << 20;

/// The lowest and highest acceptable version of a request.
pub type Range = (i16, i16);
pub const ANY_VERSION: Range = (0, i16::MAX);

/// The broker's version range for each API that this client knows.
pub type Versions = BTreeMap<ApiKey, (i16, i16)>;

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Connecting,
    /// An ApiVersions request of this version is in flight.
    Negotiating(i16),
    /// Waiting for credentials from the driver.
    Identifying,
    /// The SaslHandshake request is in flight.
    Handshaking(Credentials),
    Authenticating(Exchange),
    Ready,
}

/// A call that has not been sent yet.
#[derive(Debug)]
pub struct Waiting {
    pub call: Call,
    pub request: Request,
    pub versions: Range,
    pub deadline: Instant,
}

#[derive(Debug)]
struct InFlight {
    call: Option<Call>,
    correlation: i32,
    key: ApiKey,
    version: i16,
    sent_at: Instant,
    deadline: Instant,
}

/// The result of a call.
pub type CallResult = (Call, Result<Response, Failure>);

#[derive(Debug, Default)]
pub struct Connection {
    /// Its address in the statistics.
    pub stats_index: usize,
    pub address: (String, u16),
    client_id: Text,
    /// The highest version to use for an API, if lower than this library supports.
    caps: BTreeMap<ApiKey, i16>,
    versions: Versions,
    sasl: Option<SaslMechanism>,
    /// Credentials must be requested from the driver.
    pub wants_credentials: bool,
    /// From this time on, the client must re-authenticate before its next request (KIP-368).
    authenticate_at: Option<Instant>,
    /// The percentage of the session lifetime after which to re-authenticate. It varies, to spread out a broker's
    /// clients.
    session_percent: u64,
    /// The timeout of a re-authentication.
    reauthentication_timeout_ms: u64,
    phase: Phase,
    correlation: i32,
    waiting: VecDeque<Waiting>,
    in_flight: VecDeque<InFlight>,
    /// When a request was last submitted.
    pub used_at: Instant,
    /// Bytes to send, in order.
    pub outbox: Vec<Bytes>,
    /// The deadline for the connection to become ready.
    connect_by: Instant,
    /// It was ready before, so not being ready now does not mean that the broker is down.
    pub has_been_ready: bool,
    /// The epoch of the broker's features and their `transaction.version`.
    pub transaction_version: (i64, i16),
}

/// Whether bytes from a broker begin with a TLS alert or handshake record instead of a response.
pub fn is_tls_record(received: &[u8]) -> bool {
    matches!(received, [0x15 | 0x16, 3, ..])
}

/// A failure that requires closing the connection.
#[derive(Debug, PartialEq, Eq)]
pub struct Broken {
    pub why: String,
    pub failure: Failure,
}

pub fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: Text::from_static("vltava"),
        client_software_version: Text::from_static(env!("CARGO_PKG_VERSION")),
        ..Default::default()
    }
}

/// The peer does not speak the Kafka protocol.
fn invalid_response() -> Broken {
    let why = "invalid response; check that this is a Kafka listener".to_owned();
    Broken { why, failure: Failure::Disconnected }
}

fn denied(why: String) -> Broken {
    Broken { why, failure: Failure::Denied }
}

impl Connection {
    pub fn new(
        options: &Options,
        connect_by: Instant,
        session_percent: u64,
        address: (String, u16),
        stats_index: usize,
    ) -> Connection {
        Connection {
            stats_index,
            address,
            client_id: Text::from(options.client_id.as_str()),
            caps: options.version_caps.clone(),
            sasl: options.sasl,
            session_percent,
            reauthentication_timeout_ms: options.request_timeout_ms,
            connect_by,
            transaction_version: (-1, 0),
            ..Connection::default()
        }
    }

    pub fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Ready)
    }

    /// The number of submitted calls that have no response yet.
    pub fn load(&self) -> usize {
        self.waiting.len() + self.in_flight.len()
    }

    pub fn connected(&mut self) {
        self.negotiate(protocol::version_max(ApiKey::ApiVersions).min(self.cap(ApiKey::ApiVersions)));
    }

    fn cap(&self, key: ApiKey) -> i16 {
        self.caps.get(&key).copied().unwrap_or(i16::MAX)
    }

    fn negotiate(&mut self, version: i16) {
        self.phase = Phase::Negotiating(version);
        let request = ApiVersionsRequest { unknown_tagged_fields: wire::own_apis::request(), ..api_versions_request() };
        let deadline = self.connect_by;
        self.put(None, Request::ApiVersions(request), version, deadline);
    }

    /// The highest version of a request within this range that both sides support.
    pub fn version(&self, key: ApiKey, (min, max): Range) -> Option<i16> {
        let (low, high) = self.versions.get(&key).copied()?;
        // The broker may offer versions that Kafka 4 removed, which lack fields that this client relies on.
        let low = low.max(*key.versions().start());
        let version = high.min(self.cap(key).max(low)).min(protocol::version_max(key)).min(max);
        Some(version).filter(|version| *version >= low.max(min))
    }

    /// Sends a request, or queues it until version negotiation and authentication are complete.
    pub fn submit(&mut self, waiting: Waiting, results: &mut Vec<CallResult>) {
        if self.is_ready() && self.authenticate_at.is_some_and(|at| at <= self.used_at) {
            // The requests in flight get their responses first.
            let busy = self.in_flight.iter().map(|pending| pending.deadline).max().unwrap_or(self.used_at);
            self.connect_by = busy.max(self.used_at).plus_ms(self.reauthentication_timeout_ms);
            self.identify();
        }
        if !self.is_ready() {
            return self.waiting.push_back(waiting);
        }
        let Waiting { call, request, versions, deadline } = waiting;
        let Some(version) = self.version(request.key(), versions) else {
            return results.push((call, Err(Failure::Unsupported)));
        };
        // This is the only request that gets no response.
        if protocol::expects_no_response(&request) {
            self.put(None, request, version, deadline);
            self.in_flight.pop_back();
            return results.push((call, Err(Failure::Unanswered)));
        }
        self.put(Some(call), request, version, deadline);
    }

    fn put(&mut self, call: Option<Call>, mut request: Request, version: i16, deadline: Instant) {
        let correlation = self.correlation;
        self.correlation = self.correlation.wrapping_add(1);
        let batches = lift_batches(&mut request);
        let written = wire::encode_request_around(correlation, Some(&self.client_id), version, &request);
        let (frame, mut sent) = (written.buffer.freeze(), 0);
        for (splice, batch) in written.splices.iter().zip(batches) {
            self.outbox.extend([frame.slice(sent..splice.at), batch]);
            sent = splice.at;
        }
        self.outbox.extend(Some(frame.slice(sent..)).filter(|rest| !rest.is_empty()));
        self.in_flight.push_back(InFlight {
            call,
            correlation,
            key: request.key(),
            version,
            sent_at: self.used_at,
            deadline,
        });
    }

    pub fn received(
        &mut self,
        now: Instant,
        bytes: &mut BytesMut,
        stats: &mut BrokerStats,
        results: &mut Vec<CallResult>,
    ) -> Result<(), Broken> {
        // A TLS alert would be read as the length of a response that never arrives.
        if matches!(self.phase, Phase::Negotiating(_)) && is_tls_record(&bytes[..]) {
            let why = "the listener requires TLS: set security.protocol to SSL or SASL_SSL".to_owned();
            return Err(Broken { why, failure: Failure::Disconnected });
        }
        while let Some(frame) = wire::split_message(bytes, FRAME_BYTES_MAX).map_err(|_| invalid_response())? {
            stats.responses += 1;
            stats.bytes_received += (frame.len() + wire::LENGTH_BYTES) as u64;
            stats.round_trip_us += self.in_flight.front().map_or(0, |it| now.0.saturating_sub(it.sent_at.0));
            self.on_frame(now, frame, results)?;
        }
        if let Ok(Some(length)) = wire::announced_length(bytes, FRAME_BYTES_MAX) {
            bytes.reserve((length + wire::LENGTH_BYTES - bytes.len()).min(FRAME_GROWTH_BYTES_MAX));
        }
        Ok(())
    }

    fn on_frame(&mut self, now: Instant, frame: Bytes, results: &mut Vec<CallResult>) -> Result<(), Broken> {
        let pending = self.in_flight.pop_front().ok_or_else(invalid_response)?;
        let decoded = protocol::decode(pending.key, pending.version, frame);
        let Some((_, response)) = decoded.filter(|(correlation, _)| *correlation == pending.correlation) else {
            // Keep the call in flight, so that closing the connection reports its failure.
            self.in_flight.push_front(pending);
            return Err(invalid_response());
        };
        match (pending.call, response) {
            (Some(call), response) => results.push((call, Ok(response))),
            (None, Response::ApiVersions(response)) => self.negotiated(&response, results)?,
            (None, Response::SaslHandshake(response)) => self.on_handshake(&response)?,
            (None, Response::SaslAuthenticate(response)) => self.authenticated(now, &response, results)?,
            (None, _) => return Err(invalid_response()),
        }
        Ok(())
    }

    fn negotiated(
        &mut self,
        response: &wire::ApiVersionsResponse,
        results: &mut Vec<CallResult>,
    ) -> Result<(), Broken> {
        let Phase::Negotiating(version) = self.phase else { return Err(invalid_response()) };
        if response.error_code == ErrorCode::UNSUPPORTED_VERSION && version > 0 {
            let known = response.api_keys.iter().find(|range| range.api_key == ApiVersionsRequest::KEY);
            self.negotiate(known.map_or(0, |range| range.max_version.clamp(0, version - 1)));
            return Ok(());
        }
        if !response.error_code.is_ok() {
            return Err(invalid_response());
        }
        let range = |known: &wire::api_versions_response::ApiVersion| {
            Some((ApiKey::from_number(known.api_key)?, (known.min_version, known.max_version)))
        };
        let finalized = |name: &str| {
            response.finalized_features.iter().find(|it| it.name == *name).map_or(0, |it| it.max_version_level)
        };
        self.transaction_version = (response.finalized_features_epoch, finalized("transaction.version"));
        self.versions = response.api_keys.iter().filter_map(range).collect();
        self.versions.extend(wire::own_apis::read(&response.unknown_tagged_fields));
        let own_feature = response.supported_features.iter().find(|it| it.name == *"vltava.version");
        // Releases below format 5 lack some of these APIs.
        if own_feature.is_some_and(|it| it.max_version >= 5) {
            let always = [ApiKey::DescribeHealth, ApiKey::CheckStop, ApiKey::AlterMaintenance];
            self.versions.extend(always.map(|key| (key, (0, 0))));
            // A cluster beside Kafka reports no format, or at most 3. A starting node knows none yet, and checks for itself.
            if finalized("vltava.version") > 3 || response.finalized_features_epoch < 0 {
                let native = [ApiKey::ScrubReplicas, ApiKey::PlanElections, ApiKey::DescribePlan];
                self.versions.extend(native.map(|key| (key, (0, 0))));
            }
        }
        match self.sasl {
            None => self.ready(results),
            Some(_) if self.version(ApiKey::SaslHandshake, (1, 1)).is_some() => self.identify(),
            Some(_) => {
                let why = "the broker does not support SaslHandshake v1: set security.protocol to PLAINTEXT or SSL";
                return Err(denied(why.to_owned()));
            }
        }
        Ok(())
    }

    fn ready(&mut self, results: &mut Vec<CallResult>) {
        self.phase = Phase::Ready;
        self.has_been_ready = true;
        for held in std::mem::take(&mut self.waiting) {
            self.submit(held, results);
        }
    }

    pub fn is_reauthenticating(&self) -> bool {
        self.has_been_ready && matches!(self.phase, Phase::Authenticating(_))
    }

    fn identify(&mut self) {
        self.phase = Phase::Identifying;
        self.authenticate_at = None;
        self.wants_credentials = true;
    }

    /// Starts the SASL handshake with the credentials from the driver.
    pub fn identified(&mut self, credentials: Credentials) {
        let (Phase::Identifying, Some(mechanism)) = (&self.phase, self.sasl) else { return };
        self.phase = Phase::Handshaking(credentials);
        let request = SaslHandshakeRequest { mechanism: Text::from_static(mechanism.name()) };
        self.put(None, request.into(), SaslHandshakeRequest::MAX, self.connect_by);
    }

    fn on_handshake(&mut self, response: &wire::SaslHandshakeResponse) -> Result<(), Broken> {
        let phase = std::mem::replace(&mut self.phase, Phase::Identifying);
        let (Phase::Handshaking(credentials), Some(mechanism)) = (phase, self.sasl) else {
            return Err(invalid_response());
        };
        match response.error_code {
            ErrorCode::NONE => {}
            ErrorCode::ILLEGAL_SASL_STATE => {
                return Err(denied(
                    "the listener does not use SASL: set security.protocol to PLAINTEXT or SSL".to_owned(),
                ));
            }
            _ => {
                let enabled: Vec<&str> = response.mechanisms.iter().map(Text::as_str).collect();
                let (name, enabled) = (mechanism.name(), enabled.join(", "));
                return Err(denied(format!(
                    "{name} is not enabled on the listener: set sasl.mechanism to one of {enabled}"
                )));
            }
        }
        let (exchange, first) = Exchange::begin(mechanism, credentials).map_err(denied)?;
        self.phase = Phase::Authenticating(exchange);
        self.send_sasl_message(first);
        Ok(())
    }

    fn send_sasl_message(&mut self, message: Vec<u8>) {
        let request = SaslAuthenticateRequest { auth_bytes: message.into(), ..Default::default() };
        // A broker that supports SaslHandshake v1 also supports v0 of this request.
        let version = self.version(ApiKey::SaslAuthenticate, ANY_VERSION).unwrap_or(0);
        self.put(None, request.into(), version, self.connect_by);
    }

    fn authenticated(
        &mut self,
        now: Instant,
        response: &wire::SaslAuthenticateResponse,
        results: &mut Vec<CallResult>,
    ) -> Result<(), Broken> {
        let Phase::Authenticating(exchange) = &mut self.phase else { return Err(invalid_response()) };
        if !response.error_code.is_ok() {
            let error = response.error_message.as_ref().map(Text::as_str).filter(|error| !error.is_empty());
            let error = error.unwrap_or("no reason given");
            let reason = exchange.reason().map_or(String::new(), |reason| format!(" ({reason})"));
            let name = self.sasl.map_or("SASL", SaslMechanism::name);
            let why = format!("the broker rejected this client's {name} credentials: {error}{reason}");
            // Amazon MSK rejects a reauthentication under another session name, but accepts a new connection.
            let may_reconnect = self.is_reauthenticating() && self.sasl == Some(SaslMechanism::OAuthBearer);
            return Err(if may_reconnect { Broken { why, failure: Failure::Disconnected } } else { denied(why) });
        }
        if let Some(message) = exchange.next(&response.auth_bytes).map_err(denied)? {
            self.send_sasl_message(message);
            return Ok(());
        }
        let lifetime_ms = u64::try_from(response.session_lifetime_ms).unwrap_or(0);
        let used_ms = lifetime_ms.saturating_mul(self.session_percent) / 100;
        self.authenticate_at = (lifetime_ms > 0).then(|| now.plus_ms(used_ms));
        self.ready(results);
        Ok(())
    }

    /// The earliest timeout of the connection or its requests.
    pub fn deadline(&self) -> Option<Instant> {
        let first = self.in_flight.iter().map(|pending| pending.deadline).min();
        if self.is_ready() { first } else { Some(first.map_or(self.connect_by, |first| first.min(self.connect_by))) }
    }

    /// Fails all outstanding calls, because the connection is closed.
    pub fn close(self, failure: Failure, results: &mut Vec<CallResult>) {
        // After an authentication failure, sent requests have an unknown outcome, and unsent ones must not be retried.
        let (sent, unsent) = match failure {
            Failure::Denied => (Failure::Disconnected, Failure::Denied),
            failure => (failure, Failure::NotSent),
        };
        results.extend(self.in_flight.into_iter().filter_map(|pending| Some((pending.call?, Err(sent)))));
        results.extend(self.waiting.into_iter().map(|held| (held.call, Err(unsent))));
    }
}

/// Takes the larger batches out of a request, in the order of their slots there.
fn lift_batches(request: &mut Request) -> Vec<Bytes> {
    let mut batches = Vec::new();
    let mut lift = |records: &mut Option<Records>| {
        if let Some(Records::Bytes(bytes)) = records
            && bytes.len() >= BATCH_IN_PLACE_BYTES_MIN
            && let (Ok(length), Ok(slot)) = (u32::try_from(bytes.len()), u32::try_from(batches.len()))
        {
            batches.push(bytes.clone());
            *records = Some(Records::External { length, slot });
        }
    };
    if let Request::Produce(produce) = request {
        let partitions = produce.topic_data.iter_mut().flat_map(|topic| &mut topic.partition_data);
        partitions.for_each(|partition| lift(&mut partition.records));
    } else if let Request::AppendMirrored(append) = request {
        append.partitions.iter_mut().for_each(|partition| lift(&mut partition.records));
    }
    batches
}
