//! What an operator sees of a client that is too old.

use crate::world::World;
use std::io::{Read, Write};
use std::net::TcpStream;

#[test]
fn a_refused_client_is_named_in_top_doctor_and_the_log() {
    let world = World::start();
    let mut client = TcpStream::connect(world.bootstrap()).expect("the broker listens");
    // The header of Fetch 2.
    client.write_all(b"\0\0\0\x0d\0\x01\0\x02\0\0\0\x01\0\x03old").expect("it is connected");
    assert_eq!(client.read(&mut [0]).unwrap_or(0), 0, "the connection is closed");
    for output in [world.run("top"), world.run("doctor"), world.log()] {
        assert!(output.contains("client \"old\" at 127.0.0.1 is refused: it sends Fetch version 2"), "{output}");
    }
}
