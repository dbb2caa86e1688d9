//! Replaces the library's total timeout, which no large transfer on a slow link can meet.
//!
//! A download fails when nothing arrives for a while. Socket buffers and proxies hide the progress of an upload, so its timeout
//! follows the earlier uploads of about its size: it doubles when one has timed out, and shrinks when one was fast.
//!
//! Both begin at 30 s. An upload gets four times as long as the last one of its size took, and at most 30 s plus 1 s
//! for each 8 KiB.

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// An upload may take this many times as long as the last one of its size.
const SLOWDOWN_MAX: u32 = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub idle: Duration,
    pub upload_bytes_per_second_min: u64,
}

impl Timeouts {
    /// Six parallel uploads need 0.4 Mbit/s.
    pub const DEFAULT: Timeouts = Timeouts { idle: Duration::from_secs(30), upload_bytes_per_second_min: 8 << 10 };

    /// The highest timeout for this size.
    pub fn of_upload(self, bytes: usize) -> Duration {
        self.idle + Duration::from_millis((bytes as u64).saturating_mul(1000) / self.upload_bytes_per_second_min)
    }
}

impl HttpConnector for Timeouts {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let (connector, options) = (ReqwestConnector::default(), options.clone().with_timeout_disabled());
        Ok(HttpClient::new(Clients {
            downloads: connector.connect(&options.clone().with_read_timeout(self.idle))?,
            uploads: connector.connect(&options.with_read_timeout_disabled())?,
            timeouts: *self,
            allowances: std::array::from_fn(|_| Mutex::new(self.idle)),
        }))
    }
}

#[derive(Debug)]
struct Clients {
    downloads: HttpClient,
    /// It has no read timeout, which would already run while the body is sent.
    uploads: HttpClient,
    timeouts: Timeouts,
    /// The timeout of the next upload, by the binary logarithm of its size.
    allowances: [Mutex<Duration>; usize::BITS as usize],
}

#[async_trait::async_trait]
impl HttpService for Clients {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        match request.body().content_length() {
            0 => self.downloads.execute(request).await,
            bytes => self.upload(request, bytes).await,
        }
    }
}

impl Clients {
    async fn upload(&self, request: HttpRequest, bytes: usize) -> Result<HttpResponse, HttpError> {
        let (started, timeout) = (Instant::now(), self.timeouts.of_upload(bytes).min(*self.allowance(bytes)));
        let exchange = async {
            let (head, body) = self.uploads.execute(request).await?.into_parts();
            Ok::<_, HttpError>(HttpResponse::from_parts(head, body.bytes().await?.into()))
        };
        let Ok(response) = tokio::time::timeout(timeout, exchange).await else {
            *self.allowance(bytes) = timeout * 2;
            return Err(HttpError::new_boxed(HttpErrorKind::Timeout, "operation timed out".into()));
        };
        if response.as_ref().is_ok_and(|it| it.status().is_success()) {
            *self.allowance(bytes) = self.timeouts.idle.max(started.elapsed() * SLOWDOWN_MAX);
        }
        response
    }

    fn allowance(&self, bytes: usize) -> MutexGuard<'_, Duration> {
        self.allowances[bytes.ilog2() as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }
}
