//! Names the oneof of each optional proto3 field as protoc does. `protox` may choose the name of another member.

use prost_reflect::prost_types::DescriptorProto;
use std::collections::{BTreeMap, BTreeSet};

pub fn rename(message: &mut DescriptorProto) {
    message.nested_type.iter_mut().for_each(rename);
    let optional = message.field.iter().filter(|field| field.proto3_optional());
    let owners = BTreeMap::from_iter(optional.map(|field| (field.oneof_index(), field.name())));
    let declared = (0..).zip(&message.oneof_decl).filter(|(index, _)| !owners.contains_key(index));
    let mut taken = BTreeSet::from_iter(message.field.iter().map(|field| field.name().to_owned()));
    // Duplicate fields are refused later, and would get ever longer names here.
    if taken.len() < message.field.len() {
        return;
    }
    taken.extend(declared.map(|(_, oneof)| oneof.name().to_owned()));
    for (index, oneof) in (0..).zip(&mut message.oneof_decl) {
        let Some(field) = owners.get(&index) else { continue };
        let mut name = format!("_{}", field.strip_prefix('_').unwrap_or(field));
        while !taken.insert(name.clone()) {
            name.insert(0, 'X');
        }
        oneof.name = Some(name);
    }
}
