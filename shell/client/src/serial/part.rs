//! Selects the key or the value of a record.

/// The part of a record that a serializer writes or a deserializer reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// The key and the value.
    pub const ALL: [Part; 2] = [Part::Key, Part::Value];

    /// Returns `key` or `value`.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.select("key", "value")
    }

    /// Returns the argument for this part, as in `part.select(&record.key, &record.value)`.
    pub fn select<T>(self, key: T, value: T) -> T {
        match self {
            Part::Key => key,
            Part::Value => value,
        }
    }
}
