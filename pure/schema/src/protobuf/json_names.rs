//! Hides equal JSON names from `prost-reflect`, which refuses them even where protoc does not. Each gets its field's name as a suffix.

use super::declarations::name_of;
use super::model::camel_case;
use super::wire;

const JSON_NAME_FIELD: u32 = 10;
/// protoc allows no NUL in a JSON name.
const SEPARATOR: &str = "\0of\0";

pub fn make_unique(field: &mut Vec<u8>) {
    let name = name_of(field);
    let json_name = read(field).unwrap_or_else(|| camel_case(&name));
    wire::replace(field, JSON_NAME_FIELD, [&json_name, SEPARATOR, &name].concat().as_bytes());
}

pub fn restore(field: &mut Vec<u8>) {
    if let Some(name) = read(field).filter(|name| name.contains(SEPARATOR)) {
        wire::replace(field, JSON_NAME_FIELD, original(&name).as_bytes());
    }
}

pub fn original(json_name: &str) -> &str {
    json_name.split_once(SEPARATOR).map_or(json_name, |(original, _)| original)
}

fn read(field: &[u8]) -> Option<String> {
    wire::last(field, JSON_NAME_FIELD).map(|name| String::from_utf8_lossy(name.bytes).into_owned())
}
