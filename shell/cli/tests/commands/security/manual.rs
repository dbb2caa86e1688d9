//! Starts every configuration example of the README and the manual.
//!
//! A block of properties is started here as broker settings. Any other configuration needs the line
//! `<!-- tested by: PATH -->` above its fence, naming a test that reads the page.

use super::node::{BASE, Node, STORES, free_address, wait};
use base64ct::{Base64UrlUnpadded, Encoding};
use regex_lite::{Captures, Regex};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Languages of blocks that are commands, programs or output.
const NOT_CONFIGURATION: [&str; 7] = ["", "sh", "console", "rust", "toml", "json", "text"];
/// What an example may assume, unless it sets its own listeners.
const LISTENERS: &str = "listeners=INTERNAL://localhost:9092,CLIENTS://localhost:9093
listener.security.protocol.map=INTERNAL:SSL,CLIENTS:SASL_SSL
inter.broker.listener.name=INTERNAL
";

struct Example {
    line: usize,
    is_properties: bool,
    text: String,
    tested_by: Option<String>,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}

fn examples(page: &str) -> Vec<Example> {
    let (setting, mut examples, mut previous) = (regex(r"(?m)^(listeners|[a-z]+(\.[\w-]+)+) *="), Vec::new(), "");
    let mut lines = (1..).zip(page.lines().map(str::trim)).filter(|(_, text)| !text.is_empty());
    while let Some((line, text)) = lines.next() {
        if let Some(language) = text.strip_prefix("```") {
            let text: String =
                lines.by_ref().take_while(|(_, text)| *text != "```").flat_map(|(_, text)| [text, "\n"]).collect();
            let is_properties = language == "properties" || ["", "text"].contains(&language) && setting.is_match(&text);
            let tested_by = previous.strip_prefix("<!-- tested by: ").and_then(|rest| rest.strip_suffix(" -->"));
            if is_properties || !NOT_CONFIGURATION.contains(&language) {
                examples.push(Example { line, is_properties, text, tested_by: tested_by.map(str::to_owned) });
            }
        }
        previous = text;
    }
    examples
}

/// Whether the example is left to be started here.
fn needs_start(page: &str, example: &Example) -> Result<bool, String> {
    match &example.tested_by {
        Some(test) if std::fs::read_to_string(root().join(test)).is_ok_and(|source| source.contains(page)) => Ok(false),
        Some(test) => Err(format!("{page}:{}: {test} does not read this page", example.line)),
        None if example.is_properties => Ok(true),
        None => Err(format!("{page}:{}: no test starts this example", example.line)),
    }
}

/// Serves a JWKS over HTTPS until the tests end.
fn identity_provider(node: &Node) -> String {
    let pem = node.read("first/broker.pem");
    let chain = vec![CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate")];
    let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).expect("a key");
    #[expect(deprecated, reason = "the provider of `Options::provider`")]
    let tls = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key));
    let (tls, signer) = (
        Arc::new(tls.expect("they match")),
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key"),
    );
    let [x, y] = [1..33, 33..65].map(|half| Base64UrlUnpadded::encode_string(&signer.public_key_raw()[half]));
    let body = serde_json::json!({ "keys": [{ "kty": "EC", "crv": "P-256", "kid": "a", "x": x, "y": y }] }).to_string();
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("https://{}", listener.local_addr().expect("it is bound"));
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let session = rustls::ServerConnection::new(tls.clone()).expect("a valid configuration");
            let mut stream = rustls::StreamOwned::new(session, socket);
            BufReader::new(&mut stream).lines().map_while(Result::ok).find(String::is_empty);
            let _ = write!(stream, "HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        }
    });
    url
}

/// Points every host at loopback and every absolute path and bucket into the node's directory.
fn localize(node: &Node, text: &str) -> String {
    assert!(!text.contains("zookeeper.connect"), "an example with ZooKeeper needs its own test");
    // A broker would contact the bucket's provider. The tests on MinIO cover the settings that are dropped here.
    let text = regex(r"(?m)^(vltava\.remote\.storage\.url)=.*$").replace_all(text, "$1=file://bucket");
    let text = regex(r"(?m)^vltava\.remote\.storage\.(endpoint|region|access\.key\.id|secret\.access\.key)=.*\n")
        .replace_all(&text, "");
    let mut ports = BTreeMap::new();
    let text = regex(r"(\[[\w:]*\]|[\w.-]*):(\d{4,5})\b").replace_all(&text, |found: &Captures<'_>| {
        ports.entry(found[2].to_owned()).or_insert_with(free_address).clone()
    });
    let text = regex(r"url=https?://[^/\s]+")
        .replace_all(&text, |_: &Captures<'_>| format!("url={}", identity_provider(node)));
    let text = regex(r"keystore.location=\S+\.pem").replace_all(&text, "keystore.location=first/broker.pem");
    let text = regex(r#"(truststore.location="?)\S+\.pem"#).replace_all(&text, "${1}first/authority.pem");
    regex(r#"([=,"])/([\w.-]+/)*"#).replace_all(&text, "$1").into_owned()
}

fn start(example: &Example) {
    let mut node = Node::new();
    let client = node.certificates("first");
    let listeners = if example.text.lines().any(|line| line.starts_with("listeners=")) { "" } else { LISTENERS };
    let settings = localize(&node, &[listeners, &example.text].concat());
    node.write("server.properties", &[BASE, STORES, "sasl.enabled.mechanisms=SCRAM-SHA-512\n", &settings].concat());
    let variables: Vec<String> =
        regex(r"\$\{env:(\w+)\}").captures_iter(&settings).map(|found| format!("{}=secret", &found[1])).collect();
    node.serve(&format!(
        "env SSL_CERT_FILE=first/authority.pem {} vltava serve --config server.properties",
        variables.join(" ")
    ));
    if let Some(found) = regex(r"(?m)^listeners=(?:INTERNAL|SSL)://([\d.:]+)").captures(&settings) {
        wait("a response", || node.attempt(&format!("vltava topic list -b {} {client}", &found[1])).is_ok());
    }
    assert!(!node.read("log").contains("no effect"), "the example has a setting that is ignored");
}

#[test]
fn every_configuration_example_is_started() {
    let pages = std::fs::read_dir(root().join("docs")).expect("the manual exists").flatten().map(|page| page.path());
    let (mut started, mut problems) = (0, Vec::new());
    for path in pages.chain([root().join("README.md")]).filter(|path| path.extension().is_some_and(|end| end == "md")) {
        let page = path.file_name().expect("it is a file").to_string_lossy();
        for example in examples(&std::fs::read_to_string(&path).expect("it is text")) {
            match needs_start(&page, &example) {
                Ok(true) => {
                    println!("{page}:{}", example.line);
                    start(&example);
                    started += 1;
                }
                Ok(false) => {}
                Err(problem) => problems.push(problem),
            }
        }
    }
    assert!(problems.is_empty() && started >= 3, "{started} started; {problems:#?}");
}

#[test]
fn an_example_without_a_test_is_found() {
    let page = "```yaml\na: b\n```\n<!-- tested by: Cargo.toml -->\n```properties\na=b\n```\n  ```\n  node.id=1\n  ```\n```\nls\n```";
    let found: Vec<_> = examples(page).iter().map(|example| needs_start("new.md", example).ok()).collect();
    assert_eq!(found, [None, None, Some(true)]);
}
