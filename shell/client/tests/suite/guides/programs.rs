//! Runs the example programs.

#![expect(dead_code, reason = "their `main` functions")]

#[path = "../../../examples/blocking.rs"]
mod blocking;
#[path = "../../../examples/web_service.rs"]
mod web_service;
#[path = "../../../examples/worker.rs"]
pub mod worker;

use crate::harness::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use vltava_client::{Client, NewTopic, Offset, PartitionIndex, ProducerOptions, ProducerRecord, Text};

#[test]
fn the_blocking_program_needs_no_runtime() {
    with_cluster(async |bootstrap| {
        let records = [record(0, "a"), record(0, "b")];
        let thread = std::thread::spawn(move || records.map(|record| blocking::append_and_read(&bootstrap, record)));
        let [first, second] = thread.join().expect("it does not panic");
        assert_eq!([first?, second?].concat(), ["a", "a", "b"]);
        Ok(())
    });
}

#[test]
fn the_web_service_responds_once_its_record_is_stored() {
    with_cluster(async |bootstrap| {
        let producer = Client::connect(&bootstrap).await?.producer(ProducerOptions::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
        let mut stream = TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
        tokio::spawn(axum::serve(listener, web_service::service(producer, &topic())).into_future());
        let request = "POST /customer-17 HTTP/1.0\r\nContent-Length: 3\r\n\r\ntea";
        stream.write_all(request.as_bytes()).await.expect("it is connected");
        let mut response = String::new();
        stream.read_to_string(&mut response).await.expect("it responds");
        assert!(response.starts_with("HTTP/1.0 201"), "{response}");
        let stored = read(&member(&bootstrap, &[]).await?, 1).await?.remove(0);
        assert_eq!((stored.key, stored.value), (Some("customer-17".into()), Some("tea".into())));
        Ok(())
    });
}

#[test]
fn the_worker_sends_failures_to_a_topic_and_commits_on_shutdown() {
    with_cluster(async |bootstrap| {
        let (client, name) = (Client::connect(&bootstrap).await?, Text::from(format!("{}-failed", topic())));
        let new =
            NewTopic { name: name.clone(), partitions: Some(1), replication_factor: Some(1), ..NewTopic::default() };
        client.create_topic(new).await?;
        produce(&client, vec![record(0, "a"), ProducerRecord::new(topic(), vec![0xff]).partition(0), record(0, "b")])
            .await?;
        let failures = client.consumer(Default::default());
        failures.assign([((name, PartitionIndex(0)), Some(Offset(0)))]).await?;
        let has_failed =
            async { assert_eq!(read(&failures, 1).await.expect("a record")[0].value, Some(vec![0xff].into())) };
        let producer = client.producer(ProducerOptions::default());
        worker::work(member(&bootstrap, &[]).await?, &producer, has_failed).await.expect("it shuts down");
        assert_eq!(client.committed_offsets(readers()).await?[&topic_partition(0)], Offset(3));
        Ok(())
    });
}
