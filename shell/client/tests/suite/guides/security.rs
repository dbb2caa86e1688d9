//! Connects to TLS, mTLS and SASL listeners with the settings and the code of the client security guide.

use super::blocks;
use crate::harness::{TIMEOUT_MAX, run};
use crate::security::{TempDir, signed};
use server::Server;
use server::config::{Config, Options};
use std::time::Instant;
use vltava_client::{AdminConfig, Client, Error, Offset, ProducerOptions, ProducerRecord, RecordMetadata};

pub const PAGE: &str = include_str!("../../../../../docs/clients.md");

async fn send_securely(properties: &str, topic: &str) -> Result<RecordMetadata, Error> {
    let client = Client::new(AdminConfig::from_file(properties)?).await?;
    let producer = client.producer(ProducerOptions::default());
    Ok(producer.deliver(ProducerRecord::new(topic, "hello")).await?)
}

fn start(directory: &TempDir) -> Server {
    let [ca, certificate, key] = signed(&["127.0.0.1"]);
    directory.write("ca.pem", ca.as_bytes());
    let key_store = directory.write("broker.pem", (key + &certificate).as_bytes());
    let [client_ca, certificate, key] = signed(&["client"]);
    directory.write("client.pem", (key + &certificate).as_bytes());
    let trust_store = directory.write("client-ca.pem", client_ca.as_bytes());
    let settings = format!(
        "listeners=PLAINTEXT://127.0.0.1:0,TLS://127.0.0.1:0,MTLS://127.0.0.1:0,SASL://127.0.0.1:0
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,TLS:SSL,MTLS:SSL,SASL:SASL_SSL
         listener.name.mtls.ssl.client.auth=required
         sasl.enabled.mechanisms=SCRAM-SHA-512
         ssl.keystore.type=PEM
         ssl.keystore.location={key_store}
         ssl.truststore.type=PEM
         ssl.truststore.location={trust_store}
         vltava.http.listen=127.0.0.1:0"
    );
    let set = settings.lines().map(|line| line.trim().to_owned()).collect();
    let options = Options { data_dir: Some(directory.0.join("data")), set, ..Options::default() };
    Server::start(Config::read(&options, &[]).expect("the settings are valid"), None, || None)
        .expect("the broker starts")
}

#[test]
fn the_security_examples_connect() {
    let directory = TempDir::new("client-security");
    let server = start(&directory);
    let [tls, mtls, sasl, ..] = blocks(PAGE, "properties")[..] else { panic!("the guide lacks an example") };
    let send = async |listener: usize, extra: &str| {
        let address = server.addresses()[listener].to_string();
        let text = [tls, extra].concat().replace("kafka.example.com:9093", &address);
        assert!(text.contains(&address), "the guide names another host");
        let text = text.replace("/etc/kafka", &directory.0.to_string_lossy());
        send_securely(&directory.write("client.properties", text.as_bytes()), "orders").await
    };
    run(async {
        let admin = Client::connect(&server.addresses()[0].to_string()).await?;
        admin.set_password("alice", "SCRAM-SHA-512", "alice-secret", None).await?;
        let deadline = Instant::now() + TIMEOUT_MAX;
        while admin.users().await?.is_empty() {
            assert!(Instant::now() < deadline, "the user was not created");
        }
        for (listener, extra, offset) in [(1, "", 0), (2, mtls, 1), (3, sasl, 2)] {
            assert_eq!(send(listener, extra).await?.offset, Some(Offset(offset)));
        }
        for (listener, extra) in [(2, String::new()), (3, sasl.replace("alice-secret", "wrong"))] {
            let result = send(listener, &extra).await;
            assert!(matches!(result, Err(Error::Authentication(_))), "{result:?}");
        }
        Ok(())
    });
    assert!(server.stop().is_ok());
}
