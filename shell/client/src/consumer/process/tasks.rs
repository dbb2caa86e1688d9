//! Runs many futures inside one, and polls only those that were woken.
//!
//! Unlike `FuturesUnordered`, it cancels futures by their id, and adds no crate to the client's build.

use crate::panics::lock;
use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

pub(crate) type Task<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The number of a partition's assignment, and of a record in it. A share group has no assignment numbers.
pub(crate) type TaskId = (u64, u64);

pub(super) struct Tasks<'a, T> {
    running: BTreeMap<TaskId, (Task<'a, T>, Arc<TaskWaker>)>,
    woken: Arc<Mutex<Woken>>,
}

#[derive(Default)]
struct Woken {
    ids: VecDeque<TaskId>,
    parent: Option<Waker>,
}

struct TaskWaker {
    id: TaskId,
    is_queued: AtomicBool,
    woken: Arc<Mutex<Woken>>,
}

impl<'a, T> Tasks<'a, T> {
    pub(super) fn new() -> Self {
        Tasks { running: BTreeMap::new(), woken: Arc::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.running.len()
    }

    pub(super) fn start(&mut self, id: TaskId, task: Task<'a, T>) {
        let waker = Arc::new(TaskWaker { id, is_queued: AtomicBool::new(false), woken: self.woken.clone() });
        waker.wake_by_ref();
        self.running.insert(id, (task, waker));
    }

    pub(super) fn cancel(&mut self, is_cancelled: impl Fn(TaskId) -> bool) {
        self.running.retain(|id, _| !is_cancelled(*id));
    }

    /// Polls each woken future once, but stops early if `has_time` says so, and returns the results.
    pub(super) fn poll(&mut self, context: &mut Context<'_>, has_time: impl Fn() -> bool) -> Vec<(TaskId, T)> {
        let (mut finished, count) = (Vec::new(), lock(&self.woken).ids.len());
        for _ in 0..count {
            let Some(id) = lock(&self.woken).ids.pop_front() else { break };
            let Some((task, waker)) = self.running.get_mut(&id) else { continue };
            waker.is_queued.swap(false, Ordering::AcqRel);
            if let Poll::Ready(result) = task.as_mut().poll(&mut Context::from_waker(&waker.clone().into())) {
                self.running.remove(&id);
                finished.push((id, result));
            }
            // Without Tokio's budget, the others could make no progress.
            if !has_time() || !tokio::task::coop::has_budget_remaining() {
                break;
            }
        }
        let mut woken = lock(&self.woken);
        if woken.ids.is_empty() {
            woken.parent = Some(context.waker().clone());
        } else {
            context.waker().wake_by_ref();
        }
        finished
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if self.is_queued.swap(true, Ordering::AcqRel) {
            return;
        }
        let mut woken = lock(&self.woken);
        woken.ids.push_back(self.id);
        let parent = woken.parent.take();
        drop(woken);
        parent.into_iter().for_each(Waker::wake);
    }
}
