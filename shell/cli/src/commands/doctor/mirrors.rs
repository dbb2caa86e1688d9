//! Reports each mirror link's problems, lag, time remaining and safe point.

use super::advice::Finding;
use crate::commands::mirror::seconds;
use operations::mirror::{self, Summary};
use terminal::session::Session;
use vltava_client::{Error, ErrorCode};

/// A first copy may be further behind, as long as it is catching up.
const BEHIND_MS_MAX: u64 = 5 * 60 * 1000;
const PROBLEMS_SHOWN: usize = 5;

pub async fn examine(session: &Session) -> Vec<Finding> {
    match mirror::statuses(&session.client, None).await {
        Ok(links) => links.iter().flat_map(|link| of_link(&Summary::of(link))).collect(),
        // The check of the quorum reports a missing permission.
        Err(error) if error == Error::Unsupported || error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
            Vec::new()
        }
        Err(error) => vec![Finding::note("the cluster", format!("did not check for mirror links: {error}"))],
    }
}

fn of_link(it: &Summary) -> Vec<Finding> {
    let (about, link) = (format!("mirror link {}", it.link), &it.link);
    let see = format!("see `vltava mirror describe {link} --partitions`");
    let problems = it.problems.iter().take(PROBLEMS_SHOWN).map(|what| Finding::problem(&about, what).fix(&see));
    let [lag, remaining, age] = [it.lag_ms, it.remaining_ms, it.safe_point_age_ms].map(seconds);
    let delay = it.delayed_by.as_ref().map(|why| format!(" (delayed by: {why})")).unwrap_or_default();
    let what = format!("{}: lag {lag}, time remaining {remaining}, safe point age {age}{delay}", it.state);
    let is_behind = it.safe_point_age_ms > Some(BEHIND_MS_MAX) && it.remaining_ms.is_none_or(|ms| ms == 0);
    let state = match it.state {
        "promoted" => Finding::note(&about, "all its topics are promoted")
            .fix(format!("run `vltava mirror remove {link}` once the source is retired")),
        "paused" => Finding::note(&about, what)
            .fix(format!("run `vltava mirror resume {link}` before the source deletes records that are not copied")),
        _ if is_behind => Finding::problem(&about, what).fix(&see),
        _ => Finding::note(&about, what),
    };
    problems.chain([state]).collect()
}
