//! Copies the source's schemas on behalf of the brokers whose records wait for them; see `copier::schema_gate`.

use crate::{Error, Host, Result, Spec};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use types::Instant;

/// Bounds the requests to the source's registry, however many brokers ask.
const INTERVAL_MS: u64 = 1_000;
const POLL_MS: u64 = 20;

/// How a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SchemaId {
    Id(i32),
    Guid([u8; 16]),
}

/// By topic.
pub type SchemaIds = BTreeMap<String, BTreeSet<SchemaId>>;

/// Call it after reading high watermarks: a schema is registered before the records that use it.
pub(crate) async fn copy(host: &dyn Host, spec: &Spec) -> Result<()> {
    if !spec.copies_schemas {
        return Ok(());
    }
    let copied = host.copy_schemas(spec, false).await;
    let copied = copied.and_then(|it| it.ok_or(Error::from("the source has no schema.registry.url".to_owned())));
    copied.map(drop).map_err(|error| error.context("cannot copy the schemas"))
}

/// Lets concurrent requests share a copy.
#[derive(Default)]
pub(crate) struct Requests {
    next_at: Cell<Instant>,
    /// The last copy that has ended, and when it began.
    last: RefCell<Option<(Instant, Result<()>)>>,
    /// The running copy holds a clone, which a cancellation releases too.
    running: Rc<()>,
}

impl Requests {
    /// Returns the result of a copy that began after this call.
    pub async fn copy(&self, host: &(dyn Host + 'static), spec: &Spec) -> Result<()> {
        let requested_at = host.now().at;
        loop {
            host.sleep(POLL_MS).await;
            if let Some((_, result)) = self.last.borrow().as_ref().filter(|(began, _)| *began > requested_at) {
                return result.clone();
            }
            let began = host.now().at;
            if Rc::strong_count(&self.running) == 1 && began >= self.next_at.get() {
                let _running = self.running.clone();
                self.next_at.set(began.plus_ms(INTERVAL_MS));
                let result = copy(host, spec).await;
                self.last.replace(Some((began, result.clone())));
                return result;
            }
        }
    }
}
