//! A session rooted at the cluster's chroot path, and the ACLs of the znodes that it creates.

use crate::config::ZooKeeper;
use crate::runtime::executor;
use crate::zookeeper::session::{self, OpenError};
use std::ops::Deref;
use std::time::Duration;
use tokio::time::timeout;
use zookeeper_client::{Acl, Acls, Client, CreateMode, CreateOptions, Permission};

/// How long a broker that starts waits for ZooKeeper.
const CONNECT_MAX: Duration = Duration::from_secs(30);

const CLOSE_MAX: Duration = Duration::from_secs(1);

/// Marks the metadata under a chroot as Vltava's.
pub(super) const ROOT: &str = "/vltava";

/// Kafka leaves this znode world-writable for legacy consumers.
const CONSUMERS: &str = "/consumers";

/// Subtrees that hold credentials, which only their creator may read.
const SENSITIVE: [&str; 4] = ["/config/users", "/config/brokers", "/delegation_token/tokens", ROOT];

/// All permissions for the creator, and read access for everyone.
static WORLD_READABLE: [Acl; 2] =
    [Acl::new_const(Permission::ALL, "auth", ""), Acl::new_const(Permission::READ, "world", "anyone")];

/// A ZooKeeper session whose root is the cluster's chroot path.
#[derive(Clone)]
pub(super) struct Session {
    client: Client,
    /// `zookeeper.set.acl`
    pub sets_acls: bool,
}

impl Deref for Session {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Session {
    /// The options for creating a znode, with the ACLs that Kafka would give it.
    pub fn create_options(&self, mode: CreateMode, path: &str) -> CreateOptions<'static> {
        let is_sensitive = SENSITIVE.iter().any(|root| path.starts_with(root));
        mode.with_acls(match self.sets_acls && path != CONSUMERS {
            false => Acls::anyone_all(),
            true if is_sensitive => Acls::creator_all(),
            true => Acls::new(&WORLD_READABLE),
        })
    }
}

/// Runs `work` in a session of its own, and blocks until it ends. An error names the ensemble.
pub(super) fn with_session<T>(
    to: &ZooKeeper,
    work: impl AsyncFnOnce(Session) -> Result<T, String>,
) -> Result<T, String> {
    let run = async { work(connect(to).await.map_err(|error| error.explain(to))?).await };
    executor::block_on(run).map_err(|why| format!("zookeeper.connect: {to}: {why}"))
}

pub(super) async fn connect(to: &ZooKeeper) -> Result<Session, OpenError> {
    let client = session::open(to, CONNECT_MAX).await?;
    let sets_acls = to.security.as_ref().is_ok_and(|security| security.sets_acls);
    let whole = Session { client, sets_acls };
    if to.path.is_empty() {
        return Ok(whole);
    }
    let created = whole.mkdir(&to.path, &whole.create_options(CreateMode::Persistent, "/")).await;
    created.map_err(OpenError::Client)?;
    let invalid = || OpenError::Setup(format!("invalid chroot path {}", to.path));
    Ok(Session { client: whole.client.chroot(to.path.clone()).map_err(|_| invalid())?, sets_acls })
}

/// Closes the session, so that its ephemeral znodes disappear without waiting for the session timeout.
pub(super) async fn close(client: Session) {
    let mut state = client.state_watcher();
    drop(client);
    let closed = async { while !state.changed().await.is_terminated() {} };
    // If ZooKeeper does not respond, the session expires by itself.
    let _ = timeout(CLOSE_MAX, closed).await;
}
