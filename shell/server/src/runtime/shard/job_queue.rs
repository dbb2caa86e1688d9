//! The jobs that wait for one group of threads, in order. One that needs memory starts only when it has leased that.

use broker::types::memory::{Budget, Lease, Pool};
use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How soon a waiting job notices that another queue has returned memory.
const MEMORY_RECHECK: Duration = Duration::from_millis(50);

pub(super) struct JobQueue<T> {
    budget: Arc<Budget>,
    state: Mutex<State<T>>,
    changed: Condvar,
}

/// Needs no limit of its own: each job belongs to a partition or a pending request.
struct State<T> {
    threads: usize,
    idle: usize,
    /// The number of its `JobMemory` values.
    leases: usize,
    waiting: VecDeque<(T, Option<(Pool, usize)>)>,
}

/// The memory of a job and of its result.
pub struct JobMemory {
    lease: Lease,
    queue: Arc<dyn Lender>,
}

/// Hides the type of a queue's jobs, which contain a mailbox, from the mail.
trait Lender: Send + Sync {
    fn returned(&self);
}

impl<T: Send> Lender for JobQueue<T> {
    fn returned(&self) {
        self.lock().leases -= 1;
        self.changed.notify_one();
    }
}

impl Drop for JobMemory {
    fn drop(&mut self) {
        self.lease.resize(0);
        self.queue.returned();
    }
}

impl<T> JobQueue<T> {
    pub fn new(budget: &Arc<Budget>) -> Arc<JobQueue<T>> {
        let state = Mutex::new(State { threads: 0, idle: 0, leases: 0, waiting: VecDeque::new() });
        Arc::new(JobQueue { budget: Arc::clone(budget), state, changed: Condvar::new() })
    }

    /// Returns whether the caller must start a thread.
    pub fn push(&self, job: T, memory: Option<(Pool, usize)>, threads_max: usize) -> bool {
        let mut state = self.lock();
        state.waiting.push_back((job, memory));
        if state.idle > 0 {
            self.changed.notify_one();
        }
        let needs_thread = state.waiting.len() > state.idle && state.threads < threads_max;
        state.threads += usize::from(needs_thread);
        needs_thread
    }

    /// For a queue whose jobs need no memory.
    pub fn take_all(&self) -> Vec<T> {
        self.lock().waiting.drain(..).map(|(job, _)| job).collect()
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Send + 'static> JobQueue<T> {
    /// `None` if no job has arrived within `wait`. The thread must then exit.
    pub fn next(self: &Arc<Self>, wait: Duration) -> Option<(T, Option<JobMemory>)> {
        let mut state = self.lock();
        loop {
            if let Some(next) = self.take_first(&mut state) {
                // The memory that was returned may be enough for more than one.
                if !state.waiting.is_empty() {
                    self.changed.notify_one();
                }
                return Some(next);
            }
            if !state.waiting.is_empty() {
                state = self.changed.wait_timeout(state, MEMORY_RECHECK).unwrap_or_else(PoisonError::into_inner).0;
                continue;
            }
            if !wait.is_zero() {
                state.idle += 1;
                let waited = self.changed.wait_timeout_while(state, wait, |state| state.waiting.is_empty());
                state = waited.unwrap_or_else(PoisonError::into_inner).0;
                state.idle -= 1;
            }
            if state.waiting.is_empty() {
                state.threads -= 1;
                return None;
            }
        }
    }

    /// Each queue may have one lease beyond the pool's limit. A disk or a bucket that hangs could otherwise stop all others.
    fn take_first(self: &Arc<Self>, state: &mut State<T>) -> Option<(T, Option<JobMemory>)> {
        let lease = match state.waiting.front()?.1 {
            Some((pool, bytes)) if state.leases == 0 => Some(self.budget.charge(pool, bytes)),
            Some((pool, bytes)) => Some(self.budget.try_lease(pool, bytes)?),
            None => None,
        };
        state.leases += usize::from(lease.is_some());
        let (job, _) = state.waiting.pop_front().expect("it was just seen");
        Some((job, lease.map(|lease| JobMemory { lease, queue: self.clone() })))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take(queue: &Arc<JobQueue<usize>>) -> Option<(usize, Option<JobMemory>)> {
        queue.take_first(&mut queue.lock())
    }

    #[test]
    fn jobs_wait_in_order_for_their_memory_and_no_queue_stops_another() {
        let budget = Budget::with_limits(0, |_| 100);
        let (queue, other) = (JobQueue::new(&budget), JobQueue::new(&budget));
        for bytes in [60, 30, 50, 1] {
            queue.push(bytes, Some((Pool::Storage, bytes)), 1);
            other.push(bytes, Some((Pool::Storage, bytes)), 1);
        }
        let (first, second) =
            (take(&queue).expect("the test has set it up"), take(&queue).expect("the test has set it up"));
        assert!(take(&queue).is_none());
        let beyond = take(&other).expect("the test has set it up");
        assert!(take(&other).is_none());
        assert_eq!((budget.used(Pool::Storage), budget.max(Pool::Storage)), (150, 100));
        drop((first, beyond));
        assert_eq!(
            [take(&queue).expect("the test has set it up").0, take(&queue).expect("the test has set it up").0],
            [50, 1]
        );
        drop(second);
        assert_eq!(budget.used(Pool::Storage), 0);
    }

    #[test]
    fn many_threads_hold_no_more_than_the_pool() {
        let budget = Budget::with_limits(0, |_| 100);
        let queue = JobQueue::new(&budget);
        let threads = (0..500).filter(|job| queue.push(*job, Some((Pool::Storage, 30)), 16)).count();
        let work =
            || std::iter::from_fn(|| queue.next(Duration::ZERO).map(|_job| budget.used(Pool::Storage))).collect();
        let used: Vec<usize> = std::thread::scope(|scope| {
            let workers = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
            workers
                .into_iter()
                .flat_map(|worker| -> Vec<usize> { worker.join().expect("the test has set it up") })
                .collect()
        });
        assert_eq!((threads, used.len()), (16, 500));
        assert!(used.iter().all(|bytes| (30..=90).contains(bytes)));
    }
}
