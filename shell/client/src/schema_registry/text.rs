//! An application's schema with its references.

use schema::{Format, Import, Schema};

/// The text of a schema, with the schemas that it refers to. A string converts into one without references.
///
/// ```
/// # use vltava_client::schema_registry::SchemaText;
/// let money = "syntax = 'proto3'; message Money { int64 cents = 1; }";
/// let order = "syntax = 'proto3'; import 'money.proto'; message Order { Money price = 1; }";
/// let schema = SchemaText::from(order).reference("money.proto", "money.proto", money);
/// ```
#[derive(Clone, Debug)]
pub struct SchemaText {
    pub(super) text: String,
    pub(super) references: Vec<Referenced>,
}

#[derive(Clone, Debug)]
pub(super) struct Referenced {
    pub name: String,
    pub subject: String,
    pub schema: SchemaText,
}

impl SchemaText {
    /// Adds a schema that is registered under its own `subject`. `name` is the full name of an Avro type, the path of a
    /// Protobuf import, or the `$ref` of a JSON Schema. Confluent's Protobuf serializers use the path as the subject.
    /// Google's and Confluent's standard imports need no reference.
    #[must_use]
    pub fn reference(
        mut self,
        name: impl Into<String>,
        subject: impl Into<String>,
        schema: impl Into<SchemaText>,
    ) -> Self {
        self.references.push(Referenced { name: name.into(), subject: subject.into(), schema: schema.into() });
        self
    }

    pub(super) fn parse(&self, format: Format) -> Result<Schema, schema::Error> {
        let mut imports = Vec::new();
        self.collect_imports(&mut imports);
        Schema::parse_lenient(format, &self.text, &imports)
    }

    /// Each comes once, and after those that it needs.
    fn collect_imports<'a>(&'a self, imports: &mut Vec<Import<'a>>) {
        for Referenced { name, schema, .. } in &self.references {
            if imports.iter().all(|import| import.name != name) {
                schema.collect_imports(imports);
                imports.push(Import { name, text: &schema.text });
            }
        }
    }
}

impl From<String> for SchemaText {
    fn from(text: String) -> SchemaText {
        SchemaText { text, references: Vec::new() }
    }
}

impl From<&str> for SchemaText {
    fn from(text: &str) -> SchemaText {
        text.to_owned().into()
    }
}
