//! Confluent's message indexes: the path to a record's message type, as zigzag varints after their count.

use super::excerpt;
use super::model::{Message, Model};
use super::wire::{self, Reader};
use crate::Error;
use crate::frame::Payload;

/// The payload's type, and its bytes without the indexes.
pub fn read<'a, 'b>(model: &'a Model, payload: Payload<'b>) -> Result<(&'a Message, &'b [u8]), Error> {
    let mut reader = Reader(payload.header_rest.unwrap_or(payload.body));
    let mut next = || {
        let index = reader.varint().ok().and_then(|bits| usize::try_from(wire::unzigzag(bits)).ok());
        index.ok_or_else(|| Error("the schema id is not followed by valid message indexes".to_owned()))
    };
    let count = if payload.header_rest.is_some_and(<[u8]>::is_empty) { 0 } else { next()? };
    let mut message = child(model, &model.roots, if count == 0 { 0 } else { next()? })?;
    for _ in 1..count {
        message = child(model, &message.nested, next()?)?;
    }
    Ok((message, if payload.header_rest.is_some() { payload.body } else { reader.0 }))
}

/// Most clients count the entry types of maps, but Java's does not if it normalizes. No record is such an entry.
fn child<'a>(model: &'a Model, siblings: &[usize], index: usize) -> Result<&'a Message, Error> {
    let mut messages = siblings.iter().map(|&sibling| &model.messages[sibling]);
    let counted = siblings.get(index).map(|&sibling| &model.messages[sibling]).filter(|message| !message.is_map_entry);
    counted
        .or_else(|| messages.by_ref().filter(|message| !message.is_map_entry).nth(index))
        .ok_or_else(|| Error(format!("the schema has no message type at the index {index}")))
}

/// The index and name of each type that a record can have, among these siblings and within them.
pub fn list(model: &Model, siblings: &[usize]) -> String {
    let messages = siblings.iter().map(|&sibling| &model.messages[sibling]).enumerate();
    let declared = messages.filter(|(_, message)| !message.is_map_entry);
    String::from_iter(declared.flat_map(|(index, it)| [format!("{index} {}\n", it.name), list(model, &it.nested)]))
}

/// The type with this name, with or without its package, and its indexes.
pub fn write<'a>(model: &'a Model, name: Option<&str>) -> Result<(&'a Message, Vec<u8>), Error> {
    let Some(name) = name.map(|name| name.trim_start_matches('.')) else {
        return Ok((child(model, &model.roots, 0)?, vec![0]));
    };
    let mut path = Vec::new();
    let message = search(model, &model.roots, name, &mut path)
        .ok_or_else(|| Error(format!("the schema has no message type {:?}", excerpt(name, 200))))?;
    if path == [0] {
        return Ok((message, vec![0]));
    }
    let mut bytes = Vec::new();
    for number in [path.len()].into_iter().chain(path) {
        wire::put_varint(&mut bytes, 2 * number as u64);
    }
    Ok((message, bytes))
}

fn search<'a>(model: &'a Model, siblings: &[usize], name: &str, path: &mut Vec<usize>) -> Option<&'a Message> {
    for (index, &sibling) in siblings.iter().enumerate() {
        let message = &model.messages[sibling];
        path.push(index);
        if !message.is_map_entry && (message.name == name || message.local_name == name) {
            return Some(message);
        }
        if let Some(found) = search(model, &message.nested, name, path) {
            return Some(found);
        }
        path.pop();
    }
    None
}
