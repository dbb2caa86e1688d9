//! The wire format: varints, and numbered values.

use crate::limits::PAYLOAD_DEPTH_MAX;

pub const VARINT: u8 = 0;
pub const FIXED64: u8 = 1;
pub const BYTES: u8 = 2;
pub const GROUP: u8 = 3;
pub const GROUP_END: u8 = 4;
pub const FIXED32: u8 = 5;

pub const NUMBER_MAX: u32 = (1 << 29) - 1;
const TRUNCATED: &str = "the data ends within a value";

/// A value of a numeric wire type has `bits`, and any other has `bytes`. The default is every type's zero.
#[derive(Clone, Copy, Default)]
pub struct Value<'a> {
    pub wire_type: u8,
    pub bits: u64,
    pub bytes: &'a [u8],
}

pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// The next field's number and value, or `None` at the end.
    pub fn field(&mut self) -> Result<Option<(u32, Value<'a>)>, &'static str> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let (number, wire_type) = self.tag()?;
        let value = match wire_type {
            GROUP => Value { wire_type, bits: 0, bytes: self.group(number, 1)? },
            _ => self.value(wire_type)?,
        };
        Ok(Some((number, value)))
    }

    /// The fields of data that is known to be well formed.
    pub fn fields(mut self) -> impl Iterator<Item = (u32, Value<'a>)> {
        std::iter::from_fn(move || self.field().ok().flatten())
    }

    pub fn value(&mut self, wire_type: u8) -> Result<Value<'a>, &'static str> {
        let (bits, bytes) = match wire_type {
            VARINT => (self.varint()?, &[][..]),
            FIXED64 => (u64::from_le_bytes(self.array()?), &[][..]),
            FIXED32 => (u32::from_le_bytes(self.array()?).into(), &[][..]),
            BYTES => {
                let length = usize::try_from(self.varint()?).map_err(|_| TRUNCATED)?;
                (0, self.0.split_off(..length).ok_or(TRUNCATED)?)
            }
            _ => return Err("a tag has an invalid wire type"),
        };
        Ok(Value { wire_type, bits, bytes })
    }

    pub fn varint(&mut self) -> Result<u64, &'static str> {
        let mut bits = 0;
        for position in 0..10 {
            let byte = *self.0.split_off_first().ok_or(TRUNCATED)?;
            bits |= u64::from(byte & 0x7f) << (7 * position);
            if byte < 0x80 {
                return Ok(bits);
            }
        }
        Err("a varint has more than 10 bytes")
    }

    fn tag(&mut self) -> Result<(u32, u8), &'static str> {
        let tag = self.varint()?;
        match u32::try_from(tag >> 3) {
            Ok(number @ 1..=NUMBER_MAX) => Ok((number, tag.to_le_bytes()[0] & 7)),
            _ => Err("a tag has an invalid field number"),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        let (array, rest) = self.0.split_first_chunk().ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(*array)
    }

    fn group(&mut self, number: u32, depth: usize) -> Result<&'a [u8], &'static str> {
        if depth > PAYLOAD_DEPTH_MAX {
            return Err("groups are nested too deeply");
        }
        let start = self.0;
        loop {
            let length = start.len() - self.0.len();
            match self.tag()? {
                (end, GROUP_END) if end == number => return Ok(&start[..length]),
                (inner, GROUP) => self.group(inner, depth + 1).map(drop)?,
                (_, wire_type) => self.value(wire_type).map(drop)?,
            }
        }
    }
}

/// The value of a singular field in a well-formed message.
pub fn last(message: &[u8], number: u32) -> Option<Value<'_>> {
    Reader(message).fields().filter(|field| field.0 == number).last().map(|field| field.1)
}

/// The fields of a well-formed message that pass the test.
pub fn filtered(message: &[u8], mut keeps: impl FnMut(u32, Value<'_>) -> bool) -> Vec<u8> {
    let mut out = Vec::with_capacity(message.len());
    for (number, value) in Reader(message).fields().filter(|&(number, value)| keeps(number, value)) {
        put_field(&mut out, number, value);
    }
    out
}

pub fn replace(message: &mut Vec<u8>, number: u32, bytes: &[u8]) {
    *message = filtered(message, |other, _| other != number);
    put_bytes(message, number, bytes);
}

pub fn put_field(out: &mut Vec<u8>, number: u32, value: Value<'_>) {
    put_varint(out, u64::from(number) << 3 | u64::from(value.wire_type));
    put_value(out, value);
    if value.wire_type == GROUP {
        put_varint(out, u64::from(number) << 3 | u64::from(GROUP_END));
    }
}

pub fn put_bytes(out: &mut Vec<u8>, number: u32, bytes: &[u8]) {
    put_field(out, number, Value { wire_type: BYTES, bits: 0, bytes });
}

pub fn put_integer(out: &mut Vec<u8>, number: u32, integer: i64) {
    put_field(out, number, Value { wire_type: VARINT, bits: integer.cast_unsigned(), bytes: &[] });
}

pub fn put_value(out: &mut Vec<u8>, value: Value<'_>) {
    match value.wire_type {
        VARINT => put_varint(out, value.bits),
        FIXED64 => out.extend(value.bits.to_le_bytes()),
        FIXED32 => out.extend(low(value.bits).to_le_bytes()),
        BYTES => put_varint(out, value.bytes.len() as u64),
        _ => {}
    }
    out.extend(value.bytes);
}

#[inline]
pub fn put_varint(out: &mut Vec<u8>, mut bits: u64) {
    while bits >= 0x80 {
        out.push(bits.to_le_bytes()[0] | 0x80);
        bits >>= 7;
    }
    out.push(bits.to_le_bytes()[0]);
}

#[expect(clippy::cast_possible_truncation, reason = "a 32-bit field takes the low bits of a longer varint")]
pub fn low(bits: u64) -> u32 {
    bits as u32
}

pub fn zigzag(integer: i64) -> u64 {
    ((integer << 1) ^ (integer >> 63)).cast_unsigned()
}

pub fn unzigzag(bits: u64) -> i64 {
    (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()
}
