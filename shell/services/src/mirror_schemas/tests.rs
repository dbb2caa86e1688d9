//! Listings of registries that page in different ways.

use super::*;
use operations::schemas::{LocalFuture, Request, Response, Transport, TransportError};
use registry::import::Destination;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Dialect {
    CappedPages,
    NoPages,
    NoSchemaListing,
    Unauthorized,
}

/// The id of each subject's version, and whether it is deleted.
type Versions = BTreeMap<(String, i32), (i32, bool)>;

struct State {
    dialect: Dialect,
    versions: Versions,
    requests: usize,
    /// It permanently deletes its first versions before this request.
    shrinks_at: Option<usize>,
}

#[derive(Clone)]
struct Fake(Rc<RefCell<State>>);

impl Transport for Fake {
    fn name(&self) -> String {
        "source".to_owned()
    }

    fn send(&self, request: Request) -> LocalFuture<'_, Result<Response, TransportError>> {
        let mut state = self.0.borrow_mut();
        state.requests += 1;
        if state.shrinks_at == Some(state.requests) {
            state.versions.retain(|_, (id, _)| *id > 4);
        }
        let (status, body) = match state.respond(request.uri().path(), request.uri().query().unwrap_or_default()) {
            _ if state.dialect == Dialect::Unauthorized => (401, json!({ "error_code": 401, "message": "key:secret" })),
            Some(body) => (200, body),
            None => (404, Value::Null),
        };
        let response = hyper::Response::builder().status(status).body(vltava_client::Bytes::from(body.to_string()));
        Box::pin(async { Ok(response.expect("it is valid")) })
    }
}

impl State {
    fn respond(&self, path: &str, query: &str) -> Option<Value> {
        let number = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.parse::<usize>().ok());
        let page = |all: Vec<Value>| match self.dialect == Dialect::NoPages {
            true => Some(Value::from(all)),
            false => Some(all.into_iter().skip(number("offset=")?).take(number("limit=")?.min(70)).collect()),
        };
        let shown = self.versions.iter().filter(|(_, (_, is_deleted))| !is_deleted || query.contains("deleted=true"));
        let mut entries =
            shown.clone().map(|(key, (id, _))| json!({ "subject": key.0, "version": key.1, "id": id, "schema": "{}" }));
        match Vec::from_iter(path.split('/').skip(1))[..] {
            ["schemas"] if self.dialect != Dialect::NoSchemaListing => page(entries.collect()),
            ["schemas", "ids", _] => Some(json!({ "maxId": self.versions.values().map(|it| it.0).max() })),
            ["subjects"] => page(BTreeSet::from_iter(shown.map(|it| &*it.0.0)).into_iter().map(Value::from).collect()),
            ["subjects", subject, "versions"] => Some(shown.filter(|it| it.0.0 == subject).map(|it| it.0.1).collect()),
            ["subjects", subject, "versions", number] => {
                entries.find(|it| it["subject"] == subject && it["version"].as_i64() == number.parse().ok())
            }
            _ => None,
        }
    }
}

impl Fake {
    fn new(dialect: Dialect, count: i32) -> Fake {
        let versions = (0..count).map(|at| ((format!("s{:03}", at / 4), at % 4 + 1), (at + 1, at % 7 == 0))).collect();
        Fake(Rc::new(RefCell::new(State { dialect, versions, requests: 0, shrinks_at: None })))
    }

    /// Checks that the listing then has every version, and returns the number of requests.
    async fn check(&self, listing: &mut Listing) -> Result<usize, String> {
        listing.refresh(&Source::new(|| RegistryClient::new(self.clone())), &Destination::default()).await?;
        let mut state = self.0.borrow_mut();
        for (key, (id, is_deleted)) in &state.versions {
            let listed = listing.versions.get(key).map(|it| (it.id(), it.is_deleted));
            assert_eq!(listed, Some((*id, Some(*is_deleted))), "{key:?} of {:?}", state.dialect);
        }
        Ok(std::mem::take(&mut state.requests))
    }
}

#[tokio::test]
async fn every_dialect_is_listed_completely_after_each_change() -> Result<(), String> {
    for dialect in [Dialect::CappedPages, Dialect::NoPages, Dialect::NoSchemaListing] {
        for count in [0, 1, 140] {
            let (source, listing) = (Fake::new(dialect, count), &mut Listing::default());
            source.check(listing).await?;
            // A known id in another subject, its soft deletion, and a subject that is created again.
            for version in [(1, false), (1, true), (900, true)] {
                source.0.borrow_mut().versions.insert(("added".to_owned(), 1), version);
                source.check(listing).await?;
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn an_unchanged_registry_takes_three_requests() -> Result<(), String> {
    let (source, listing) = (Fake::new(Dialect::CappedPages, 500), &mut Listing::default());
    source.check(listing).await?;
    source.check(listing).await?;
    assert_eq!(source.check(listing).await?, 3);
    Ok(())
}

#[tokio::test]
async fn a_deletion_between_pages_hides_nothing() -> Result<(), String> {
    for request in 1..12 {
        let source = Fake::new(Dialect::CappedPages, 200);
        source.0.borrow_mut().shrinks_at = Some(request);
        source.check(&mut Listing::default()).await?;
    }
    Ok(())
}

#[tokio::test]
async fn errors_do_not_quote_the_response() {
    let error = Fake::new(Dialect::Unauthorized, 1).check(&mut Listing::default()).await.expect_err("it is refused");
    assert!(error.contains("HTTP 401") && !error.contains("secret"), "{error}");
}

#[tokio::test]
async fn configs_take_turns_except_at_first_and_in_a_promotion() -> Result<(), String> {
    let (mut listing, mut schedule) = (Listing::default(), Schedule::default());
    Fake::new(Dialect::CappedPages, 100).check(&mut listing).await?;
    let calls = [None, None, None, None, Some(7), Some(7)].map(|promotion| {
        let due = schedule.due(listing.versions.values(), promotion);
        schedule.mark_copied(&due);
        due
    });
    assert_eq!(calls.each_ref().map(Vec::len), [26, 10, 10, 10, 26, 10]);
    assert_eq!(BTreeSet::from_iter(calls[1..4].concat()).len(), 26);
    Ok(())
}
