//! Bounds the memory of the request and response bodies on all connections together.

use crate::api::ApiError;
use crate::{BODY_BYTES_MAX, Budget, memory};
use axum::body::Bytes;
use axum::http::Response;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::memory::Lease;

/// For each direction, unless the memory budget allows less.
const BYTES_MAX: usize = 32 << 20;
/// The connection limit already bounds the bodies up to this size, so lookups and most registrations never lack memory.
const UNCOUNTED_BYTES: usize = 8 << 10;

pub struct Buffers {
    requests: Arc<Semaphore>,
    responses: Arc<Semaphore>,
    bytes_max: usize,
    budget: Option<Arc<Budget>>,
}

type Reservation = (OwnedSemaphorePermit, Option<Lease>);

/// Bytes, and what is released with the last reference to them.
struct Held<T, G> {
    bytes: T,
    _guard: G,
}

impl<T: AsRef<[u8]>, G> AsRef<[u8]> for Held<T, G> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

impl Buffers {
    pub fn new(budget: Option<Arc<Budget>>) -> Buffers {
        let bytes_max = budget.as_deref().map_or(BYTES_MAX, memory::part_bytes).clamp(BODY_BYTES_MAX, BYTES_MAX);
        let semaphore = || Arc::new(Semaphore::new(bytes_max));
        Buffers { requests: semaphore(), responses: semaphore(), bytes_max, budget }
    }

    /// Takes memory as the bytes arrive, so that announcing a large body reserves nothing.
    pub async fn read(&self, body: &mut Incoming) -> Result<Bytes, ApiError> {
        if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
            return Err(too_large());
        }
        let (mut bytes, mut permits) = (Vec::new(), Vec::new());
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| ApiError::new(400, "The request's body is incomplete or malformed"))?;
            let Ok(data) = frame.into_data() else { continue };
            let length = bytes.len() + data.len();
            if length > BODY_BYTES_MAX {
                return Err(too_large());
            }
            if length > bytes.capacity() {
                let capacity = length.max(2 * bytes.capacity()).min(BODY_BYTES_MAX);
                permits.push(self.take(&self.requests, counted(capacity).saturating_sub(counted(bytes.capacity())))?);
                bytes.reserve_exact(capacity - bytes.len());
            }
            bytes.extend_from_slice(&data);
        }
        Ok(Bytes::from_owner(Held { bytes, _guard: permits }))
    }

    /// Counts a response until it has been written, and then drops `guard`. One that exceeds the limit needs half of it.
    pub fn hold(&self, response: Response<Bytes>, guard: impl Send + 'static) -> Response<Bytes> {
        match self.take(&self.responses, counted(response.body().len()).min(self.bytes_max / 2)) {
            Ok(permit) => response.map(|bytes| Bytes::from_owner(Held { bytes, _guard: (permit, guard) })),
            Err(error) => error.response(),
        }
    }

    fn take(&self, direction: &Arc<Semaphore>, bytes: usize) -> Result<Reservation, ApiError> {
        let permit = u32::try_from(bytes).ok().and_then(|bytes| direction.clone().try_acquire_many_owned(bytes).ok());
        let Some(permit) = permit else {
            self.budget.iter().for_each(|budget| budget.count_refusal(memory::POOL));
            let message = "The schema registry is transferring too much at once: try again";
            return Err(ApiError::new(memory::NO_MEMORY, message));
        };
        Ok((permit, self.budget.as_ref().map(|budget| budget.charge(memory::POOL, bytes))))
    }
}

fn too_large() -> ApiError {
    ApiError::new(413, format!("A request has at most {BODY_BYTES_MAX} bytes"))
}

/// Reads a refused request's body without storing it. Closing a socket with unread data would reset the connection, and the
/// client would not see the response.
pub async fn discard(body: &mut Incoming) {
    let mut bytes = 0;
    while bytes <= 4 * BODY_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}

fn counted(bytes: usize) -> usize {
    bytes.saturating_sub(UNCOUNTED_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsent_responses_are_bounded_and_small_ones_always_pass() {
        let buffers = Buffers::new(None);
        let hold = |bytes: usize| buffers.hold(Response::new(Bytes::from(vec![0; bytes])), ());
        let unsent = [hold(2 * BYTES_MAX), hold(BYTES_MAX)];
        assert!(unsent.iter().all(|response| response.status() == 200));
        assert_eq!([UNCOUNTED_BYTES, UNCOUNTED_BYTES + 1].map(|bytes| hold(bytes).status().as_u16()), [200, 503]);
        drop(unsent);
        assert_eq!(hold(BYTES_MAX).status(), 200);
    }
}
