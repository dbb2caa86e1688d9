//! Writes a manifest as YAML that `parse` reads back unchanged, and in which other YAML tools see each name as text.

use crate::model::{ENTITY_TYPES, Entity, Limits, Manifest, SchemaVersion, Secret, Settings, Subject, Topic, User};
use crate::selection::Section;
use crate::{settings, units};
use metadata::config::ResourceKind;
use operations::acl::{CLUSTER, host_or_range};
use std::collections::BTreeMap;
use std::fmt::Display;
use vltava_client::{Acl, AclOperation, AclPattern, AclResource, Text};

pub fn render(manifest: &Manifest) -> String {
    let mut lines = Vec::new();
    for section in &manifest.sections {
        let (body, empty) = match section {
            Section::Defaults => (config(ResourceKind::Broker, &manifest.defaults), "{}"),
            Section::Topics => (blocks(&manifest.topics, topic), "{}"),
            Section::Config => continue,
            Section::Users => (blocks(&manifest.users, user), "{}"),
            Section::Acls => (acls(manifest), "[]"),
            Section::Quotas => (manifest.quotas.iter().map(quota).flat_map(item).collect(), "[]"),
            Section::Schemas => (blocks(&manifest.schemas, subject), "{}"),
        };
        lines.extend(block(section.name(), body, empty));
    }
    lines.extend(optional_block("registry", Vec::from_iter(field("compatibility", manifest.compatibility.as_ref()))));
    if lines.is_empty() {
        lines.push("{}".to_owned());
    }
    lines.join("\n") + "\n...\n"
}

fn config(kind: ResourceKind, values: &Settings) -> Vec<String> {
    let line = |name: &str, value: &str| {
        let shown = settings::show(kind, name, value);
        let is_number = value.parse::<i64>().is_ok_and(|it| it.to_string() == value);
        format!("{}: {}", scalar(name), if is_number || value.parse::<bool>().is_ok() { shown } else { scalar(&shown) })
    };
    values.iter().map(|(name, value)| line(name, value)).collect()
}

fn topic(topic: &Topic) -> Vec<String> {
    let mut body = Vec::from_iter(field("partitions", topic.partitions));
    body.extend(field("replication_factor", topic.replication_factor));
    body.extend(optional_block("config", config(ResourceKind::Topic, &topic.config)));
    body
}

fn user(user: &User) -> Vec<String> {
    let password = match &user.password {
        Secret::Variable(name) => format!("password: {{env: {}}}", scalar(name)),
        Secret::File(path) => format!("password: {{file: {}}}", scalar(&path.to_string_lossy())),
    };
    let mechanisms = Vec::from_iter(user.mechanisms.iter().map(|it| scalar(it))).join(", ");
    let mut body = vec![password, format!("mechanisms: [{mechanisms}]")];
    body.extend(field("iterations", user.iterations));
    body
}

fn acls(manifest: &Manifest) -> Vec<String> {
    let mut grouped: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for acl in &manifest.acls {
        let key = (&acl.principal, Acl { operation: AclOperation::All, ..acl.clone() });
        grouped.entry(key).or_default().push(acl.operation.name().to_lowercase());
    }
    let mut lines = Vec::new();
    for ((principal, acl), operations) in grouped {
        let name = match acl.pattern {
            AclPattern::Prefixed => scalar(&format!("{}*", acl.name)),
            AclPattern::Literal if acl.resource == AclResource::Cluster => exact_if(acl.name != CLUSTER, &acl.name),
            AclPattern::Literal => exact_if(acl.name != "*" && acl.name.contains([',', ' ', '*']), &acl.name),
        };
        let mut body = vec![
            format!("principal: {}", scalar(principal)),
            format!("{}: [{}]", acl.permission.name().to_lowercase(), operations.join(", ")),
            format!("{}: {name}", acl.resource.name().to_lowercase()),
        ];
        let host = || exact_if(host_or_range(&acl.host).as_ref() != Ok(&acl.host), &acl.host);
        body.extend(field("host", (acl.host != "*").then(host)));
        lines.extend(item(body));
    }
    lines
}

fn quota((entity, limits): (&Entity, &Limits)) -> Vec<String> {
    let name =
        |kind: &str| Some(entity.get(kind)?.as_deref().map_or_else(|| scalar("*"), |it| exact_if(it == "*", it)));
    let mut body = Vec::from_iter(ENTITY_TYPES.iter().filter_map(|(key, kind)| field(key, name(kind))));
    body.extend(limits.iter().map(|(key, value)| format!("{}: {}", scalar(key), units::show(key, &value.to_string()))));
    body
}

fn subject(subject: &Subject) -> Vec<String> {
    let mut body = Vec::from_iter(field("compatibility", subject.compatibility.as_ref()));
    body.extend(field("mode", subject.mode.as_ref()));
    body.extend(optional_block("versions", subject.versions.iter().map(version).flat_map(item).collect()));
    body
}

fn version(SchemaVersion { definition, pinned }: &SchemaVersion) -> Vec<String> {
    let mut body = Vec::from_iter(field("version", pinned.map(|it| it.version)));
    body.extend(field("id", pinned.map(|it| it.id)));
    body.push(format!("format: {}", definition.format.name().to_lowercase()));
    let references = definition.references.iter().map(|it| {
        format!("- {{name: {}, subject: {}, version: {}}}", scalar(&it.name), scalar(&it.subject), it.version)
    });
    body.extend(optional_block("references", references.collect()));
    let text = &definition.text;
    let (inner, chomping) = text.strip_suffix('\n').map_or((text.as_str(), "-"), |inner| (inner, ""));
    if !inner.is_empty() && inner.trim() == inner && inner.chars().all(|it| it == '\n' || is_printable(it)) {
        body.push(format!("schema: |{chomping}"));
        body.extend(inner.lines().map(indent));
    } else {
        body.push(format!("schema: {}", scalar(text)));
    }
    body
}

fn field(key: &str, value: Option<impl Display>) -> Option<String> {
    value.map(|value| format!("{key}: {value}"))
}

fn blocks<T>(entries: &BTreeMap<Text, T>, body: fn(&T) -> Vec<String>) -> Vec<String> {
    entries.iter().flat_map(|(name, entry)| block(name, body(entry), "{}")).collect()
}

fn block(key: &str, body: Vec<String>, empty: &str) -> Vec<String> {
    if body.is_empty() { vec![format!("{}: {empty}", scalar(key))] } else { optional_block(key, body) }
}

fn optional_block(key: &str, body: Vec<String>) -> Vec<String> {
    let head = (!body.is_empty()).then(|| format!("{}:", scalar(key)));
    head.into_iter().chain(body.into_iter().map(|line| indent(&line))).collect()
}

fn item(body: Vec<String>) -> impl Iterator<Item = String> {
    body.into_iter().enumerate().map(|(index, line)| if index == 0 { format!("- {line}") } else { indent(&line) })
}

fn indent(line: &str) -> String {
    if line.is_empty() { String::new() } else { format!("  {line}") }
}

fn exact_if(is_exact: bool, text: &str) -> String {
    if is_exact || text.is_empty() { format!("{{exact: {}}}", scalar(text)) } else { scalar(text) }
}

fn scalar(text: &str) -> String {
    let is_plain = text.starts_with(|it: char| it.is_ascii_alphabetic())
        && !text.ends_with(':')
        && text.chars().all(|it| it.is_ascii_alphanumeric() || "._-/:*".contains(it))
        && !["y", "n", "yes", "no", "on", "off", "true", "false", "null"]
            .iter()
            .any(|it| it.eq_ignore_ascii_case(text));
    let escape = |it: char| match it {
        '"' | '\\' => format!("\\{it}"),
        '\n' => "\\n".to_owned(),
        _ if is_printable(it) => it.to_string(),
        _ => format!("\\U{:08x}", u32::from(it)),
    };
    if is_plain { text.to_owned() } else { format!("\"{}\"", text.chars().map(escape).collect::<String>()) }
}

fn is_printable(letter: char) -> bool {
    letter == ' ' || letter.is_ascii_graphic() || letter.is_alphanumeric()
}
