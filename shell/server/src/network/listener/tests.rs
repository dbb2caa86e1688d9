//! The socket settings, as the kernel reports them.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use crate::config::{Config, Options};
use rustix::net::sockopt;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

fn listener(settings: &[&str]) -> TcpListener {
    let set = settings.iter().map(|setting| (*setting).to_owned()).collect();
    let config = Config::read(&Options { set, data_dir: Some("unused".into()), ..Options::default() }, &[]).unwrap();
    crate::network::listener::bind("127.0.0.1", 0, config.sockets).unwrap()
}

#[test]
fn sockets_get_the_configured_buffers() {
    let listener = listener(&["socket.receive.buffer.bytes=20000", "socket.send.buffer.bytes=30000"]);
    // Linux doubles the sizes, to account for its own bookkeeping.
    assert_eq!(sockopt::socket_recv_buffer_size(&listener).unwrap(), 40_000);
    assert_eq!(sockopt::socket_send_buffer_size(&listener).unwrap(), 60_000);
}

#[test]
fn the_backlog_limits_connections_that_wait_to_be_accepted() {
    let waiting = |listener: TcpListener| {
        let connect = |_| TcpStream::connect_timeout(&listener.local_addr().unwrap(), Duration::from_secs(2)).ok();
        (0..20).map_while(connect).collect::<Vec<_>>().len()
    };
    assert_eq!(waiting(listener(&[])), 20);
    assert!(waiting(listener(&["socket.listen.backlog.size=2"])) < 10);
}

#[test]
fn the_control_shard_serves_only_the_controller_listener() {
    let shards = |has_control_shard, listener| {
        let placement = super::Placement { has_control_shard, controller_listener: Some(1) };
        [1, 2, 3, 4].map(|id| placement.shard(broker::ConnId(id), listener, 3))
    };
    assert_eq!(shards(true, 0), [2, 1, 2, 1]);
    assert_eq!(shards(true, 1), [0; 4]);
    assert_eq!(shards(false, 1), [1, 2, 0, 1]);
}
