//! A scripted broker, for responses and disconnects that a real one cannot produce on demand.

use bytes::Bytes;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use types::codec::Reader;
use wire::api_versions_response::ApiVersion;
use wire::metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic};
use wire::{ApiKey, ApiVersionsResponse, MetadataResponse, Request, RequestHeader, Response};

type Handler = Arc<Mutex<dyn FnMut(Request) -> Option<Response> + Send>>;

/// The host name in the test certificates.
const HOST: &str = "localhost";

/// Serves until the runtime ends, and handles ApiVersions itself. Closes the connection if `respond` returns `None`.
pub async fn broker(respond: impl FnMut(SocketAddr, Request) -> Option<Response> + Send + 'static) -> String {
    listen(None, respond).await
}

/// Like `broker`, with TLS.
pub async fn broker_with_tls(
    acceptor: TlsAcceptor,
    respond: impl FnMut(SocketAddr, Request) -> Option<Response> + Send + 'static,
) -> String {
    listen(Some(acceptor), respond).await
}

async fn listen(
    acceptor: Option<TlsAcceptor>,
    respond: impl FnMut(SocketAddr, Request) -> Option<Response> + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
    let address = listener.local_addr().expect("it is bound");
    let mut respond = respond;
    let handler: Handler = Arc::new(Mutex::new(move |request| respond(address, request)));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, handler) = (acceptor.clone(), handler.clone());
            tokio::spawn(async move {
                match acceptor {
                    None => serve(stream, handler).await,
                    Some(acceptor) => {
                        // A client that does not trust this broker disconnects and reports the error itself.
                        let Ok(stream) = acceptor.accept(stream).await else { return };
                        serve(stream, handler).await;
                    }
                }
            });
        }
    });
    format!("{HOST}:{}", address.port())
}

async fn serve(mut stream: impl AsyncRead + AsyncWrite + Unpin, handler: Handler) {
    while let Ok(length) = stream.read_u32().await {
        let mut frame = vec![0; usize::try_from(length).expect("it is short")];
        if stream.read_exact(&mut frame).await.is_err() {
            return;
        }
        let mut reader = Reader::new(Bytes::from(frame));
        let (key, header) = RequestHeader::read(&mut reader).expect("it is a request");
        let version = header.request_api_version;
        let request = Request::decode(key, &mut reader, version).expect("it is one of its version");
        let response = match request {
            Request::ApiVersions(_) => Some(versions()),
            request => (handler.lock().expect("no response causes a panic"))(request),
        };
        let Some(response) = response else { return };
        let frame = wire::encode_response(header.correlation_id, version, &response).buffer;
        if stream.write_all(&frame).await.is_err() {
            return;
        }
    }
}

fn versions() -> Response {
    use ApiKey::*;
    let keys = [
        ApiVersions,
        Metadata,
        CreateTopics,
        ListOffsets,
        Fetch,
        FindCoordinator,
        OffsetCommit,
        DeleteGroups,
        DeleteRecords,
        SaslHandshake,
        SaslAuthenticate,
    ];
    let range = |key: &ApiKey| {
        let (low, high) = key.versions().into_inner();
        let max_version = if key.last_is_unstable() { high - 1 } else { high };
        ApiVersion { api_key: key.number(), min_version: low, max_version, ..Default::default() }
    };
    ApiVersionsResponse { api_keys: keys.iter().map(range).collect(), ..Default::default() }.into()
}

/// A Metadata response with only this broker, and topics with one partition or an error.
pub fn metadata(address: SocketAddr, topics: &[(&str, types::ErrorCode)]) -> Response {
    let broker =
        MetadataResponseBroker { node_id: 1, host: HOST.into(), port: address.port().into(), ..Default::default() };
    let topic = |(name, error_code): &(&str, types::ErrorCode)| MetadataResponseTopic {
        name: Some((*name).into()),
        error_code: *error_code,
        partitions: match error_code.is_ok() {
            true => vec![MetadataResponsePartition { leader_id: 1, ..Default::default() }],
            false => Vec::new(),
        },
        ..Default::default()
    };
    let topics = topics.iter().map(topic).collect();
    MetadataResponse { brokers: vec![broker], controller_id: 1, topics, ..Default::default() }.into()
}
