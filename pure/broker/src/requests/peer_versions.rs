//! Version negotiation on a link to another node, which may run an older Kafka release.

use crate::interface::rpc::{EncodedRpc, RpcError, decode_response};
use bytes::Bytes;
use std::collections::BTreeMap;
use types::Text;
use wire::ApiVersionsRequest;

/// Every release supports it.
const VERSION: i16 = 0;

/// The highest version of each API that the other node advertises.
pub(crate) struct PeerVersions(BTreeMap<i16, i16>);

impl PeerVersions {
    pub fn request(sender: &Text) -> Bytes {
        wire::encode_request(0, Some(sender), VERSION, &ApiVersionsRequest::default())
    }

    pub fn decode(frame: Bytes) -> Result<PeerVersions, String> {
        let response = decode_response::<ApiVersionsRequest>(frame, VERSION).map_err(|error| error.to_string())?;
        if !response.error_code.is_ok() {
            return Err(format!("ApiVersions failed with {}", response.error_code));
        }
        Ok(PeerVersions(response.api_keys.iter().map(|api| (api.api_key, api.max_version)).collect()))
    }

    /// The request in the highest version that both nodes support. Vltava serves the controller's APIs also where it does not
    /// advertise them, so a missing API keeps its version.
    pub fn adapt(&self, rpc: EncodedRpc) -> Result<EncodedRpc, RpcError> {
        match (self.0.get(&rpc.key.number()), rpc.oldest_version) {
            (Some(max), Some(oldest)) if *max < oldest => Err(RpcError::Unsupported(format!(
                "{} supports {} only up to version {max}, and {oldest} is required",
                rpc.to, rpc.key
            ))),
            (Some(max), Some(_)) if *max < rpc.version => Ok(rpc.downgraded(*max)),
            _ => Ok(rpc),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::rpc::{Address, Rpc, RpcChannel};
    use crate::interface::security::PeerListener;
    use types::codec::Reader;
    use wire::write_txn_markers_request::WritableTxnMarker;
    use wire::{ApiKey, Call, RequestHeader, WriteTxnMarkersRequest};

    fn markers() -> EncodedRpc {
        let marker = WritableTxnMarker { producer_id: 7, transaction_version: 2, ..Default::default() };
        let request = &WriteTxnMarkersRequest { markers: vec![marker], ..Default::default() };
        let to = &Address { host: "peer".into(), port: 9092, side: PeerListener::Brokers };
        Rpc { to, channel: RpcChannel::Markers, version: 2, request, timeout_ms: 1 }.encode(&"me".into())
    }

    fn sent(max: Option<i16>, rpc: EncodedRpc) -> String {
        let versions = PeerVersions(max.map(|max| (ApiKey::WriteTxnMarkers.number(), max)).into_iter().collect());
        let frame = match versions.adapt(rpc) {
            Ok(rpc) => rpc.numbered(5),
            Err(error) => return error.to_string(),
        };
        let mut reader = Reader::new(frame.slice(4..));
        let (_, header) = RequestHeader::read(&mut reader).expect("a header");
        assert_eq!((header.correlation_id, header.client_id.as_deref()), (5, Some("me")));
        let request =
            <WriteTxnMarkersRequest as Call>::decode(&mut reader, header.request_api_version).expect("a request");
        let WritableTxnMarker { producer_id, transaction_version, .. } = request.markers[0];
        format!("v{} producer {producer_id} transaction version {transaction_version}", header.request_api_version)
    }

    #[test]
    fn the_highest_common_version_is_used() {
        assert_eq!(sent(Some(3), markers()), "v2 producer 7 transaction version 2");
        assert_eq!(sent(None, markers()), "v2 producer 7 transaction version 2");
        assert_eq!(sent(Some(1), markers()), "v1 producer 7 transaction version 0");
    }

    #[test]
    fn a_request_is_not_sent_in_a_version_that_changes_its_meaning() {
        let refusal = |max, required| {
            format!("peer:9092 supports WriteTxnMarkers only up to version {max}, and {required} is required")
        };
        assert_eq!(sent(Some(0), markers()), refusal(0, 1));
        assert_eq!(sent(Some(1), markers().exact()), refusal(1, 2));
    }
}
