//! A request of which this node handles one part, and the active controller the rest.

use super::{Request, Shard, Step};
use crate::interface::rpc::read_response;
use crate::requests::forwarding::{Remainder, Route};
use wire::{Call, LENGTH_BYTES};

pub(super) struct Split<C> {
    /// Its handler must respond at once.
    pub local: C,
    pub remainder: C,
}

impl<C: Call> Split<C> {
    /// Runs the local part as a request of its own, so that it is authorized and audited. `merge` adds its response to the
    /// controller's.
    pub fn route(
        self,
        shard: &mut Shard,
        request: &Request,
        merge: impl FnOnce(&mut C::Response, C::Response) + Send + 'static,
    ) -> Route {
        let (id, version) = (request.correlation_id, request.version);
        let encode =
            |part: &C| wire::encode_request(id, request.client_id.as_ref(), version, part).slice(LENGTH_BYTES..);
        let opened = super::open(request.slot, encode(&self.local));
        let Ok(Ok(Step::Reply(local))) = opened.map(|(_, body)| super::start(shard, request.clone(), body)) else {
            // It exceeds a limit, and so does the whole request.
            return Route::Local;
        };
        let local = local.head.slice(LENGTH_BYTES..);
        let merge = move |forwarded| {
            let mut response = read_response::<C>(forwarded, version)?;
            merge(&mut response, read_response::<C>(local, version)?);
            Ok(wire::encode_response(id, version, &response).buffer.freeze())
        };
        Route::Controller(Some(Remainder { frame: encode(&self.remainder), merge: Box::new(merge) }))
    }
}
