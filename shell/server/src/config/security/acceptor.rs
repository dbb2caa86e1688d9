//! Validates a listener's Kerberos tickets on a worker thread, so that no shard waits for the keytab or the replay cache.

use crate::runtime::executor;
use broker::sasl::KerberosRules;
use broker::sasl::gssapi::{Accepted, Acceptor, Validation};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, TrySendError, sync_channel};
use std::task::Poll;
use vltava_client::kerberos::ServiceKey;

pub const RULES: &str = "sasl.kerberos.principal.to.local.rules";

/// Further connections wait until the queue has space.
const QUEUED_TOKENS_MAX: usize = 64;
/// Twice the largest token of Active Directory.
const TOKEN_BYTES_MAX: usize = 128 << 10;

type Outcome = Result<Accepted, String>;

#[derive(Clone, Debug)]
struct Queue(SyncSender<(Vec<u8>, SyncSender<Outcome>)>);

#[derive(Debug)]
enum Request {
    Unsent(Queue),
    Sent(Receiver<Outcome>),
}

/// The thread ends when the acceptor is dropped.
pub fn start(key: ServiceKey, rules: KerberosRules) -> Result<Arc<dyn Acceptor>, String> {
    let (sender, requests) = sync_channel(QUEUED_TOKENS_MAX);
    let queue = Queue(sender);
    let run = move || {
        for (token, reply) in requests {
            let outcome =
                key.accept(&token, |principal| rules.user(principal).map_err(|why| format!("{RULES}: {why}")));
            // The connection may have closed.
            let _ = reply.send(outcome);
        }
    };
    executor::spawn_thread("kerberos-accept", run)?;
    Ok(Arc::new(queue))
}

impl Acceptor for Queue {
    fn begin(&self) -> Box<dyn Validation> {
        Box::new(Request::Unsent(self.clone()))
    }
}

impl Validation for Request {
    fn poll(&mut self, token: &[u8]) -> Poll<Outcome> {
        let stopped = || Poll::Ready(Err("the thread that validates Kerberos tickets has stopped".to_owned()));
        match self {
            Request::Unsent(_) if token.len() > TOKEN_BYTES_MAX => {
                Poll::Ready(Err(format!("the Kerberos token is larger than {TOKEN_BYTES_MAX} bytes")))
            }
            Request::Unsent(Queue(queue)) => {
                let (reply, outcome) = sync_channel(1);
                match queue.try_send((token.to_vec(), reply)) {
                    Ok(()) => *self = Request::Sent(outcome),
                    Err(TrySendError::Full(_)) => {}
                    Err(TrySendError::Disconnected(_)) => return stopped(),
                }
                Poll::Pending
            }
            Request::Sent(outcome) => match outcome.try_recv() {
                Ok(outcome) => Poll::Ready(outcome),
                Err(TryRecvError::Empty) => Poll::Pending,
                Err(TryRecvError::Disconnected) => stopped(),
            },
        }
    }
}
