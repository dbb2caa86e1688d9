//! The primitive types of the Kafka protocol, and the one version of each request that is used.

use crate::Result;

pub type TopicId = [u8; 16];

#[derive(Clone, Copy)]
pub struct Api {
    pub key: i16,
    version: i16,
}

// All are flexible versions. Produce and Fetch identify the topic by its id, as current Java clients do.
pub const PRODUCE: Api = Api { key: 0, version: 13 };
pub const FETCH: Api = Api { key: 1, version: 17 };
pub const LIST_OFFSETS: Api = Api { key: 2, version: 7 };
pub const METADATA: Api = Api { key: 3, version: 12 };
pub const OFFSET_COMMIT: Api = Api { key: 8, version: 8 };
pub const FIND_COORDINATOR: Api = Api { key: 10, version: 3 };
pub const JOIN_GROUP: Api = Api { key: 11, version: 6 };
pub const HEARTBEAT: Api = Api { key: 12, version: 4 };
pub const SYNC_GROUP: Api = Api { key: 14, version: 4 };
pub const CREATE_TOPICS: Api = Api { key: 19, version: 5 };
pub const INIT_PRODUCER_ID: Api = Api { key: 22, version: 4 };
pub const ELECT_LEADERS: Api = Api { key: 43, version: 2 };

/// Appends to a buffer. Strings, bytes and arrays use the compact encoding.
pub struct Writer<'a>(pub &'a mut Vec<u8>);

impl Writer<'_> {
    pub fn request_header(&mut self, api: Api, correlation_id: i32) -> &mut Self {
        self.i16(api.key).i16(api.version).i32(correlation_id).i16(5).raw(b"fleet").no_tags()
    }

    pub fn raw(&mut self, bytes: &[u8]) -> &mut Self {
        self.0.extend_from_slice(bytes);
        self
    }

    pub fn i8(&mut self, value: i8) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i16(&mut self, value: i16) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i32(&mut self, value: i32) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn i64(&mut self, value: i64) -> &mut Self {
        self.raw(&value.to_be_bytes())
    }

    /// A partition index or a size, as an INT32.
    pub fn index(&mut self, value: usize) -> &mut Self {
        self.i32(value.try_into().expect("indexes and sizes are far below 2^31"))
    }

    pub fn varint(&mut self, mut value: usize) -> &mut Self {
        while value >= 0x80 {
            self.0.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.raw(&value.to_le_bytes()[..1])
    }

    pub fn length(&mut self, length: usize) -> &mut Self {
        self.varint(length + 1)
    }

    pub fn bytes(&mut self, bytes: impl AsRef<[u8]>) -> &mut Self {
        self.length(bytes.as_ref().len()).raw(bytes.as_ref())
    }

    pub fn null(&mut self) -> &mut Self {
        self.varint(0)
    }

    pub fn no_tags(&mut self) -> &mut Self {
        self.varint(0)
    }
}

pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// Returns the API key and the correlation id.
    pub fn request_header(&mut self) -> Result<(i16, i32)> {
        let (key, _version, correlation_id) = (self.i16()?, self.i16()?, self.i32()?);
        let client_id_bytes = self.i16()?.try_into()?;
        self.skip(client_id_bytes)?.tags()?;
        Ok((key, correlation_id))
    }

    pub fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        Ok(self.0.split_off(..count).ok_or("a message is truncated")?)
    }

    pub fn skip(&mut self, count: usize) -> Result<&mut Self> {
        self.take(count)?;
        Ok(self)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        Ok(self.take(N)?.try_into()?)
    }

    pub fn i16(&mut self) -> Result<i16> {
        self.array().map(i16::from_be_bytes)
    }

    pub fn i32(&mut self) -> Result<i32> {
        self.array().map(i32::from_be_bytes)
    }

    pub fn i64(&mut self) -> Result<i64> {
        self.array().map(i64::from_be_bytes)
    }

    /// An INT32 that must be below `count`.
    pub fn index(&mut self, count: usize) -> Result<usize> {
        let value = self.i32()?;
        let index = usize::try_from(value).ok().filter(|index| *index < count);
        Ok(index.ok_or_else(|| format!("expected an index below {count}, found {value}"))?)
    }

    /// Reads an error code, and fails unless it is NONE.
    pub fn success(&mut self, request: &str) -> Result<&mut Self> {
        match self.i16()? {
            0 => Ok(self),
            code => Err(format!("{request} failed with error code {code}").into()),
        }
    }

    pub fn varint(&mut self) -> Result<usize> {
        let mut value = 0;
        for shift in (0..35).step_by(7) {
            let [byte] = self.array()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err("a varint is too long".into())
    }

    /// Null counts as empty.
    pub fn length(&mut self) -> Result<usize> {
        Ok(self.varint()?.saturating_sub(1))
    }

    pub fn bytes(&mut self) -> Result<&'a [u8]> {
        let length = self.length()?;
        self.take(length)
    }

    pub fn tags(&mut self) -> Result<&mut Self> {
        for _ in 0..self.varint()? {
            let (_tag, size) = (self.varint()?, self.varint()?);
            self.skip(size)?;
        }
        Ok(self)
    }
}
