//! Tests one field of a JSON value, without building the document in memory.

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::fmt;

/// `customer.id=42`, `items.0.sku=a-1`, or a path alone to test that the field exists.
#[derive(Clone, Debug)]
pub struct JsonField {
    path: Vec<String>,
    expected: Option<String>,
}

impl JsonField {
    /// `None` if the path has an empty step.
    pub fn parse(text: &str) -> Option<JsonField> {
        let (path, expected) =
            text.split_once('=').map_or((text, None), |(path, value)| (path, Some(value.to_owned())));
        let path: Vec<String> = path.split('.').map(str::to_owned).collect();
        path.iter().all(|step| !step.is_empty()).then_some(JsonField { path, expected })
    }

    /// A value that is not JSON does not match.
    pub fn matches(&self, json: &[u8]) -> bool {
        self.test(json) == Some(true)
    }

    /// `None` if the value is not JSON.
    pub fn test(&self, json: &[u8]) -> Option<bool> {
        let mut parser = serde_json::Deserializer::from_slice(json);
        let found = Walk { path: &self.path, expected: self.expected.as_deref() }.deserialize(&mut parser);
        found.ok().filter(|_| parser.end().is_ok())
    }
}

/// The rest of the path, at one value of the document.
#[derive(Clone, Copy)]
struct Walk<'a> {
    path: &'a [String],
    expected: Option<&'a str>,
}

impl Walk<'_> {
    fn is(self, equals: impl FnOnce(&str) -> bool) -> bool {
        self.path.is_empty() && self.expected.is_none_or(equals)
    }

    fn descend(self) -> Self {
        Walk { path: &self.path[1..], ..self }
    }
}

impl<'de> DeserializeSeed<'de> for Walk<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Walk<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(self.is(|expected| expected == "null"))
    }

    fn visit_bool<E>(self, value: bool) -> Result<bool, E> {
        Ok(self.is(|expected| expected.parse() == Ok(value)))
    }

    fn visit_i64<E>(self, value: i64) -> Result<bool, E> {
        Ok(self.is(|expected| expected.parse() == Ok(value)))
    }

    fn visit_u64<E>(self, value: u64) -> Result<bool, E> {
        Ok(self.is(|expected| expected.parse() == Ok(value)))
    }

    fn visit_f64<E>(self, value: f64) -> Result<bool, E> {
        // Parsed as the document was, so that both are rounded alike.
        Ok(self.is(|expected| serde_json::from_str::<f64>(expected).ok() == Some(value)))
    }

    fn visit_str<E>(self, value: &str) -> Result<bool, E> {
        Ok(self.is(|expected| expected == value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<bool, A::Error> {
        let wanted = self.path.first().and_then(|step| step.parse::<usize>().ok());
        let mut found = self.is(|_| false);
        for index in 0_usize.. {
            let element = match wanted == Some(index) {
                true => elements.next_element_seed(self.descend())?,
                false => elements.next_element::<IgnoredAny>()?.map(|_| false),
            };
            let Some(matches) = element else { break };
            found |= matches;
        }
        Ok(found)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<bool, A::Error> {
        let mut found = self.is(|_| false);
        let key = Walk { path: &[], expected: self.path.first().map(String::as_str) };
        while let Some(is_step) = entries.next_key_seed(key)? {
            if is_step && !self.path.is_empty() {
                found |= entries.next_value_seed(self.descend())?;
            } else {
                entries.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_compared_exactly() {
        let json = br#"{"id":9007199254740993,"max":18446744073709551615,"a":{"b":[null,{"c":"x=\u0079"}]},"f":0.1,"ok":true}"#;
        let matches = |text| JsonField::parse(text).expect("a valid path").matches(json);
        for text in
            ["id=9007199254740993", "max=18446744073709551615", "a.b.1.c=x=y", "a.b.0=null", "a.b", "f=0.10", "ok=true"]
        {
            assert!(matches(text), "{text}");
        }
        for text in ["id=9007199254740992", "a.b.2", "a=1", "c", "id.x", "ok=false"] {
            assert!(!matches(text), "{text}");
        }
    }

    #[test]
    fn deep_or_malformed_documents_do_not_match() {
        let field = JsonField::parse(&["0"; 10_000].join(".")).expect("a valid path");
        assert!(!field.matches("[".repeat(100_000).as_bytes()));
        assert!(!JsonField::parse("a").expect("a valid path").matches(br#"{"a":1} trailing"#));
        assert!(JsonField::parse("a..b").is_none());
    }
}
