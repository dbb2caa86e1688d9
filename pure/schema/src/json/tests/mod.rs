mod compatibility;
mod generator;
mod limits;
mod parsing;
mod payloads;
mod seeded;

use super::Schema;
use crate::frame::Payload;

impl super::Schema {
    /// Fails at the first flaw.
    pub fn parse(text: &str, imports: &[crate::Import<'_>]) -> Result<Self, crate::Error> {
        let schema = Self::parse_lenient(text, imports)?;
        schema.flaws.first().cloned().map_or(Ok(schema), |flaw| Err(flaw.into()))
    }
}

const DRAFT_4: &str = "'$schema':'http://json-schema.org/draft-04/schema#'";
const DRAFT_2019: &str = "'$schema':'https://json-schema.org/draft/2019-09/schema'";
const DRAFT_2020: &str = "'$schema':'https://json-schema.org/draft/2020-12/schema'";

/// Fixtures write `'` for `"`.
fn json(fixture: &str) -> String {
    fixture.replace('\'', "\"")
}

fn schema(fixture: &str) -> Schema {
    Schema::parse(&json(fixture), &[]).unwrap_or_else(|error| panic!("{fixture:.300}: {error}"))
}

fn refusal(fixture: &str) -> String {
    Schema::parse(&json(fixture), &[]).err().unwrap_or_else(|| panic!("{fixture:.300} was accepted")).0
}

fn verdict(schema: &Schema, payload: &str) -> String {
    schema.validate(Payload::new(json(payload).as_bytes())).map_or_else(|error| error.0, |()| "valid".to_owned())
}
