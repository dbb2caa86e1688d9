//! Sends one request to one node, in its newest version, for a scenario that acts as the operator.

use crate::actor::{Actor, ActorInput, ActorOutput, LinkId};
use bytes::BytesMut;
use std::cell::RefCell;
use std::rc::Rc;
use types::codec::Reader;
use types::{Instant, Now};
use wire::{Body, Request, Response, ResponseHeader, encode_request, split_message};

const LINK: LinkId = LinkId(1);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// `None` until the response has arrived.
pub type Reply = Rc<RefCell<Option<Response>>>;

pub struct SingleRequest {
    host: String,
    request: Request,
    received: BytesMut,
    reply: Reply,
}

impl SingleRequest {
    #[must_use]
    pub fn new(host: String, request: Request, reply: Reply) -> SingleRequest {
        SingleRequest { host, request, received: BytesMut::new(), reply }
    }
}

impl Actor for SingleRequest {
    fn handle(&mut self, _: Now, input: ActorInput, out: &mut Vec<ActorOutput>) {
        let key = self.request.key();
        let version = *key.versions().end();
        match input {
            ActorInput::Wake => out.push(ActorOutput::Connect { link: LINK, host: self.host.clone() }),
            ActorInput::Connected(link) => {
                out.push(ActorOutput::Send { link, bytes: encode_request(0, None, version, &self.request) });
            }
            ActorInput::Received(link, bytes) => {
                self.received.extend_from_slice(&bytes);
                if let Some(frame) = split_message(&mut self.received, RESPONSE_BYTES_MAX).expect("it is small") {
                    let reader = &mut Reader::new(frame);
                    ResponseHeader::decode(reader, key.response_header_version(version)).expect("a valid header");
                    self.reply.replace(Some(Response::decode(key, reader, version).expect("a valid response")));
                    out.push(ActorOutput::Close { link });
                }
            }
            ActorInput::Closed(_) => panic!("{} has closed the connection instead of responding to {key}", self.host),
        }
    }

    fn next_wake(&self) -> Option<Instant> {
        None
    }
}
