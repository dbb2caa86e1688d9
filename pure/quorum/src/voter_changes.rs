//! Adds, removes and updates voters (KIP-853). Changes happen one at a time, so that majorities of the old and new sets
//! overlap. A set takes effect as soon as it is appended.

use crate::control::Control;
use crate::interface::Output;
use crate::message::{
    AddVoter, Call, ChangeResponse, Endpoint, EpochResponse, FetchResponse, RemoveVoter, ReplicaKey, Response,
    UpdateVoter, VoteResponse,
};
use crate::quorum::Quorum;
use crate::role::{Change, Respond, Role};
use crate::storage::StorageError;
use crate::voters::{Voter, VoterSet};
use types::{ErrorCode, Now};

/// The timeout of a change whose request has none.
const CHANGE_MS: u64 = 30_000;

/// The error code and message of a rejected change.
type Rejection = (ErrorCode, String);

/// Validates the voter key of a request, and its endpoint if it has one.
fn check_voter(voter: ReplicaKey, endpoint: Option<&Endpoint>) -> Result<(), Rejection> {
    let id = voter.id;
    let problem = if id.0 < 0 {
        format!("invalid voter id {id}: it must not be negative")
    } else if voter.directory.is_zero() {
        format!("the directory id of voter {id} is missing")
    } else if endpoint.is_some_and(|at| at.host.is_empty() || at.port == 0) {
        format!("voter {id} needs a controller listener with a host and a port")
    } else {
        return Ok(());
    };
    Err((ErrorCode::INVALID_REQUEST, problem))
}

impl Quorum {
    pub(crate) fn on_add_voter(&mut self, now: Now, token: u64, add: &AddVoter) {
        let voters = self.check_add(now, add);
        self.change(now, Response::AddVoter, voters, token, add.timeout_ms, add.when_committed);
    }

    fn check_add(&mut self, now: Now, add: &AddVoter) -> Result<VoterSet, Rejection> {
        check_voter(add.voter, Some(&add.endpoint))?;
        self.may_change()?;
        let (voters, id) = (self.storage.voters(), add.voter.id);
        if voters.get(id).is_some() {
            let message = format!("node {id} is already a voter; if its disk was replaced, remove the voter first");
            return Err((ErrorCode::DUPLICATE_VOTER, message));
        }
        // A voter that has to catch up first would delay commits.
        let Role::Leader(leading) = &self.role else { return Err((ErrorCode::NOT_LEADER_OR_FOLLOWER, String::new())) };
        let caught_up = leading.progress.get(&add.voter).and_then(|progress| progress.caught_up_at);
        if caught_up.is_none_or(|at| now.at.ms_since(at) > self.config.fetch_timeout_ms) {
            let message = format!("node {id} has not caught up with the metadata log as an observer; try again");
            return Err((ErrorCode::REQUEST_TIMED_OUT, message));
        }
        Ok(voters.with(Voter { id, directory: add.voter.directory, endpoint: add.endpoint.clone() }))
    }

    pub(crate) fn on_remove_voter(&mut self, now: Now, token: u64, remove: &RemoveVoter) {
        let voters = self.check_remove(remove);
        self.change(now, Response::RemoveVoter, voters, token, CHANGE_MS, true);
    }

    fn check_remove(&mut self, remove: &RemoveVoter) -> Result<VoterSet, Rejection> {
        check_voter(remove.voter, None)?;
        self.may_change()?;
        let (voters, id) = (self.storage.voters(), remove.voter.id);
        if voters.get(id).is_none_or(|voter| voter.directory != remove.voter.directory) {
            let message = format!("node {id} with directory id {} is not a voter", remove.voter.directory);
            return Err((ErrorCode::VOTER_NOT_FOUND, message));
        }
        if voters.len() == 1 {
            return Err((ErrorCode::INVALID_REQUEST, "the last voter cannot be removed".to_owned()));
        }
        Ok(voters.without(id))
    }

    pub(crate) fn on_update_voter(&mut self, now: Now, token: u64, update: &UpdateVoter) {
        let voters = self.check_update(update);
        // A Kafka voter does not fetch until it has the response, and the commit may need it.
        self.change(now, Response::UpdateVoter, voters, token, CHANGE_MS, false);
    }

    fn check_update(&mut self, update: &UpdateVoter) -> Result<VoterSet, Rejection> {
        match self.check_epoch(update.current_epoch) {
            ErrorCode::NONE => {}
            error => return Err((error, String::new())),
        }
        check_voter(update.voter, Some(&update.endpoint))?;
        self.may_change()?;
        let (voters, id) = (self.storage.voters(), update.voter.id);
        if !voters.contains(update.voter) {
            let message = format!("node {id} with directory id {} is not a voter", update.voter.directory);
            return Err((ErrorCode::VOTER_NOT_FOUND, message));
        }
        Ok(voters.with(Voter { id, directory: update.voter.directory, endpoint: update.endpoint.clone() }))
    }

    /// A leader may change the voters once its epoch is committed and no other change is pending.
    fn may_change(&mut self) -> Result<(), Rejection> {
        let Some(leading) = self.leading() else {
            return Err((ErrorCode::NOT_LEADER_OR_FOLLOWER, String::new()));
        };
        let is_busy = !leading.confirmed || leading.change.is_some();
        if self.is_static() {
            return Err((ErrorCode::UNSUPPORTED_VERSION, "the quorum is static (kraft.version 0)".to_owned()));
        }
        if is_busy || self.has_uncommitted_voters() {
            let message = "the leader's epoch or a previous voter change is not committed yet; try again";
            return Err((ErrorCode::REQUEST_TIMED_OUT, message.to_owned()));
        }
        Ok(())
    }

    /// Whether the newest voter set may still be truncated.
    #[must_use]
    pub fn has_uncommitted_voters(&self) -> bool {
        self.storage.voters_offset().is_some_and(|offset| offset >= self.high_watermark)
    }

    fn change(
        &mut self,
        now: Now,
        respond: Respond,
        voters: Result<VoterSet, Rejection>,
        token: u64,
        timeout_ms: u64,
        when_committed: bool,
    ) {
        let voters = match voters {
            Ok(voters) => voters,
            Err((error, message)) => return self.reply_change(token, respond, error, &message),
        };
        if voters == *self.storage.voters() {
            self.reply_change(token, respond, ErrorCode::NONE, "");
            return;
        }
        let (offset, before) = (self.storage.end(), self.storage.voters().clone());
        if when_committed && let Some(leading) = self.leading() {
            leading.change = Some(Change { offset, token, respond, until: now.at.plus_ms(timeout_ms) });
        }
        match self.append_control(now, &[Control::Voters(voters)]) {
            Ok(()) if when_committed => {}
            Ok(()) => self.reply_change(token, respond, ErrorCode::NONE, ""),
            Err(failure) => {
                if let Some(leading) = self.leading() {
                    leading.change = None;
                }
                let message = "failed to append to the metadata log";
                self.reply_change(token, respond, ErrorCode::KAFKA_STORAGE_ERROR, message);
                self.on_storage_error(failure);
            }
        }
        // A removed voter is listed as an observer again by its next fetch, if its disk still exists.
        let voters = self.storage.voters().clone();
        if let Some(leading) = self.leading() {
            leading.progress.retain(|key, _| voters.contains(*key) || !before.contains(*key));
        }
        // A smaller voter set may have a majority for a higher offset.
        self.advance(now);
    }

    /// Completes a committed voter change, and resigns if it removed this leader.
    pub(crate) fn settle_voters(&mut self, now: Now) {
        let high_watermark = self.high_watermark;
        let uncommitted = self.has_uncommitted_voters();
        let Some(leading) = self.leading().filter(|leading| leading.confirmed) else { return };
        if let Some(change) = leading.change.take_if(|change| change.offset < high_watermark) {
            self.reply_change(change.token, change.respond, ErrorCode::NONE, "");
        }
        if !uncommitted && !self.is_voter() {
            self.resign(now);
        }
        self.learn_directories(now);
    }

    /// Records the voters' directory ids as soon as they are known, so that no other disk can vote for them. Also
    /// records new addresses and the configured listener name.
    pub(crate) fn learn_directories(&mut self, now: Now) {
        if self.has_uncommitted_voters() || self.is_static() {
            return;
        }
        let (me, own) = (self.key(), self.config.endpoint.clone());
        let Role::Leader(leading) = &self.role else { return };
        if !leading.confirmed {
            return;
        }
        let before = self.storage.voters();
        let mut after = before.clone().named(self.config.listener.as_ref());
        for voter in before.iter().map(|voter| self.relocation.apply(voter.clone())) {
            if voter.id == me.id {
                after = after.with(Voter { id: me.id, directory: me.directory, endpoint: own.clone() });
            } else if voter.directory.is_zero()
                && let Some((key, _)) = leading.progress_of(&voter)
            {
                after = after.with(Voter { directory: key.directory, ..voter });
            } else if before.get(voter.id) != Some(&voter) {
                after = after.with(voter);
            }
        }
        if after != *before {
            match self.append_control(now, &[Control::Voters(after)]) {
                Ok(()) => self.relocation.is_recorded = true,
                Err(failure) => drop(self.on_storage_error(failure)),
            }
        }
    }

    /// Whether the voters come from the configuration and cannot change (`kraft.version` 0). Only a quorum that Kafka began is static.
    #[must_use]
    pub fn is_static(&self) -> bool {
        self.storage.is_static() && !self.storage.is_new()
    }

    /// Whether the log has a committed voter set (`kraft.version` 1).
    #[must_use]
    pub fn has_recorded_voters(&self) -> bool {
        !self.storage.is_static() && !self.has_uncommitted_voters()
    }

    /// As the leader of a static quorum, raises it to `kraft.version` 1 by writing the voters to the log.
    pub fn make_dynamic(&mut self, now: Now) {
        if self.is_static() && self.leading_epoch().is_some() {
            let voters = Control::Voters(self.storage.voters().clone());
            // A full disk is reported by the controller's own appends, and the owner calls again.
            if let Err(fatal @ StorageError::Fatal(_)) = self.append_control(now, &[Control::KRaftVersion, voters]) {
                self.on_storage_error(fatal);
            }
        }
    }

    pub(crate) fn expire_change(&mut self, now: Now) {
        let Some(leading) = self.leading() else { return };
        if let Some(change) = leading.change.take_if(|change| change.until <= now.at) {
            let message = "timed out waiting for the voter change to be committed; it may still take effect";
            self.reply_change(change.token, change.respond, ErrorCode::REQUEST_TIMED_OUT, message);
        }
    }

    pub(crate) fn reply_change(&mut self, token: u64, respond: Respond, error: ErrorCode, message: &str) {
        let changed = ChangeResponse { error, message: message.to_owned(), leader: self.view() };
        self.push(Output::Reply { token, response: respond(changed) });
    }

    /// The response to a call that names another cluster.
    pub(crate) fn wrong_cluster_response(&self, call: &Call) -> Response {
        let (error, leader) = (ErrorCode::INCONSISTENT_CLUSTER_ID, self.view());
        let message = format!("the cluster id in the request does not match this node's ({})", self.config.cluster_id);
        match call {
            Call::Vote(_) => Response::Vote(VoteResponse { error, leader, granted: false }),
            Call::BeginQuorumEpoch(_) => Response::BeginQuorumEpoch(EpochResponse { error, leader }),
            Call::EndQuorumEpoch(_) => Response::EndQuorumEpoch(EpochResponse { error, leader }),
            Call::Fetch(_) => Response::Fetch(FetchResponse::empty(error, leader)),
            Call::FetchSnapshot(fetch) => Response::FetchSnapshot(fetch.empty_response(error, leader)),
            Call::AddVoter(_) => Response::AddVoter(ChangeResponse { error, message, leader }),
            Call::RemoveVoter(_) => Response::RemoveVoter(ChangeResponse { error, message, leader }),
            Call::UpdateVoter(_) => Response::UpdateVoter(ChangeResponse { error, message, leader }),
        }
    }
}
