//! Turns a file and its imports, as text or serialized, into resolved descriptors.

use super::bounds::{self, Totals};
use super::dialect::{self, Dialect, Features, OPTION_DEPENDENCY_FIELD, Syntax};
use super::model::{Label, Model, Type};
use super::option_filter::{Filter, Omitted};
use super::wire;
use super::{builtins, excerpt, lowering, rules, structure, synthetic_oneofs, validator};
use crate::{Error, Flaw, Import};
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
    pub dialect: Dialect,
    /// Those of each file in the pool, by its name.
    features: BTreeMap<String, Features>,
    /// The options that `descriptor` lacks.
    pub omitted: Vec<Omitted>,
    pub flaws: Vec<Flaw>,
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
    /// It provides only options, so clients do not need it.
    Option,
}

impl File {
    pub fn serialized(&self) -> Vec<u8> {
        // A client could not load a file with an import that does not exist.
        let mut dependencies = self.dependencies.clone();
        dependencies.retain(|it| it.modifier == Modifier::Option || self.features.contains_key(&it.name));
        with_header(&self.dialect.restore(&self.descriptor.encode_to_vec()), ROOT, &dependencies)
    }

    pub fn features(&self, file: &FileDescriptor) -> Features {
        self.features.get(file.name()).copied().unwrap_or(Features::new(Syntax::Proto2))
    }
}

/// Omits as few options as it can. Each attempt has its own pool, because a failure damages one.
pub fn compile(text: &str, imports: &[Import<'_>]) -> Result<File, Error> {
    attempt(text, imports, Filter::All).or_else(|_| {
        let mut bare = attempt(text, imports, Filter::Essential)?;
        match attempt(text, imports, Filter::DeclaredIn(bare.descriptor.parent_pool())) {
            Ok(mut file) => {
                let names = BTreeSet::from_iter(file.omitted.iter().map(|option| &option.name));
                let flaw = |name| Error(format!("the option {name} is not declared in the schema or its imports"));
                file.flaws.extend(names.into_iter().map(flaw).map(Flaw::from));
                Ok(file)
            }
            Err(Failure::Own(flaw)) => {
                bare.flaws.push(flaw);
                Ok(bare)
            }
            Err(Failure::InImport(_)) => Ok(bare),
        }
    })
}

/// The options of a text that do not affect the encoding, uninterpreted.
pub fn written_options(text: &str) -> Vec<Omitted> {
    let source = Source::read(ROOT, text, &mut Totals::default());
    source.map(|mut source| Filter::Essential.apply(&mut source.bytes)).unwrap_or_default()
}

fn attempt(text: &str, imports: &[Import<'_>], filter: Filter<'_>) -> Result<File, Failure> {
    let mut compiler = Compiler { imports, filter, importers: vec![ROOT.to_owned()], ..Compiler::default() };
    let mut source = Source::read(ROOT, text, &mut compiler.totals)?;
    let omitted = compiler.add(ROOT, &mut source)?;
    compiler.totals.name_bytes += omitted.iter().map(|option| option.identity.len() / 2).sum::<usize>();
    let Source { dependencies, dialect, flaws, .. } = source;
    let descriptor = compiler.pool.get_file_by_name(ROOT).expect("it was just added");
    let (features, memory_bytes) = (compiler.features, compiler.totals.memory_bytes());
    let flaws = flaws.into_iter().map(Flaw::from).collect();
    Ok(File { descriptor, dependencies, dialect, features, omitted, flaws, memory_bytes })
}

/// Why an attempt to compile a schema failed.
enum Failure {
    Own(Flaw),
    /// The message names the imported file.
    InImport(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Own(error.into())
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        match failure {
            Failure::Own(flaw) => flaw.into(),
            Failure::InImport(error) => error,
        }
    }
}

#[derive(Default)]
struct Compiler<'a> {
    imports: &'a [Import<'a>],
    filter: Filter<'a>,
    pool: DescriptorPool,
    features: BTreeMap<String, Features>,
    totals: Totals,
    /// The chain of files that wait for an import.
    importers: Vec<String>,
    /// For each added file, itself and all that it imports publicly. The pool is given these as plain imports, because it
    /// misses chains of public imports, and takes exponential time for a dense graph of them.
    exports: BTreeMap<String, BTreeSet<String>>,
}

impl Compiler<'_> {
    fn add(&mut self, name: &str, source: &mut Source) -> Result<Vec<Omitted>, Failure> {
        if source.dialect.syntax.is_edition() {
            // Otherwise the library uses its own, older definition of the features.
            self.import(builtins::DESCRIPTOR)?;
        }
        let mut missing = Vec::new();
        let (mut visible, mut exports) = (BTreeSet::new(), BTreeSet::from([name.to_owned()]));
        for dependency in &source.dependencies {
            self.import(&dependency.name)?;
            let Some(exported) = self.exports.get(&dependency.name) else {
                missing.extend((dependency.modifier != Modifier::Option).then(|| missing_import(&dependency.name)));
                continue;
            };
            visible.extend(exported.iter().cloned());
            if dependency.modifier == Modifier::Public {
                exports.extend(exported.iter().cloned());
            }
        }
        let omitted = self.filter.apply(&mut source.bytes);
        let visible: Vec<_> = visible.into_iter().map(|name| Dependency { modifier: Modifier::Plain, name }).collect();
        source
            .resolve(&with_header(&source.bytes, name, &visible), &mut self.pool)
            .map_err(|flaw| within(name, missing.first().cloned().map_or(flaw, Flaw::from)))?;
        source.flaws.extend(missing);
        let added = self.pool.get_file_by_name(name).expect("it was just added");
        self.features.insert(name.to_owned(), Features::new(source.dialect.syntax).within(|| added.options()));
        self.exports.insert(name.to_owned(), exports);
        Ok(omitted)
    }

    fn import(&mut self, name: &str) -> Result<(), Failure> {
        if self.exports.contains_key(name) {
            return Ok(());
        }
        if self.importers.iter().any(|importer| importer == name) {
            return Err(Error(format!("the import {:?} is circular", excerpt(name, 200))).into());
        }
        let Some(mut source) = self.find(name)? else { return Ok(()) };
        self.importers.push(name.to_owned());
        self.add(name, &mut source)?;
        self.importers.pop();
        Ok(())
    }

    /// The standard files take precedence over references, since options and JSON depend on their definitions.
    fn find(&mut self, name: &str) -> Result<Option<Source>, Failure> {
        if let Some(file) = builtins::standard(name) {
            return Ok(Some(Source::new(&file, file.encode_to_vec(), None, &mut self.totals)?));
        }
        let builtin = builtins::text(name);
        let reference = self.imports.iter().rfind(|import| import.name == name).map(|import| import.text);
        let Some(text) = reference.or(builtin.as_deref()) else { return Ok(None) };
        bounds::at_most(name.len(), bounds::NAME_BYTES_MAX, "bytes in the name of an import")?;
        Source::read(name, text, &mut self.totals).map(Some).map_err(|error| within(name, error.into()))
    }
}

/// A checked `FileDescriptorProto`. It is kept serialized, because the generated type drops custom options.
struct Source {
    bytes: Vec<u8>,
    dependencies: Vec<Dependency>,
    dialect: Dialect,
    flaws: Vec<Error>,
    locations: Option<SourceCodeInfo>,
}

impl Source {
    fn read(name: &str, text: &str, totals: &mut Totals) -> Result<Source, Error> {
        let digits = text.trim().trim_end_matches('=');
        if digits.is_empty() {
            Err(Error("the schema is empty".to_owned()))
        } else if is_base64(text) {
            Source::deserialize(digits, totals)
        } else {
            Source::parse(name, text.trim_start_matches('\u{feff}'), totals)
        }
    }

    fn parse(name: &str, text: &str, totals: &mut Totals) -> Result<Source, Error> {
        bounds::check_text(text, totals)?;
        let lowered = lowering::lower(text)?;
        let text = &lowered.text;
        let anchored = anchor_meta_options(text);
        let parsed = protox::file::File::from_source(name, anchored.as_deref().unwrap_or(text));
        let mut file = FileDescriptorProto::from(parsed.map_err(|error| describe(name, &error))?);
        file.message_type.iter_mut().for_each(synthetic_oneofs::rename);
        let has_meta = file.package() == "confluent"
            || file.dependency.iter().any(|name| name.rsplit('/').next() == Some("meta.proto"));
        if anchored.is_some() && !has_meta {
            file.dependency.push(builtins::META.to_owned());
        }
        let locations = file.source_code_info.take().filter(|info| info.location.len() <= LOCATIONS_MAX);
        let edition = Some(lowered.dialect).filter(|dialect| dialect.syntax.is_edition());
        if edition.is_some() {
            file.message_type.iter_mut().for_each(dialect::copy_map_features);
        }
        let mut source = Source::new(&file, file.encode_to_vec(), edition, totals)?;
        source.flaws.extend(lowered.flaws.into_iter().map(|flaw| Error(flaw.to_owned())));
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
        Source::new(&file, bytes, None, totals)
    }

    /// `dialect` replaces that of the descriptor.
    fn new(
        file: &FileDescriptorProto,
        bytes: Vec<u8>,
        dialect: Option<Dialect>,
        totals: &mut Totals,
    ) -> Result<Source, Error> {
        totals.descriptor_bytes += bytes.len();
        structure::check(file, totals)?;
        let dialect = dialect.map_or_else(|| Dialect::read(&bytes), Ok)?;
        let imports = file.dependency.len().max(file.public_dependency.len()).max(file.weak_dependency.len());
        bounds::at_most(imports.max(dialect.option_imports.len()), bounds::IMPORTS_MAX, "imports in a file")?;
        let mut dependencies: Vec<Dependency> = Vec::new();
        for (index, name) in (0..).zip(file.dependency.iter().chain(&dialect.option_imports)) {
            let modifier = match (file.public_dependency.contains(&index), file.weak_dependency.contains(&index)) {
                _ if dialect.option_imports.contains(name) => Modifier::Option,
                (true, _) => Modifier::Public,
                (false, true) => Modifier::Weak,
                (false, false) => Modifier::Plain,
            };
            if dependencies.iter().all(|earlier| earlier.name != *name) {
                dependencies.push(Dependency { modifier, name: name.clone() });
            }
        }
        dependencies.sort_by_key(|dependency| dependency.modifier == Modifier::Option);
        let mut flaws = Vec::new();
        let bytes = rules::relax(file, bytes, dialect.syntax, &mut flaws);
        Ok(Source { bytes, dependencies, dialect, flaws, locations: None })
    }

    /// After an error it tries again with the locations, which would otherwise stay in the pool.
    fn resolve(&self, bytes: &[u8], pool: &mut DescriptorPool) -> Result<(), Flaw> {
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
    let descriptor = DescriptorPool::global().get_file_by_name(builtins::DESCRIPTOR).expect("built in");
    let (dependencies, dialect, features, omitted, flaws) = Default::default();
    let mut model = Model::new(&File { descriptor, dependencies, dialect, features, omitted, flaws, memory_bytes: 0 });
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
        let field = if dependency.modifier == Modifier::Option { OPTION_DEPENDENCY_FIELD } else { DEPENDENCY_FIELD };
        wire::put_bytes(&mut out, field, dependency.name.as_bytes());
        match dependency.modifier {
            Modifier::Plain | Modifier::Option => {}
            Modifier::Public => wire::put_integer(&mut out, PUBLIC_DEPENDENCY_FIELD, index),
            Modifier::Weak => wire::put_integer(&mut out, WEAK_DEPENDENCY_FIELD, index),
        }
    }
    let replaced =
        [NAME_FIELD, DEPENDENCY_FIELD, SOURCE_CODE_INFO_FIELD, PUBLIC_DEPENDENCY_FIELD, WEAK_DEPENDENCY_FIELD];
    out.extend(wire::filtered(file, |number, _| !replaced.contains(&number)));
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

pub fn is_base64(text: &str) -> bool {
    text.trim().trim_end_matches('=').bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/'))
}

fn missing_import(name: &str) -> Error {
    Error(format!("the import {:?} is not built in, and the schema has no reference of that name", excerpt(name, 200)))
}

/// Both libraries give the position only in `Debug`, as `FILE:LINE:COLUMN: MESSAGE`.
fn describe(file: &str, error: &dyn Debug) -> Flaw {
    let text = format!("{error:?}");
    let text = text.strip_prefix(file).and_then(|rest| rest.strip_prefix(':')).unwrap_or(&text).trim_start();
    let text = excerpt(text, 1000).to_string();
    match text.split_once(": ").filter(|_| text.starts_with(|first: char| first.is_ascii_digit())) {
        Some((position, cause)) => Flaw { position: Some(position.to_owned()), cause: Error(cause.to_owned()) },
        None => Error(text).into(),
    }
}

fn within(file: &str, flaw: Flaw) -> Failure {
    if file == ROOT {
        Failure::Own(flaw)
    } else {
        Failure::InImport(Error(format!("in the import {file:?}: {}", Error::from(flaw))))
    }
}
