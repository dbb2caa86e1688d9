//! Runs the work on schemas on a thread of its own: parsing, decoding, encoding and comparing. One large schema or record can
//! take seconds, during which the console's thread must serve other calls.

use super::Route;
use super::decoding::Decoding;
use crate::call::Call;
use crate::error::ApiError;
use crate::options::LocalFuture;
use std::cell::RefCell;
use tokio::runtime::{Builder, LocalOptions};
use tokio::sync::{mpsc, oneshot};

/// The calls that wait for the thread to take them up.
const WAITING_MAX: usize = 8;
/// Parsers recurse up to the depth limits of schemas and payloads.
const STACK_BYTES: usize = 8 << 20;

type Job = Box<dyn for<'a> FnOnce(&'a mut Decoding) -> LocalFuture<'a, ()> + Send>;
/// With the size of its cache.
type Start = (Route, usize, mpsc::Receiver<Job>);

/// It starts with its first job, and ends when this is dropped.
#[derive(Default)]
pub struct Thread(RefCell<Option<mpsc::Sender<Start>>>);

/// One call's use of the thread. Its schemas are cached until it is dropped, and no other user sees them.
pub struct Converter {
    call: Call,
    jobs: Option<mpsc::Sender<Job>>,
}

impl Converter {
    pub fn new(call: &Call) -> Converter {
        Converter { call: call.clone(), jobs: None }
    }

    pub fn is_used(&self) -> bool {
        self.jobs.is_some()
    }

    /// Dropping the future cancels the work at its next await.
    pub async fn run<T: Send + 'static>(
        &mut self,
        work: impl AsyncFnOnce(&mut Decoding) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let (mut reply, result) = oneshot::channel();
        self.send(Box::new(|decoding| {
            Box::pin(async move {
                let done = tokio::select! {
                    biased;
                    () = reply.closed() => return,
                    done = work(decoding) => done,
                };
                // The call may have ended meanwhile.
                let _ = reply.send(done);
            })
        }))
        .await?;
        result.await.map_err(|_| failed())
    }

    async fn send(&mut self, job: Job) -> Result<(), ApiError> {
        let jobs = match &self.jobs {
            Some(jobs) => jobs,
            None => {
                let (thread, (jobs, queue)) = (self.call.console.schema_thread.sender()?, mpsc::channel(1));
                thread
                    .send((Route::of(&self.call), self.call.console.share().schema_bytes, queue))
                    .await
                    .map_err(|_| failed())?;
                self.jobs.insert(jobs)
            }
        };
        jobs.send(job).await.map_err(|_| failed())
    }
}

impl Thread {
    fn sender(&self) -> Result<mpsc::Sender<Start>, ApiError> {
        let mut current = self.0.borrow_mut();
        if let Some(running) = current.as_ref().filter(|running| !running.is_closed()) {
            return Ok(running.clone());
        }
        let (sender, starts) = mpsc::channel(WAITING_MAX);
        let thread = std::thread::Builder::new().name("console-schemas".to_owned()).stack_size(STACK_BYTES);
        thread.spawn(move || serve(starts)).map_err(|error| {
            ApiError::unavailable(format!("cannot start the console's thread for schemas: {error}"))
        })?;
        Ok(current.insert(sender).clone())
    }
}

fn serve(mut starts: mpsc::Receiver<Start>) {
    let runtime = match Builder::new_current_thread().enable_io().enable_time().build_local(LocalOptions::default()) {
        Ok(runtime) => runtime,
        Err(error) => return tracing::error!("cannot start the web console's runtime for schemas: {error}"),
    };
    runtime.block_on(async {
        while let Some((route, cache_bytes, mut jobs)) = starts.recv().await {
            tokio::task::spawn_local(async move {
                let mut decoding = Decoding::new(route.client(), cache_bytes);
                while let Some(job) = jobs.recv().await {
                    job(&mut decoding).await;
                }
            });
        }
    });
}

fn failed() -> ApiError {
    ApiError::unavailable("the console failed to process a schema: see the log")
}
