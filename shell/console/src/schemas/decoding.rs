//! Decodes the keys and values of one call. A failure concerns only its record, and the requests to the registry are bounded.

use operations::schemas::{Codec, Decoded, Error, Part, RegistryClient, SchemaId};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use vltava_client::ConsumedRecord;

/// Binary data without a schema can seem to have another id in each record.
const IDS_MAX: usize = 1024;
const REASON_BYTES_MAX: usize = 300;
/// After this, other calls get the thread, and a cancelled one stops.
const TURN: Duration = Duration::from_millis(5);

/// What is known about a key or value.
#[derive(Debug, Default)]
pub enum Content {
    /// It is null, has no schema id, or was not examined.
    #[default]
    Plain,
    Decoded(Decoded),
    Failed(String),
}

#[derive(Debug, Default)]
pub struct Contents {
    pub key: Content,
    pub value: Content,
}

pub struct Decoding {
    /// Or why there is no registry.
    codec: Result<Codec, String>,
    /// The ids that the registry has responded about, each with whether it is a key's.
    looked_up: BTreeSet<(SchemaId, bool)>,
    /// A failure of the registry itself. Trying it again would make every record wait for a timeout.
    outage: Option<Error>,
    turn_at: Instant,
}

/// Whether decoding could find anything in this part.
pub fn has_schema(part: Part, record: &ConsumedRecord) -> bool {
    part.schema_id(record).is_some() || has_header(part, record)
}

fn has_header(part: Part, record: &ConsumedRecord) -> bool {
    record.headers.iter().any(|(name, _)| name.as_str() == part.header())
}

impl Decoding {
    pub fn new(client: Result<RegistryClient, String>, cache_bytes: usize) -> Decoding {
        let codec = client.map(|client| Codec::with_cache_bytes(client, cache_bytes));
        Decoding { codec, looked_up: BTreeSet::new(), outage: None, turn_at: Instant::now() }
    }

    pub fn codec(&self) -> Result<&Codec, String> {
        self.codec.as_ref().map_err(String::clone)
    }

    pub async fn contents(&mut self, topic: &str, record: &ConsumedRecord, parts: &[Part]) -> Contents {
        if self.turn_at.elapsed() >= TURN {
            tokio::task::yield_now().await;
            self.turn_at = Instant::now();
        }
        let mut contents = Contents::default();
        for &part in parts.iter().filter(|part| has_schema(**part, record)) {
            *part.select(&mut contents.key, &mut contents.value) = match self.decode(topic, part, record).await {
                Ok(decoded) => decoded.map_or(Content::Plain, Content::Decoded),
                Err(error) if is_number(part, record, error.is_missing() || self.codec.is_err()) => Content::Plain,
                Err(error) => {
                    let reason = error.to_string();
                    Content::Failed(reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned())
                }
            };
        }
        contents
    }

    async fn decode(&mut self, topic: &str, part: Part, record: &ConsumedRecord) -> Result<Option<Decoded>, Error> {
        let codec = self.codec.as_ref().map_err(|why| Error::Unreachable(why.clone()))?;
        let new_id = part.schema_id(record).map(|id| (id, part == Part::Key)).filter(|id| !self.looked_up.contains(id));
        if new_id.is_some() {
            self.outage.clone().map_or(Ok(()), Err)?;
            if self.looked_up.len() >= IDS_MAX {
                return Err(Error::Invalid(format!("the records have more than {IDS_MAX} different schema ids")));
            }
        }
        let result = codec.decode(topic, part, record).await;
        match &result {
            Err(error) if !error.concerns_record() => self.outage = Some(error.clone()),
            Ok(_) | Err(_) => self.looked_up.extend(new_id),
        }
        result
    }
}

/// A big-endian integer or a UUID may begin like a schema id. Those are common, so they are not reported as failures.
fn is_number(part: Part, record: &ConsumedRecord, is_unknown: bool) -> bool {
    let is_number_key = part == Part::Key && record.key.as_ref().is_some_and(|key| matches!(key.len(), 8 | 16));
    !has_header(part, record) && (part.schema_id(record) == Some(SchemaId::Id(0)) || is_number_key && is_unknown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::LocalFuture;
    use operations::schemas::{Request, Response, Transport, TransportError};
    use vltava_client::{LeaderEpoch, Offset, Timestamp, TimestampType};

    struct EmptyRegistry;

    impl Transport for EmptyRegistry {
        fn name(&self) -> String {
            "the test".to_owned()
        }

        fn send(&self, _: Request) -> LocalFuture<'_, Result<Response, TransportError>> {
            let mut response = Response::new(r#"{"error_code":40403,"message":"Schema not found"}"#.into());
            *response.status_mut() = axum::http::StatusCode::NOT_FOUND;
            Box::pin(async { Ok(response) })
        }
    }

    async fn failure(decoding: &mut Decoding, id: u32) -> String {
        let record = ConsumedRecord {
            offset: Offset(0),
            timestamp: Timestamp(0),
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: None,
            value: Some([&[0][..], &id.to_be_bytes()].concat().into()),
            headers: Vec::new(),
        };
        match decoding.contents("rivers", &record, &[Part::Value]).await.value {
            Content::Failed(reason) => reason,
            other @ (Content::Plain | Content::Decoded(_)) => panic!("{id}: {other:?}"),
        }
    }

    #[tokio::test]
    async fn unknown_ids_are_bounded() {
        const TOO_MANY: &str = "the records have more than 1024 different schema ids";
        let mut decoding = Decoding::new(Ok(RegistryClient::new(EmptyRegistry)), 1 << 20);
        for id in 1..=1100 {
            assert_eq!(failure(&mut decoding, id).await == TOO_MANY, id > 1024, "{id}");
        }
        assert_ne!(failure(&mut decoding, 1).await, TOO_MANY);
    }
}
