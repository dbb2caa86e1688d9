//! Client-side SASL authentication on a link to another node. It precedes all other requests.

use crate::interface::rpc::{RpcError, decode_response};
use bytes::Bytes;
use sasl::{Credentials, Exchange, SaslMechanism};
use types::Text;
use wire::{Call, SaslAuthenticateRequest, SaslHandshakeRequest};

/// From this version on, SASL tokens are wrapped in SaslAuthenticate requests.
const HANDSHAKE: i16 = 1;
/// From this version on, the response has the session lifetime.
const AUTHENTICATE: i16 = 1;

pub(crate) struct PeerAuthentication {
    mechanism: SaslMechanism,
    /// An error is reported after the handshake, like any other failure to authenticate.
    credentials: Result<Credentials, String>,
    exchange: Option<Exchange>,
}

/// The next step after a response.
pub(crate) enum AuthStep {
    Send(Bytes),
    /// Authentication succeeded, with the session lifetime if there is one.
    Authenticated {
        lifetime_ms: Option<u64>,
    },
}

impl PeerAuthentication {
    /// Also returns the first request.
    pub fn begin(
        mechanism: SaslMechanism,
        credentials: Result<Credentials, String>,
        sender: &Text,
    ) -> (PeerAuthentication, Bytes) {
        let request = SaslHandshakeRequest { mechanism: Text::from_static(mechanism.name()) };
        let frame = wire::encode_request(0, Some(sender), HANDSHAKE, &request);
        (PeerAuthentication { mechanism, credentials, exchange: None }, frame)
    }

    /// The error is for the operator.
    pub fn on_response(&mut self, frame: Bytes, sender: &Text) -> Result<AuthStep, String> {
        let name = self.mechanism.name();
        let Some(exchange) = &mut self.exchange else {
            let response = read::<SaslHandshakeRequest>(frame, HANDSHAKE)?;
            if !response.error_code.is_ok() {
                let enabled: Vec<&str> = response.mechanisms.iter().map(Text::as_str).collect();
                let enabled = enabled.join(", ");
                return Err(format!(
                    "the peer does not enable SASL mechanism {name}; its sasl.enabled.mechanisms are: \
                     {enabled} ({})",
                    response.error_code
                ));
            }
            let (exchange, first) = Exchange::begin(self.mechanism, self.credentials.clone()?)?;
            self.exchange = Some(exchange);
            return Ok(AuthStep::Send(authenticate_request(sender, first)));
        };
        let response = read::<SaslAuthenticateRequest>(frame, AUTHENTICATE)?;
        if !response.error_code.is_ok() {
            let reason = response.error_message.unwrap_or_default();
            return Err(format!("the peer rejected this node's {name} credentials: {reason}"));
        }
        match exchange.next(&response.auth_bytes)? {
            Some(message) => Ok(AuthStep::Send(authenticate_request(sender, message))),
            None => {
                let lifetime_ms = u64::try_from(response.session_lifetime_ms).ok().filter(|lifetime| *lifetime > 0);
                Ok(AuthStep::Authenticated { lifetime_ms })
            }
        }
    }
}

fn authenticate_request(sender: &Text, message: Vec<u8>) -> Bytes {
    let request = SaslAuthenticateRequest { auth_bytes: message.into(), ..Default::default() };
    wire::encode_request(0, Some(sender), AUTHENTICATE, &request)
}

fn read<C: Call>(frame: Bytes, version: i16) -> Result<C::Response, String> {
    decode_response::<C>(frame, version).map_err(|error: RpcError| error.to_string())
}
