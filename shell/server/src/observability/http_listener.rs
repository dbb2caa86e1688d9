//! Limits the number and lifetime of HTTP connections. Idle clients can delay a scrape, but cannot exhaust the broker's
//! resources. The TLS handshake starts on the first read.

use crate::security::tls;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Sleep, sleep};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, TlsAcceptor};

const CONNECTIONS_MAX: usize = 64;
/// An older connection is closed when it next waits for I/O. Scrapers then open a new one.
const AGE_MAX: Duration = Duration::from_secs(60);
/// The delay after an accept error, such as too many open files.
const RETRY: Duration = Duration::from_millis(100);

pub struct BoundedListener {
    listener: TcpListener,
    tls: Option<Arc<tls::Server>>,
    free: Arc<Semaphore>,
}

impl BoundedListener {
    pub fn new(listener: TcpListener, tls: Option<Arc<tls::Server>>) -> BoundedListener {
        BoundedListener { listener, tls, free: Arc::new(Semaphore::new(CONNECTIONS_MAX)) }
    }
}

impl axum::serve::Listener for BoundedListener {
    type Io = Bounded;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Bounded, SocketAddr) {
        let permit = self.free.clone().acquire_owned().await.expect("the semaphore is never closed");
        loop {
            match self.listener.accept().await {
                Ok((stream, peer)) => {
                    let stream = match &self.tls {
                        None => Transport::Plain(stream),
                        Some(server) => {
                            Transport::Handshaking(Box::new(TlsAcceptor::from(server.config()).accept(stream)))
                        }
                    };
                    return (Bounded { stream, end: Box::pin(sleep(AGE_MAX)), _permit: permit }, peer);
                }
                Err(_) => sleep(RETRY).await,
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// An HTTP connection with a maximum lifetime.
pub struct Bounded {
    stream: Transport,
    end: Pin<Box<Sleep>>,
    _permit: OwnedSemaphorePermit,
}

enum Transport {
    Plain(TcpStream),
    Handshaking(Box<Accept<TcpStream>>),
    Tls(Box<TlsStream<TcpStream>>),
    /// The TLS handshake failed.
    Failed,
}

/// A plaintext or TLS stream.
trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

impl Transport {
    /// The stream, once any TLS handshake has completed.
    fn poll_stream(&mut self, context: &mut Context<'_>) -> Poll<io::Result<Pin<&mut dyn Stream>>> {
        if let Transport::Handshaking(accept) = self {
            // The future must not be polled again after it has completed.
            let accepted = ready!(Pin::new(&mut **accept).poll(context));
            let (transport, failed) = match accepted {
                Ok(stream) => (Transport::Tls(Box::new(stream)), None),
                Err(error) => (Transport::Failed, Some(error)),
            };
            *self = transport;
            if let Some(error) = failed {
                return Poll::Ready(Err(error));
            }
        }
        match self {
            Transport::Plain(stream) => Poll::Ready(Ok(Pin::new(stream))),
            Transport::Tls(stream) => Poll::Ready(Ok(Pin::new(&mut **stream))),
            Transport::Handshaking(_) | Transport::Failed => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncRead for Bounded {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = match self.stream.poll_stream(context) {
            Poll::Ready(Ok(stream)) => stream.poll_read(context, into),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => Poll::Pending,
        };
        match read {
            Poll::Pending if self.end.as_mut().poll(context).is_ready() => {
                Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
            }
            other => other,
        }
    }
}

impl AsyncWrite for Bounded {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, from: &[u8]) -> Poll<io::Result<usize>> {
        let written = match self.stream.poll_stream(context) {
            Poll::Ready(Ok(stream)) => stream.poll_write(context, from),
            Poll::Ready(Err(error)) => Poll::Ready(Err(error)),
            Poll::Pending => Poll::Pending,
        };
        match written {
            Poll::Pending if self.end.as_mut().poll(context).is_ready() => {
                Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
            }
            other => other,
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.stream.poll_stream(context))?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.stream.poll_stream(context))?.poll_shutdown(context)
    }
}
