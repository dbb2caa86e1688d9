//! A deterministic executor: runs tasks, their timers and their client engines as one actor.

use crate::actor::{Actor, ActorInput, ActorOutput};
use crate::host::{self, Engine, Host};
use client::{Admin, Failure, Target};
use mirror::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Wake, Waker};
use types::{Instant, Now, Rng};
use wire::{Request, Response};

/// More polls without any input indicate a busy loop.
const POLLS_MAX: usize = 100_000;

/// Owns the tasks, which end when it is dropped.
pub struct Executor {
    pub runtime: Rc<Runtime>,
    tasks: BTreeMap<u64, (LocalBoxFuture<'static, ()>, Waker)>,
    ready: (mpsc::Sender<u64>, mpsc::Receiver<u64>),
    /// When each engine is due.
    wakes: BTreeMap<u64, Instant>,
    next_wake: Option<Instant>,
}

/// The tasks' view of their executor.
pub struct Runtime {
    now: Cell<Now>,
    rng: RefCell<Rng>,
    /// For tasks, timers and engines. No engine gets 0, so a shard keeps that place for its own links.
    last_id: Cell<u64>,
    spawned: RefCell<Vec<LocalBoxFuture<'static, ()>>>,
    timers: RefCell<BTreeMap<(Instant, u64), Waker>>,
    engines: RefCell<BTreeMap<u64, Rc<RefCell<dyn Driven>>>>,
    /// The engines that may have outputs.
    touched: RefCell<BTreeSet<u64>>,
}

/// An engine, whose connections close when it is dropped.
pub struct Handle<E> {
    runtime: Rc<Runtime>,
    place: u64,
    slot: Rc<RefCell<Slot<E>>>,
}

struct Slot<E> {
    host: Host<E>,
    waiting: Vec<Waker>,
}

trait Driven {
    fn input(&mut self, now: Now, input: ActorInput);
    /// Returns when the engine is due.
    fn output(&mut self, out: &mut Vec<ActorOutput>) -> Option<Instant>;
    fn close(&mut self, out: &mut Vec<ActorOutput>);
}

/// An admin engine for concurrent requests.
pub struct Pool {
    admin: Handle<Admin>,
    results: RefCell<BTreeMap<u64, Result<Response, Failure>>>,
}

struct TaskWaker(u64, mpsc::Sender<u64>);

impl Executor {
    pub fn new(now: Now, seed: u64) -> Executor {
        let (last_id, spawned, timers, engines, touched) = Default::default();
        let runtime =
            Runtime { now: now.into(), rng: Rng::new(seed).into(), last_id, spawned, timers, engines, touched };
        let (tasks, wakes) = Default::default();
        Executor { runtime: Rc::new(runtime), tasks, ready: mpsc::channel(), wakes, next_wake: Some(now.at) }
    }

    fn deliver(&self, place: u64, input: ActorInput) {
        if let Some(engine) = self.runtime.engines.borrow().get(&place) {
            engine.borrow_mut().input(self.runtime.now(), input);
            self.runtime.touched.borrow_mut().insert(place);
        }
    }

    fn poll_tasks(&mut self) {
        for _ in 0..POLLS_MAX {
            for task in self.runtime.spawned.take() {
                let id = self.runtime.next_id();
                let waker = Waker::from(Arc::new(TaskWaker(id, self.ready.0.clone())));
                waker.wake_by_ref();
                self.tasks.insert(id, (task, waker));
            }
            let Ok(id) = self.ready.1.try_recv() else { return };
            if let Some((task, waker)) = self.tasks.get_mut(&id)
                && task.as_mut().poll(&mut Context::from_waker(waker)).is_ready()
            {
                self.tasks.remove(&id);
            }
        }
        panic!("livelock: a task never waits");
    }

    fn transmit(&mut self, out: &mut Vec<ActorOutput>) {
        let mut engines = self.runtime.engines.borrow_mut();
        for place in self.runtime.touched.take() {
            self.wakes.remove(&place);
            let engine = &engines[&place];
            let wake = engine.borrow_mut().output(out);
            if Rc::strong_count(engine) > 1 {
                self.wakes.extend(wake.map(|at| (place, at)));
            } else {
                engine.borrow_mut().close(out);
                engines.remove(&place);
            }
        }
    }
}

impl Actor for Executor {
    fn handle(&mut self, now: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        self.runtime.now.set(now);
        match input {
            ActorInput::Connected(link) | ActorInput::Received(link, _) | ActorInput::Closed(link) => {
                self.deliver(host::place_of(link), input);
            }
            ActorInput::Wake => {
                let due = self.wakes.iter().filter(|(_, at)| **at <= now.at);
                due.for_each(|(place, _)| self.deliver(*place, ActorInput::Wake));
                let mut timers = self.runtime.timers.borrow_mut();
                timers.extract_if(..=(now.at, u64::MAX), |_, _| true).for_each(|(_, waker)| waker.wake());
            }
        }
        self.poll_tasks();
        self.transmit(out);
        let timer = self.runtime.timers.borrow().keys().next().map(|(at, _)| *at);
        self.next_wake = self.wakes.values().copied().chain(timer).min();
    }

    fn next_wake(&self) -> Option<Instant> {
        self.next_wake
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        // They refer to the runtime.
        self.runtime.spawned.take();
    }
}

impl Runtime {
    pub fn now(&self) -> Now {
        self.now.get()
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.rng.borrow_mut().below(bound)
    }

    pub fn one_in(&self, times: u64) -> bool {
        self.below(times) == 0
    }

    pub fn pick<T: Clone>(&self, among: &[T]) -> T {
        super::pick(&mut self.rng.borrow_mut(), among)
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.spawned.borrow_mut().push(Box::pin(task));
    }

    pub fn sleep_until(self: &Rc<Self>, at: Instant) -> LocalBoxFuture<'static, ()> {
        let (runtime, id) = (self.clone(), self.next_id());
        Box::pin(poll_fn(move |context| {
            if runtime.now().at >= at {
                return Poll::Ready(());
            }
            runtime.timers.borrow_mut().insert((at, id), context.waker().clone());
            Poll::Pending
        }))
    }

    pub fn sleep(self: &Rc<Self>, ms: u64) -> LocalBoxFuture<'static, ()> {
        self.sleep_until(self.now().at.plus_ms(ms))
    }

    pub fn sleep_up_to(self: &Rc<Self>, ms: u64) -> LocalBoxFuture<'static, ()> {
        self.sleep(1 + self.below(ms))
    }

    pub fn drive<E: Engine + 'static>(self: &Rc<Self>, engine: E) -> Handle<E> {
        let place = self.next_id();
        let slot = Rc::new(RefCell::new(Slot { host: Host::beside(engine, place), waiting: Vec::new() }));
        self.engines.borrow_mut().insert(place, slot.clone());
        self.touched.borrow_mut().insert(place);
        Handle { runtime: self.clone(), place, slot }
    }

    fn next_id(&self) -> u64 {
        self.last_id.update(|id| id + 1);
        self.last_id.get()
    }
}

impl<E> Handle<E> {
    pub fn with<T>(&self, call: impl FnOnce(&mut E, Now) -> T) -> T {
        self.runtime.touched.borrow_mut().insert(self.place);
        call(&mut self.slot.borrow_mut().host.engine, self.runtime.now())
    }

    /// Repeats a call after each input of the engine, until it is ready.
    pub fn until<T>(&self, mut call: impl FnMut(&mut E, Now) -> Poll<T>) -> impl Future<Output = T> {
        poll_fn(move |context| {
            let (result, waiting) = (self.with(&mut call), &mut self.slot.borrow_mut().waiting);
            if result.is_pending() && !waiting.iter().any(|it| it.data() == context.waker().data()) {
                waiting.push(context.waker().clone());
            }
            result
        })
    }
}

impl<E> Drop for Handle<E> {
    fn drop(&mut self) {
        self.runtime.touched.borrow_mut().insert(self.place);
    }
}

impl<E: Engine> Driven for Slot<E> {
    fn input(&mut self, now: Now, input: ActorInput) {
        self.host.input(now, input);
        self.waiting.drain(..).for_each(Waker::wake);
    }

    fn output(&mut self, out: &mut Vec<ActorOutput>) -> Option<Instant> {
        self.host.output(out);
        self.host.engine.next_wake()
    }

    fn close(&mut self, out: &mut Vec<ActorOutput>) {
        self.host.close(out);
    }
}

impl Pool {
    pub fn new(runtime: &Rc<Runtime>, admin: Admin) -> Pool {
        Pool { admin: runtime.drive(admin), results: RefCell::default() }
    }

    /// Makes one attempt.
    pub async fn call(&self, target: Target, request: Request, timeout_ms: u64) -> Result<Response, Failure> {
        let id = self.admin.with(|admin, now| admin.send_once(now.at, target, request, timeout_ms));
        let result = self.admin.until(|admin, _| {
            let mut results = self.results.borrow_mut();
            results.extend(std::iter::from_fn(|| admin.poll()));
            results.remove(&id).map_or(Poll::Pending, Poll::Ready)
        });
        result.await
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        // The executor may be gone.
        let _ = self.1.send(self.0);
    }
}
