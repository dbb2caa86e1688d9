//! Whether a reader's schema resolves against a writer's, with the verdicts of Confluent's Java client. Unlike that
//! client, it does not count a default that Java's reader cannot use.

mod report;

use super::defaults::Defaults;
use super::model::{Enum, Field, Kind, Primitive, Record, Schema, Type, TypeId};
use crate::Incompatibility;
use crate::limits::INCOMPATIBILITIES_MAX;
use std::collections::BTreeMap;

/// Each type of the reader may meet each type of the writer, and recursive types nest as deeply as there are such pairs.
const STEPS_MAX: usize = 1 << 22;
const DEPTH_MAX: usize = 500;
/// The cost of something that stays in memory.
const STORED_STEPS: usize = 8;
/// Java compares the fields even of branches with different names. That takes quadratic time, so wider unions skip them.
const NARROW_BRANCHES_MAX: usize = 32;

pub fn compare(reader: &Schema, writer: &Schema) -> Vec<Incompatibility> {
    let mut checker = Checker {
        reader,
        writer,
        defaults: Defaults::new(reader),
        verdicts: BTreeMap::new(),
        failures: Vec::new(),
        steps_left: STEPS_MAX,
    };
    match checker.check(Pair { reader: reader.root, writer: writer.root }, 0) {
        Ok(None) => Vec::new(),
        Ok(Some(failure)) => report::describe(&checker, failure),
        Err(Abort::Ambiguous(field)) => vec![Incompatibility {
            kind: "AMBIGUOUS_FIELD_ALIAS",
            description: format!(
                "The reader's field '{}' and its aliases match several fields of the writer",
                field.name
            ),
        }],
        Err(Abort::TooComplex) => vec![Incompatibility {
            kind: "SCHEMA_TOO_COMPLEX",
            description: format!(
                "Comparing the reader and the writer takes more than {STEPS_MAX} steps or {DEPTH_MAX} levels"
            ),
        }],
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pair {
    reader: TypeId,
    writer: TypeId,
}

/// Why a pair is incompatible. Failures refer to each other by index, because many paths can lead to one pair.
struct Failure<'a> {
    pair: Pair,
    causes: Vec<Cause<'a>>,
}

enum Cause<'a> {
    Type,
    Name,
    Size,
    Symbols,
    MissingDefault(usize, &'a Field),
    /// No branch of the reader reads the writer's type. `closest` is the failure of the branch that was meant for it.
    Branch {
        closest: Option<usize>,
    },
    Within(Step<'a>, usize),
}

#[derive(Clone, Copy)]
enum Step<'a> {
    Field(usize, &'a Field),
    Items,
    Values,
    Branch(usize),
}

/// Ends the comparison, even within a branch that is only being tried.
enum Abort<'a> {
    Ambiguous(&'a Field),
    TooComplex,
}

struct Checker<'a> {
    reader: &'a Schema,
    writer: &'a Schema,
    defaults: Defaults<'a>,
    verdicts: BTreeMap<Pair, Option<usize>>,
    failures: Vec<Failure<'a>>,
    steps_left: usize,
}

impl<'a> Checker<'a> {
    /// The index of the pair's failure, if it has one.
    fn check(&mut self, pair: Pair, depth: usize) -> Result<Option<usize>, Abort<'a>> {
        self.spend(1)?;
        if let Some(&verdict) = self.verdicts.get(&pair) {
            return Ok(verdict);
        }
        if depth > DEPTH_MAX {
            return Err(Abort::TooComplex);
        }
        // A pair that is met again within itself counts as compatible there.
        self.verdicts.insert(pair, None);
        let mut causes = self.causes(pair, depth + 1)?;
        causes.truncate(INCOMPATIBILITIES_MAX);
        causes.shrink_to_fit();
        self.spend(STORED_STEPS * (1 + causes.len()))?;
        if causes.is_empty() {
            return Ok(None);
        }
        self.verdicts.insert(pair, Some(self.failures.len()));
        self.failures.push(Failure { pair, causes });
        Ok(Some(self.failures.len() - 1))
    }

    fn causes(&mut self, pair: Pair, depth: usize) -> Result<Vec<Cause<'a>>, Abort<'a>> {
        let (reader, writer) = (&self.reader[pair.reader], &self.writer[pair.writer]);
        let mut causes = Vec::new();
        if self.is_same_kind(pair) && !self.has_matching_name(pair)? {
            causes.push(Cause::Name);
        }
        match (&reader.kind, &writer.kind) {
            (Kind::Primitive(reader), Kind::Primitive(writer)) if promotes(*writer, *reader) => {}
            (Kind::Fixed(reader), Kind::Fixed(writer)) => causes.extend((reader != writer).then_some(Cause::Size)),
            (Kind::Enum(reader), Kind::Enum(writer)) => {
                self.spend(writer.symbols.len())?;
                causes.extend(missing_symbols(reader, writer).next().map(|_| Cause::Symbols));
            }
            (Kind::Record(reader), Kind::Record(writer)) => self.fields(reader, writer, depth, &mut causes)?,
            (&Kind::Array(reader), &Kind::Array(writer)) => {
                causes.extend(self.within(Step::Items, Pair { reader, writer }, depth)?);
            }
            (&Kind::Map(reader), &Kind::Map(writer)) => {
                causes.extend(self.within(Step::Values, Pair { reader, writer }, depth)?);
            }
            (_, Kind::Union(branches)) => {
                for (index, &writer) in branches.iter().enumerate() {
                    causes.extend(self.within(Step::Branch(index), Pair { writer, ..pair }, depth)?);
                }
            }
            (Kind::Union(branches), _) => causes.extend(self.any_branch(branches, pair.writer, depth)?),
            _ => causes.push(Cause::Type),
        }
        Ok(causes)
    }

    fn within(&mut self, step: Step<'a>, pair: Pair, depth: usize) -> Result<Option<Cause<'a>>, Abort<'a>> {
        Ok(self.check(pair, depth)?.map(|failure| Cause::Within(step, failure)))
    }

    fn fields(
        &mut self,
        reader: &'a Record,
        writer: &'a Record,
        depth: usize,
        causes: &mut Vec<Cause<'a>>,
    ) -> Result<(), Abort<'a>> {
        for (position, field) in reader.fields.iter().enumerate() {
            self.spend(1 + field.aliases.len())?;
            let names = std::iter::once(&field.name).chain(&field.aliases);
            let mut matches = names.filter_map(|name| writer.positions.get(name));
            match (matches.next(), matches.next()) {
                (Some(_), Some(_)) => return Err(Abort::Ambiguous(field)),
                (Some(&found), None) => {
                    let pair = Pair { reader: field.type_id, writer: writer.fields[found].type_id };
                    causes.extend(self.within(Step::Field(position, field), pair, depth)?);
                }
                (None, _) if self.defaults.is_valid(field) => {}
                (None, _) => causes.push(Cause::MissingDefault(position, field)),
            }
        }
        Ok(())
    }

    fn any_branch(
        &mut self,
        branches: &[TypeId],
        writer: TypeId,
        depth: usize,
    ) -> Result<Option<Cause<'a>>, Abort<'a>> {
        let mut closest = None;
        for &reader in branches {
            let pair = Pair { reader, writer };
            let has_matching_name = self.has_matching_name(pair)?;
            if !has_matching_name && branches.len() > NARROW_BRANCHES_MAX {
                continue;
            }
            let Some(failure) = self.check(pair, depth)? else { return Ok(None) };
            if has_matching_name && self.is_same_kind(pair) {
                closest = closest.or(Some(failure));
            }
        }
        Ok(Some(Cause::Branch { closest }))
    }

    fn is_same_kind(&self, pair: Pair) -> bool {
        match (&self.reader[pair.reader].kind, &self.writer[pair.writer].kind) {
            (Kind::Primitive(reader), Kind::Primitive(writer)) => reader == writer,
            (reader, writer) => std::mem::discriminant(reader) == std::mem::discriminant(writer),
        }
    }

    fn has_matching_name(&mut self, pair: Pair) -> Result<bool, Abort<'a>> {
        let (reader, writer) = (&self.reader[pair.reader], &self.writer[pair.writer]);
        self.spend(1 + reader.named.as_ref().map_or(0, |reader| reader.aliases.len() + reader.name.0.len() / 64))?;
        Ok(names_match(reader, writer))
    }

    fn spend(&mut self, steps: usize) -> Result<(), Abort<'a>> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(Abort::TooComplex)?;
        Ok(())
    }
}

/// The namespace may differ, except in an alias.
pub fn names_match(reader: &Type, writer: &Type) -> bool {
    match (&reader.named, &writer.named) {
        (Some(reader), Some(writer)) => {
            reader.name.simple() == writer.name.simple() || reader.aliases.contains(&writer.name)
        }
        (reader, writer) => reader.is_none() && writer.is_none(),
    }
}

pub fn promotes(writer: Primitive, reader: Primitive) -> bool {
    use Primitive::{Bytes, Double, Float, Int, Long, String};
    writer == reader
        || matches!(
            (writer, reader),
            (Int, Long | Float | Double) | (Long, Float | Double) | (Float, Double) | (Bytes, String) | (String, Bytes)
        )
}

fn missing_symbols<'a>(reader: &'a Enum, writer: &'a Enum) -> impl Iterator<Item = &'a str> {
    let symbols = writer.symbols.iter().map(String::as_str);
    symbols.filter(|&symbol| reader.default.is_none() && !reader.positions.contains_key(symbol))
}
