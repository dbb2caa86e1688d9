//! Parses `--name value` pairs.

use crate::Result;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::str::FromStr;

pub struct Arguments(HashMap<String, String>);

impl Arguments {
    pub fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments> {
        let mut values = HashMap::new();
        while let Some(option) = words.next() {
            let name = option.strip_prefix("--").ok_or_else(|| format!("expected an option, found {option}"))?;
            values.insert(name.to_owned(), words.next().ok_or_else(|| format!("{option} requires a value"))?);
        }
        Ok(Arguments(values))
    }

    pub fn get<T: FromStr>(&self, name: &str) -> Result<T> {
        Ok(self.optional(name)?.ok_or_else(|| format!("--{name} is required"))?)
    }

    pub fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let parse = |value: &String| value.parse().map_err(|_| format!("invalid value {value:?} for --{name}"));
        Ok(self.0.get(name).map(parse).transpose()?)
    }

    pub fn count(&self, name: &str) -> Result<usize> {
        Ok(self.get::<std::num::NonZeroUsize>(name)?.get())
    }

    pub fn brokers(&self) -> Result<Vec<SocketAddr>> {
        let parse = |text: &str| text.parse().map_err(|_| format!("expected IP:PORT in --brokers, found {text:?}"));
        Ok(self.get::<String>("brokers")?.split(',').map(parse).collect::<std::result::Result<_, _>>()?)
    }
}
