//! The text format of manifests, pages, indexes and metadata backups.
//!
//! The first line is `vltava-KIND VERSION CRC`. The kind is the object's suffix, and `CRC` is the CRC-32C of all later
//! lines, in hexadecimal. Every other line is a name and its fields, separated by spaces. A reader ignores unknown
//! names and extra fields, and refuses another version. Times are milliseconds since 1970, and an end is the offset
//! after the last record. `manifest`, `index`, `cluster` and `inventory` list the lines of each kind.

use crate::{Bucket, Error, Result};
use base64ct::{Base64, Encoding};
use bytes::Bytes;
use std::fmt::{Arguments, Write};
use std::str::{FromStr, Split};

const VERSION: u32 = 1;

/// A decoded value, or why the document cannot be decoded.
pub(crate) type Decoded<T> = Result<T, String>;

#[derive(Default)]
pub(crate) struct Writer(String);

impl Writer {
    pub fn line(&mut self, line: Arguments<'_>) {
        writeln!(self.0, "{line}").expect("a string takes everything");
    }

    pub fn binary(&mut self, name: &str, bytes: &[u8]) {
        self.line(format_args!("{name} {}", Base64::encode_string(bytes)));
    }

    pub fn finish(mut self, kind: &str) -> Bytes {
        self.0.insert_str(0, &header(kind, record::crc32c(self.0.as_bytes())));
        self.0.into()
    }

    /// As `finish`, with empty lines up to a multiple of `block_bytes`.
    pub fn finish_padded(mut self, kind: &str, block_bytes: usize) -> Bytes {
        let bytes = header(kind, 0).len() + self.0.len();
        self.0.extend(std::iter::repeat_n('\n', bytes.next_multiple_of(block_bytes) - bytes));
        self.finish(kind)
    }
}

fn header(kind: &str, crc: u32) -> String {
    format!("vltava-{kind} {VERSION} {crc:08x}\n")
}

pub(crate) struct Fields<'a>(Split<'a, char>);

impl Fields<'_> {
    pub fn next<T: FromStr>(&mut self) -> Decoded<T> {
        self.0.next().and_then(|field| field.parse().ok()).ok_or_else(|| "a field is missing or invalid".to_owned())
    }

    pub fn binary(&mut self) -> Decoded<Bytes> {
        let decoded = self.0.next().and_then(|field| Base64::decode_vec(field).ok());
        decoded.map(Bytes::from).ok_or_else(|| "a field is not Base64".to_owned())
    }
}

/// Passes each entry to `entry`, which ignores unknown names and extra fields. Only a change that an older reader must not ignore
/// needs a new version.
pub(crate) fn decode(
    bytes: &[u8],
    kind: &str,
    entry: &mut dyn FnMut(&str, &mut Fields<'_>) -> Decoded<()>,
) -> Decoded<()> {
    let text = std::str::from_utf8(bytes).map_err(|_| "it is not text")?;
    let (header, body) = text.split_once('\n').ok_or("it has no header")?;
    let rest = header.strip_prefix("vltava-").and_then(|rest| rest.strip_prefix(kind)?.strip_prefix(' '));
    let (version, crc) = rest.and_then(|rest| rest.split_once(' ')).ok_or_else(|| format!("it is not a {kind}"))?;
    match version.parse::<u32>() {
        Ok(VERSION) => {}
        Ok(version) => return Err(format!("it has format version {version}, and this release reads only {VERSION}")),
        Err(_) => return Err("its version is not a number".to_owned()),
    }
    if crc != format!("{:08x}", record::crc32c(body.as_bytes())) {
        return Err("checksum mismatch".to_owned());
    }
    for (line, number) in body.lines().zip(2..) {
        let mut fields = Fields(line.split(' '));
        let name = fields.0.next().unwrap_or_default();
        entry(name, &mut fields).map_err(|why| format!("line {number}: {why}"))?;
    }
    Ok(())
}

pub(crate) fn read<T>(
    bucket: &dyn Bucket,
    key: &str,
    bytes_max: u64,
    decode: impl FnOnce(&[u8]) -> Decoded<T>,
) -> Result<T> {
    decode(&bucket.get(key, bytes_max)?).map_err(|why| Error::corrupt(bucket, key, why))
}

pub(crate) fn ensure(holds: bool, why: &str) -> Decoded<()> {
    if holds { Ok(()) } else { Err(why.to_owned()) }
}
