//! The primitives of Avro's binary encoding.

use super::fault::{Fault, fault};
use super::model::{Enum, TypeId};
use crate::protobuf::wire::{put_varint, unzigzag, zigzag};

#[derive(Clone)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

/// A run of items of an array or a map.
pub struct Block {
    pub count: usize,
    /// The size of the items, which a writer may state so that readers can skip them.
    pub bytes: Option<usize>,
}

impl<'a> Reader<'a> {
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes }
    }

    #[inline]
    pub fn remaining(&self) -> usize {
        self.rest.len()
    }

    #[inline]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], Fault> {
        let Some((taken, rest)) = self.rest.split_at_checked(length) else {
            return Err(fault!("the value needs {length} bytes, and the payload has {} left", self.rest.len()));
        };
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    pub fn array<const LENGTH: usize>(&mut self) -> Result<[u8; LENGTH], Fault> {
        Ok(self.take(LENGTH)?.try_into().expect("it has that length"))
    }

    #[inline]
    pub fn boolean(&mut self) -> Result<bool, Fault> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            [byte] => Err(fault!("a boolean is 0 or 1, not {byte}")),
        }
    }

    #[inline]
    pub fn long(&mut self) -> Result<i64, Fault> {
        let mut bits = 0_u64;
        for (index, &byte) in self.rest.iter().enumerate() {
            if index == 9 && byte > 1 {
                return Err(fault!("an integer has more than 64 bits"));
            }
            bits |= u64::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                self.rest = &self.rest[index + 1..];
                return Ok(unzigzag(bits));
            }
        }
        Err(fault!("the payload ends too early"))
    }

    #[inline]
    pub fn int(&mut self) -> Result<i32, Fault> {
        let number = self.long()?;
        i32::try_from(number).map_err(|_| fault!("{number} is beyond the range of an int"))
    }

    #[inline]
    fn length(&mut self) -> Result<usize, Fault> {
        let length = self.long()?;
        usize::try_from(length).map_err(|_| fault!("the length {length} is invalid"))
    }

    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], Fault> {
        let length = self.length()?;
        self.take(length)
    }

    #[inline]
    pub fn string(&mut self) -> Result<&'a str, Fault> {
        str::from_utf8(self.bytes()?).map_err(|_| fault!("a string is not valid UTF-8"))
    }

    #[inline]
    pub fn branch(&mut self, branches: &[TypeId]) -> Result<TypeId, Fault> {
        let index = self.long()?;
        let branch = usize::try_from(index).ok().and_then(|index| branches.get(index));
        branch.copied().ok_or_else(|| fault!("the union has no branch with index {index}"))
    }

    #[inline]
    pub fn symbol<'s>(&mut self, enumeration: &'s Enum) -> Result<&'s str, Fault> {
        let index = self.long()?;
        let symbol = usize::try_from(index).ok().and_then(|index| enumeration.symbols.get(index));
        symbol.map(String::as_str).ok_or_else(|| fault!("the enum has no symbol with index {index}"))
    }

    /// `None` after the last block.
    #[inline]
    pub fn block(&mut self) -> Result<Option<Block>, Fault> {
        let signed = self.long()?;
        let count = usize::try_from(signed.unsigned_abs()).unwrap_or(usize::MAX);
        let bytes = if signed < 0 { Some(self.length()?) } else { None };
        Ok((count > 0).then_some(Block { count, bytes }))
    }
}

#[inline]
pub fn write_long(number: i64, out: &mut Vec<u8>) {
    put_varint(out, zigzag(number));
}

#[inline]
pub fn write_count(count: usize, out: &mut Vec<u8>) {
    write_long(i64::try_from(count).expect("it counts something in memory"), out);
}

#[inline]
pub fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_count(bytes.len(), out);
    out.extend_from_slice(bytes);
}
