//! The SASL GSSAPI mechanism (RFC 4752), for both sides. Tickets and cryptography belong to the GSS-API library, which the shell
//! provides through the traits here. As in Kafka, no security layer is negotiated: encryption comes from TLS.

use std::fmt;
use std::sync::Arc;
use std::task::Poll;

/// A bit mask of security layers, then a maximum message size of zero.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// A GSS-API security context. No method performs I/O.
pub trait SecurityContext: fmt::Debug + Send + Sync {
    /// For an initiator: checks the token with which the acceptor proves its identity.
    fn verify_acceptor(&self, token: &[u8]) -> Result<(), String>;
    fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String>;
    fn unwrap(&self, token: &[u8]) -> Result<Vec<u8>, String>;
}

/// An initiator's context with its first token, good for one authentication.
#[derive(Clone)]
pub struct Initiated {
    pub context: Arc<dyn SecurityContext>,
    pub token: Vec<u8>,
}

impl PartialEq for Initiated {
    fn eq(&self, other: &Initiated) -> bool {
        self.token == other.token
    }
}

impl Eq for Initiated {}

/// An acceptor's context after a valid ticket.
pub struct Accepted {
    pub context: Arc<dyn SecurityContext>,
    /// Empty unless the client requested mutual authentication.
    pub token: Vec<u8>,
    /// The client's name after `sasl.kerberos.principal.to.local.rules`.
    pub user: String,
}

/// Validates the tickets of one listener.
pub trait Acceptor: Send + Sync {
    fn begin(&self) -> Box<dyn Validation>;
}

/// The validation of one ticket. It reads the keytab and the replay cache, so it runs on another thread.
pub trait Validation: fmt::Debug + Send {
    /// Never blocks. Called with the same token until it is ready.
    fn poll(&mut self, token: &[u8]) -> Poll<Result<Accepted, String>>;
}

/// The message that a client expects next.
pub enum Client {
    Proof(Arc<dyn SecurityContext>),
    Offer(Arc<dyn SecurityContext>),
    Outcome,
}

impl Client {
    pub(crate) fn next(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let (next, response) = match &*self {
            Client::Proof(context) => {
                context
                    .verify_acceptor(challenge)
                    .map_err(|why| format!("the broker did not prove its identity: {why}"))?;
                (Client::Offer(context.clone()), Vec::new())
            }
            Client::Offer(context) => match context.unwrap(challenge)?[..] {
                [layers, _, _, _] if layers & NO_SECURITY_LAYER[0] != 0 => {
                    (Client::Outcome, context.wrap(&NO_SECURITY_LAYER)?)
                }
                _ => return Err("the broker requires a SASL security layer, which is not supported".to_owned()),
            },
            Client::Outcome => return Ok(None),
        };
        *self = next;
        Ok(Some(response))
    }
}

/// The message that a broker expects next.
#[derive(Debug)]
pub(crate) enum Server {
    Ticket(Box<dyn Validation>),
    Acknowledgement(Arc<dyn SecurityContext>, String),
    Choice(Arc<dyn SecurityContext>, String),
}

pub(crate) enum Progress {
    Pending(Server),
    Challenge(Server, Vec<u8>),
    Authenticated(String),
}

impl Server {
    pub fn next(self, message: &[u8]) -> Result<Progress, String> {
        match self {
            Server::Ticket(mut validation) => match validation.poll(message)? {
                Poll::Pending => Ok(Progress::Pending(Server::Ticket(validation))),
                Poll::Ready(Accepted { context, token, user }) if token.is_empty() => offer(context, user),
                Poll::Ready(Accepted { context, token, user }) => {
                    Ok(Progress::Challenge(Server::Acknowledgement(context, user), token))
                }
            },
            Server::Acknowledgement(context, user) if message.is_empty() => offer(context, user),
            Server::Acknowledgement(_, user) => Err(format!("user {user:?} sent data where GSSAPI allows none")),
            // An authorization id may follow. Kafka ignores it: the ticket alone decides the principal.
            Server::Choice(context, user) => match context.unwrap(message)?[..] {
                [layer, _, _, _, ..] if layer == NO_SECURITY_LAYER[0] => Ok(Progress::Authenticated(user)),
                _ => Err(format!("user {user:?} chose a SASL security layer that was not offered")),
            },
        }
    }
}

fn offer(context: Arc<dyn SecurityContext>, user: String) -> Result<Progress, String> {
    let offer = context.wrap(&NO_SECURITY_LAYER)?;
    Ok(Progress::Challenge(Server::Choice(context, user), offer))
}
