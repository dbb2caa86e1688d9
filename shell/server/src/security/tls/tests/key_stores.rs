//! Runs `tests/suite/tls/stores/cases.txt`: stores and certificates from openssl and keytool, and the commands that
//! errors suggest.

use crate::security::tls::*;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

const CASES: &str = include_str!("../../../../tests/suite/tls/stores/cases.txt");

fn shell(directory: &Path, script: &str) {
    let mut command = Command::new("bash");
    command.args(["-ec", script]).current_dir(directory).env("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1");
    let output = command.output().expect("bash is installed");
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}

fn settings(directory: &Path, given: &str, is_own: bool, version: &str) -> BTreeMap<String, String> {
    let defaults = format!("keystore=good.pem truststore=ca.crt client.auth=required enabled.protocols={version}");
    let given = given.split(' ').filter(|pair| pair.starts_with("peer.") != is_own);
    let mut settings = BTreeMap::new();
    for pair in defaults.split(' ').chain(given) {
        let (name, value) = pair.trim_start_matches("peer.").split_once('=').expect("NAME=VALUE");
        let mut set = |suffix: &str, value: &str| settings.insert(format!("ssl.{name}{suffix}"), value.to_owned());
        if !name.ends_with("store") {
            set("", value);
            continue;
        }
        let kinds = [(".jks", "JKS"), (".p12", "PKCS12"), (".jceks", "JCEKS")];
        let kind = kinds.iter().find(|(extension, _)| value.ends_with(extension));
        set(".type", kind.map_or("PEM", |(_, kind)| kind));
        set(".password", kind.map_or("", |_| "secret"));
        set(".location", &directory.join(value).display().to_string());
    }
    settings
}

/// The subject of `side`, as its peer sees it.
fn connect(directory: &Path, given: &str, side: char, version: &str) -> Result<String, String> {
    let [client, server] = ['c', 's'].map(|end| settings(directory, given, end == side, version));
    let client = Client::new(&|name| client.get(name).cloned(), false)?;
    let server = Server::new(&|name| server.get(name).cloned())?;
    let (client, server) = self_test::handshake(client.config(), &server, "localhost")?;
    let chain = if side == 'c' { server.peer_certificates() } else { client.peer_certificates() };
    Ok(chain.and_then(|chain| Certificate::read(&chain[0])?.subject()).expect("both ends have a certificate"))
}

#[test]
#[ignore = "needs a JDK and OpenSSL 3.0: `cargo xtask test --foreign` runs it"]
fn stores_and_certificates_behave_as_in_kafka() {
    let root = std::env::temp_dir().join(format!("vltava stores {}", std::process::id()));
    let (files, copy) = (root.join("files"), root.join("copy"));
    std::fs::create_dir_all(&files).expect("the temporary directory is writable");
    shell(&files, concat!("'", env!("CARGO_MANIFEST_DIR"), "/tests/suite/tls/stores/generate.sh'"));
    let mut failures = Vec::new();
    for line in CASES.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let columns: Vec<&str> = line.splitn(5, " | ").collect();
        let (sides, given, expected) = (columns[0], columns[1], columns[3]);
        for (side, version) in sides.chars().flat_map(|side| [(side, "TLSv1.2"), (side, "TLSv1.3")]) {
            match connect(&files, given, side, version) {
                Ok(subject) if subject == expected => {}
                Err(error) if error.contains(expected) && !expected.starts_with("CN=") => {}
                other => failures.push(format!("{side} {version} {given}: {other:?}")),
            }
        }
        if let (Some(fix), Some(side)) = (columns.get(4), sides.chars().next()) {
            shell(&root, "rm -rf copy; cp -r files copy");
            let error = connect(&copy, given, side, "TLSv1.3").expect_err(line);
            shell(&copy, &fix.replace("FIX", error.split('`').nth(1).expect(&error)));
            failures.extend(connect(&copy, given, side, "TLSv1.3").err().map(|why| format!("fixed {given}: {why}")));
        }
    }
    check_altered_certificates(&files);
    check_warnings(&files);
    std::fs::remove_dir_all(root).expect("it was created");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// webpki validates a copy of these certificates, and the signature must still cover every byte of the original.
fn check_altered_certificates(files: &Path) {
    let store = |file| Store { location: files.join(file).display().to_string(), ..Store::default() };
    let (trust, now) = (Trust::read(&store("ca.crt")).expect("it is a CA"), rustls::pki_types::UnixTime::now());
    for file in ["v1-sub.crt", "ca-sub.crt"] {
        let chain = store(file).ca_certificates("chain").expect("it is PEM");
        assert_eq!(trust.verify_client((&chain[0], &chain[1..]), now), Ok(()));
        assert_eq!(Certificate::read(&chain[0]).map(|leaf| leaf.is_first_version()), Some(file.starts_with("v1")));
        for (position, bit) in (0..chain[0].len()).flat_map(|position| [(position, 1), (position, 0x80)]) {
            let mut altered = chain[0].to_vec();
            altered[position] ^= bit;
            assert!(trust.verify_client((&altered.into(), &chain[1..]), now).is_err(), "{file}, byte {position}");
        }
    }
}

fn check_warnings(files: &Path) {
    for (given, expected) in [
        ("enabled.protocols=TLSv1.2,TLSv1.1,TLSv1", "ssl.enabled.protocols: not enabling TLSv1.1, TLSv1 "),
        (
            "cipher.suites=TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_256_CBC_SHA",
            "not enabling TLS_RSA_WITH_AES_256_CBC_SHA ",
        ),
        ("client.auth=none truststore=missing.pem", "unused with ssl.client.auth=none"),
        ("keystore=unusable.jks", "its key \"a\" cannot be used: 1024-bit RSA"),
        ("keystore=good.p12 key.password=wrong", "ssl.key.password has no effect"),
    ] {
        let settings = settings(files, given, true, "TLSv1.3");
        let server = Server::new(&|name| settings.get(name).cloned()).expect(given);
        let warnings = certificate_reload::log_warnings(&[TlsListener { listener: "SSL".to_owned(), server }], &[]);
        assert!(matches!(&warnings[..], [only] if only.contains(expected)), "{warnings:?}");
    }
}
