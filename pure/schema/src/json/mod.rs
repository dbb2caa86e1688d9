//! The interface of this format. It refuses every schema.

use crate::frame::Payload;
use crate::{Error, Import, Incompatibility};

pub enum Schema {}

impl Schema {
    pub fn parse(_text: &str, _imports: &[Import<'_>]) -> Result<Schema, Error> {
        Err(Error("this format is not supported".to_owned()))
    }
    pub fn canonical(&self) -> String {
        match *self {}
    }
    pub fn normalized(&self) -> String {
        match *self {}
    }
    pub fn formatted(&self, _form: &str) -> Option<String> {
        match *self {}
    }
    pub fn incompatibilities(&self, _writer: &Schema) -> Vec<Incompatibility> {
        match *self {}
    }
    pub fn decode(&self, _payload: Payload<'_>) -> Result<String, Error> {
        match *self {}
    }
    pub fn validate(&self, _payload: Payload<'_>) -> Result<(), Error> {
        match *self {}
    }
    pub fn encode(&self, _json: &str, _message: Option<&str>) -> Result<Vec<u8>, Error> {
        match *self {}
    }
    pub fn record_name(&self, _payload: Payload<'_>) -> Option<String> {
        match *self {}
    }
}
