//! Kafka's wire protocol: frames, headers and the messages generated from `schema/`. Used by the broker and the client,
//! and independent of how they handle a message.

mod api_key;
pub mod arrivals;
mod body;
mod frame;
mod generated;
pub mod link_epoch;
pub mod own_apis;
mod records;
#[cfg(test)]
mod tests;

pub use api_key::ApiKey;
pub use body::{Body, Call, Request, Response};
pub use frame::{
    LENGTH_BYTES, announced_length, encode_request, encode_request_around, encode_response, number_request,
    split_message,
};
pub use generated::*;
pub use records::Records;
