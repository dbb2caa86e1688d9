//! `vltava doctor --bundle` has no secret and no record in it.

use super::connection::{Connection, wait_for_groups};
use super::node::{AS_ROOT, AUTHORIZER, Node, PLAIN, free_address};
use super::token::{key_set, token};
use base64ct::{Base64, Encoding};
use serde_json::json;
use std::io::{Read, Write};
use std::net::TcpListener;

/// Every planted text has this in it, unless it is generated.
const MARK: &str = "PLANTED";
const SETTINGS: &str = r#"listeners=SASL_PLAINTEXT://ADDRESS,SSL://SECOND
security.inter.broker.protocol=SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,OAUTHBEARER
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
 username="root" password="root" user_root="root" user_bob="PLANTED-jaas";
listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config=\
 org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientSecret="PLANTED-jaas-oauth";
sasl.oauthbearer.jwks.endpoint.url=file://HOME/keys.json
sasl.oauthbearer.expected.issuer=provider
sasl.oauthbearer.expected.audience=kafka
sasl.oauthbearer.token.endpoint.url=http://id:PLANTED-url@MOCK/token
sasl.oauthbearer.client.credentials.client.secret=PLANTED-oauth
sasl.oauthbearer.assertion.private.key.passphrase=PLANTED-passphrase
ssl.keystore.type=PEM
ssl.keystore.key=PEM_KEY
ssl.keystore.certificate.chain=PEM_CHAIN
ssl.key.password=PLANTED-key
listener.name.sasl_plaintext.ssl.keystore.password=PLANTED-key-store
listener.name.sasl_plaintext.ssl.truststore.password=PLANTED-trust-store
delegation.token.secret.key=PLANTED-delegation
vltava.http.listen=127.0.0.1:0
vltava.http.password=PLANTED-http
vltava.zookeeper.sasl.jaas.config=org.apache.zookeeper.server.auth.DigestLoginModule required \
 username="kafka" password="PLANTED-zookeeper";
zookeeper.ssl.keystore.password=PLANTED-zookeeper-store
config.providers=file
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
sasl.oauthbearer.client.credentials.client.id=${file:HOME/provided.properties:id}
com.example.plugin.apikey=PLANTED-custom
broker.rack=visible-rack
"#;
const BUCKET: &str = "vltava.remote.storage.url=s3://bucket/prefix
vltava.remote.storage.endpoint=http://MOCK/?signature=PLANTED-endpoint
vltava.remote.storage.region=here
vltava.remote.storage.access.key.id=PLANTED-access-key
vltava.remote.storage.secret.access.key=PLANTED-secret-key
";

/// An object store that denies every request, and echoes the key id as S3 does.
fn denying_store() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("there is a free port");
    let address = listener.local_addr().expect("it is bound").to_string();
    let body = "<?xml version=\"1.0\"?><Error><Code>InvalidAccessKeyId</Code><Message>No such key.</Message>\
                <AWSAccessKeyId>PLANTED-access-key</AWSAccessKeyId></Error>";
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten().take(1000) {
            let _ = stream.read(&mut [0; 8192]);
            let _ = write!(
                stream,
                "HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
        }
    });
    address
}

#[test]
fn no_planted_secret_or_record_is_in_the_bundle() {
    let (mut node, signer) =
        (Node::new(), rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"));
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let (pem_key, pem_chain) = (certified.signing_key.serialize_pem(), certified.cert.pem());
    node.write("keys.json", &key_set(&signer));
    node.write("provided.properties", "id=PLANTED-provided\n");
    let (home, second, mock) = (node.directory.display().to_string(), free_address(), denying_store());
    let fill = |text: &str| {
        let text = text.replace("HOME", &home).replace("SECOND", &second).replace("MOCK", &mock);
        text.replace("PEM_KEY", &pem_key.replace('\n', " ")).replace("PEM_CHAIN", &pem_chain.replace('\n', " "))
    };
    let authorizer = AUTHORIZER.replace("User:root", "User:root;User:bob");
    // Only a node that has run before starts with a bucket that it cannot use.
    node.start(&[&fill(SETTINGS), &authorizer]);
    node.start(&[&fill(SETTINGS), &authorizer, &fill(BUCKET)]);
    let mut secrets = vec![MARK.to_owned()];
    secrets.extend(pem_key.lines().filter(|line| line.len() == 64).map(str::to_owned));

    node.run(&format!("echo PLANTED-scram | vltava user add carol --password-file - {AS_ROOT}"));
    node.run(&format!("vltava config alter --broker 1 listener.name.ssl.ssl.key.password=PLANTED-dynamic {AS_ROOT}"));
    node.run(&format!("vltava topic create orders {AS_ROOT}"));
    let record = json!({ "key": "PLANTED-key", "value": "PLANTED-value", "headers": [{ "name": "PLANTED", "value": "PLANTED" }] });
    node.run(&format!("echo '{record}' | vltava produce orders --from-json {AS_ROOT}"));
    assert!(node.run(&format!("vltava consume orders --from-beginning --max-messages 1 {AS_ROOT}")).contains(MARK));
    wait_for_groups(&node);
    let mut root = Connection::authenticated(&node, "root");
    let partitions = vec![message!(offset_commit_request::OffsetCommitRequestPartition {
        committed_metadata: Some("PLANTED-metadata".into())
    })];
    let topics = vec![message!(offset_commit_request::OffsetCommitRequestTopic { name: "orders".into(), partitions })];
    let committed = root.call(2, &message!(OffsetCommitRequest { group_id: "readers".into(), topics }));
    assert!(committed.topics[0].partitions[0].error_code.is_ok(), "{committed:?}");
    let delegation = root.call(1, &message!(CreateDelegationTokenRequest { max_lifetime_ms: -1 }));
    assert!(delegation.error_code.is_ok(), "{delegation:?}");
    secrets.push(Base64::encode_string(&delegation.hmac));
    secrets.push(delegation.hmac.iter().map(|byte| format!("{byte:02x}")).collect());
    // Authentications that succeed, and some that fail and are logged.
    let jwt = |audience| {
        token(&signer, &json!({ "sub": "bob", "iss": "provider", "aud": audience, "iat": 0, "exp": 1_u64 << 33 }))
    };
    let tokens = [jwt("kafka"), jwt("other"), "PLANTED-token".to_owned()];
    let bearers = tokens.iter().map(|token| ("OAUTHBEARER", format!("n,,\x01auth=Bearer {token}\x01\x01")));
    let plain = ["\0bob\0PLANTED-jaas", "\0bob\0PLANTED-wrong", "PLANTED-malformed"].map(|it| ("PLAIN", it.to_owned()));
    for (mechanism, message) in bearers.chain(plain) {
        let mut connection = Connection::open(&node);
        connection.call(1, &wire::SaslHandshakeRequest { mechanism: mechanism.into() });
        connection.call(1, &message!(SaslAuthenticateRequest { auth_bytes: message.into() }));
    }
    secrets.extend(tokens.iter().filter_map(|token| token.rsplit('.').next()).map(str::to_owned));

    let as_bob = AS_ROOT.replace("username=root", "username=bob").replace("password=root", "password=PLANTED-jaas");
    node.run(&format!("vltava doctor --bundle report.tar.gz {as_bob}"));
    let all = node.run("tar -xzOf report.tar.gz");
    for secret in secrets {
        assert_eq!(all.lines().find(|line| line.contains(&secret)), None, "{secret}");
    }
    let kept = [
        "node 1: vltava ",
        "\nbroker.rack=visible-rack\n",
        "\nvltava.http.password=(withheld)\n",
        "\nlistener.name.ssl.ssl.key.password=(withheld)\n",
        "cannot use the bucket",
        "topic=\"orders\"",
    ];
    assert_eq!(kept.into_iter().find(|text| !all.contains(text)), None, "{all}");
}

#[test]
fn the_bundle_is_private_needs_alter_and_replaces_no_file() {
    let node = Node::started(&[PLAIN, AUTHORIZER]);
    node.run(&format!("vltava doctor --bundle {AS_ROOT}; mv vltava-bundle-*.tar.gz first.tar.gz"));
    assert_eq!(node.mode("first.tar.gz"), 0o600);
    assert!(node.run("tar -tvzf first.tar.gz").lines().all(|line| line.starts_with("-rw------- ")));
    node.write("kept", "precious");
    node.refuse(&format!("vltava doctor --bundle kept {AS_ROOT}"), "kept already exists");
    assert_eq!(node.read("kept"), "precious");
    let allow = "vltava kafka-acls --bootstrap-server ADDRESS --command-config root.properties --add --cluster \
                 --allow-principal User:alice --operation";
    node.write("root.properties", &AS_ROOT.replace(" -X ", "\n").replace("-X ", ""));
    node.run(&format!("{allow} Describe --operation DescribeConfigs"));
    let as_alice = AS_ROOT.replace("root", "alice");
    node.refuse(&format!("vltava doctor --bundle denied.tar.gz {as_alice}"), "node 1: this needs Alter on the cluster");
    assert!(!node.run("tar -tzf denied.tar.gz").contains("node-1"));
    node.run(&format!("{allow} Alter"));
    node.run(&format!(
        "vltava doctor --bundle allowed.tar.gz {as_alice}; tar -xzf allowed.tar.gz vltava-bundle/node-1/log.txt"
    ));
}

#[test]
fn without_an_authorizer_the_bundle_lacks_what_the_http_password_protects() {
    let node =
        Node::started(&["listeners=PLAINTEXT://ADDRESS\nvltava.http.listen=127.0.0.1:0\nvltava.http.password=x\n"]);
    node.run("vltava doctor --bundle open.tar.gz --bootstrap ADDRESS; tar -xzf open.tar.gz");
    for file in ["health", "metrics", "log"] {
        assert!(node.read(&format!("vltava-bundle/node-1/{file}.txt")).starts_with("# withheld: "), "{file}");
    }
}
