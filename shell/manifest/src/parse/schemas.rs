//! Parses subjects, and reads the schema files that they name.

use super::{name, one_of};
use crate::model::{Registration, SchemaVersion, Subject};
use crate::units::positive;
use crate::yaml::{Entry, Fields, Node, Result};
use operations::schemas::{COMPATIBILITY_LEVELS, Definition, Format, MODES, Reference, Schema};
use operations::text_file::{self, SCHEMA_FILE_BYTES_MAX};
use std::path::Path;

pub fn subject(entry: &Entry, directory: &Path) -> Result<Subject> {
    // The registry lists it without the prefix, so pruning would take it for another subject.
    if entry.key.starts_with(":.:") {
        return Err(entry.error("a subject in the default context is named without `:.:`"));
    }
    let fields = entry.value.fields(&["compatibility", "mode", "versions"])?;
    let mut versions: Vec<SchemaVersion> = Vec::new();
    for node in fields.get("versions").map(Node::list).transpose()?.unwrap_or_default() {
        let next = version(node, directory)?;
        if let Some((last, pinned)) = versions.last().zip(next.pinned)
            && last.pinned.is_none_or(|last| last.version >= pinned.version)
        {
            return Err(node.error("versions with an `id` must come first, in ascending order"));
        }
        versions.push(next);
    }
    Ok(Subject {
        compatibility: fields.read("compatibility", |it| one_of(it, &COMPATIBILITY_LEVELS))?,
        mode: fields.read("mode", |it| one_of(it, &MODES))?,
        versions,
    })
}

fn version(node: &Node, directory: &Path) -> Result<SchemaVersion> {
    let fields = node.fields(&["file", "schema", "format", "references", "id", "version"])?;
    let (format, text) = source(&fields, directory)?;
    let references = fields.get("references").map(Node::list).transpose()?.unwrap_or_default();
    let references = references.iter().map(reference).collect::<Result<Vec<_>>>()?;
    let id = fields.read("id", |text| if text == "0" { Ok(0) } else { positive(text) })?;
    let pinned = match (id, fields.read("version", positive)?) {
        (Some(id), Some(version)) => Some(Registration { id, version }),
        (None, None) => None,
        _ => return Err(node.error("give both `id` and `version`, or neither")),
    };
    if references.is_empty() && pinned.is_none() {
        Schema::parse_lenient(format, &text, &[]).map_err(|why| node.error(format!("invalid schema: {}", why.0)))?;
    }
    Ok(SchemaVersion { definition: Definition { format, text, references }, pinned })
}

fn source(fields: &Fields<'_>, directory: &Path) -> Result<(Format, String)> {
    let named = |text: &str| {
        Format::from_name(&text.to_uppercase()).ok_or_else(|| "expected avro, protobuf or json".to_owned())
    };
    let source = fields.exactly_one(&["file", "schema"])?;
    if source.key == "schema" {
        let text = source.value.text().map_err(|_| source.error("expected text: put the schema below `schema: |`"))?;
        return Ok((fields.required("format")?.read(named)?, text.to_string()));
    }
    let path = directory.join(&*source.value.read(name)?);
    let invalid = |why| source.error(format!("{}: {why}", path.display()));
    let text = text_file::read(&path, SCHEMA_FILE_BYTES_MAX).map_err(invalid)?;
    let format = fields.read("format", named)?.map_or_else(|| text_file::format_of(&path, &text, "format:"), Ok);
    Ok((format.map_err(invalid)?, text))
}

/// The version is required: the latest one would change the schema from one run to the next.
fn reference(node: &Node) -> Result<Reference> {
    let fields = node.fields(&["name", "subject", "version"])?;
    Ok(Reference {
        name: fields.required("name")?.read(name)?.to_string(),
        subject: fields.required("subject")?.read(name)?.to_string(),
        version: fields.required("version")?.read(positive)?,
    })
}
