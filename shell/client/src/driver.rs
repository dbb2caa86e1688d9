//! Drives an engine. A task on an I/O thread handles sockets and timers, and callers run commands on their own threads,
//! under one lock.
//!
//! A command changes the engine immediately, and wakes the task only if work is due before its next timer. The driver
//! is the same for every engine.
//!
//! An application may drop a future, or stop polling it, at any await point. So a pending future holds nothing that
//! another call needs: each wake-up of a poll is a whole poll of the engine, a listener's callback belongs to the
//! consumer (`consumer::rebalance`), and a waiting send has only a place in a queue (`producer::waiting`).

use crate::clock::Clock;
use crate::connection::{Cause, Connection, SocketEvent};
use crate::connector::Dialer;
use crate::error::Error;
use crate::io_thread::IoThread;
use crate::panics::lock;
use client::{Event, Instant, LinkId, Now, Transmit};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::time::Sleep;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

/// How long an engine may take to finish its pending work after its last handle is dropped.
const SHUTDOWN_TIMEOUT_MS: u64 = 30_000;
/// The least time between two warnings about one broker.
const WARNING_INTERVAL_MS: u64 = 30_000;

/// An engine and the callers that wait for it.
pub trait Engine: Send + 'static {
    /// Results for waiting callers, collected under the lock and delivered outside it.
    type Completions: Default + Send;
    /// Whether it works without a caller to report failed connections to, so that they are logged as warnings.
    const WORKS_IN_BACKGROUND: bool = true;
    fn handle(&mut self, now: Now, event: Event<'_>);
    fn poll_transmit(&mut self) -> Option<Transmit>;
    fn next_wake(&self) -> Option<Instant>;
    /// When `settle` has work for the waiting callers, even if the engine has none.
    fn settle_at(&self) -> Option<Instant> {
        None
    }
    fn settle(&mut self, now: Now, completions: &mut Self::Completions);
    /// Delivers the completions to their callers, and leaves `completions` empty.
    fn deliver_completions(_completions: &mut Self::Completions) {}
    /// A connection failed or was closed. `problem` is the message, which includes the address.
    fn on_problem(&mut self, _address: &str, _problem: &str, _cause: Cause) {}
    /// The last handle was dropped, so the engine should finish its pending work.
    fn abandon(&mut self, now: Now);
    /// Whether nothing is left to do once abandoned.
    fn is_done(&self) -> bool;
    /// The driver has stopped, so all waiting callers must be failed.
    fn end(&mut self, completions: &mut Self::Completions);
}

/// Implements the methods that only delegate to the engine. `$time` converts `$now` to the engine's time type.
macro_rules! forward {
    ($now:ident => $time:expr) => {
        fn handle(&mut self, $now: client::Now, event: client::Event<'_>) {
            self.engine.handle($time, event);
        }

        fn poll_transmit(&mut self) -> Option<client::Transmit> {
            self.engine.poll_transmit()
        }

        fn next_wake(&self) -> Option<client::Instant> {
            self.engine.next_wake()
        }
    };
}
pub(crate) use forward;

/// A shared handle to a running engine, which shuts down when the last clone is dropped.
pub type Shared<E> = Arc<Owner<E>>;

pub struct Owner<E: Engine>(Arc<Inner<E>>);

struct Inner<E> {
    held: Mutex<Held<E>>,
    /// Wakes the task.
    kick: Notify,
    clock: Clock,
    thread: Arc<IoThread>,
    /// The last connection failure, for timeout messages.
    last_problem: Mutex<LastProblem>,
}

/// MSK reports its limit on new connections as an authentication failure, and only the message tells them apart.
const MSK_CONNECTION_RATE_EXCEEDED: &str = "Too many connects";

#[derive(Default)]
struct LastProblem {
    problem: Option<String>,
    /// `Denied` lasts only until the next connection is attempted.
    cause: Cause,
    /// The broker rejected the authentication because it gets too many new connections.
    is_rate_limited: bool,
}

struct Held<E> {
    engine: E,
    /// The last reading of the monotonic and wall clocks.
    read: Now,
    /// The time for which the task's timer is set.
    armed: Instant,
    is_kicked: bool,
    is_abandoned: bool,
    has_ended: bool,
}

impl<E: Engine> std::fmt::Debug for Owner<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Owner").finish_non_exhaustive()
    }
}

impl<E: Engine> Drop for Owner<E> {
    fn drop(&mut self) {
        lock(&self.0.held).is_abandoned = true;
        self.0.kick.notify_one();
    }
}

impl<E: Engine> Owner<E> {
    /// Starts an engine's task on an I/O thread.
    pub fn start(engine: E, clock: Clock, dialer: Dialer, thread: Arc<IoThread>) -> Shared<E> {
        let held = Held {
            engine,
            read: clock.now(),
            armed: Instant(0),
            is_kicked: true,
            is_abandoned: false,
            has_ended: false,
        };
        let inner = Arc::new(Inner {
            held: Mutex::new(held),
            kick: Notify::new(),
            clock,
            thread,
            last_problem: Mutex::default(),
        });
        let owner = Owner(inner.clone());
        let driver = Driver {
            inner,
            application: Application::current(),
            warned_at: BTreeMap::new(),
            unlogged: Vec::new(),
            dialer,
            links: BTreeMap::new(),
            events: Vec::new(),
            completions: E::Completions::default(),
            timer: Box::pin(owner.sleep(Duration::ZERO)),
            deadline: None,
        };
        // The creator's subscriber may be local to its thread. Without one, a global one may still be installed later.
        let task: Pin<Box<dyn Future<Output = ()> + Send>> =
            match tracing::dispatcher::get_default(|current| current.is::<NoSubscriber>()) {
                true => Box::pin(driver.run()),
                false => Box::pin(driver.run().with_current_subscriber()),
            };
        owner.0.thread.runtime.spawn(task);
        Arc::new(owner)
    }

    pub fn thread(&self) -> Arc<IoThread> {
        self.0.thread.clone()
    }

    /// Runs a command on the engine. The task performs the resulting I/O.
    ///
    /// # Errors
    ///
    /// [`Error::Closed`] if the engine has stopped.
    pub fn with<R>(&self, command: impl FnOnce(&mut E, Now) -> R) -> Result<R, Error> {
        self.apply(|engine, now| {
            let done = command(engine, now);
            (done, engine.next_wake())
        })
    }

    /// As `with`, for a command that returns when the engine must next be woken because of it.
    pub fn apply<R>(&self, command: impl FnOnce(&mut E, Now) -> (R, Option<Instant>)) -> Result<R, Error> {
        let inner = &self.0;
        let mut held = lock(&inner.held);
        if held.has_ended {
            return Err(Error::Closed);
        }
        let now = inner.clock.after(&mut held.read);
        let (done, wake) = command(&mut held.engine, now);
        let is_kick = !held.is_kicked
            && [wake, held.engine.settle_at()].iter().flatten().any(|at| *at < held.armed || *at <= now.at);
        held.is_kicked |= is_kick;
        drop(held);
        if is_kick {
            inner.kick.notify_one();
        }
        Ok(done)
    }

    /// Returns a function that reads the engine and whether it has stopped. It does not keep the engine running.
    #[cfg(feature = "metrics")]
    pub fn observer<R>(&self, read: fn(&E) -> R) -> impl Fn() -> (R, bool) + Send + use<E, R> {
        let inner = self.0.clone();
        move || {
            let held = lock(&inner.held);
            (read(&held.engine), held.has_ended)
        }
    }

    pub fn last_problem(&self) -> Option<String> {
        lock(&self.0.last_problem).problem.clone()
    }

    pub fn last_cause(&self) -> Cause {
        lock(&self.0.last_problem).cause
    }

    pub fn was_rate_limited(&self) -> bool {
        lock(&self.0.last_problem).is_rate_limited
    }

    /// Fails if authentication has failed, so that waiting for a broker is pointless.
    ///
    /// # Errors
    ///
    /// [`Error::Authentication`]
    pub fn admitted(&self) -> Result<(), Error> {
        let last_problem = lock(&self.0.last_problem);
        let denied = last_problem.problem.clone().filter(|_| last_problem.cause == Cause::Denied);
        denied.map_or(Ok(()), |problem| Err(Error::Authentication(problem)))
    }

    /// Sleeps with the I/O thread's timer, so that it works on any executor.
    pub fn sleep(&self, timeout: Duration) -> Sleep {
        let _inside = self.0.thread.runtime.enter();
        tokio::time::sleep(timeout)
    }

    /// Awaits `future`, or cancels it after `timeout` and returns `None`. A future that is ready wins over the timeout.
    pub async fn within<T>(&self, timeout: Duration, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.sleep(timeout) => None,
        }
    }
}

/// The Tokio runtime in which the client was created. Callbacks run in its context, so that they can spawn tasks there.
/// A dropped client ends with it, or one test's leftover records would reach the broker of the next.
enum Application {
    None,
    /// The sender belongs to an idle task on it.
    Running(Handle, oneshot::Receiver<()>),
    Ended,
}

impl Application {
    fn current() -> Application {
        let Ok(runtime) = Handle::try_current() else { return Application::None };
        let (mut alive, ended) = oneshot::channel();
        runtime.spawn(async move { alive.closed().await });
        Application::Running(runtime, ended)
    }

    fn has_ended(&mut self, context: &mut Context<'_>) -> bool {
        if let Application::Running(_, ended) = self
            && Pin::new(ended).poll(context).is_ready()
        {
            *self = Application::Ended;
        }
        matches!(self, Application::Ended)
    }
}

struct Driver<E: Engine> {
    inner: Arc<Inner<E>>,
    application: Application,
    /// When the failure of each address was last logged as a warning.
    warned_at: BTreeMap<String, Instant>,
    /// Connections and their failures. They are logged outside the lock, because a subscriber may use this producer.
    unlogged: Vec<(String, Result<(), String>)>,
    dialer: Dialer,
    links: BTreeMap<LinkId, Connection>,
    /// The socket events that the engine has not handled yet.
    events: Vec<(LinkId, SocketEvent)>,
    completions: E::Completions,
    timer: Pin<Box<Sleep>>,
    /// When an abandoned engine stops, even with work pending.
    deadline: Option<Instant>,
}

impl<E: Engine> Driver<E> {
    async fn run(mut self) {
        let inner = self.inner.clone();
        let mut kicked = pin!(inner.kick.notified());
        let (mut is_first, mut is_done) = (true, false);
        poll_fn(|context| {
            loop {
                // The runtime learns of ready sockets only when this task yields.
                ready!(tokio::task::coop::poll_proceed(context)).made_progress();
                let mut is_busy = std::mem::take(&mut is_first);
                if kicked.as_mut().poll(context).is_ready() {
                    kicked.set(inner.kick.notified());
                    is_busy = true;
                }
                if self.application.has_ended(context) && lock(&inner.held).is_abandoned {
                    return Poll::Ready(());
                }
                is_busy |= self.timer.as_mut().poll(context).is_ready();
                self.poll_links(context);
                let is_late = || self.deadline.is_some_and(|deadline| deadline <= inner.clock.now().at);
                if is_done && (self.links.values().all(Connection::is_flushed) || is_late()) {
                    return Poll::Ready(());
                }
                if !is_busy && self.events.is_empty() {
                    return Poll::Pending;
                }
                is_done = self.turn();
                self.log();
                self.deliver_completions();
            }
        })
        .await;
    }

    fn deliver_completions(&mut self) {
        let _application = match &self.application {
            Application::Running(runtime, _) => Some(runtime.enter()),
            Application::None | Application::Ended => None,
        };
        E::deliver_completions(&mut self.completions);
    }

    fn log(&mut self) {
        for (broker, result) in self.unlogged.drain(..) {
            let now = self.inner.clock.now().at;
            self.warned_at.retain(|_, at| now < at.plus_ms(WARNING_INTERVAL_MS));
            match result {
                Ok(()) => tracing::debug!(%broker, "connected"),
                Err(error) if E::WORKS_IN_BACKGROUND && !self.warned_at.contains_key(&broker) => {
                    tracing::warn!(%broker, %error, "the connection to a broker failed");
                    self.warned_at.insert(broker, now);
                }
                Err(error) => tracing::debug!(%broker, %error, "disconnected"),
            }
        }
    }

    fn poll_links(&mut self, context: &mut Context<'_>) {
        for (id, link) in &mut self.links {
            if let Poll::Ready(event) = link.poll(context) {
                self.events.push((*id, event));
            }
        }
    }

    /// Passes the pending events to the engine and executes its output. Returns whether it has finished.
    fn turn(&mut self) -> bool {
        let inner = self.inner.clone();
        let mut held = lock(&inner.held);
        let now = inner.clock.now();
        held.read = now;
        held.is_kicked = false;
        if held.is_abandoned && self.deadline.is_none() {
            self.deadline = Some(now.at.plus_ms(SHUTDOWN_TIMEOUT_MS));
            held.engine.abandon(now);
        }
        if self.events.is_empty() {
            held.engine.handle(now, Event::Wake);
        }
        for (id, event) in std::mem::take(&mut self.events) {
            self.handle_socket_event(&mut held.engine, now, id, event);
        }
        // A caller that `settle` fails reads at once why its connection was closed.
        self.transmit_all(&mut held.engine);
        held.engine.settle(now, &mut self.completions);
        self.transmit_all(&mut held.engine);
        let wake = [held.engine.next_wake(), held.engine.settle_at(), self.deadline].into_iter().flatten().min();
        // Never beyond the timer's range, and never in the past, so that other tasks can run.
        held.armed = wake.unwrap_or(Instant(u64::MAX)).min(now.at.plus_ms(3_600_000));
        self.timer.as_mut().reset(inner.clock.moment(held.armed.max(now.at.plus_ms(1))));
        self.deadline.is_some_and(|deadline| held.engine.is_done() || deadline <= now.at)
    }

    fn handle_socket_event(&mut self, engine: &mut E, now: Now, id: LinkId, socket_event: SocketEvent) {
        // The engine has already closed this connection itself.
        let Some(link) = self.links.get_mut(&id) else { return };
        match socket_event {
            SocketEvent::Connected => {
                self.unlogged.push((link.address.clone(), Ok(())));
                engine.handle(now, Event::Connected(id));
            }
            SocketEvent::Received => engine.handle(now, Event::Received(id, &mut link.inbox)),
            SocketEvent::Identified(credentials) => engine.handle(now, Event::Identified(id, credentials)),
            SocketEvent::Ended { why, cause } => {
                let address = std::mem::take(&mut link.address);
                self.links.remove(&id);
                self.on_problem(engine, address, &why, cause);
                engine.handle(now, if cause == Cause::Denied { Event::Denied(id) } else { Event::Closed(id) });
            }
        }
    }

    fn on_problem(&mut self, engine: &mut E, address: String, why: &str, cause: Cause) {
        let problem = format!("{address}: {why}");
        engine.on_problem(&address, &problem, cause);
        if !(self.dialer.hides_disconnects && cause == (Cause::ClosedByPeer { may_lack_security: false })) {
            self.unlogged.push((address, Err(why.to_owned())));
        }
        let is_rate_limited = cause == Cause::Denied && why.contains(MSK_CONNECTION_RATE_EXCEEDED);
        *lock(&self.inner.last_problem) = LastProblem { problem: Some(problem), cause, is_rate_limited };
    }

    fn transmit_all(&mut self, engine: &mut E) {
        while let Some(transmit) = engine.poll_transmit() {
            self.transmit(engine, transmit);
        }
    }

    fn transmit(&mut self, engine: &mut E, transmit: Transmit) {
        match transmit {
            Transmit::Connect { link, host, port } => {
                let mut last = lock(&self.inner.last_problem);
                if last.cause == Cause::Denied {
                    last.cause = Cause::Other;
                }
                self.links.insert(link, Connection::open(host, port, self.dialer.clone()));
            }
            Transmit::Send { link, bytes } => {
                if let Some(link) = self.links.get_mut(&link) {
                    link.outbox.push_back(bytes);
                }
            }
            Transmit::Identify { link } => {
                if let Some(link) = self.links.get_mut(&link) {
                    link.identifying = Some(self.dialer.identify(&link.host));
                }
            }
            Transmit::Close { link, why, is_denied } => {
                if let (Some(closed), Some(why)) = (self.links.remove(&link), why) {
                    let cause = match is_denied {
                        true => Cause::Denied,
                        // The engine leaves what it cannot parse in the inbox.
                        false if client::is_tls_record(&closed.inbox) => Cause::UnexpectedTls,
                        false => Cause::Other,
                    };
                    self.on_problem(engine, closed.address, &why, cause);
                }
            }
        }
    }
}

impl<E: Engine> Drop for Driver<E> {
    fn drop(&mut self) {
        let mut held = lock(&self.inner.held);
        held.has_ended = true;
        held.engine.end(&mut self.completions);
        drop(held);
        self.deliver_completions();
    }
}
