//! Replaces the library's total timeout, which no large transfer on a slow link can meet.
//!
//! A download fails when nothing arrives for a while. Socket buffers and proxies hide the progress of an upload, so its deadline
//! grows with its size. The HTTP client's TCP keepalive and user timeout end a dead connection long before that.

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use std::pin::Pin;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    pub idle: Duration,
    pub upload_bytes_per_second_min: u64,
}

impl Timeouts {
    /// Six parallel uploads need 0.4 Mbit/s.
    pub const DEFAULT: Timeouts = Timeouts { idle: Duration::from_secs(30), upload_bytes_per_second_min: 8 << 10 };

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
        }))
    }
}

#[derive(Debug)]
struct Clients {
    downloads: HttpClient,
    /// It has no read timeout, which would already run while the body is sent.
    uploads: HttpClient,
    timeouts: Timeouts,
}

impl HttpService for Clients {
    fn call<'a, 'future>(
        &'a self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'future>>
    where
        'a: 'future,
        Self: 'future,
    {
        match request.body().content_length() {
            0 => Box::pin(self.downloads.execute(request)),
            bytes => Box::pin(self.upload(request, self.timeouts.of_upload(bytes))),
        }
    }
}

impl Clients {
    async fn upload(&self, request: HttpRequest, timeout: Duration) -> Result<HttpResponse, HttpError> {
        let exchange = async {
            let (head, body) = self.uploads.execute(request).await?.into_parts();
            Ok(HttpResponse::from_parts(head, body.bytes().await?.into()))
        };
        let timed_out = |_| HttpError::new_boxed(HttpErrorKind::Timeout, "operation timed out".into());
        tokio::time::timeout(timeout, exchange).await.map_err(timed_out)?
    }
}
