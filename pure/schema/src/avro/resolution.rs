//! Schema resolution: rewrites a payload of a writer's schema as one of a reader's.
//!
//! A [`Plan`] is made once for each pair of schemas. As in Java, a part that does not resolve fails only the payloads that
//! have it, such as one branch of a union.

use super::binary::{Reader, write_bytes, write_count};
use super::compatibility::{names_match, promotes};
use super::encoder::encode_default;
use super::fault::{Fault, fault};
use super::model::{Enum, Field, Kind, Logical, Primitive, Record, Schema, Type, TypeId};
use super::validator::Validator;
use crate::Error;
use crate::limits::{DECODED_BYTES_MAX, PARSED_BYTES_MAX};
use std::collections::BTreeMap;

/// The estimated memory of a step, and of a field, symbol or branch in one.
const ITEM_BYTES: usize = 64;

pub struct Plan {
    /// The first is for the schemas themselves.
    steps: Vec<Step>,
    pub memory_bytes: usize,
}

#[derive(Clone, Copy)]
struct StepId(usize);

enum Step {
    /// This type of the writer has the same encoding as the reader's.
    Copy(TypeId),
    /// To a float or a double.
    Promote {
        from: Primitive,
        to: Primitive,
    },
    /// For each of the writer's symbols, the reader's position, or its own name.
    Enum(Vec<Result<usize, String>>),
    Blocks {
        item: StepId,
        has_keys: bool,
    },
    /// For each branch of the writer's union.
    Branches(Vec<StepId>),
    /// The value becomes this branch of the reader's union.
    IntoBranch(usize, StepId),
    Record(RecordStep),
    Fail(String),
}

struct RecordStep {
    /// The names and types of the writer's fields.
    written: Vec<(String, TypeId)>,
    /// For each of the reader's fields.
    sources: Vec<Source>,
    is_in_order: bool,
}

enum Source {
    Written { position: usize, step: StepId },
    Default(Vec<u8>),
}

impl Plan {
    pub fn new(reader: &Schema, writer: &Schema) -> Result<Plan, Fault> {
        let mut planner = Planner { reader, writer, pairs: Vec::new(), ids: BTreeMap::new(), memory_bytes: 0 };
        planner.step_for(reader.root, writer.root);
        let mut steps = Vec::new();
        while let Some(&(reader, writer)) = planner.pairs.get(steps.len()) {
            steps.push(planner.step(reader, writer).unwrap_or_else(|fault| {
                let Error(why) = fault.into();
                planner.memory_bytes += why.len();
                Step::Fail(why)
            }));
            if planner.memory_bytes > PARSED_BYTES_MAX {
                return Err(fault!("resolving the schema would take more than {PARSED_BYTES_MAX} bytes"));
            }
        }
        Ok(Plan { steps, memory_bytes: planner.memory_bytes })
    }

    /// `writer` is the schema that the plan was made for.
    pub fn resolve(&self, writer: &Schema, body: &[u8]) -> Result<Vec<u8>, Fault> {
        // This bounds the depth and the counts for all that follows.
        let mut input = Validator::new(writer, body);
        input.value(writer.root, 0)?;
        input.finish()?;
        let (out, bytes_max) = (Vec::with_capacity(body.len() + 64), DECODED_BYTES_MAX.saturating_add(body.len()));
        let mut resolver = Resolver { plan: self, input: Validator::without_limit(writer, body), out, bytes_max };
        resolver.run(StepId(0))?;
        Ok(resolver.out)
    }
}

struct Planner<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    /// The reader's and the writer's type of each step, including those that are still to be planned.
    pairs: Vec<(TypeId, TypeId)>,
    ids: BTreeMap<(TypeId, TypeId), StepId>,
    memory_bytes: usize,
}

impl Planner<'_> {
    fn step_for(&mut self, reader: TypeId, writer: TypeId) -> StepId {
        self.memory_bytes += ITEM_BYTES;
        *self.ids.entry((reader, writer)).or_insert_with(|| {
            self.pairs.push((reader, writer));
            StepId(self.pairs.len() - 1)
        })
    }

    fn step(&mut self, reader_id: TypeId, writer_id: TypeId) -> Result<Step, Fault> {
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        let mismatch = || fault!("{} cannot be read as {}", writer.label(), reader.label());
        Ok(match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                Step::Branches(branches.iter().map(|&it| self.step_for(reader_id, it)).collect())
            }
            (Kind::Union(branches), _) => {
                self.memory_bytes += branches.len();
                let ranks = branches
                    .iter()
                    .enumerate()
                    .filter_map(|(index, &it)| Some((rank(&self.reader[it], writer)?, index)));
                let (_, index) = ranks.min().ok_or_else(mismatch)?;
                Step::IntoBranch(index, self.step_for(branches[index], writer_id))
            }
            _ if rank(reader, writer).is_none() => return Err(mismatch()),
            _ if !has_same_unit(reader, writer) => return Err(fault!("its logical type has another unit or scale")),
            (&Kind::Primitive(to @ (Primitive::Float | Primitive::Double)), &Kind::Primitive(from)) if from != to => {
                Step::Promote { from, to }
            }
            (Kind::Fixed(reader), Kind::Fixed(writer)) if reader != writer => {
                return Err(fault!("a fixed of {writer} bytes cannot be read as one of {reader}"));
            }
            (Kind::Enum(reader), Kind::Enum(writer)) => self.symbols(reader, writer),
            (Kind::Record(reader), Kind::Record(writer)) => Step::Record(self.record(reader, writer)?),
            (&Kind::Array(reader), &Kind::Array(writer)) => {
                Step::Blocks { item: self.step_for(reader, writer), has_keys: false }
            }
            (&Kind::Map(reader), &Kind::Map(writer)) => {
                Step::Blocks { item: self.step_for(reader, writer), has_keys: true }
            }
            _ => Step::Copy(writer_id),
        })
    }

    fn symbols(&mut self, reader: &Enum, writer: &Enum) -> Step {
        self.memory_bytes += writer.symbols.iter().map(|symbol| ITEM_BYTES + symbol.len()).sum::<usize>();
        let default = reader.default.as_ref().and_then(|symbol| reader.positions.get(symbol));
        let position =
            |symbol: &String| reader.positions.get(symbol).or(default).copied().ok_or_else(|| symbol.clone());
        Step::Enum(writer.symbols.iter().map(position).collect())
    }

    fn record(&mut self, reader: &Record, writer: &Record) -> Result<RecordStep, Fault> {
        self.memory_bytes += writer.fields.iter().map(|field| ITEM_BYTES + field.name.len()).sum::<usize>();
        let sources =
            reader.fields.iter().map(|field| self.source(field, writer).map_err(|it| it.in_field(&field.name)));
        let sources: Vec<Source> = sources.collect::<Result<_, _>>()?;
        let positions = sources.iter().filter_map(|source| match source {
            Source::Written { position, .. } => Some(position),
            Source::Default(_) => None,
        });
        let is_in_order = positions.is_sorted_by(|one, next| one < next);
        let written = writer.fields.iter().map(|field| (field.name.clone(), field.type_id)).collect();
        Ok(RecordStep { written, sources, is_in_order })
    }

    fn source(&mut self, field: &Field, writer: &Record) -> Result<Source, Fault> {
        let mut names = std::iter::once(&field.name).chain(&field.aliases);
        if let Some(&position) = names.find_map(|name| writer.positions.get(name)) {
            return Ok(Source::Written {
                position,
                step: self.step_for(field.type_id, writer.fields[position].type_id),
            });
        }
        if field.default.is_none() {
            return Err(fault!("it is missing in the writer's schema and has no default"));
        }
        if self.memory_bytes > PARSED_BYTES_MAX {
            return Err(fault!("the defaults are too large"));
        }
        let default = encode_default(self.reader, field)?;
        self.memory_bytes += ITEM_BYTES + default.len();
        Ok(Source::Default(default))
    }
}

/// `None` if the reader's type cannot be meant for the writer's. A union takes the branch with the lowest rank.
fn rank(reader: &Type, writer: &Type) -> Option<u8> {
    let is_same_kind = std::mem::discriminant(&reader.kind) == std::mem::discriminant(&writer.kind);
    let matches = match (&reader.kind, &writer.kind) {
        (&Kind::Primitive(reader), &Kind::Primitive(writer)) => promotes(writer, reader),
        _ => is_same_kind && names_match(reader, writer),
    };
    matches.then(|| u8::from(reader.label() != writer.label()))
}

/// Otherwise the same number would mean another time or amount.
fn has_same_unit(reader: &Type, writer: &Type) -> bool {
    match (reader.logical, writer.logical) {
        (Some(Logical::Temporal(reader)), Some(Logical::Temporal(writer))) => reader.unit_ns() == writer.unit_ns(),
        (Some(Logical::Decimal(reader)), Some(Logical::Decimal(writer))) => reader.scale == writer.scale,
        _ => true,
    }
}

struct Resolver<'a> {
    plan: &'a Plan,
    input: Validator<'a>,
    out: Vec<u8>,
    /// Defaults can make the result much larger than the payload.
    bytes_max: usize,
}

impl<'a> Resolver<'a> {
    fn run(&mut self, step: StepId) -> Result<(), Fault> {
        match &self.plan.steps[step.0] {
            &Step::Copy(id) => {
                let bytes = self.skip(id)?;
                self.out.extend_from_slice(bytes);
            }
            &Step::Promote { from, to } => self.promote(from, to)?,
            Step::Enum(positions) => {
                let position = self.select(positions)?.as_ref();
                let missing = |symbol| fault!("the enum has neither the symbol '{symbol}' nor a default");
                write_count(*position.map_err(missing)?, &mut self.out);
            }
            &Step::Blocks { item, has_keys } => self.blocks(item, has_keys)?,
            Step::Branches(branches) => self.select(branches).and_then(|&branch| self.run(branch))?,
            &Step::IntoBranch(index, step) => {
                write_count(index, &mut self.out);
                self.run(step)?;
            }
            Step::Record(record) if record.is_in_order => self.record(record)?,
            Step::Record(record) => self.reordered_record(record)?,
            Step::Fail(why) => return Err(fault!("{why}")),
        }
        if self.out.len() > self.bytes_max {
            return Err(fault!("the payload grows by more than {DECODED_BYTES_MAX} bytes under the reader's schema"));
        }
        Ok(())
    }

    /// Returns the bytes of the value.
    fn skip(&mut self, id: TypeId) -> Result<&'a [u8], Fault> {
        let mut before = self.input.reader.clone();
        self.input.value(id, 0)?;
        before.take(before.remaining() - self.input.reader.remaining())
    }

    fn select<T>(&mut self, choices: &'a [T]) -> Result<&'a T, Fault> {
        let index = usize::try_from(self.input.reader.long()?).ok();
        Ok(index.and_then(|index| choices.get(index)).expect("the payload is valid"))
    }

    fn promote(&mut self, from: Primitive, to: Primitive) -> Result<(), Fault> {
        let reader = &mut self.input.reader;
        match (from, to) {
            (Primitive::Float, _) => self.out.extend(f64::from(f32::from_le_bytes(reader.array()?)).to_le_bytes()),
            (_, Primitive::Float) => self.out.extend((reader.long()? as f32).to_le_bytes()),
            _ => self.out.extend((reader.long()? as f64).to_le_bytes()),
        }
        Ok(())
    }

    fn blocks(&mut self, item: StepId, has_keys: bool) -> Result<(), Fault> {
        while let Some(block) = self.input.reader.block()? {
            write_count(block.count, &mut self.out);
            for _ in 0..block.count {
                if has_keys {
                    write_bytes(self.input.reader.bytes()?, &mut self.out);
                }
                self.run(item)?;
            }
        }
        self.out.push(0);
        Ok(())
    }

    fn record(&mut self, record: &RecordStep) -> Result<(), Fault> {
        let mut next = 0;
        for source in &record.sources {
            if let Source::Written { position, .. } = *source {
                record.written[next..position].iter().try_for_each(|&(_, id)| self.input.value(id, 0))?;
                next = position + 1;
            }
            self.field(record, source)?;
        }
        record.written[next..].iter().try_for_each(|&(_, id)| self.input.value(id, 0))
    }

    fn reordered_record(&mut self, record: &RecordStep) -> Result<(), Fault> {
        let values: Vec<&[u8]> = record.written.iter().map(|&(_, id)| self.skip(id)).collect::<Result<_, _>>()?;
        let end = self.input.reader.clone();
        for source in &record.sources {
            if let Source::Written { position, .. } = *source {
                self.input.reader = Reader::new(values[position]);
            }
            self.field(record, source)?;
        }
        self.input.reader = end;
        Ok(())
    }

    fn field(&mut self, record: &RecordStep, source: &Source) -> Result<(), Fault> {
        match *source {
            Source::Written { position, step } => {
                self.run(step).map_err(|fault| fault.in_field(&record.written[position].0))
            }
            Source::Default(ref bytes) => {
                self.out.extend_from_slice(bytes);
                Ok(())
            }
        }
    }
}
