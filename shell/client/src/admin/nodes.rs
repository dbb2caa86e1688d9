//! Connections to controllers and to single nodes, for Vltava's broker and CLI. They are not part of this crate's stable API.

use super::{Client, ConnectError};
use crate::connection::address;
use crate::error::Error;
use crate::io_thread::IoThread;
use crate::options::AdminConfig;
use client::admin::*;
use client::{Discovery, ErrorCode, Target, Text};

/// The topics in one DescribeConfigs request.
const CONFIG_PAGE_TOPICS: usize = 1000;

#[doc(hidden)]
impl Client {
    /// Like [`Client::new`], where the bootstrap servers are controller listeners (KIP-919). Kafka requires `Alter` on
    /// the cluster. If the bootstrap server lists no controllers, the client uses the brokers instead.
    pub async fn to_controllers(config: AdminConfig) -> Result<Client, Error> {
        Client::bootstrap(config, Discovery::Controllers).await.map_err(|failed| failed.error)
    }

    /// Connects to the first bootstrap server, a broker or a controller, and sends every request to it. Tries to
    /// connect only once.
    pub async fn direct(config: AdminConfig) -> Result<(Client, NodeVersions), Error> {
        Client::direct_with_cause(config).await.map_err(|failed| failed.error)
    }

    /// As `direct`, with the cause of a failure.
    pub async fn direct_with_cause(config: AdminConfig) -> Result<(Client, NodeVersions), ConnectError> {
        let (options, dialer) = config.ready()?;
        let client = Client::start_with(options, dialer, IoThread::for_admin()?, Discovery::Direct, None);
        match client.call_once(client.deadline(), Target::Any, &DescribeNode).await {
            Ok(versions) => Ok((client, versions)),
            Err(Error::TimedOut { problem } | Error::Disconnected { problem }) => {
                let first = client.options.bootstrap.first();
                let silent = || first.map(|(host, port)| format!("{}: no response", address(host, *port)));
                let error = Error::Unreachable { problems: problem.or_else(silent).into_iter().collect() };
                Err(ConnectError { error, cause: client.shared.last_cause() })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Whether the nodes that this client knows are controllers.
    #[must_use]
    pub fn uses_controllers(&self) -> bool {
        self.shared.with(|state, _| state.engine.cluster.discovery()) == Ok(Discovery::Controllers)
    }

    /// The cluster id, from a broker listener or a controller listener.
    pub async fn cluster_id(&self) -> Result<Text, Error> {
        let roster = match self.describe_cluster().await {
            Err(error) if error.code() == Some(ErrorCode::MISMATCHED_ENDPOINT_TYPE) => {
                self.call(Target::Any, DescribeCluster.of_controllers()).await
            }
            roster => roster,
        };
        Ok(roster?.cluster_id)
    }

    /// The named settings of each topic.
    pub async fn topic_configs(
        &self,
        topics: &[Text],
        names: &[Text],
    ) -> Result<Vec<(Text, Result<Vec<ConfigEntry>, ApiError>)>, Error> {
        let mut all = Vec::new();
        for page in topics.chunks(CONFIG_PAGE_TOPICS) {
            all.extend(
                self.call(Target::Any, DescribeTopicConfigs { topics: page.to_vec(), names: names.to_vec() }).await?,
            );
        }
        Ok(all)
    }
}
