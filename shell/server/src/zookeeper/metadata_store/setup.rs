//! Initializes the znodes of a new cluster, or of a Kafka cluster that is taken over in place.

use super::chroot::{ROOT, Session, close, connect, with_session};
use crate::config::ZooKeeper;
use crate::runtime::executor;
use crate::zookeeper::import::read_below;
use crate::zookeeper::session;
use broker::Image;
use broker::config::Settings;
use broker::types::{Rng, Text, Uuid};
use broker::zookeeper::{TOPIC_CONFIGS, Tree, refuse_tiered, tiered_topics};
use broker::zookeeper_log::{EPOCH, LOG, MARK, REQUIRED_ZNODES, SNAPSHOTS, is_overtaken, read_at_rest};
use bytes::Bytes;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use zookeeper_client::{Client, CreateMode, Error};

/// How long a takeover waits for another node's takeover.
const TAKEOVER_MAX: Duration = Duration::from_secs(60);

const TAKEOVER_AGAIN: Duration = Duration::from_millis(200);

/// The data of `ROOT` while a takeover is incomplete.
const BEGUN: &[u8] = b"begun";

/// An ephemeral lock that is held while a takeover writes.
const TAKEOVER: &str = "/vltava/takeover";

/// A running controller may replace the snapshot during a read.
const READ_ATTEMPTS: usize = 3;

const CLUSTER_ID: &str = "/cluster/id";

/// Creates the znodes of a new cluster and returns the cluster id. Refuses a cluster that belongs to Kafka.
pub fn prepare(to: &ZooKeeper, settings: &Settings) -> Result<Text, String> {
    let describe = |error: Error| format!("zookeeper.connect: {to}: {}", session::explain(to, &error));
    executor::block_on(async {
        let client = connect(to).await.map_err(|error| format!("zookeeper.connect: {to}: {}", error.explain(to)))?;
        let tiered = tiered_topics(&read_below(&client, "", &[TOPIC_CONFIGS]).await.map_err(describe)?);
        let known = root_data(&client).await.map_err(describe)?;
        let is_new = known.is_none();
        if is_new {
            refuse_tiered(&tiered)?;
        }
        match known {
            Some(data) if data == BEGUN => {
                return Err(format!(
                    "zookeeper.connect: {to}: an earlier takeover was interrupted. Run `vltava takeover --apply \
                     --in-zookeeper` again"
                ));
            }
            Some(_) if has_kafka_run(&client).await.map_err(describe)? => {
                return Err(format!(
                    "zookeeper.connect: {to}: Apache Kafka has run on this cluster since Vltava last did. Run `vltava \
                     takeover --apply --in-zookeeper` to import its changes"
                ));
            }
            Some(_) => {
                if !tiered.is_empty() {
                    // The controller mirrors the topics in Vltava's bucket into Kafka's znodes, so only its log tells them apart.
                    let records = read_at_rest(&read_below(&client, "", &[ROOT]).await.map_err(describe)?);
                    // A running controller may replace the snapshot during the read.
                    records.map_or(Ok(()), |records| broker::takeover::check_tiered_topics(records, settings))?;
                }
                warn_about_open_acls(&client, to).await.map_err(describe)?;
            }
            None if client.check_stat(CLUSTER_ID).await.map_err(describe)?.is_some() => {
                return Err(format!(
                    "zookeeper.connect: {to} holds an Apache Kafka cluster. Run `vltava takeover` to preview its \
                     migration, or use another chroot path for a new cluster"
                ));
            }
            None => {}
        }
        let id = Uuid::random(&mut Rng::new(RandomState::new().hash_one(Instant::now())));
        let identity = format!("{{\"version\":\"1\",\"id\":\"{id}\"}}");
        // A node that starts concurrently must find `ROOT` before the cluster id.
        let first = [(ROOT, "")].into_iter().chain(REQUIRED_ZNODES);
        // In an existing cluster, leave `MARK` to the next election: it is unknown whether Kafka or Vltava held the
        // last one.
        let first = first.filter(|(path, _)| is_new || *path != MARK);
        let all = first.chain([("/cluster", ""), (CLUSTER_ID, identity.as_str())]);
        create(&client, all.map(|(path, data)| (path, data.as_bytes()))).await.map_err(describe)?;
        let (data, _) = client.get_data(CLUSTER_ID).await.map_err(describe)?;
        broker::zookeeper::cluster_id(&data).ok_or_else(|| format!("{to}: {CLUSTER_ID} has no valid cluster id"))
    })
}

/// The cluster's current metadata. `None` if the log is damaged, which the running broker reports.
pub fn read_metadata(to: &ZooKeeper) -> Result<Option<Image>, String> {
    with_session(to, async |client| {
        for _ in 0..READ_ATTEMPTS {
            let tree = read_below(&client, "", &[ROOT]).await.map_err(|error| session::explain(to, &error))?;
            if let Some(image) = broker::metadata_in_zookeeper(&tree) {
                return Ok(Some(image));
            }
        }
        Ok(None)
    })
}

/// Takes over a Kafka cluster in place by writing the initial `state`, whose last znode commits it. The first broker
/// does this for all, and deletes any log from an earlier Vltava run.
pub fn begin(to: &ZooKeeper, state: &[(String, Bytes)]) -> Result<(), String> {
    with_session(to, async |client| {
        let begun = match timeout(TAKEOVER_MAX, lock_takeover(&client)).await {
            Ok(Ok(())) => write_initial_state(&client, state).await,
            Ok(Err(error)) => Err(error),
            Err(_) => return Err("timed out waiting for another node's takeover to finish".to_owned()),
        };
        close(client).await;
        begun.map_err(|error| session::explain(to, &error))
    })
}

/// Takes the takeover lock. Concurrent takeovers would delete each other's znodes as outdated.
async fn lock_takeover(client: &Session) -> Result<(), Error> {
    create(client, [(ROOT, BEGUN)]).await?;
    loop {
        match client.create(TAKEOVER, b"", &client.create_options(CreateMode::Ephemeral, TAKEOVER)).await {
            Err(Error::NodeExists) => sleep(TAKEOVER_AGAIN).await,
            created => return created.map(|_| ()),
        }
    }
}

async fn write_initial_state(client: &Session, state: &[(String, Bytes)]) -> Result<(), Error> {
    if root_data(client).await?.is_some_and(|data| data != BEGUN) && !has_kafka_run(client).await? {
        return Ok(());
    }
    client.set_data(ROOT, BEGUN, None).await?;
    for parent in [LOG, SNAPSHOTS] {
        for name in client.list_children(parent).await.or_else(|error| missing(error, Vec::new()))? {
            client.delete(&format!("{parent}/{name}"), None).await.or_else(|error| missing(error, ()))?;
        }
    }
    create(client, REQUIRED_ZNODES.map(|(path, data)| (path, data.as_bytes()))).await?;
    if let Some(((last, pointer), parts)) = state.split_last() {
        create(client, parts.iter().map(|(path, data)| (path.as_str(), &data[..]))).await?;
        client.set_data(last, pointer, None).await?;
    }
    // Marks Kafka's last controller epoch, from which on the cluster belongs to Vltava.
    let (epoch, _) = client.get_data(EPOCH).await?;
    client.set_data(MARK, &epoch, None).await?;
    client.set_data(ROOT, b"", None).await.map(|_| ())
}

/// Enabling `zookeeper.set.acl` does not change existing znodes.
async fn warn_about_open_acls(client: &Session, to: &ZooKeeper) -> Result<(), Error> {
    if client.sets_acls && client.get_acl(ROOT).await?.0.iter().any(|acl| acl.id() == "anyone") {
        tracing::warn!(
            "zookeeper.set.acl=true does not change existing znodes, so anyone can still access them, including \
             stored credentials; restrict them as the broker's user with `zkCli.sh setAcl -R {}{ROOT} auth::cdrwa`",
            to.path
        );
    }
    Ok(())
}

/// The data of `ROOT`, or None if Vltava has never used this chroot.
async fn root_data(client: &Client) -> Result<Option<Vec<u8>>, Error> {
    client.get_data(ROOT).await.map(|(data, _)| Some(data)).or_else(|error| missing(error, None))
}

/// Creates the znodes that do not exist yet.
async fn create<'a>(client: &Session, nodes: impl IntoIterator<Item = (&'a str, &'a [u8])>) -> Result<(), Error> {
    for (path, data) in nodes {
        match client.create(path, data, &client.create_options(CreateMode::Persistent, path)).await {
            Ok(_) | Err(Error::NodeExists) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Whether Kafka has run on this chroot since Vltava last did.
async fn has_kafka_run(client: &Client) -> Result<bool, Error> {
    let mut tree = Tree::new();
    // An election while this reads must not look as if the mark were older.
    let mut paths = vec![MARK.to_owned(), EPOCH.to_owned()];
    let batches = client.list_children(LOG).await.or_else(|error| missing(error, Vec::new()))?;
    let newest = batches.iter().filter(|name| !name.contains('-')).max();
    paths.extend(newest.map(|name| format!("{LOG}/{name}")));
    while let Some(path) = paths.pop() {
        match client.get_data(&path).await {
            Ok((data, _)) => drop(tree.insert(path, data)),
            Err(error) => missing(error, ())?,
        }
    }
    Ok(is_overtaken(&tree))
}

/// Replaces a `NoNode` error with a default value.
fn missing<T>(error: Error, then: T) -> Result<T, Error> {
    if error == Error::NoNode { Ok(then) } else { Err(error) }
}
