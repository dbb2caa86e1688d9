//! Hosts the schema registry in `vltava serve`.

use registry::front::{self, Access, BoxFuture, Endpoint, Front, Handshake, Host, Stream, Tls};
use registry::{Compatibility, History, LocalFuture, Registry};
use server::Server;
use server::acl::Authorizer;
use server::config::{Address, Config, DynamicSecurity, Listener, RegistryApi};
use server::extension::NodeView;
use server::service::{self, Socket};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use vltava_client::AdminConfig;

const REPLICA_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A broker's registry. It starts nothing until it is used, and fails temporarily until `start`.
pub struct Hosted {
    pub registry: Registry,
    /// `None` if the API is off or unavailable.
    pub front: Option<Front>,
    node: Arc<Node>,
    port: Option<Result<Port, String>>,
    browser_hosts: Vec<String>,
}

struct Port {
    api: RegistryApi,
    socket: Socket,
    /// Only a configured address is bound before the node's listeners: the default must not take a port from them.
    listener: Option<TcpListener>,
    has_tls: bool,
}

impl Hosted {
    /// `None` on a dedicated controller.
    pub fn prepare(config: &Config, version: &'static str) -> Result<Option<Hosted>, String> {
        let Some(settings) = &config.schema_registry else { return Ok(None) };
        let api = settings.api.as_ref().and_then(|api| api.as_ref().ok());
        let node = Arc::new(Node {
            version,
            running: OnceLock::new(),
            security: config.doors.clone(),
            listeners: config.listeners.clone(),
            inter_broker: settings.inter_broker,
            advertised: settings.advertised.clone(),
            api_listener: api.map_or(settings.inter_broker, |api| api.listener),
        });
        let level = Compatibility::from_name(&settings.compatibility);
        let registry = Registry::new(registry::Options {
            topic: settings.topic.clone(),
            default_compatibility: level.expect("the setting accepts only the names of levels"),
            node: node.clone(),
        });
        let front = api.map(|api| Front::new(registry.clone(), options(config, api, node.clone())));
        let port = match settings.api.clone() {
            Some(Ok(api)) => Some(Ok(Port::prepare(config, api)?)),
            Some(Err(why)) => Some(Err(why)),
            None => None,
        };
        let browser_hosts = config.browser_hosts();
        Ok(Some(Hosted { registry, front: front.transpose()?, node, port, browser_hosts }))
    }

    pub fn node(&self) -> Arc<dyn registry::Node> {
        self.node.clone()
    }

    /// Returns the line to print, unless the API is off.
    pub fn start(self, server: &Server) -> Option<String> {
        self.node.running.get_or_init(|| (server.view(), server.addresses().to_vec()));
        server.spawn(check_replicas(self.registry, server.view(), self.node.listeners[self.node.inter_broker].clone()));
        match self.port?.and_then(Port::open) {
            Ok((endpoints, url)) => {
                for endpoint in endpoints {
                    server.spawn(self.front.clone()?.serve_with_hosts(endpoint, self.browser_hosts.clone()));
                }
                Some(format!("schema registry: {url}"))
            }
            Err(why) => {
                tracing::warn!("the schema registry is off: {why}");
                Some(format!("no schema registry: {why}"))
            }
        }
    }
}

fn options(config: &Config, api: &RegistryApi, host: Arc<Node>) -> front::Options {
    let listener = &config.listeners[api.listener];
    let tls = match (listener.protocol.is_tls(), listener.door.is_ajar) {
        (false, _) => Tls::Off,
        (true, false) => Tls::Required,
        (true, true) => Tls::Optional,
    };
    front::Options { tls, has_sasl: listener.protocol.is_sasl(), authorizer: Authorizer::of(&config.settings), host }
}

impl Port {
    fn prepare(config: &Config, api: RegistryApi) -> Result<Port, String> {
        let socket = Socket::new(config, api.address.clone());
        let failed = |why| format!("vltava.schema.registry.listen: {why}");
        let listener = api.is_set.then(|| socket.bind()).transpose().map_err(failed)?;
        Ok(Port { has_tls: config.listeners[api.listener].protocol.is_tls(), api, socket, listener })
    }

    /// Returns an endpoint for each socket, and the URL.
    fn open(self) -> Result<(Vec<Endpoint>, String), String> {
        let Port { api, socket, listener, has_tls } = self;
        let RegistryApi { address, is_set, connections_max, idle_max, .. } = api;
        let listener = listener.map_or_else(|| socket.bind(), Ok);
        let listener = listener.map_err(|why| format!("{why}; set vltava.schema.registry.listen"))?;
        let bound = listener.local_addr().map_err(|error| error.to_string())?;
        // A certificate is more likely to have the configured name than its address.
        let host = if bound.ip().is_unspecified() { Ipv4Addr::LOCALHOST.to_string() } else { address.host.clone() };
        let url = format!("{}://{}", if has_tls { "https" } else { "http" }, Address { host, port: bound.port() });
        let second = if is_set { None } else { socket.bind_ipv6_loopback(bound.port()) };
        let endpoint = |listener| Endpoint { listener, host_name: address.host.clone(), connections_max, idle_max };
        Ok(([listener].into_iter().chain(second).map(endpoint).collect(), url))
    }
}

async fn check_replicas(registry: Registry, view: NodeView, listener: Listener) {
    loop {
        tokio::time::sleep(REPLICA_CHECK_INTERVAL).await;
        if let Some(state) = view.access(&listener.name).await {
            registry.check_replicas(&state.image, state.node);
        }
    }
}

struct Node {
    version: &'static str,
    /// With the bound address of each listener.
    running: OnceLock<(NodeView, Vec<SocketAddr>)>,
    security: Arc<DynamicSecurity>,
    listeners: Vec<Listener>,
    inter_broker: usize,
    advertised: Option<Address>,
    api_listener: usize,
}

impl registry::Node for Node {
    fn version(&self) -> &'static str {
        self.version
    }

    fn client_configs(&self) -> Result<Vec<AdminConfig>, vltava_client::Error> {
        // Only a request that arrives while the node's threads are being started waits here.
        let (_, addresses) = self.running.wait();
        let (listener, address) = (&self.listeners[self.inter_broker], addresses[self.inter_broker]);
        let mut configs = vec![service::node_client(&self.security)?];
        // While a cluster is being secured, the nodes that have not restarted yet have no TLS.
        if listener.door.is_ajar {
            configs.push(AdminConfig::from_map(std::iter::empty::<(&str, &str)>())?);
        }
        configs.iter_mut().for_each(|config| service::bootstrap(config, listener, address, self.advertised.as_ref()));
        Ok(configs)
    }

    fn restored_at_ms(&self) -> LocalFuture<'_, Result<Option<i64>, String>> {
        Box::pin(async { Ok(self.history().await?.restored_at_ms) })
    }

    fn history(&self) -> LocalFuture<'_, Result<History, String>> {
        Box::pin(async {
            let (view, _) = self.running.get().ok_or("this broker is starting")?;
            let state = view.access(&self.listeners[self.inter_broker].name).await;
            Ok(History::of(&state.ok_or("this broker has no current metadata")?.image))
        })
    }

    fn budget(&self) -> Option<Arc<registry::Budget>> {
        Some(self.running.get()?.0.budget().clone())
    }

    fn cluster_time_ms(&self) -> LocalFuture<'_, Option<i64>> {
        Box::pin(async { self.running.get()?.0.cluster_time_ms().await })
    }
}

impl Host for Node {
    fn access(&self) -> BoxFuture<'_, Option<Access>> {
        Box::pin(async {
            let state = self.running.get()?.0.access(&self.listeners[self.api_listener].name).await?;
            let door = self.security.at(self.api_listener);
            // Otherwise a user or a CA that a dynamic setting has withdrawn would still be accepted.
            let applied = door.policy.as_ref().and_then(|policy| policy.overrides.as_ref());
            if applied.is_some_and(|applied| *applied != state.overrides) {
                return None;
            }
            let gate = door.gate.unwrap_or_default();
            Some(Access {
                image: state.image,
                node_credentials: state.node_credentials,
                mechanisms: gate.mechanisms.iter().map(|(mechanism, _)| *mechanism).collect(),
                token_validator: gate.judge.clone(),
                plain_password: Box::new(move |user| gate.passwords.get(user).cloned()),
                requires_certificate: door.tls.is_some_and(|tls| tls.requires_certificate()),
            })
        })
    }

    fn accept_tls(&self, stream: TcpStream) -> BoxFuture<'_, Handshake> {
        Box::pin(async {
            let tls = self.security.at(self.api_listener).tls.expect("a listener keeps its protocol");
            let (stream, name) = tls.accept(stream).await?;
            Ok((Box::new(stream) as Box<dyn Stream>, name))
        })
    }

    fn reserve_descriptor(&self) -> Option<Box<dyn Send>> {
        service::reserve_descriptor()
    }

    fn audit(&self, categories: &[&str], event: serde_json::Value) {
        if let Some((view, _)) = self.running.get() {
            view.audit_if_enabled(categories, event);
        }
    }
}
