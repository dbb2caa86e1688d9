//! Compares a mirror with its source.

use crate::{Host, Link, Result};
use serde::{Deserialize, Serialize};
use std::rc::Rc;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Request {
    pub link: String,
}

pub(crate) async fn run(_: &Rc<dyn Host>, _: &Link, _: &Request) -> Result<()> {
    Err("unwritten".to_owned().into())
}
