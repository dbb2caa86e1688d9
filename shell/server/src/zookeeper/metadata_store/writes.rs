//! Writes znode changes in transactions, and classifies ZooKeeper's errors.

use super::chroot::{Session, with_session};
use crate::config::ZooKeeper;
use broker::zookeeper_log::repair::Rewrite;
use broker::zookeeper_log::{Change, Failure, NODE_BYTES_MAX, Response, ZNODE_BYTES_MAX};
use zookeeper_client::{CreateMode, Error, MultiWriteError};

/// The maximum number of changes in one transaction.
const CHANGES_AT_ONCE: usize = 200;

/// Applies the changes in order.
pub fn change(to: &ZooKeeper, changes: &[Change]) -> Result<(), String> {
    with_session(to, async |client| write_all(&client, changes).await)
}

/// Replaces the metadata log; brokers may be running.
pub fn rewrite(to: &ZooKeeper, rewrite: &Rewrite) -> Result<(), String> {
    let rewritten = with_session(to, async |client| {
        write_all(&client, &rewrite.prepare).await?;
        write(&client, &rewrite.commit).await.map_err(|failure| write_error(&rewrite.commit, &failure))?;
        for changes in rewrite.cleanup.chunks(CHANGES_AT_ONCE) {
            let deletions: Vec<_> = changes.iter().map(|change| client.delete(change.path(), None)).collect();
            for deletion in deletions {
                // The controller deletes what is left after its next snapshot.
                let _ = deletion.await;
            }
        }
        Ok(())
    });
    rewritten.map_err(|why| format!("{why}; run the command again"))
}

/// Writes in order, in as many transactions as it takes.
async fn write_all(client: &Session, changes: &[Change]) -> Result<(), String> {
    let mut left = changes;
    while !left.is_empty() {
        let sizes = left.iter().take(CHANGES_AT_ONCE).scan(0, |bytes, change| {
            *bytes += change.path().len() + change.bytes();
            Some(*bytes)
        });
        let (some, rest) = left.split_at(sizes.take_while(|bytes| *bytes <= NODE_BYTES_MAX).count().max(1));
        write(client, some).await.map_err(|failure| write_error(some, &failure))?;
        left = rest;
    }
    Ok(())
}

fn write_error(changes: &[Change], failure: &Failure) -> String {
    match (changes, failure) {
        ([only], Failure::Lost) if only.bytes() > ZNODE_BYTES_MAX => format!(
            "failed to write {}: its {} bytes exceed jute.maxbuffer. Raise that on ZooKeeper and Kafka, or start Vltava and reduce \
             what the znode holds",
            only.path(),
            only.bytes()
        ),
        (_, Failure::Lost | Failure::Expired) => "the connection was lost during a write".to_owned(),
        (_, Failure::Refused { at }) => {
            format!("{} was changed concurrently", changes.get(*at).map_or("a znode", Change::path))
        }
        (_, Failure::Denied(reason)) => format!("a write was denied: {reason}"),
    }
}

pub(super) async fn write(client: &Session, changes: &[Change]) -> Result<Response, Failure> {
    let mut writer = client.new_multi_writer();
    for change in changes {
        let added = match change {
            Change::Check { path, version } => writer.add_check_version(path, *version),
            Change::Create { path, data, is_ephemeral } => {
                let mode = if *is_ephemeral { CreateMode::Ephemeral } else { CreateMode::Persistent };
                writer.add_create(path, data, &client.create_options(mode, path))
            }
            Change::Set { path, data, version } => writer.add_set_data(path, data, *version),
            Change::Delete { path } => writer.add_delete(path, None),
        };
        added.map_err(|error| Failure::Denied(error.to_string()))?;
    }
    match writer.commit().await {
        Ok(_) => Ok(Response::Written),
        Err(MultiWriteError::OperationFailed {
            index,
            source: Error::NoNode | Error::NodeExists | Error::BadVersion | Error::NotEmpty,
        }) => Err(Failure::Refused { at: index }),
        Err(error) => Err(failure(&error.into())),
    }
}

pub(super) fn failure(error: &Error) -> Failure {
    match error {
        // The next session may succeed with another password.
        Error::SessionExpired | Error::ClientClosed | Error::AuthFailed => Failure::Expired,
        // The client passes on the I/O error of a broken connection as `Custom`.
        Error::Custom(_)
        | Error::ConnectionLoss
        | Error::Timeout
        | Error::SessionMoved
        | Error::Throttled
        | Error::NotReadOnly => Failure::Lost,
        other => Failure::Denied(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use zookeeper_client::Client;

    /// Reads and discards one frame from the client.
    fn read_frame(peer: &mut TcpStream) {
        let mut length = [0; 4];
        peer.read_exact(&mut length).expect("it speaks");
        peer.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize]).expect("it says it all");
    }

    /// Accepts a session, and closes the connection during the first request. The unread bytes make that a reset.
    fn reset_on_first_request(listener: &TcpListener) {
        let (mut peer, _) = listener.accept().expect("somebody connects");
        read_frame(&mut peer);
        // The protocol version, timeout, session id, password and read-only flag.
        let mut connect_response = vec![0, 0, 0, 37, 0, 0, 0, 0, 0, 0, 0x27, 0x10, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 16];
        connect_response.extend([7; 16]);
        connect_response.push(0);
        peer.write_all(&connect_response).expect("it listens");
        // The client considers itself connected once its first ping gets a response.
        read_frame(&mut peer);
        let mut pong = vec![0, 0, 0, 16, 0xff, 0xff, 0xff, 0xfe];
        pong.extend([0; 12]);
        peer.write_all(&pong).expect("it listens");
        peer.read_exact(&mut [0; 4]).expect("it asks");
    }

    /// The client reports a reset as `Error::Custom`, which cannot be constructed outside its crate.
    #[test]
    fn connection_reset_is_classified_as_lost() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
        let servers = listener.local_addr().expect("it is bound").to_string();
        let peer = std::thread::spawn(move || reset_on_first_request(&listener));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("there are threads");
        let failed = runtime.block_on(async {
            let client = Client::connect(&servers).await.expect("it takes sessions");
            client.get_data("/").await.expect_err("no server responds")
        });
        peer.join().expect("it was asked");
        assert_eq!(failure(&failed), Failure::Lost, "{failed:?}");
    }

    #[test]
    fn errors_are_classified_as_lost_expired_or_denied() {
        assert_eq!(failure(&Error::ConnectionLoss), Failure::Lost);
        assert_eq!(failure(&Error::SessionExpired), Failure::Expired);
        assert!(matches!(failure(&Error::NoAuth), Failure::Denied(_)));
    }
}
