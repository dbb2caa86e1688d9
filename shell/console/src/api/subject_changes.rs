//! Checks and registers schemas, and configures and deletes subjects.

use super::subjects::optional_version;
use crate::call::Call;
use crate::error::ApiError;
use crate::reply::{Outcome, Reply};
use crate::schemas::{client, failed};
use operations::schemas::{COMPATIBILITY_LEVELS, Definition, Format};
use serde::Deserialize;
use serde_json::json;

pub async fn check(call: &Call) -> Outcome {
    let (subject, definition) = (call.params.text("subject")?, definition(call)?);
    let verdict = client(call)?.check(subject, None, &definition).await;
    let verdict = verdict.map_err(failed(format!("checking the schema against subject `{subject}`")))?;
    Ok(Reply::Json(json!({ "compatible": verdict.is_compatible, "reasons": verdict.messages })))
}

pub async fn register(call: &Call) -> Outcome {
    let (subject, definition) = (call.params.text("subject")?, definition(call)?);
    let id = client(call)?.register(subject, &definition, false).await;
    let id = id.map_err(failed(format!("registering the schema under subject `{subject}`")))?;
    Ok(Reply::Json(json!({ "subject": subject, "id": id })))
}

pub async fn configure(call: &Call) -> Outcome {
    let (subject, level) = (call.params.text("subject")?, call.params.optional_text("compatibility")?);
    let level = level.map(|_| call.params.choice("compatibility", &COMPATIBILITY_LEVELS)).transpose()?;
    match client(call)?.set_compatibility(Some(subject), level).await {
        // It had no level of its own.
        Err(error) if error.is_missing() && level.is_none() => {}
        result => result.map_err(failed(format!("configuring subject `{subject}`")))?,
    }
    Ok(Reply::Json(json!({ "subject": subject })))
}

pub async fn delete(call: &Call) -> Outcome {
    let (subject, version) = (call.params.text("subject")?, optional_version(call, "version")?);
    call.params.confirm(subject)?;
    let deleted = client(call)?.delete(subject, version, false).await;
    let deleted = deleted.map_err(failed(format!("deleting from subject `{subject}`")))?;
    Ok(Reply::Json(json!({ "subject": subject, "versions": deleted })))
}

fn definition(call: &Call) -> Result<Definition, ApiError> {
    let format = call.params.choice("format", &Format::ALL.map(Format::name))?;
    // It may be longer than other strings.
    let text = call.params.value("schema").and_then(|value| value.as_str());
    let references = call.params.value("references").map(Vec::deserialize).transpose();
    Ok(Definition {
        format: Format::from_name(format).expect("it is the name of a format"),
        text: text.ok_or_else(|| ApiError::invalid("`schema` is required, as a string"))?.to_owned(),
        references: references
            .map_err(|_| ApiError::invalid("`references` must be a list of objects with a name, subject and version"))?
            .unwrap_or_default(),
    })
}
