//! The worker's clock, tasks and connections on a real broker.

use super::Broker;
use super::source_file::SourceFile;
use super::transport::Pool;
use crate::mirror_schemas::SchemaCopier;
use mirror::{Endpoint, Host, LocalBoxFuture, Result, SchemaIds, SchemaSummary, Source, Spec, Transport};
use server::extension::NodeView;
use server::mirroring::Image;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use types::memory::Budget;
use types::{Instant, NodeId, Now, Timestamp};
use vltava_client::{AdminConfig, Client, Error};

const CLOCK_INTERVAL: Duration = Duration::from_secs(1);

pub type Task = LocalBoxFuture<'static, ()>;

pub struct BrokerHost {
    broker: Broker,
    view: NodeView,
    image: watch::Receiver<Arc<Image>>,
    spawner: mpsc::UnboundedSender<Task>,
    schemas: SchemaCopier,
    origin: tokio::time::Instant,
    /// The cluster's time at `origin`. A step of the system's clock takes effect only once the node has accepted it.
    origin_ms: Cell<i64>,
}

impl BrokerHost {
    pub fn new(
        broker: Broker,
        view: NodeView,
        image: watch::Receiver<Arc<Image>>,
        spawner: mpsc::UnboundedSender<Task>,
    ) -> BrokerHost {
        BrokerHost {
            schemas: SchemaCopier::new(broker.registry.clone()),
            broker,
            view,
            image,
            spawner,
            origin: tokio::time::Instant::now(),
            origin_ms: Cell::new(jiff::Timestamp::now().as_millisecond()),
        }
    }

    pub async fn follow_clock(&self) {
        loop {
            tokio::time::sleep(CLOCK_INTERVAL).await;
            self.synchronize_clock().await;
        }
    }

    /// Corrects only the difference that the round trip to the shard does not explain.
    pub async fn synchronize_clock(&self) {
        let before = self.now().wall.0;
        if let Some(time) = self.view.cluster_time_ms().await {
            let error = time - time.clamp(before - 1, self.now().wall.0 + 1);
            self.origin_ms.update(|ms| ms + error);
        }
    }

    fn file(&self, name: &str) -> Result<SourceFile> {
        Ok(SourceFile::read(&self.broker.sources_dir, name, self.broker.id)?)
    }

    fn registry_properties(&self, spec: &Spec) -> Result<Vec<(String, String)>> {
        Ok(match &spec.source {
            Source::File(name) => self.file(name)?.resolved()?,
            Source::Address(_) => {
                Vec::from_iter(spec.registry_url.clone().map(|url| ("schema.registry.url".to_owned(), url)))
            }
        })
    }
}

impl Host for BrokerHost {
    fn node(&self) -> NodeId {
        self.broker.id
    }

    fn image(&self) -> Arc<Image> {
        self.image.borrow().clone()
    }

    fn budget(&self) -> Arc<Budget> {
        self.view.budget().clone()
    }

    fn request_bytes_max(&self) -> usize {
        self.broker.request_bytes_max
    }

    fn now(&self) -> Now {
        let micros = u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX);
        Now { at: Instant(micros), wall: Timestamp(self.origin_ms.get().saturating_add_unsigned(micros / 1000)) }
    }

    fn sleep_until(&self, at: Instant) -> Task {
        match Duration::from_micros(at.0).checked_sub(self.origin.elapsed()) {
            Some(left) => Box::pin(tokio::time::sleep(left)),
            // A timer would wait for the next millisecond.
            None => Box::pin(tokio::task::yield_now()),
        }
    }

    fn spawn(&self, task: Task) {
        // The thread may be ending.
        let _ = self.spawner.send(task);
    }

    fn connect(&self, endpoint: &Endpoint) -> Result<Rc<dyn Transport>> {
        let adjusted = |mut config: AdminConfig| {
            endpoint.adjust(&mut config.options);
            config
        };
        let start = |config| Client::lazy(adjusted(config));
        let text = |error: Error| error.to_string();
        Ok(Rc::new(match &endpoint.source {
            None => {
                let mut configs = self.broker.identity.client_configs().map_err(text)?.into_iter();
                let own = configs.next().expect("a node has an identity");
                Pool::local(start(own).map_err(text)?, configs.next().map(adjusted))
            }
            Some(Source::File(name)) => {
                let file = self.file(name)?;
                Pool::Source(start(file.admin_config()?).map_err(|error| file.problem(&text(error)))?)
            }
            // Not parsed as an option, since config providers must not see what a client has sent.
            Some(Source::Address(servers)) => {
                let mut config = AdminConfig::default();
                config.options.bootstrap = vltava_client::addresses(servers).map_err(text)?;
                Pool::Source(start(config).map_err(text)?)
            }
        }))
    }

    fn copy_schemas(&self, spec: &Spec, is_dry_run: bool) -> LocalBoxFuture<'static, Result<Option<SchemaSummary>>> {
        let copy = self.registry_properties(spec).map(|properties| self.schemas.copy(properties, spec, is_dry_run));
        Box::pin(async { copy?.await })
    }

    fn schema_ids(&self, topics: Vec<String>) -> LocalBoxFuture<'static, Result<SchemaIds>> {
        self.schemas.ids(topics)
    }

    fn log(&self, is_warning: bool, line: &str) {
        if is_warning { tracing::warn!("{line}") } else { tracing::info!("{line}") }
    }
}
