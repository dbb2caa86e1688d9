//! Turns a file and its imports, as text or serialized, into resolved descriptors.

use super::bounds::{self, Totals};
use super::model::{Label, Model, Type};
use super::wire::{self, Reader};
use super::{builtins, excerpt, structure, validator};
use crate::{Error, Import};
use base64ct::{Base64Unpadded, Encoding};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, SourceCodeInfo};
use prost_reflect::{DescriptorPool, FileDescriptor};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::LazyLock;

/// What Confluent's registry and clients call the file of a schema.
const ROOT: &str = "default";
/// Above this, errors have no line numbers: `prost-reflect` searches all locations for each error and option.
const LOCATIONS_MAX: usize = 5000;

const NAME_FIELD: u32 = 1;
const DEPENDENCY_FIELD: u32 = 3;
const SOURCE_CODE_INFO_FIELD: u32 = 9;
const PUBLIC_DEPENDENCY_FIELD: u32 = 10;
const WEAK_DEPENDENCY_FIELD: u32 = 11;

pub struct File {
    /// Its own list of dependencies is flattened; see [`Compiler::exports`].
    pub descriptor: FileDescriptor,
    pub dependencies: Vec<Dependency>,
    pub memory_bytes: usize,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dependency {
    pub modifier: Modifier,
    pub name: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Modifier {
    Plain,
    Public,
    Weak,
}

impl File {
    pub fn serialized(&self) -> Vec<u8> {
        with_header(&self.descriptor.encode_to_vec(), ROOT, &self.dependencies)
    }
}

pub fn compile(text: &str, imports: &[Import<'_>]) -> Result<File, Error> {
    let mut compiler = Compiler { imports, importers: vec![ROOT.to_owned()], ..Compiler::default() };
    let source = Source::read(ROOT, text, &mut compiler.totals)?;
    let dependencies = compiler.add(ROOT, source)?;
    let descriptor = compiler.pool.get_file_by_name(ROOT).expect("it was just added");
    Ok(File { descriptor, dependencies, memory_bytes: compiler.totals.memory_bytes() })
}

#[derive(Default)]
struct Compiler<'a> {
    imports: &'a [Import<'a>],
    pool: DescriptorPool,
    totals: Totals,
    /// The chain of files that wait for an import.
    importers: Vec<String>,
    /// For each added file, itself and all that it imports publicly. The pool is given these as plain imports, because it
    /// misses chains of public imports, and takes exponential time for a dense graph of them.
    exports: BTreeMap<String, BTreeSet<String>>,
}

impl Compiler<'_> {
    fn add(&mut self, name: &str, source: Source) -> Result<Vec<Dependency>, Error> {
        let (mut visible, mut exports) = (BTreeSet::new(), BTreeSet::from([name.to_owned()]));
        for dependency in &source.dependencies {
            self.import(&dependency.name)?;
            visible.extend(self.exports[&dependency.name].iter().cloned());
            if dependency.modifier == Modifier::Public {
                exports.extend(self.exports[&dependency.name].iter().cloned());
            }
        }
        let visible: Vec<_> = visible.into_iter().map(|name| Dependency { modifier: Modifier::Plain, name }).collect();
        source
            .resolve(&with_header(&source.bytes, name, &visible), &mut self.pool)
            .map_err(|error| within(name, error))?;
        self.exports.insert(name.to_owned(), exports);
        Ok(source.dependencies)
    }

    fn import(&mut self, name: &str) -> Result<(), Error> {
        if self.exports.contains_key(name) {
            return Ok(());
        }
        if self.importers.iter().any(|importer| importer == name) {
            return Err(Error(format!("the import {:?} is circular", excerpt(name, 200))));
        }
        let source = self.find(name)?;
        self.importers.push(name.to_owned());
        self.add(name, source)?;
        self.importers.pop();
        Ok(())
    }

    /// The standard files take precedence over references, since options and JSON depend on their definitions.
    fn find(&mut self, name: &str) -> Result<Source, Error> {
        if let Some(file) = builtins::standard(name) {
            return Source::new(&file, file.encode_to_vec(), &mut self.totals);
        }
        let builtin = builtins::text(name);
        let reference = self.imports.iter().rfind(|import| import.name == name).map(|import| import.text);
        let text = reference.or(builtin.as_deref()).ok_or_else(|| {
            Error(format!(
                "the import {:?} is not built in, and the schema has no reference of that name",
                excerpt(name, 200)
            ))
        })?;
        bounds::at_most(name.len(), bounds::NAME_BYTES_MAX, "bytes in the name of an import")?;
        Source::read(name, text, &mut self.totals).map_err(|error| within(name, error))
    }
}

/// A checked `FileDescriptorProto`. It is kept serialized, because the generated type drops custom options.
struct Source {
    bytes: Vec<u8>,
    dependencies: Vec<Dependency>,
    locations: Option<SourceCodeInfo>,
}

impl Source {
    fn read(name: &str, text: &str, totals: &mut Totals) -> Result<Source, Error> {
        let digits = text.trim().trim_end_matches('=');
        if digits.is_empty() {
            Err(Error("the schema is empty".to_owned()))
        } else if digits.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/')) {
            Source::deserialize(digits, totals)
        } else {
            Source::parse(name, text.trim_start_matches('\u{feff}'), totals)
        }
    }

    fn parse(name: &str, text: &str, totals: &mut Totals) -> Result<Source, Error> {
        if bounds::tokens(text).next().is_some_and(|(_, token)| token == "edition") {
            return Err(editions());
        }
        bounds::check_text(text, totals)?;
        let anchored = anchor_meta_options(text);
        let parsed = protox::file::File::from_source(name, anchored.as_deref().unwrap_or(text));
        let mut file = FileDescriptorProto::from(parsed.map_err(|error| describe(name, &error))?);
        let has_meta = file.package() == "confluent"
            || file.dependency.iter().any(|name| name.rsplit('/').next() == Some("meta.proto"));
        if anchored.is_some() && !has_meta {
            file.dependency.push(builtins::META.to_owned());
        }
        let locations = file.source_code_info.take().filter(|info| info.location.len() <= LOCATIONS_MAX);
        let mut source = Source::new(&file, file.encode_to_vec(), totals)?;
        source.locations = locations;
        Ok(source)
    }

    fn deserialize(digits: &str, totals: &mut Totals) -> Result<Source, Error> {
        let invalid =
            |reason: String| Error(format!("neither .proto text nor a FileDescriptorProto in base64: {reason}"));
        let bytes = Base64Unpadded::decode_vec(digits).map_err(|error| invalid(error.to_string()))?;
        let root = &DESCRIPTORS.messages[DESCRIPTORS.by_name["google.protobuf.FileDescriptorProto"]];
        let messages = validator::validate(&DESCRIPTORS, root, &bytes).map_err(|error| invalid(error.0))?;
        // A declaration in text has at least three tokens.
        totals.tokens += 3 * messages;
        totals.check()?;
        let file = FileDescriptorProto::decode(&bytes[..]).map_err(|error| invalid(error.to_string()))?;
        match file.syntax.as_deref() {
            None | Some("proto2" | "proto3") => Source::new(&file, bytes, totals),
            Some("editions") => Err(editions()),
            Some(syntax) => Err(Error(format!("the syntax {:?} is unknown", excerpt(syntax, 100)))),
        }
    }

    fn new(file: &FileDescriptorProto, bytes: Vec<u8>, totals: &mut Totals) -> Result<Source, Error> {
        totals.descriptor_bytes += bytes.len();
        structure::check(file, totals)?;
        let imports = file.dependency.len().max(file.public_dependency.len()).max(file.weak_dependency.len());
        bounds::at_most(imports, bounds::IMPORTS_MAX, "imports in a file")?;
        let mut dependencies: Vec<Dependency> = Vec::new();
        for (index, name) in (0..).zip(&file.dependency) {
            let modifier = match (file.public_dependency.contains(&index), file.weak_dependency.contains(&index)) {
                (true, _) => Modifier::Public,
                (false, true) => Modifier::Weak,
                (false, false) => Modifier::Plain,
            };
            if dependencies.iter().all(|earlier| earlier.name != *name) {
                dependencies.push(Dependency { modifier, name: name.clone() });
            }
        }
        Ok(Source { bytes, dependencies, locations: None })
    }

    /// After an error it tries again with the locations, which would otherwise stay in the pool.
    fn resolve(&self, bytes: &[u8], pool: &mut DescriptorPool) -> Result<(), Error> {
        let Err(mut error) = pool.decode_file_descriptor_proto(bytes) else { return Ok(()) };
        if let Some(locations) = &self.locations {
            let mut located = bytes.to_vec();
            wire::put_bytes(&mut located, SOURCE_CODE_INFO_FIELD, &locations.encode_to_vec());
            error = pool.decode_file_descriptor_proto(&located[..]).err().unwrap_or(error);
        }
        Err(describe(error.file().unwrap_or_default(), &error))
    }
}

/// `descriptor.proto`, to check a serialized file before it is decoded. Compilers leave no option uninterpreted, and the
/// text of one would escape the limit on nesting, so its field gets a type that no such option has.
static DESCRIPTORS: LazyLock<Model> = LazyLock::new(|| {
    let descriptor = DescriptorPool::global().get_file_by_name("google/protobuf/descriptor.proto").expect("built in");
    let mut model = Model::new(&File { descriptor, dependencies: Vec::new(), memory_bytes: 0 });
    let fields = model.messages.iter_mut().flat_map(|message| &mut message.fields);
    for field in fields.filter(|field| field.name == "uninterpreted_option") {
        (field.kind, field.label) = (Type::Bool, Label::Optional);
    }
    model
});

/// Replaces the name and the imports of a serialized file, and removes its source locations.
fn with_header(file: &[u8], name: &str, dependencies: &[Dependency]) -> Vec<u8> {
    let mut out = Vec::with_capacity(file.len());
    wire::put_bytes(&mut out, NAME_FIELD, name.as_bytes());
    for (index, dependency) in (0..).zip(dependencies) {
        wire::put_bytes(&mut out, DEPENDENCY_FIELD, dependency.name.as_bytes());
        match dependency.modifier {
            Modifier::Plain => {}
            Modifier::Public => wire::put_integer(&mut out, PUBLIC_DEPENDENCY_FIELD, index),
            Modifier::Weak => wire::put_integer(&mut out, WEAK_DEPENDENCY_FIELD, index),
        }
    }
    let replaced =
        [NAME_FIELD, DEPENDENCY_FIELD, SOURCE_CODE_INFO_FIELD, PUBLIC_DEPENDENCY_FIELD, WEAK_DEPENDENCY_FIELD];
    for (number, value) in Reader(file).fields().filter(|(number, _)| !replaced.contains(number)) {
        wire::put_field(&mut out, number, value);
    }
    out
}

/// Confluent recognizes options such as `(confluent.field_meta)` by their spelling: without an import, and also in a
/// package such as `io.confluent`, where the name needs a leading dot. `None` if the text has no such option.
fn anchor_meta_options(text: &str) -> Option<String> {
    let (mut anchored, mut copied) = (String::new(), 0);
    for (position, _) in bounds::tokens(text).filter(|(_, token)| *token == "(") {
        let rest = &text[position + 1..];
        let name = rest.split(|next| !bounds::is_word(next) && next != '.').next().unwrap_or_default();
        if is_meta_option(name) {
            anchored.extend([&text[copied..=position], "."]);
            copied = position + 1;
        }
    }
    (copied > 0).then(|| anchored + &text[copied..])
}

pub fn is_meta_option(name: &str) -> bool {
    let target = name.strip_prefix("confluent.").and_then(|name| name.strip_suffix("_meta"));
    matches!(target, Some("file" | "message" | "field" | "enum" | "enum_value"))
}

fn editions() -> Error {
    Error("Protobuf editions are not supported; use the syntax proto2 or proto3".to_owned())
}

/// Both libraries give the position only in `Debug`, as `FILE:LINE:COLUMN: MESSAGE`.
fn describe(file: &str, error: &dyn Debug) -> Error {
    let text = format!("{error:?}");
    let text = text.strip_prefix(file).and_then(|rest| rest.strip_prefix(':')).unwrap_or(&text).trim_start();
    let line = if text.starts_with(|first: char| first.is_ascii_digit()) { "line " } else { "" };
    Error(format!("{line}{}", excerpt(text, 1000)))
}

fn within(file: &str, error: Error) -> Error {
    if file == ROOT { error } else { Error(format!("in the import {file:?}: {error}")) }
}
