use super::super::authorization::Authorization;
use super::super::settings::Url;
use super::*;
use base64ct::{Base64, Encoding};
use proptest::prelude::*;

const SCRAM: &str = "sasl.mechanism=SCRAM-SHA-512 sasl.username=alice sasl.password=hush";

/// The Authorization header, with basic credentials decoded.
fn sent(settings: &Settings) -> String {
    let Some(Authorization::Fixed(value)) = &settings.authorization else { return "nothing".to_owned() };
    let value = value.to_str().expect("ASCII");
    let decoded = value.strip_prefix("Basic ").map(|text| Base64::decode_vec(text).expect("base64"));
    decoded.map_or(value.to_owned(), |bytes| String::from_utf8(bytes).expect("UTF-8"))
}

#[test]
fn a_named_registry_gets_only_the_credentials_that_were_asked_for() {
    for (url, words, expected) in [
        ("http://r", SCRAM, "nothing"),
        ("http://r", &format!("{SCRAM} basic.auth.credentials.source=SASL_INHERIT"), "alice:hush"),
        ("http://r", &format!("{SCRAM} schema.registry.basic.auth.user.info=bob:x:y"), "bob:x:y"),
        ("http://bob:p%40ss@r", "", "bob:p@ss"),
        ("http://r", "bearer.auth.credentials.source=STATIC_TOKEN bearer.auth.token=abc", "Bearer abc"),
        // The cluster's key store is not even opened.
        ("https://r", "security.protocol=SSL ssl.keystore.location=/missing.pem", "nothing"),
    ] {
        assert_eq!(sent(&settings(url, words).expect(words)), expected, "{words}");
    }
}

#[test]
fn the_clusters_registry_gets_a_scram_password_only_over_tls_or_loopback() {
    let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"bob\" password=\"a b\";";
    let plain = [properties("sasl.mechanism=PLAIN"), vec![("sasl.jaas.config".to_owned(), jaas.to_owned())]].concat();
    let inherits = properties(&format!("{SCRAM} basic.auth.credentials.source=SASL_INHERIT"));
    for (url, properties, expected) in [
        ("https://broker", properties(SCRAM), ("alice:hush", false)),
        ("http://[::1]", properties(SCRAM), ("alice:hush", false)),
        ("http://broker", properties(SCRAM), ("nothing", true)),
        ("http://broker", inherits, ("alice:hush", false)),
        ("http://broker", plain, ("bob:a b", false)),
    ] {
        let parsed = Url::parse(url).expect(url).0;
        let (settings, is_withheld) = Settings::of_cluster(&parsed, Properties(&properties), TIMEOUT).expect(url);
        assert_eq!((sent(&settings).as_str(), is_withheld), expected, "{url}");
    }
}

#[test]
fn errors_name_the_property_and_no_secret() {
    for (url, words, why) in [
        ("r:8081", "", "expected http[s]://"),
        ("http://bob:hush/x@r", "", "percent-encoded"),
        ("http://bob:1#hush@r", "", "percent-encoded"),
        ("http://r:99999", "", "expected http[s]://"),
        ("http://bob:hush@r,http://s", "", "different credentials"),
        ("http://r", "basic.auth.user.info=hush", "expected USER:PASSWORD"),
        ("http://r", "basic.auth.credentials.source=USER_INFO", "requires basic.auth.user.info"),
        ("http://r", "basic.auth.credentials.source=SASL_INHERIT", "no password or token"),
        ("http://r", "basic.auth.user.info=a:hush bearer.auth.token=hush", "mutually exclusive"),
        ("http://r", "basic.auth.userinfo=a:hush", "did you mean basic.auth.user.info?"),
        ("http://r", "bearer.auth.tokenHush=", "not shown"),
        ("http://r", "schema.registry.ssl.truststore.password=hush", "requires TLS"),
        ("https://r", "schema.registry.ssl.keystore.location=/missing.pem", "schema.registry.ssl.keystore"),
        ("http://r", "http.read.timeout.ms=0", "positive number"),
    ] {
        let error = settings(url, words).expect_err(why);
        assert!(error.contains(why) && !error.to_lowercase().contains("hush"), "{url} {words}: {error}");
    }
}

proptest! {
    #[test]
    fn no_password_is_shown(password in "[ -~]{0,4}", rest in "[a-z:/\\[\\]0-9,]{0,8}") {
        let shown = match settings(&format!("http://bob:{password}hush@r{rest}"), "") {
            Ok(settings) => format!("{settings:?} {}", settings.name()),
            Err(why) => why,
        };
        prop_assert!(!shown.contains("hush"), "{}", shown);
    }
}
