//! `vltava schema list`, `versions` and `show`.

use super::{Context, version};
use clap::Args;
use operations::schemas::diff::pretty;
use operations::schemas::{Definition, During, Error, SchemaId, SubjectVersion, Version};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use terminal::error::CliError;
use terminal::schema_registry::schema_id;
use terminal::table::Table;

/// List subjects.
#[derive(Debug, Args)]
pub struct List {
    /// Include soft-deleted subjects
    #[arg(long)]
    deleted: bool,
}

/// List the versions of a subject, with their ids and references.
#[derive(Debug, Args)]
pub struct Versions {
    /// The subject, such as rivers-value
    subject: String,
    /// Include soft-deleted versions
    #[arg(long)]
    deleted: bool,
}

/// Print a schema.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  vltava schema show gauges-value
  vltava schema show gauges-value 1 --json
  vltava schema show --id 1")]
pub struct Show {
    /// The subject; with --id, it selects the context
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// The version, which may be soft-deleted [default: latest]
    #[arg(value_name = "VERSION", value_parser = version, conflicts_with = "id")]
    number: Option<Version>,
    /// The schema with this id or GUID
    #[arg(long, value_parser = schema_id)]
    id: Option<SchemaId>,
}

impl List {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let failed = |error: Error| error.during("listing subjects");
        let live = BTreeSet::from_iter(context.registry.subjects(false).await.map_err(failed)?);
        let mut all = live.clone();
        if self.deleted {
            all.extend(context.registry.subjects(true).await.map_err(failed)?);
        }
        let mut table = Table::new(if self.deleted { "subject, deleted" } else { "subject, -deleted" });
        for subject in &all {
            table.row(json!([subject, !live.contains(subject)]));
        }
        context.print(|| table.json(), || table.text_or("no subjects found; add one with `vltava schema register`\n"))
    }
}

impl Versions {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let table = context.of_subject("reading", &self.subject, self.table(context).await).await?;
        context.print(|| table.json(), || table.to_string())
    }

    async fn table(&self, context: &Context) -> Result<Table, Error> {
        let (registry, subject) = (&context.registry, &self.subject);
        let all = registry.versions(subject, self.deleted).await?;
        let live = match self.deleted {
            true => registry
                .versions(subject, false)
                .await
                .or_else(|error| error.is_missing().then(Vec::new).ok_or(error))?,
            false => all.clone(),
        };
        let hidden = if self.deleted { "" } else { "-" };
        let mut table = Table::new(&format!(">version, >id, format, {hidden}deleted, -references, +references"));
        for number in all {
            let found = registry.version(subject, Version::Number(number), self.deleted).await?;
            let Definition { format, references, .. } = found.definition;
            let names: Vec<String> = references.iter().map(|to| format!("{}@{}", to.subject, to.version)).collect();
            table.row(json!([number, found.id, format.name(), !live.contains(&number), references, names]));
        }
        Ok(table)
    }
}

impl Show {
    pub(super) async fn run(&self, context: &Context) -> Result<(), CliError> {
        let (mut json, definition) = match self.id {
            Some(id) => {
                let found = context.registry.schema(id, self.subject.as_deref()).await;
                let json = match id {
                    SchemaId::Id(id) => json!({ "id": id }),
                    SchemaId::Guid(guid) => json!({ "guid": guid.to_string() }),
                };
                (json, found.map_err(|error| error.during(&format!("reading schema {id}")))?.definition)
            }
            None => {
                let subject = self.subject.as_deref().unwrap_or_default();
                let found = read(context, subject, self.number.unwrap_or(Version::Latest)).await?;
                let json =
                    json!({ "subject": found.subject, "version": found.version, "id": found.id, "guid": found.guid });
                (json, found.definition)
            }
        };
        json["format"] = definition.format.name().into();
        json["references"] = json!(definition.references);
        json["schema"] = Value::from(definition.text.as_str());
        context.print(|| json, || pretty(definition.format, &definition.text) + "\n")
    }
}

/// A number also finds a soft-deleted version.
pub(super) async fn read(context: &Context, subject: &str, version: Version) -> Result<SubjectVersion, CliError> {
    let found = context.registry.version(subject, version, version != Version::Latest).await;
    context.of_subject("reading", subject, found).await
}
