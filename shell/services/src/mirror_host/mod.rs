//! Hosts the worker of mirror links in `vltava serve`. Its thread exists only while there is a link or a query for it.

mod host;
mod report;
mod source_file;
mod thread;
mod transport;

use mirror::requests::Query as Kind;
use registry::Registry;
use server::Server;
use server::config::Config;
use server::extension::NodeView;
use server::mirroring::{Inbox, Query, Report};
use server::setting;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, oneshot};
use types::NodeId;

const RESTART_DELAY: Duration = Duration::from_secs(2);

/// What a worker needs from its broker.
#[derive(Clone)]
pub struct Broker {
    id: NodeId,
    sources_dir: PathBuf,
    request_bytes_max: usize,
    registry: Registry,
    /// The worker reaches its own cluster as the registry does.
    identity: Arc<dyn registry::Node>,
}

/// The arguments of one worker thread.
struct Launch {
    broker: Broker,
    view: NodeView,
    /// It outlives the thread.
    inbox: Arc<Mutex<Inbox>>,
    /// The query that has started the thread.
    query: Option<Query>,
    /// When an earlier thread last failed.
    failed_at: Option<Instant>,
}

impl Broker {
    pub fn new(config: &Config, registry: Registry, identity: Arc<dyn registry::Node>) -> Broker {
        let sources_dir = config.settings.get(setting!(source_file::DIRECTORY)).map_or("", |path| path.as_str()).into();
        let (id, request_bytes_max) = (config.settings.node_id(), config.request_bytes_max);
        Broker { id, sources_dir, request_bytes_max, registry, identity }
    }

    pub fn start(self, server: &Server) {
        let view = server.view();
        let inbox = view.mirror().attach().expect("a node has one worker");
        server.spawn(self.supervise(view, Arc::new(Mutex::new(inbox))));
    }

    async fn supervise(self, view: NodeView, inbox: Arc<Mutex<Inbox>>) {
        let mut failed_at = None;
        loop {
            let query = wait_for_work(&mut *inbox.lock().await).await;
            let launch = Launch { broker: self.clone(), view: view.clone(), inbox: inbox.clone(), query, failed_at };
            if let Err(why) = launch.run().await {
                tracing::error!("the mirror worker failed and will restart: {why}");
                failed_at = Some(Instant::now());
                view.mirror().report(report::of(&[], failed_at));
                tokio::time::sleep(RESTART_DELAY).await;
            }
            if inbox.lock().await.image.borrow().links().next().is_none() {
                view.mirror().report(Report::default());
            }
        }
    }
}

impl Launch {
    async fn run(self) -> Result<(), String> {
        let (sender, ended) = oneshot::channel();
        let run = move || drop(sender.send(thread::run(self)));
        let spawned = std::thread::Builder::new().name("mirror".to_owned()).spawn(run);
        spawned.map_err(|error| format!("cannot start a thread: {error}"))?;
        ended.await.unwrap_or_else(|_| Err(thread::PANICKED.to_owned()))
    }
}

/// Returns when there is a link, or with a query that needs the worker.
async fn wait_for_work(inbox: &mut Inbox) -> Option<Query> {
    loop {
        let query = tokio::select! {
            biased;
            _ = inbox.image.wait_for(|image| image.links().next().is_some()) => return None,
            query = inbox.queries.recv() => query?,
        };
        let is_status = matches!(serde_json::from_slice(&query.json), Ok(Kind::Links { .. } | Kind::Local { .. }));
        if !is_status || inbox.image.borrow().links().next().is_some() {
            return Some(query);
        }
        // It may have timed out.
        let _ = query.reply.send(Ok("[]".into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mirror::requests::{Action, Alter, Change};
    use mirror::{Source, Spec};
    use std::sync::atomic::{AtomicUsize, Ordering};
    use vltava_client::{AdminConfig, Client, Error, Target};
    use vltava_process::{free_address, poll};

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// Panics in each task that connects to its own cluster, and counts those.
    #[derive(Default)]
    struct Panicking(AtomicUsize);

    impl registry::Node for Panicking {
        fn client_configs(&self) -> Result<Vec<AdminConfig>, Error> {
            self.0.fetch_add(1, Ordering::Relaxed);
            panic!("a planted bug")
        }

        fn restored_at_ms(&self) -> registry::LocalFuture<'_, Result<Option<i64>, String>> {
            Box::pin(async { Ok(None) })
        }
    }

    async fn create_link(server: &Server) -> Result<(), Error> {
        let spec = Spec { cluster_id: "source".to_owned(), ..Spec::new(Source::Address(free_address())) };
        let change = Change { link: "old".into(), epoch: None, action: Action::Create(spec), validate_only: false };
        let client = Client::connect(&server.addresses()[0].to_string()).await?;
        client.call_admin(Target::Any, Alter(change), TIMEOUT).await.map(drop)
    }

    #[test]
    fn a_panic_restarts_the_worker_and_leaves_the_broker_ready() {
        let directory = std::env::temp_dir().join(format!("vltava-mirror-host-{}", std::process::id()));
        let options = server::config::Options {
            listen: Some(free_address()),
            data_dir: Some(directory.clone()),
            set: vec!["vltava.http.listen=none".to_owned()],
            ..Default::default()
        };
        let (config, node) = (Config::read(&options, &[]).expect("it is valid"), Arc::new(Panicking::default()));
        let registry = Registry::new(registry::Options {
            topic: "_schemas".to_owned(),
            default_compatibility: registry::Compatibility::from_name("NONE").expect("it is a level"),
            node: node.clone(),
        });
        let broker = Broker::new(&config, registry, node.clone());
        let server = Server::start(config, None, || None).expect("the node starts");
        broker.start(&server);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("there are threads");
        runtime.block_on(create_link(&server)).expect("the controller accepts the link");
        poll(TIMEOUT, || (node.0.load(Ordering::Relaxed) >= 2).then_some(())).expect("the worker restarts");
        let issues = runtime.block_on(server.view().health_issues());
        assert!(
            issues.iter().any(|it| it.kind == "mirror_worker") && !issues.iter().any(|it| it.hinders),
            "{issues:?}"
        );
        server.stop().expect("the node stops");
        std::fs::remove_dir_all(directory).expect("the test owns it");
    }
}
