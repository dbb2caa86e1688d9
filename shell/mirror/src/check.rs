//! The check of a source before a link is created.

use crate::{Host, Result, Spec};
use serde::{Deserialize, Serialize};
use std::rc::Rc;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    pub cluster_id: String,
}

pub(crate) async fn run(host: &Rc<dyn Host>, _link: &str, spec: Spec) -> Result<Report> {
    Ok(Report { cluster_id: crate::peer::Peer::source(host, &spec).topology(None, true).await?.cluster_id.to_string() })
}
