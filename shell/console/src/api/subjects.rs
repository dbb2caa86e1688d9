//! Shows the subjects of the schema registry, their versions, and the differences between those.

use crate::call::Call;
use crate::error::ApiError;
use crate::reply::{Outcome, Reply};
use crate::schemas::converter::Converter;
use crate::schemas::{client, failed};
use operations::schemas::diff::{self, Change, Line};
use operations::schemas::{Definition, SchemaId, Version, parse_uuid};
use operations::session::all;
use serde_json::{Value, json};

/// The latest versions that a list fetches at once. Each may have a megabyte.
const CONCURRENT_MAX: usize = 4;
/// The unchanged lines that are shown around a change.
const CONTEXT_LINES: usize = 8;
/// The lines of a difference, and the bytes of each, that a page can lay out quickly.
const LINES_MAX: usize = 2000;
const LINE_BYTES_MAX: usize = 1000;
const VERSIONS_OF_ID_MAX: usize = 500;

pub async fn list(call: &Call) -> Outcome {
    let (client, is_wanted) = (client(call)?, call.params.search()?);
    let mut names = client.subjects(false).await.map_err(failed("listing subjects".to_owned()))?;
    names.retain(|name| is_wanted(name));
    names.sort_unstable();
    let row = async |subject: &String| {
        let latest = client.version(subject, Version::Latest, false).await;
        let latest = match latest {
            Err(error) if error.concerns_record() => None,
            latest => Some(latest.map_err(reading(subject))?),
        };
        Ok::<_, ApiError>(json!({
            "subject": subject, "format": latest.as_ref().map(|it| it.definition.format.name()),
            "version": latest.as_ref().map(|it| it.version), "id": latest.as_ref().map(|it| it.id),
        }))
    };
    let mut rows = Vec::new();
    for names in call.params.page(&names)?.chunks(CONCURRENT_MAX) {
        rows.extend(all(names.iter().map(&row)).await.into_iter().collect::<Result<Vec<_>, _>>()?);
    }
    Ok(Reply::Json(json!({ "total": names.len(), "subjects": rows })))
}

pub async fn describe(call: &Call) -> Outcome {
    let (client, subject) = (client(call)?, call.params.text("subject")?);
    let version = optional_version(call, "version")?.unwrap_or(Version::Latest);
    let found = client.version(subject, version, false).await.map_err(reading(subject))?;
    let (versions, level) = tokio::join!(client.versions(subject, false), client.compatibility(Some(subject)));
    let level = match level {
        Err(error) if error.concerns_record() => None,
        level => Some(level.map_err(reading(subject))?),
    };
    let described = json!({
        "subject": subject, "version": found.version, "id": found.id, "versions": versions.map_err(reading(subject))?,
        "compatibility": level.as_ref().map(|level| &level.value),
        "compatibility_inherited": level.as_ref().map(|level| level.is_inherited),
    });
    Ok(with_definition(described, found.definition))
}

pub async fn schema(call: &Call) -> Outcome {
    let (client, subject) = (client(call)?, call.params.optional_text("subject")?);
    let id = call.params.text("id")?;
    let id = id.parse().ok().map(SchemaId::Id).or_else(|| parse_uuid(id).map(SchemaId::Guid));
    let id = id.ok_or_else(|| ApiError::invalid("`id` must be an integer or a GUID"))?;
    let found = client.schema(id, subject).await.map_err(failed(format!("reading schema {id}")))?;
    // Not every registry has this call.
    let versions = match id {
        SchemaId::Id(id) => client.versions_of_id(id, subject).await.ok(),
        SchemaId::Guid(_) => None,
    };
    let versions = versions.map(|versions| {
        let shown = versions.into_iter().take(VERSIONS_OF_ID_MAX);
        Value::from_iter(shown.map(|name| json!({ "subject": name.subject, "version": name.version })))
    });
    Ok(with_definition(json!({ "versions": versions }), found.definition))
}

pub async fn difference(call: &Call) -> Outcome {
    let (client, subject) = (client(call)?, call.params.text("subject")?);
    let version = async |name| {
        let number = call.params.integer(name, 1..=i32::MAX.into())?;
        client.version(subject, Version::Number(number), false).await.map_err(reading(subject))
    };
    let (old, new) = (version("from").await?, version("to").await?);
    let compare = async move |_: &mut _| {
        let mut shown = summary(&diff::schemas(&old.definition, &new.definition));
        (shown["from"], shown["to"]) = (old.version.into(), new.version.into());
        shown
    };
    Converter::new(call).run(compare).await.map(Reply::Json)
}

/// The changed lines with their context, and the number of those between them.
fn summary(lines: &[Line]) -> Value {
    let count = |change| lines.iter().filter(|line| line.change == change).count();
    let (mut shown, mut skipped, mut is_truncated) = (Vec::new(), 0, false);
    let gap = |lines: usize| (lines > 0).then(|| json!({ "change": "skipped", "lines": lines }));
    for (at, Line { change, text }) in lines.iter().enumerate() {
        let around = &lines[at.saturating_sub(CONTEXT_LINES)..lines.len().min(at + CONTEXT_LINES + 1)];
        if around.iter().all(|line| line.change == Change::Same) {
            skipped += 1;
            continue;
        }
        shown.extend(gap(std::mem::take(&mut skipped)));
        if shown.len() >= LINES_MAX {
            is_truncated = true;
            break;
        }
        let end = text.floor_char_boundary(LINE_BYTES_MAX);
        let text = format!("{}{}", &text[..end], if end < text.len() { "…" } else { "" });
        shown.push(json!({ "change": change.name(), "text": text }));
    }
    shown.extend(gap(skipped));
    json!({ "lines": shown, "added": count(Change::Added), "removed": count(Change::Removed), "truncated": is_truncated })
}

pub fn optional_version(call: &Call, name: &str) -> Result<Option<Version>, ApiError> {
    Ok(call.params.optional_integer(name, 1..=i32::MAX.into())?.map(Version::Number))
}

fn reading(subject: &str) -> impl Fn(operations::schemas::Error) -> ApiError + use<> {
    failed(format!("reading subject `{subject}`"))
}

fn with_definition(mut object: Value, Definition { format, text, references }: Definition) -> Reply {
    (object["format"], object["schema"], object["references"]) = (format.name().into(), text.into(), json!(references));
    Reply::Json(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_has_the_changes_with_their_context_up_to_a_limit() {
        let old: String = (0..100).map(|number| format!("{number}\n")).collect();
        let shown = summary(&diff::lines(&old, &old.replace("50\n", &format!("{}\n", "ž".repeat(600)))));
        let lines = shown["lines"].as_array().expect("a list");
        assert_eq!((lines.len(), &shown["added"], &shown["removed"]), (20, &json!(1), &json!(1)));
        assert_eq!([&lines[0]["lines"], &lines[19]["lines"]], [42, 41]);
        assert_eq!(lines[10], json!({ "change": "added", "text": "ž".repeat(500) + "…" }));
        let long = summary(&diff::lines("", &old.repeat(30)));
        assert_eq!(long["lines"].as_array().map(Vec::len), Some(LINES_MAX));
        assert_eq!((&long["added"], &long["truncated"]), (&json!(3000), &json!(true)));
    }
}
