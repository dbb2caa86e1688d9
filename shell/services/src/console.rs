//! Mounts the web console on the HTTP port of `vltava serve`.
//!
//! The console connects to the advertised addresses of `vltava.console.listener.name`. It reaches its own broker
//! directly if that advertises another port than it binds.

use operations::schemas::{Request, Response};
use registry::front::Front;
use server::acl::{ANY, Acl, Authorizer, Cidr, Permission, WILDCARD_PRINCIPAL};
use server::config::{Config, ConsoleListener, Listener};
use server::extension::{Extension, NodeView};
use server::memory::Pool;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use vltava_client::AdminConfig;
use web_console::{
    Access, Cluster, HealthIssue, LocalAcls, LocalFuture, LocalNode, LocalRegistry, Options, Proxies, Registry, Traffic,
};

/// What `vltava serve` prints about the console.
pub struct Banner {
    is_https: bool,
    is_open_to_other_hosts: bool,
    unavailable: Option<String>,
}

impl Banner {
    pub fn line(&self, address: SocketAddr) -> String {
        let url = web_console::url(address, self.is_https);
        match &self.unavailable {
            Some(why) => format!("no web console: {why}"),
            None if self.is_open_to_other_hosts || address.ip().is_loopback() || address.ip().is_unspecified() => {
                format!("web console: {url}")
            }
            None => format!("no web console: {url} is not a loopback address; see vltava.console.allow.insecure"),
        }
    }
}

/// `None` if the console or the HTTP port is off.
pub fn prepare(config: &Config, front: Option<Front>) -> Option<(Extension, Banner)> {
    let (console, is_https) = (config.console.clone()?, config.http.as_ref()?.tls.is_some());
    let has_sign_in = console.listener.as_ref().is_ok_and(|listener| !listener.mechanisms.is_empty());
    let is_open_to_other_hosts = console.allow_insecure || has_sign_in && is_https;
    let banner = Banner { is_https, is_open_to_other_hosts, unavailable: console.listener.as_ref().err().cloned() };
    let (listeners, id) = (config.listeners.clone(), config.settings.node_id().0);
    let authorizer = Authorizer::of(&config.settings);
    let registry = own_registry(config, front, has_sign_in);
    let registry_topic = config.settings.shown("vltava.schema.registry.topic").unwrap_or_default().to_string();
    let extension = move |addresses: &[SocketAddr], view| {
        let node = Node { id, view, authorizer, listener: console.listener.clone().ok() };
        web_console::router(Options {
            cluster: console.listener.map(|chosen| cluster(&listeners[chosen.index], addresses[chosen.index], chosen)),
            is_read_only: console.is_read_only,
            is_https,
            allow_insecure: console.allow_insecure,
            hosts: console.hosts,
            proxies: Proxies(console.proxies),
            session_lifetime: console.session_lifetime,
            node: Some(Box::new(node)),
            registry,
            registry_topic,
        })
    };
    Some((Box::new(extension), banner))
}

fn own_registry(config: &Config, front: Option<Front>, has_sign_in: bool) -> Result<Registry, String> {
    let api = config.schema_registry.as_ref().and_then(|registry| registry.api.clone());
    let (api, front) = api.transpose()?.zip(front).ok_or("vltava.schema.registry.listen is off")?;
    let listener = &config.listeners[api.listener];
    // It would ignore their passwords, and give every user the rights of User:ANONYMOUS.
    if has_sign_in && !listener.protocol.is_sasl() {
        return Err(format!(
            "the registry uses listener {}, which cannot authenticate the console's users: set \
             vltava.schema.registry.listener.name to a SASL listener",
            listener.name
        ));
    }
    Ok(Registry::Local(Arc::new(OwnRegistry(front))))
}

struct OwnRegistry(Front);

impl LocalRegistry for OwnRegistry {
    fn handle(&self, request: Request, peer: IpAddr) -> LocalFuture<'_, Response> {
        Box::pin(self.0.handle(request, peer))
    }
}

fn cluster(listener: &Listener, bound: SocketAddr, chosen: ConsoleListener) -> Cluster {
    let listener = listener.clone();
    let access = match chosen.mechanisms.is_empty() {
        true => Access::Anonymous,
        false => Access::SignIn(chosen.mechanisms.iter().map(ToString::to_string).collect()),
    };
    let config = move || {
        let mut config = AdminConfig::from_map(chosen.options.iter().map(|(name, value)| (name, &value.0)))?;
        server::service::bootstrap(&mut config, &listener, bound, chosen.advertised.as_ref());
        Ok(config)
    };
    Cluster { config: Box::new(config), access }
}

struct Node {
    id: i32,
    view: NodeView,
    authorizer: Option<Authorizer>,
    listener: Option<ConsoleListener>,
}

impl LocalNode for Node {
    fn id(&self) -> i32 {
        self.id
    }

    fn memory_bytes(&self) -> usize {
        self.view.budget().portion(Pool::Http) / 2
    }

    fn charge_memory(&self, bytes: usize) -> Box<dyn Send> {
        Box::new(self.view.budget().charge(Pool::Http, bytes))
    }

    fn health_issues(&self) -> LocalFuture<'_, Vec<HealthIssue>> {
        Box::pin(async {
            let issues = self.view.health_issues().await.into_iter();
            issues.map(|issue| HealthIssue { kind: issue.kind, text: issue.text, is_failure: issue.hinders }).collect()
        })
    }

    fn traffic(&self) -> LocalFuture<'_, Option<Traffic>> {
        Box::pin(async {
            let totals = self.view.traffic().await?;
            Some(Traffic {
                bytes_in: totals.bytes_in,
                bytes_out: totals.bytes_out,
                produce_latency: totals.produce_latency,
            })
        })
    }

    fn audit(&self, categories: &[&str], event: serde_json::Value) {
        self.view.audit_if_enabled(categories, event);
    }

    fn acls(&self) -> Option<&dyn LocalAcls> {
        Some(self)
    }
}

impl LocalAcls for Node {
    fn token_principal(&self, token: &str) -> Option<String> {
        self.listener.as_ref()?.token_principal(token)
    }

    fn restricts<'a>(&'a self, principal: Option<&'a str>, address: Option<IpAddr>) -> LocalFuture<'a, Option<bool>> {
        Box::pin(async move {
            // These need no metadata, so an administrator can still use the console of a fenced broker.
            let Some(authorizer) = &self.authorizer else { return Some(false) };
            if authorizer.super_users.iter().any(|user| Some(user.as_str()) == principal) {
                return Some(false);
            }
            let applies =
                |named: &str| named == WILDCARD_PRINCIPAL || principal.is_none_or(|principal| principal == named);
            let all = self.view.acls().await?;
            let own = Vec::from_iter(all.iter().filter(|acl| applies(&acl.principal)));
            Some(
                address
                    .map_or_else(|| own.iter().any(|acl| acl.host.as_str() != ANY), |address| restrict(&own, address)),
            )
        })
    }
}

/// Whether something is denied only to some addresses including this one, or allowed only to others.
fn restrict(acls: &[&Acl], address: IpAddr) -> bool {
    let host = operations::acl::host_of(address);
    let is_here = |acl: &Acl| {
        acl.host.as_str() == ANY
            || acl.host.as_str() == host
            || Cidr::parse(&acl.host).is_some_and(|it| it.contains(address))
    };
    let without_host = |acl: &Acl| {
        (
            acl.principal.clone(),
            acl.resource_name.clone(),
            [acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type],
        )
    };
    let here = BTreeSet::from_iter(acls.iter().copied().filter(|acl| is_here(acl)).map(without_host));
    acls.iter().any(|acl| match acl.permission_type == Permission::Allow.code() {
        true => !here.contains(&without_host(acl)),
        false => acl.host.as_str() != ANY && is_here(acl),
    })
}
