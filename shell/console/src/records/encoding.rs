//! Encodes the JSON key and value of a produced record with the latest schemas of their subjects.

use crate::call::Call;
use crate::error::ApiError;
use crate::schemas::converter::Converter;
use crate::schemas::decoding::Decoding;
use crate::schemas::failed;
use operations::schemas::{Part, SchemaChoice};
use vltava_client::ProducerRecord;

/// Applies the parameters `key_subject`, `key_message`, `value_subject` and `value_message`. A null key or value stays null.
pub async fn encode(call: &Call, mut record: ProducerRecord) -> Result<ProducerRecord, ApiError> {
    for part in Part::ALL {
        let name = |suffix| format!("{}_{suffix}", part.name());
        let message = call.params.optional_text(&name("message"))?.map(str::to_owned);
        let Some(subject) = call.params.optional_text(&name("subject"))? else {
            if message.is_some() {
                return Err(ApiError::invalid(format!("`{}` needs `{}`", name("message"), name("subject"))));
            }
            continue;
        };
        let Some(json) = part.select(&record.key, &record.value).clone() else { continue };
        let json = String::from_utf8(json.into());
        let json = json.map_err(|_| ApiError::invalid(format!("with a schema, the {} must be JSON", part.name())))?;
        let subject = subject.to_owned();
        let work = async move |decoding: &mut Decoding| {
            let failed = failed(format!("encoding the {} with subject `{subject}`", part.name()));
            let codec = decoding.codec().map_err(ApiError::missing)?;
            let encoder = codec.encoder(SchemaChoice::Latest(&subject)).await.map_err(&failed)?;
            encoder.encode_into(&mut record, part, &json, message.as_deref()).map_err(failed)?;
            Ok::<_, ApiError>(record)
        };
        record = Converter::new(call).run(work).await??;
    }
    Ok(record)
}
