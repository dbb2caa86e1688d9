//! Tests which listener security settings are accepted, and their result.

use crate::config::{Config, Options};
use broker::PeerListener;

const SCRAM: &str = "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
                     security.inter.broker.protocol=SASL_PLAINTEXT\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n";
const NODE: &str = "listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=\
                    org.apache.kafka.common.security.scram.ScramLoginModule required username=\"node\" password=\"pencil\";\n";
const PLAIN: &str = "listeners=CLIENTS://127.0.0.1:0,PLAINTEXT://127.0.0.1:0\n\
                     listener.security.protocol.map=CLIENTS:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
                     listener.name.clients.sasl.enabled.mechanisms=PLAIN\n";

fn read(text: &str) -> Result<Config, String> {
    let set = text.lines().map(str::to_owned).collect();
    Config::read(&Options { set, ..Options::default() }, &[("HOME".to_owned(), "/home/us".to_owned())])
        .map_err(|problems| problems.join("\n"))
}

#[test]
fn listener_uses_its_configured_sasl_settings() {
    let config =
        read(&format!("{SCRAM}{NODE}listener.name.SASL_PLAINTEXT.connections.max.reauth.ms=9000")).expect("right");
    let gate = config.listeners[0].door.gate.as_ref().expect("the listener requires authentication");
    assert_eq!(format!("{:?}", gate.mechanisms), "[(ScramSha512, Some(9000))]");
    let credentials = &config.security.badges[&PeerListener::Brokers];
    assert_eq!((credentials.username.as_str(), credentials.password.as_str()), ("node", "pencil"));
    assert!(!format!("{config:?}").contains("pencil"), "secrets are not shown");
    let users = "listener.name.clients.plain.sasl.jaas.config=\
                 org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"a;b\";";
    let config = read(&format!("{PLAIN}{users}")).expect("right");
    let gate = config.listeners[0].door.gate.as_ref().expect("the listener requires authentication");
    assert_eq!(gate.passwords.get("alice").map(String::as_str), Some("a;b"));
    assert!(config.listeners[1].door.gate.is_none() && config.security.badges.is_empty());
}

#[test]
fn incomplete_security_settings_are_rejected() {
    for (text, expected) in [
        (SCRAM.to_owned(), "scram-sha-512.sasl.jaas.config has no username"),
        (format!("{SCRAM}{NODE}sasl.enabled.mechanisms=SCRAM-SHA-256"), "is not among the sasl.enabled.mechanisms"),
        (
            "listeners=SASL_PLAINTEXT://127.0.0.1:0".to_owned(),
            "GSSAPI needs com.sun.security.auth.module.Krb5LoginModule",
        ),
        (format!("{SCRAM}{NODE}sasl.enabled.mechanisms=NTLM"), "has the unsupported mechanism NTLM"),
        (format!("{SCRAM}{NODE}listeners=SASL_PLAINTEXT://:1,CONTROLLER://:2"), "CONTROLLER has no protocol"),
        (format!("{PLAIN}listener.name.client.ssl.client.auth=required"), "is for listener CLIENT, but"),
        (format!("{PLAIN}listener.name.clients.ssl.client.auth=required"), "needs TLS"),
        (format!("{PLAIN}listener.name.clients.plain.ssl.client.auth=required"), "does not depend on the SASL"),
        (format!("{PLAIN}listener.name.clients.principal.builder.class=a.B"), "a.B cannot be enforced"),
        (
            format!("{PLAIN}listener.name.clients.plain.sasl.server.callback.handler.class=a.B"),
            "a.B cannot be enforced",
        ),
        ("config.providers=env\nssl.key.password=${env:UNSET}".to_owned(), "cannot resolve ${env:UNSET}"),
        ("ssl.key.password=${env:HOME}".to_owned(), "not listed in config.providers"),
        (PLAIN.to_owned(), "PLAIN has no users on listener CLIENTS"),
        (format!("{PLAIN}listener.name.clients.sasl.enabled.mechanism=PLAIN"), "did you mean sasl.enabled.mechanisms"),
        (format!("{PLAIN}listener.name.clients.log.dirs=/a"), "is the same for all listeners"),
        (format!("{PLAIN}listener.name.clients=x"), "expected listener.name.NAME.SETTING"),
        (
            format!("{PLAIN}listener.name.clients.plain.sasl.jaas.config=ScramLoginModule required user_a=\"b\";"),
            "names ScramLoginModule, but PLAIN requires",
        ),
        (
            "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=PLAIN\n\
             security.inter.broker.protocol=SASL_PLAINTEXT\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
             sasl.jaas.config=PlainLoginModule required username=\"a\" password=\"b\" user_a=\"c\";"
                .to_owned(),
            "would reject that credential: add user_a",
        ),
    ] {
        let error = read(&text).expect_err(&text);
        assert!(error.contains(expected), "{text}\n{error}");
    }
}

#[test]
fn mapping_rules_support_java_regex_quoting() {
    let rules =
        broker::sasl::KerberosRules::parse(r"RULE:[1:$1@$0](.*@\QB.TEST\E$)s/@\QB.TEST\E$//", "A").expect("valid");
    assert_eq!(rules.user("alice@B.TEST").as_deref(), Ok("alice"));
    assert!(rules.user("alice@BXTEST").is_err());
    let rules = broker::sasl::SslPrincipalRules::parse(r"RULE:CN=\\Q\<(.*)\>/$1/").expect("valid");
    assert_eq!(rules.user(r"CN=\Q<alice>").as_deref(), Some("alice"));
}

#[test]
fn a_keytab_needs_no_principal_beside_a_ticket_cache() {
    let login = |names: &[&str]| {
        let options = names.iter().map(|name| ((*name).to_owned(), "true".to_owned())).collect();
        vltava_client::kerberos::LoginOptions::new(&options, "kafka")
    };
    assert_eq!(login(&["useKeyTab", "useTicketCache"]), login(&["useTicketCache"]));
    assert!(login(&["useKeyTab"]).is_err());
}

#[test]
fn custom_login_module_fails_startup() {
    for (mechanism, class) in [
        ("PLAIN", "com.example.PlainLoginModule"),
        ("SCRAM-SHA-256", "com.example.ScramLoginModule"),
        ("SCRAM-SHA-512", "LdapModule"),
        ("OAUTHBEARER", "com.example.TokenModule"),
        ("GSSAPI", "com.example.Krb5LoginModule"),
    ] {
        let setting = format!("listener.name.clients.{}.sasl.jaas.config", mechanism.to_lowercase());
        let enabled = format!("listener.name.clients.sasl.enabled.mechanisms={mechanism}");
        let error = read(&format!("{PLAIN}{enabled}\n{setting}={class} required user_a=b;")).expect_err(class);
        assert!(error.contains(&format!("{setting}: this login module cannot be enforced")), "{error}");
    }
    let unprefixed = read(&format!("{PLAIN}sasl.jaas.config=com.example.PlainLoginModule required user_a=b;"));
    assert!(unprefixed.is_err_and(|error| error.contains("cannot be enforced")));
}

#[test]
fn security_provider_fails_startup_with_a_secured_listener() {
    let error = read(&format!("{SCRAM}{NODE}security.providers=a.B")).expect_err("it is a plugin");
    assert!(error.contains("security.providers=a.B cannot be enforced"), "{error}");
    read(&format!("{SCRAM}{NODE}security.providers=")).expect("it names no provider");
    read("security.providers=a.B").expect("no listener would use it");
}
