//! Sends the worker's requests through the admin client.

use super::source_file::without_url_secrets;
use mirror::{LocalBoxFuture, Transport};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use vltava_client::{Client, Error, ErrorCode, NodeId, Request, Response, Target};

/// Which of a pool's clients to use for each broker. It outlives a pool, since a failure may replace that.
pub type Preferences = RefCell<BTreeMap<Option<NodeId>, usize>>;

pub struct Pool {
    /// Never empty.
    clients: Vec<Client>,
    preferences: Rc<Preferences>,
}

impl Pool {
    pub fn new(client: Client) -> Pool {
        Pool::with_alternatives(vec![client], Rc::default())
    }

    /// While a cluster is being secured, only some brokers have TLS. After a failure, a broker is tried with the next client.
    pub fn with_alternatives(clients: Vec<Client>, preferences: Rc<Preferences>) -> Pool {
        Pool { clients, preferences }
    }
}

impl Transport for Pool {
    fn call(
        &self,
        target: Target,
        request: Request,
        timeout_ms: u64,
    ) -> LocalBoxFuture<'static, mirror::Result<Response>> {
        let node = match target {
            Target::Node(node) | Target::Coordinator(node) => Some(node),
            Target::Any | Target::Controller => None,
        };
        let index = self.preferences.borrow().get(&node).map_or(0, |index| index % self.clients.len());
        let (client, preferences) = (self.clients[index].clone(), self.preferences.clone());
        Box::pin(async move {
            client.call_raw(target, request, timeout_ms).await.map_err(|error| {
                if error == Error::Unsupported {
                    return mirror::Error::new(ErrorCode::UNSUPPORTED_VERSION, error.to_string());
                }
                preferences.borrow_mut().insert(node, index + 1);
                mirror::Error::new(ErrorCode::NETWORK_EXCEPTION, without_url_secrets(&error.to_string()))
            })
        })
    }
}
