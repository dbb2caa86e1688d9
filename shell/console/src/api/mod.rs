//! The routes of the JSON API. The crate's `API.md` documents them.

mod acls;
mod brokers;
mod charts;
mod dead_letters;
mod export;
mod findings;
mod group;
mod groups;
mod jobs;
pub mod lookup;
mod mirrors;
mod overview;
mod quotas;
mod reassignments;
mod records;
mod reset;
mod subject_changes;
mod subjects;
mod tiering;
mod topic_changes;
mod topics;
mod transactions;
mod usage;
mod users;
mod visibility;

use crate::call::Call;
use crate::error::ApiError;
use crate::options::LocalFuture;
use crate::reply::Outcome;
use axum::http::{Method, StatusCode};

pub const PREFIX: &str = "/api/v1/";

/// A call that changes nothing is a GET, and one that does is a POST.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    Read,
    Write,
}

pub struct Route {
    pub effect: Effect,
    pub path: &'static str,
    /// It holds records or schemas in memory, and so needs a slot.
    pub has_records: bool,
    /// The names that it accepts, separated by spaces.
    pub parameters: &'static str,
    pub handler: fn(&Call) -> LocalFuture<'_, Outcome>,
}

macro_rules! routes {
    ($($effect:ident $path:literal $handler:path, $parameters:literal $(, records = $has_records:literal)?;)*) => {
        &[$(Route {
            effect: Effect::$effect,
            path: $path,
            has_records: false $(|| $has_records)?,
            parameters: $parameters,
            handler: |call| Box::pin($handler(call)),
        }),*]
    };
}

const ROUTES: &[Route] = routes! {
    Read "overview" overview::describe, "";
    Read "charts" charts::sample, "";
    Read "tiering" tiering::list, "";
    Read "broker/configs" brokers::configs, "broker";
    Read "broker/can-stop" brokers::can_stop, "broker";
    Write "broker/configure" brokers::configure, "broker configs confirm";
    Read "topics" topics::list, "search internal sort skip limit";
    Read "topic" topics::describe, "topic skip limit";
    Read "topic/configs" topics::configs, "topic";
    Read "topic/groups" groups::of_topic, "topic skip limit";
    Write "topic/create" topic_changes::create, "topic partitions replication_factor configs";
    Write "topic/configure" topic_changes::configure, "topic configs confirm";
    Write "topic/add-partitions" topic_changes::add_partitions, "topic partitions confirm";
    Write "topic/empty" topic_changes::empty, "topic confirm";
    Write "topic/delete" topic_changes::delete, "topic confirm";
    Read "records" records::search, "topic partition from offset timestamp key header text field limit cursor decode", records = true;
    Read "records/tail" records::tail, "topic partition key header text field cursor decode", records = true;
    Read "records/export" export::export, "topic partition from offset timestamp key header text field limit format isolation decode content", records = true;
    Read "records/transactions" visibility::describe, "topic offsets", records = true;
    Read "record" records::describe, "topic partition offset decode", records = true;
    Read "record/download" records::download, "topic partition offset part", records = true;
    Write "record/produce" records::produce, "topic record key_subject key_message value_subject value_message", records = true;
    Read "subjects" subjects::list, "search skip limit";
    Read "subject" subjects::describe, "subject version";
    Read "subject/difference" subjects::difference, "subject from to", records = true;
    Read "subject/check" subject_changes::check, "subject format schema references", records = true;
    Write "subject/register" subject_changes::register, "subject format schema references", records = true;
    Write "subject/configure" subject_changes::configure, "subject compatibility";
    Write "subject/delete" subject_changes::delete, "subject version confirm";
    Read "schema" subjects::schema, "id subject";
    Read "groups" groups::list, "search type skip limit";
    Read "group" group::describe, "group skip limit";
    Read "group/reset-preview" reset::preview, "group topic partition to value";
    Write "group/reset" reset::execute, "group offsets confirm", records = true;
    Write "group/delete" group::delete, "group confirm";
    Read "group/dead-letters" dead_letters::list, "group all limit", records = true;
    Write "group/redrive" dead_letters::redrive, "group limit confirm";
    Read "transactions" transactions::list, "skip limit";
    Write "transaction/abort" transactions::abort, "id confirm";
    Read "mirrors" mirrors::list, "";
    Read "usage" usage::list, "by sort broker long limit";
    Read "users" users::list, "search skip limit";
    Write "user/set-password" users::set_password, "user password confirm";
    Write "user/delete" users::delete, "user confirm";
    Read "acls" acls::list, "search skip limit";
    Read "acl/why" acls::why, "principal host operation resource_type resource_name";
    Write "acl/create" acls::create, "principal host operation permission resource_type resource_name pattern_type";
    Write "acl/delete" acls::delete, "principal host operation permission resource_type resource_name pattern_type confirm";
    Read "quotas" quotas::list, "skip limit";
    Write "quota/set" quotas::set, "entity limits";
    Write "quota/delete" quotas::delete, "entity confirm";
    Read "reassignments" reassignments::list, "skip limit";
    Read "reassignment/plan" reassignments::plan, "drain allow_fewer_replicas throttle skip limit";
    Write "reassignment/start" reassignments::start, "drain allow_fewer_replicas throttle confirm";
    Write "reassignment/cancel" reassignments::cancel, "confirm";
    Read "jobs" jobs::list, "";
    Write "job/stop" jobs::stop, "id";
};

impl Route {
    /// A schema is too long for a URL.
    fn method(&self) -> Method {
        if self.effect == Effect::Read && !self.takes("schema") { Method::GET } else { Method::POST }
    }

    /// A cursor of thousands of partitions is too long for a URL, so it can also be sent in a body.
    fn accepts(&self, method: &Method) -> bool {
        self.method() == method || method == Method::POST && self.takes("cursor")
    }

    fn takes(&self, parameter: &str) -> bool {
        self.parameters.split(' ').any(|name| name == parameter)
    }
}

pub fn route(method: &Method, path: &str) -> Result<&'static Route, ApiError> {
    let route =
        ROUTES.iter().find(|route| route.path == path).ok_or_else(|| ApiError::missing("the API has no such path"))?;
    match route.accepts(method) {
        true => Ok(route),
        false => Err(ApiError::new(StatusCode::METHOD_NOT_ALLOWED, format!("this path takes {}", route.method()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_every_route_with_its_parameters() {
        let manual = include_str!("../../API.md");
        for route in ROUTES {
            let names: Vec<String> = route.parameters.split_whitespace().map(|name| format!("`{name}` ")).collect();
            let row = format!("| `{} {}` | {}|", route.method(), route.path, names.concat());
            assert!(manual.contains(&row), "{row}");
        }
    }
}
