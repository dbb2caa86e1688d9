//! Sends admin requests through the engine, with retries and coordinator lookup.

use super::{Client, RETRY_WAIT};
use crate::error::Error;
use client::admin::*;
use client::{Admin, NodeId, Target, Text};
use std::time::Duration;
use tokio::sync::oneshot;

impl Client {
    /// Sends a request to a group's coordinator.
    pub(super) async fn call_coordinator<Q: AdminRequest>(&self, group: &Text, request: Q) -> Result<Q::Answer, Error> {
        self.call_located(FindCoordinator(group.clone()), request).await
    }

    /// Sends a request to the node that `find` returns, and repeats the lookup before each retry.
    pub(crate) async fn call_located<F, Q>(&self, find: F, request: Q) -> Result<Q::Answer, Error>
    where
        F: AdminRequest<Answer = NodeId>,
        Q: AdminRequest,
    {
        let deadline = self.deadline();
        loop {
            let result = match self.call_until(deadline, Target::Any, &find).await {
                Ok(node) => self.call_once(deadline, Target::Node(node), &request).await,
                Err(error) => Err(error),
            };
            match result {
                Err(error) => self.may_retry(error, deadline)?,
                done => return done,
            }
            self.shared.sleep(RETRY_WAIT).await;
        }
    }

    /// Returns the error unless it is retriable and the deadline has not passed.
    pub(crate) fn may_retry(&self, error: Error, deadline: std::time::Instant) -> Result<(), Error> {
        let is_retriable = match &error {
            Error::Refused(refused) => refused.is_retriable(),
            error => matches!(error, Error::TimedOut { .. } | Error::Disconnected { .. }),
        };
        if is_retriable && std::time::Instant::now() < deadline { Ok(()) } else { Err(error) }
    }

    /// Sends a request, with retries until the API timeout.
    pub(crate) async fn call<Q: AdminRequest>(&self, target: Target, request: Q) -> Result<Q::Answer, Error> {
        self.call_until(self.deadline(), target, &request).await
    }

    pub(crate) async fn call_until<Q: AdminRequest>(
        &self,
        deadline: std::time::Instant,
        target: Target,
        request: &Q,
    ) -> Result<Q::Answer, Error> {
        loop {
            let response = self.exchange(deadline, target, request.request(), Admin::send).await?;
            match request.read(response) {
                Ok(result) => return Ok(result),
                Err(refused) => self.back_off(refused.into(), deadline).await?,
            }
        }
    }

    async fn back_off(&self, error: Error, deadline: std::time::Instant) -> Result<(), Error> {
        self.may_retry(error, deadline)?;
        // Another broker may be the controller by now.
        self.shared.with(|state, now| state.engine.cluster.learn(now.at))?;
        self.shared.sleep(RETRY_WAIT).await;
        Ok(())
    }

    /// Sends a request without retries, for callers that must choose the broker again after a failure.
    pub(crate) async fn call_once<Q: AdminRequest>(
        &self,
        deadline: std::time::Instant,
        target: Target,
        request: &Q,
    ) -> Result<Q::Answer, Error> {
        let response = self.exchange(deadline, target, request.request(), Admin::send_once).await?;
        Ok(request.read(response)?)
    }

    /// Sends a wire message without retries. The timeout may exceed `request.timeout.ms`.
    #[doc(hidden)]
    pub async fn call_raw(&self, target: Target, request: Request, timeout_ms: u64) -> Result<Response, Error> {
        let deadline = std::time::Instant::now() + Duration::from_millis(timeout_ms);
        self.exchange(deadline, target, request, send_uncapped).await
    }

    /// The kind of the last connection failure, whose text is the `problem` of a timeout.
    #[doc(hidden)]
    #[must_use]
    pub fn last_cause(&self) -> crate::Cause {
        match self.shared.with(|state, _| state.engine.cluster.was_reauthentication_rejected()) {
            Ok(true) => crate::Cause::ReauthenticationRejected,
            Ok(false) | Err(_) => self.shared.last_cause(),
        }
    }

    /// Whether the last connection failure was an authentication that the broker rejected for its limit on new connections.
    #[doc(hidden)]
    #[must_use]
    pub fn was_rate_limited(&self) -> bool {
        self.shared.was_rate_limited()
    }

    /// Sends a request, with retries until the timeout. One attempt may take all of it, even beyond `request.timeout.ms`.
    #[doc(hidden)]
    pub async fn call_admin<Q: AdminRequest>(
        &self,
        target: Target,
        request: Q,
        timeout: Duration,
    ) -> Result<Q::Answer, Error> {
        let deadline = std::time::Instant::now() + timeout;
        loop {
            let response = self.exchange(deadline, target, request.request(), send_uncapped).await;
            let error = match response.and_then(|response| Ok(request.read(response)?)) {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            self.back_off(error, deadline).await?;
        }
    }

    /// Not generic, so that it is compiled once rather than for each request type.
    async fn exchange(
        &self,
        deadline: std::time::Instant,
        target: Target,
        request: Request,
        call: fn(&mut Admin, client::Instant, Target, Request, u64) -> u64,
    ) -> Result<Response, Error> {
        let (reply, receiver) = oneshot::channel();
        let left = deadline.saturating_duration_since(std::time::Instant::now());
        let timeout_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX).max(1);
        self.shared.with(|state, now| {
            // A client that connects lazily has no metadata yet, and so does not know the nodes that a response may
            // name.
            if state.engine.cluster.metadata_epoch() == 0 {
                state.engine.cluster.learn(now.at);
            }
            let task = call(&mut state.engine, now.at, target, request, timeout_ms);
            state.open.insert(task, reply);
        })?;
        let result = receiver.await.map_err(|_| Error::Closed)?;
        result.map_err(|failure| Error::of_failure(failure, self.shared.last_problem()))
    }

    /// The deadline of a call that starts now.
    pub(crate) fn deadline(&self) -> std::time::Instant {
        std::time::Instant::now() + Duration::from_millis(self.options.api_timeout_ms)
    }
}

/// As `Admin::send_once`, which would limit the timeout to `request.timeout.ms`.
fn send_uncapped(engine: &mut Admin, now: client::Instant, target: Target, request: Request, timeout_ms: u64) -> u64 {
    let configured_ms = engine.cluster.options.request_timeout_ms;
    engine.cluster.options.request_timeout_ms = configured_ms.max(timeout_ms);
    let task = engine.send_once(now, target, request, timeout_ms);
    engine.cluster.options.request_timeout_ms = configured_ms;
    task
}
