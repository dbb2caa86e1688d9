//! Runs token suppliers away from the clients' I/O threads, where blocking would stop heartbeats.

use super::{Token, TokenSupplier};
use crate::panics::lock;
use std::io::{Error, ErrorKind, Result};
use std::sync::{Arc, Mutex};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot};

/// A blocked call cannot be cancelled, so without a limit each connection attempt could leave a thread behind.
const CALLS_MAX: usize = 32;
const THREAD_NAME: &str = "vltava-tokens";

pub struct IsolatedSupplier {
    supplier: Arc<dyn TokenSupplier>,
    calls: Arc<Semaphore>,
}

impl IsolatedSupplier {
    pub fn new(supplier: impl TokenSupplier) -> IsolatedSupplier {
        IsolatedSupplier { supplier: Arc::new(supplier), calls: Arc::new(Semaphore::new(CALLS_MAX)) }
    }

    /// Dropping this future drops the supplier's at its next await.
    pub async fn token(&self) -> Result<Token> {
        let permit = self.calls.clone().acquire_owned().await.expect("the semaphore is never closed");
        let supplier = self.supplier.clone();
        let (mut sender, receiver) = oneshot::channel();
        let call = async move {
            let _permit = permit;
            tokio::select! {
                () = sender.closed() => {}
                result = supplier.token() => drop(sender.send(result)),
            }
        };
        runtime()?.spawn_blocking(move || Handle::current().block_on(call));
        match receiver.await {
            Ok(result) => result.map_err(|why| Error::other(format!("the token supplier failed: {why}"))),
            Err(_) => Err(Error::new(ErrorKind::PermissionDenied, "the token supplier panicked")),
        }
    }
}

/// It lasts as long as the process, because clients may share a supplier, with its tasks and pooled connections.
fn runtime() -> Result<Handle> {
    static RUNTIME: Mutex<Option<Handle>> = Mutex::new(None);
    let mut shared = lock(&RUNTIME);
    if let Some(handle) = &*shared {
        return Ok(handle.clone());
    }
    // The thread starts first: if that failed later, the runtime would be dropped in async code, which panics.
    let (sender, receiver) = std::sync::mpsc::channel::<tokio::runtime::Runtime>();
    let drive = move || receiver.recv().map(|runtime| runtime.block_on(std::future::pending::<()>()));
    std::thread::Builder::new().name(THREAD_NAME.to_owned()).spawn(drive)?;
    let runtime = Builder::new_current_thread().enable_all().thread_name(THREAD_NAME).build()?;
    let handle = shared.insert(runtime.handle().clone()).clone();
    sender.send(runtime).expect("the thread waits for it");
    Ok(handle)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;
    use std::time::Duration;
    use tokio::sync::mpsc;

    #[tokio::test]
    async fn a_supplier_may_block_and_use_tokio() {
        let barrier = Arc::new(Barrier::new(2));
        let waited_for = barrier.clone();
        let supplier = IsolatedSupplier::new(move || {
            waited_for.wait();
            async {
                let timer = tokio::spawn(tokio::time::sleep(Duration::from_millis(1)));
                tokio::task::block_in_place(|| Handle::current().block_on(timer)).expect("the task ends");
                Ok(Token::from("t".to_owned()))
            }
        });
        // Only the caller's thread releases the supplier.
        let (token, _) = tokio::join!(biased; supplier.token(), async { barrier.wait() });
        assert_eq!(token.expect("it succeeds").value, "t");
    }

    #[tokio::test]
    async fn abandoned_calls_are_cancelled() {
        let (started, mut calls) = mpsc::unbounded_channel();
        let supplier = IsolatedSupplier::new(move || {
            let (alive, dropped) = oneshot::channel::<()>();
            started.send(dropped).expect("the test listens");
            async move {
                let _alive = alive;
                std::future::pending().await
            }
        });
        for _ in 0..=CALLS_MAX {
            let dropped = tokio::select! {
                _ = supplier.token() => panic!("it never returns"),
                call = calls.recv() => call.expect("the supplier exists"),
            };
            assert!(dropped.await.is_err());
        }
    }
}
