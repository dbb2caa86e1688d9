//! The thread that sends a registry's requests and parses its schemas. A caller can therefore use any executor, and a
//! request outlives the cancellation of its caller.

use super::rest::{HttpTransport, LocalFuture, RegistryClient, Settings};
use crate::error::Error;
use crate::io_thread::IoThread;
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{LocalSet, spawn_local};

/// The jobs that run at a time, each of which may have a connection.
const RUNNING_MAX: usize = 16;

type Job = Box<dyn FnOnce(RegistryClient) -> LocalFuture<'static, ()> + Send>;

/// The thread ends with the last clone.
#[derive(Clone)]
pub struct Worker(mpsc::UnboundedSender<Job>);

impl Worker {
    pub fn start(settings: Settings) -> Result<Worker, Error> {
        // It drives the sockets and the timers.
        let io = IoThread::for_admin()?;
        let (jobs, mut queue) = mpsc::unbounded_channel::<Job>();
        let run = move || {
            let (client, slots) =
                (RegistryClient::new(HttpTransport::new(settings)), Arc::new(Semaphore::new(RUNNING_MAX)));
            io.runtime.block_on(LocalSet::new().run_until(async {
                while let Some(job) = queue.recv().await {
                    let (slot, job) = (slots.clone().acquire_owned().await, job(client.clone()));
                    spawn_local(async move {
                        job.await;
                        drop(slot);
                    });
                }
            }));
        };
        let thread = std::thread::Builder::new().name("vltava-schemas".to_owned()).spawn(run);
        thread.map_err(|error| {
            Error::SchemaRegistry(format!("failed to start the schema registry client's thread: {error}"))
        })?;
        Ok(Worker(jobs))
    }

    /// The caller bounds the jobs that wait. If the thread has ended, the job is dropped.
    pub fn run(&self, job: impl AsyncFnOnce(RegistryClient) + Send + 'static) {
        let _ = self.0.send(Box::new(|client| Box::pin(job(client))));
    }
}
