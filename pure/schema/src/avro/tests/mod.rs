mod compatibility;
mod generator;
mod limits;
mod parsing;
mod properties;
mod typed;
mod values;

use super::Schema;

impl super::Schema {
    /// Fails at the first flaw.
    pub fn parse(text: &str, imports: &[crate::Import<'_>]) -> Result<Self, crate::Error> {
        let schema = Self::parse_lenient(text, imports)?;
        schema.flaws.first().cloned().map_or(Ok(schema), |flaw| Err(flaw.into()))
    }
}

#[track_caller]
fn parse(text: &str) -> Schema {
    Schema::parse(text, &[]).unwrap_or_else(|error| panic!("{error}: {text}"))
}

/// The text of a record, for fields such as `a: "int", "default": 1`.
fn record(name: &str, fields: &[impl AsRef<str>]) -> String {
    let parts = fields.iter().map(|field| field.as_ref().split_once(": ").unwrap());
    let fields = Vec::from_iter(parts.map(|(name, rest)| format!(r#"{{"name":"{name}","type":{rest}}}"#)));
    format!(r#"{{"type":"record","name":"{name}","fields":[{}]}}"#, fields.join(","))
}

fn outcome(result: Result<String, crate::Error>) -> String {
    result.unwrap_or_else(|error| format!("error: {error}"))
}
