//! Seeded schemas, changes to them, and values.

use super::super::model::{Field, Label, Message, Model, Type};
use serde_json::{Value, json};

pub struct Random(pub u64);

impl Random {
    /// SplitMix64.
    pub fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub fn below(&mut self, limit: usize) -> usize {
        usize::try_from(self.bits() % limit as u64).unwrap()
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Replaces, inserts or removes a few bytes.
    pub fn damage(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut damaged = bytes.to_vec();
        for _ in 0..=self.below(3) {
            let (position, any, own) = (self.below(damaged.len() + 1), self.bits().to_le_bytes()[0], self.pick(bytes));
            let end = damaged.len().min(position + self.pick(&[0, 1, 1, 1]));
            damaged.splice(position..end, self.pick(&[None, Some(any), Some(own), Some(own)]));
        }
        damaged
    }
}

const TYPES: [&str; 20] = [
    "int32", "int64", "uint32", "uint64", "bool", "sint32", "sint64", "fixed32", "sfixed32", "fixed64", "sfixed64",
    "float", "double", "string", "bytes", "E", "E", "M1", "M2", "group",
];
const SHAPES: [&str; 10] = ["", "", "optional", "required", "repeated", "repeated", "a", "a", "b", "map"];

#[derive(Clone)]
pub struct Draft {
    is_proto3: bool,
    enum_values: usize,
    /// Each field's number is its position plus one.
    messages: [[Option<Slot>; 6]; 3],
}

#[derive(Clone, Copy)]
struct Slot {
    kind: &'static str,
    /// A label, a map, or the name of a oneof.
    shape: &'static str,
    key: &'static str,
    option: &'static str,
    name: &'static str,
    precedes_message: bool,
}

impl Draft {
    pub fn new(random: &mut Random) -> Draft {
        let messages = std::array::from_fn(|_| std::array::from_fn(|_| Slot::new(random)));
        Draft { is_proto3: random.below(2) == 0, enum_values: 3, messages }
    }

    pub fn mutated(&self, random: &mut Random) -> Draft {
        let mut draft = self.clone();
        for _ in 0..=random.below(3) {
            let slot = &mut draft.messages[random.below(3)][random.below(6)];
            match (random.below(12), slot.as_mut()) {
                (0, _) => draft.is_proto3 = !draft.is_proto3,
                (1, _) => draft.enum_values = 1 + random.below(4),
                (2, Some(slot)) => slot.name = "renamed_field",
                (3..=5, Some(slot)) => slot.shape = random.pick(&SHAPES),
                // Neighbors in the list are often compatible.
                (6..=9, Some(slot)) => {
                    let position = TYPES.iter().position(|kind| *kind == slot.kind).unwrap();
                    slot.kind = TYPES[(position + random.pick(&[1, TYPES.len() - 1, 5])) % TYPES.len()];
                }
                (10, Some(_)) => *slot = None,
                _ => *slot = Slot::new(random),
            }
        }
        draft
    }

    pub fn text(&self) -> String {
        let values: String = (0..self.enum_values).map(|number| format!("V{number} = {number};")).collect();
        let mut text = format!("syntax = 'proto{}'; package p; enum E {{ {values} }}", 2 + u8::from(self.is_proto3));
        for (index, slots) in self.messages.iter().enumerate() {
            let slots = || slots.iter().zip(1..).filter_map(|(slot, number)| Some((slot.as_ref()?, number)));
            text += &format!("\nmessage M{index} {{");
            for oneof in ["a", "b"] {
                let members = slots().filter(|(slot, _)| slot.shape == oneof);
                let members: String = members.map(|(slot, number)| slot.text(number, self.is_proto3)).collect();
                text += &if members.is_empty() { members } else { format!(" oneof {oneof} {{{members} }}") };
            }
            for (slot, number) in slots().filter(|(slot, _)| slot.shape.len() != 1) {
                text += &slot.text(number, self.is_proto3);
                text += &if slot.precedes_message { format!(" message N{number} {{}}") } else { String::new() };
            }
            text += " }";
        }
        text
    }
}

impl Slot {
    fn new(random: &mut Random) -> Option<Slot> {
        (random.below(4) > 0).then(|| Slot {
            kind: random.pick(&TYPES),
            shape: random.pick(&SHAPES),
            key: random.pick(&["string", "bool", "sint64", "fixed32"]),
            option: random.pick(&["", "", "[packed = true]", "[packed = false]"]),
            name: "some_field",
            precedes_message: random.below(8) == 0,
        })
    }

    fn text(&self, number: u32, is_proto3: bool) -> String {
        let Slot { key, name, .. } = self;
        let kind = if self.kind == "group" && (is_proto3 || self.shape == "map") { "M2" } else { self.kind };
        let label = match self.shape {
            "map" => return format!(" map<{key}, {kind}> {name}{number} = {number};"),
            "a" | "b" => "",
            // A message that requires itself has no value.
            "required" if is_proto3 || kind.starts_with('M') => "optional",
            "" if !is_proto3 => "optional",
            label => label,
        };
        let is_packable = label == "repeated" && !["string", "bytes", "M1", "M2"].contains(&kind);
        match kind {
            "group" => format!(" {label} group G{number} = {number} {{ optional int32 x = 1; }}"),
            _ => format!(" {label} {kind} {name}{number} = {number} {};", if is_packable { self.option } else { "" }),
        }
    }
}

pub fn value(model: &Model, message: &Message, random: &mut Random, depth: usize) -> Value {
    let (mut object, mut chosen) = (serde_json::Map::new(), Vec::new());
    for field in &message.fields {
        let is_skipped =
            depth > 2 || random.below(5) == 0 || field.oneof().is_some_and(|oneof| chosen.contains(&oneof));
        if is_skipped && field.label != Label::Required {
            continue;
        }
        chosen.extend(field.oneof());
        let count = random.below(3);
        let mut single = |field| single(model, field, random, depth);
        let value = match field.label {
            Label::Repeated => (0..count).map(|_| single(field)).collect(),
            Label::Map => {
                let parts = &model.messages[field.target].fields;
                let key = |key: Value| key.as_str().map_or_else(|| key.to_string(), str::to_owned);
                Value::Object((0..count).map(|_| (key(single(&parts[0])), single(&parts[1]))).collect())
            }
            Label::Implicit | Label::Optional | Label::Required | Label::Oneof(_) => single(field),
        };
        object.insert(field.name.clone(), value);
    }
    Value::Object(object)
}

fn single(model: &Model, field: &Field, random: &mut Random, depth: usize) -> Value {
    let bits = random.bits() >> random.pick(&[0, 0, 32, 60, 63]);
    let low = super::super::wire::low(bits);
    match field.kind {
        Type::Message | Type::Group => value(model, &model.messages[field.target], random, depth + 1),
        Type::Enum => json!(format!("V{}", random.below(model.enums[field.target].names.len()))),
        Type::String => json!(random.pick(&["", "a", "\"ž\n{"])),
        Type::Bytes => json!(random.pick(&["", "YQ==", "//4="])),
        Type::Bool => json!(bits & 1 == 1),
        Type::Float | Type::Double => json!(random.pick(&["0", "-1.5", "0.1", "1e30", "Infinity"])),
        Type::Int32 | Type::Sint32 | Type::Sfixed32 => json!(low.cast_signed()),
        Type::Uint32 | Type::Fixed32 => json!(low),
        Type::Int64 | Type::Sint64 | Type::Sfixed64 => json!(bits.cast_signed()),
        Type::Uint64 | Type::Fixed64 => json!(bits),
    }
}
