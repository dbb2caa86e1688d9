//! The state machine's entry point: dispatches session events, responses, watches and timers.

use crate::interface::{Input, Output};
use crate::operation::{Failure, Node, Response};
use crate::purpose::Purpose;
use crate::state::ZooKeeperLog;
use crate::znodes::{Controller, Pointer};
use types::{LeaderEpoch, Now};

/// Backoff after a lost connection.
const RETRY_MS: u64 = 100;
/// Backoff after a denied request.
const DENIED_MS: u64 = 5_000;

impl ZooKeeperLog {
    pub fn handle(&mut self, now: Now, input: Input) {
        self.now = now;
        match input {
            Input::Session(number) => {
                self.has_session = true;
                self.last_token = u64::from(number) << 32;
                (self.registration.owns_id, self.continuity.is_verified) = (false, false);
                self.send(Purpose::Register);
                self.send(Purpose::Position);
            }
            Input::Expired => {
                self.has_session = false;
                self.withdraw(|_| true);
            }
            Input::Done { token, result } => {
                // Ignore responses from an ended session, and to cancelled requests.
                let Some(purpose) = self.in_flight.remove(&token) else { return };
                if matches!(purpose, Purpose::Pointer | Purpose::Controller | Purpose::Await) && result.is_ok() {
                    self.watched.insert(token, purpose.clone());
                }
                self.on_response(purpose, result);
            }
            Input::Changed { token } => match self.watched.remove(&token) {
                Some(Purpose::Await) => self.poll_log(),
                Some(purpose) => self.send(purpose),
                None => {}
            },
            Input::Wake => {
                let due = Vec::from_iter(self.delayed.extract_if(.., |(at, _)| *at <= now.at));
                due.into_iter().for_each(|(_, purpose)| self.send(purpose));
            }
        }
    }

    fn on_response(&mut self, purpose: Purpose, result: Result<Response, Failure>) {
        let response = match result {
            Ok(response) => Ok(response),
            Err(Failure::Expired) => return,
            Err(Failure::Lost) => {
                // Reading `/controller` shows whether this node won.
                let next = if purpose == Purpose::Elect { Purpose::Controller } else { purpose };
                return self.send_later(next, RETRY_MS);
            }
            Err(Failure::Denied(reason)) if purpose.is_mirroring() => return self.mirror_denied(&purpose, reason),
            Err(Failure::Denied(reason)) => {
                self.outputs.push(Output::Note(format!("ZooKeeper rejected a request: {reason}")));
                return self.send_later(purpose, DENIED_MS);
            }
            Err(Failure::Refused { at }) => Err(at),
        };
        match (purpose, response) {
            (Purpose::Register, Err(_)) => self.send(Purpose::Registrant),
            (Purpose::Register, Ok(_)) => self.registered(),
            (Purpose::Registrant, Ok(Response::Node(node))) => self.on_registrant(node.as_ref()),
            (Purpose::Position, Ok(Response::Node(node))) => self.verify_position(node.as_ref()),
            (Purpose::Superseded { exists }, Ok(Response::Node(node))) => self.verify_superseded(node.as_ref(), exists),
            // It is repeated for as long as the broker is suspended.
            (Purpose::Report, _) => {}
            (Purpose::Gap, Ok(Response::Names(names))) => self.check_for_gap(&names),
            (Purpose::Pointer, Ok(Response::Node(node))) => {
                self.snapshot = node.and_then(|node| Pointer::decode(&node.data)).or(self.snapshot);
                self.poll_log();
            }
            (Purpose::Controller, Ok(Response::Node(node))) => {
                self.on_controller(node.map(|node| Controller::decode(&node.data)))
            }
            (Purpose::Epoch, Ok(Response::Node(node))) => self.start_election(node.as_ref().and_then(epoch_of)),
            (Purpose::Verify, Ok(Response::Node(node))) => self.verify(node.as_ref().and_then(epoch_of)),
            (Purpose::Elect, Ok(_)) => self.elected(None),
            (Purpose::Clear(epoch), Ok(Response::Node(node))) => match node.as_ref().and_then(epoch_of) {
                Some((last, version)) if last == epoch => self.send(Purpose::ClearNow(version)),
                _ => self.send_later(Purpose::Controller, RETRY_MS),
            },
            (Purpose::Elect, Err(at)) => self.not_elected(at),
            (Purpose::ClearNow(_), _) => self.send(Purpose::Controller),
            (Purpose::Next | Purpose::Await, Ok(Response::Node(Some(node)))) => self.take_batch(node.data),
            (Purpose::Next, Ok(Response::Node(None))) => self.on_log_end(),
            (Purpose::Await, Ok(Response::Node(None))) => {}
            (Purpose::BatchPart(_), Ok(Response::Node(part))) => self.take_batch_part(part.map(|node| node.data)),
            (Purpose::SnapshotPart(_), Ok(Response::Node(part))) => self.take_snapshot_part(part.map(|node| node.data)),
            (Purpose::Candidate(id), Ok(Response::Node(node))) => self.on_candidate(id, node.as_ref()),
            (purpose, response) => self.on_write_response(purpose, response),
        }
    }
}

/// The epoch in `/controller_epoch`, and the znode's version.
fn epoch_of(node: &Node) -> Option<(LeaderEpoch, i32)> {
    let epoch = std::str::from_utf8(&node.data).ok()?.trim().parse().ok()?;
    Some((LeaderEpoch(epoch), node.version))
}
