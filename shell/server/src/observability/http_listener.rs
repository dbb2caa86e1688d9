//! Limits the number and lifetime of HTTP connections. While connections or memory are short, those that make no progress are
//! closed, so that they cannot keep a scrape or a health check out. The TLS handshake starts on the first read.

use crate::security::tls;
use broker::types::memory::{Budget, Pool};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep, sleep};
use tokio_rustls::server::TlsStream;
use tokio_rustls::{Accept, TlsAcceptor};

const CONNECTIONS_MAX: usize = 64;
/// An older connection is closed when it next waits for I/O. Scrapers then open a new one.
const AGE_MAX: Duration = Duration::from_secs(60);
/// How long a connection may make no progress during a shortage.
const STALL_MAX: Duration = Duration::from_secs(1);
/// The same after it has sent something, to which the response may still be in the making.
const REQUEST_STALL_MAX: Duration = Duration::from_secs(5);
/// What the kernel may hold of a response that the client does not read.
const KERNEL_UNSENT_BYTES: usize = 128 << 10;
/// The delay after an accept error, such as too many open files.
const RETRY: Duration = Duration::from_millis(100);

pub struct BoundedListener {
    listener: TcpListener,
    tls: Option<Arc<tls::Server>>,
    free: Arc<Semaphore>,
    budget: Option<Arc<Budget>>,
}

impl BoundedListener {
    pub fn new(listener: TcpListener, tls: Option<Arc<tls::Server>>, budget: Option<Arc<Budget>>) -> BoundedListener {
        BoundedListener { listener, tls, budget, free: Arc::new(Semaphore::new(CONNECTIONS_MAX)) }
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
                    crate::platform::limit_unsent_bytes(&stream, Some(KERNEL_UNSENT_BYTES));
                    let stream = match &self.tls {
                        None => Transport::Plain(stream),
                        Some(server) => {
                            Transport::Handshaking(Box::new(TlsAcceptor::from(server.config()).accept(stream)))
                        }
                    };
                    let now = Instant::now();
                    let patience = Patience {
                        opened: now,
                        stalls_at: now + STALL_MAX,
                        refusals: 0,
                        check: Box::pin(sleep(STALL_MAX)),
                        budget: self.budget.clone(),
                        permit,
                    };
                    return (Bounded { stream, patience }, peer);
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
    patience: Patience,
}

/// Decides when a connection that waits for its client is closed.
struct Patience {
    opened: Instant,
    stalls_at: Instant,
    /// The refusals of the memory pool at the last progress.
    refusals: u64,
    check: Pin<Box<Sleep>>,
    budget: Option<Arc<Budget>>,
    permit: OwnedSemaphorePermit,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Read,
    Write,
}

impl Patience {
    /// Passes on the result of a read or a write, unless the connection has waited for too long.
    fn apply<T>(
        &mut self,
        context: &mut Context<'_>,
        direction: Direction,
        io: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let now = Instant::now();
        let refusals = self.budget.as_ref().map_or(0, |budget| budget.refusals(Pool::Http));
        if io.is_ready() {
            self.stalls_at = now + if direction == Direction::Read { REQUEST_STALL_MAX } else { STALL_MAX };
            self.refusals = refusals;
            return io;
        }
        let is_in_the_way = self.permit.semaphore().available_permits() == 0
            || direction == Direction::Write && refusals > self.refusals;
        if now >= self.opened + AGE_MAX || is_in_the_way && now >= self.stalls_at {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        while self.check.as_mut().poll(context).is_ready() {
            self.check.as_mut().reset(Instant::now() + STALL_MAX / 2);
        }
        Poll::Pending
    }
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
    /// Polls `operation` on the stream, once any TLS handshake has completed.
    fn poll_io<T>(
        &mut self,
        context: &mut Context<'_>,
        operation: impl FnOnce(Pin<&mut dyn Stream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if let Transport::Handshaking(accept) = self {
            let accepted = ready!(Pin::new(&mut **accept).poll(context));
            // The future must not be polled again after it has completed, even with an error.
            *self = Transport::Failed;
            *self = Transport::Tls(Box::new(accepted?));
        }
        match self {
            Transport::Plain(stream) => operation(Pin::new(stream), context),
            Transport::Tls(stream) => operation(Pin::new(&mut **stream), context),
            Transport::Handshaking(_) | Transport::Failed => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl AsyncRead for Bounded {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = self.stream.poll_io(context, |stream, context| stream.poll_read(context, into));
        self.patience.apply(context, Direction::Read, read)
    }
}

impl AsyncWrite for Bounded {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, from: &[u8]) -> Poll<io::Result<usize>> {
        let written = self.stream.poll_io(context, |stream, context| stream.poll_write(context, from));
        self.patience.apply(context, Direction::Write, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = self.stream.poll_io(context, |stream, context| stream.poll_write_vectored(context, from));
        self.patience.apply(context, Direction::Write, written)
    }

    /// Otherwise hyper would copy each body into a buffer of its own, which the memory budget does not see.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.poll_io(context, |stream, context| stream.poll_flush(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.poll_io(context, |stream, context| stream.poll_shutdown(context))
    }
}
