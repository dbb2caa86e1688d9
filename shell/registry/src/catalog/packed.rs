//! Keeps a value as JSON text. Parsed, its maps can take a hundred times as much memory.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

/// Equal values have equal text, because their maps are sorted.
#[derive(Clone, Debug, PartialEq)]
pub struct Packed<T>(Box<str>, PhantomData<T>);

impl<T: Serialize + DeserializeOwned> Packed<T> {
    pub fn new(value: T) -> Packed<T> {
        Packed(serde_json::to_string(&value).expect("its keys are strings").into(), PhantomData)
    }

    pub fn get(&self) -> T {
        serde_json::from_str(&self.0).expect("it was parsed before, at this depth or a greater one")
    }

    pub fn bytes(&self) -> usize {
        self.0.len()
    }
}
