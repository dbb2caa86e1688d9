//! The worker's thread: runs its tasks and queries, and reports on its links.

use super::host::{BrokerHost, Task};
use super::{Launch, report};
use mirror::{Host, Worker};
use server::mirroring::Query;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{MissedTickBehavior, interval};

pub const PANICKED: &str = "a task panicked. This is a bug: please report it with the message on standard error";
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Without links and queries, the thread ends after this long.
const IDLE_MAX: Duration = Duration::from_secs(2);

/// Returns when it is idle. Fails when any task panics, because the others share its state.
pub fn run(launch: Launch) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().thread_name("mirror-io").build();
    let runtime = runtime.map_err(|error| format!("cannot start a runtime: {error}"))?;
    let result = runtime.block_on(async { LocalSet::new().run_until(serve(launch)).await });
    // A DNS lookup may hang.
    runtime.shutdown_background();
    result
}

async fn serve(Launch { broker, view, inbox, query, failed_at }: Launch) -> Result<(), String> {
    let inbox = &mut *inbox.lock().await;
    let (spawner, mut spawned) = mpsc::unbounded_channel::<Task>();
    let host = Rc::new(BrokerHost::new(broker, view.clone(), inbox.image.clone(), spawner));
    host.synchronize_clock().await;
    let worker = Worker::new(host.clone());
    query.into_iter().for_each(|query| host.spawn(Box::pin(respond(worker.clone(), query))));
    let mut background = std::pin::pin!(async {
        let follow = async {
            while inbox.image.wait_for(|image| image.links().next().is_some()).await.is_ok() {
                worker.run().await;
            }
        };
        tokio::join!(follow, host.follow_clock())
    });
    let (mut tasks, mut reports, mut used_at) = (JoinSet::new(), interval(REPORT_INTERVAL), Instant::now());
    reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = &mut background => return Ok(()),
            Some(task) = spawned.recv() => drop(tasks.spawn_local(task)),
            Some(query) = inbox.queries.recv() => drop(tasks.spawn_local(respond(worker.clone(), query))),
            Some(ended) = tasks.join_next() => ended.map_err(|_| PANICKED)?,
            _ = reports.tick() => {
                let links = worker.status(None);
                view.mirror().report(report::of(&links, failed_at));
                if !(links.is_empty() && tasks.is_empty() && spawned.is_empty()) {
                    used_at = Instant::now();
                } else if used_at.elapsed() >= IDLE_MAX {
                    return Ok(());
                }
            }
        }
    }
}

async fn respond(worker: Rc<Worker>, Query { json, may_alter, mut reply }: Query) {
    tokio::select! {
        result = worker.query(&json, may_alter) => drop(reply.send(result.map_err(|error| error.message))),
        () = reply.closed() => {}
    }
}
