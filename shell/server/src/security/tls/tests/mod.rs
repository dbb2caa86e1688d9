//! Tests TLS settings and principal mapping rules. Connections are tested in `tests/suite/tls`.

mod key_stores;
mod ktls;

use super::*;

fn problem(settings: &[(&str, &str)]) -> String {
    let lookup = |name: &str| match settings.iter().find(|(known, _)| *known == name) {
        Some((_, value)) => Some((*value).to_owned()),
        None if name == "ssl.enabled.protocols" => Some("TLSv1.2,TLSv1.3".to_owned()),
        None => None,
    };
    Server::new(&lookup).expect_err("it is refused")
}

#[test]
fn incomplete_settings_are_rejected_with_what_is_missing() {
    let jks = std::env::temp_dir().join(format!("vltava-{}.jks", std::process::id()));
    std::fs::write(&jks, [0xfe, 0xed, 0xfe, 0xed, 0, 0, 0, 2]).expect("it can be written");
    let jks = jks.display().to_string();
    for (settings, expected) in [
        (&[][..], "ssl.keystore.location is not set"),
        (&[("ssl.client.auth", "required")], "ssl.client.auth=required requires a trust store"),
        (&[("ssl.keystore.key", "x")], "ssl.keystore.key and ssl.keystore.certificate.chain go together"),
        (&[("ssl.keystore.location", "/no/such/file")], "ssl.keystore.location=/no/such/file: No such file"),
        (&[("ssl.keystore.location", &jks), ("ssl.keystore.password", "x")], "truncated or corrupt"),
        (&[("ssl.keystore.type", "BCFKS")], "ssl.keystore.type=BCFKS is not supported"),
        (&[("ssl.enabled.protocols", "TLSv1.1")], "ssl.enabled.protocols: TLSv1.1 is not supported"),
        (&[("ssl.cipher.suites", "TLS_NONE")], "ssl.cipher.suites: TLS_NONE is not supported"),
        (&[("ssl.endpoint.identification.algorithm", "LDAP")], "is neither https nor empty"),
        (&[("ssl.principal.mapping.rules", "default")], "ssl.principal.mapping.rules: invalid rule default"),
    ] {
        let error = problem(settings);
        assert!(error.contains(expected), "{settings:?}: {error}");
    }
    let both = problem(&[("ssl.client.auth", "requested")]);
    assert!(both.contains("ssl.keystore.location") && both.contains("ssl.truststore.location"), "{both}");
    std::fs::remove_file(jks).expect("it was written");
}

#[track_caller]
fn check(rules: &str, name: &str, expected: Option<&str>) {
    let names = names(rules).expect("the rules are right");
    assert_eq!(names.user(name).as_deref(), expected, "{rules} of {name}");
}

/// The expected values are those of Apache Kafka 4.3.1's `SslPrincipalMapper`.
#[test]
fn principals_are_mapped_as_in_kafka() {
    let rules = "RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L, RULE:^CN=(.*?),OU=(.*?),O=.*$/$1@$2/L,\
                 RULE:^cn=(.*?),ou=(.*?),dc=.*$/$1@$2/U,RULE:^.*[Cc][Nn]=([a-zA-Z0-9.]*).*$/$1/U,  DEFAULT";
    check(rules, "CN=Duke,OU=ServiceUsers,O=Org,C=US", Some("duke"));
    check(rules, "CN=Duke,OU=SME,O=mycp,L=Fulton,ST=MD,C=US", Some("duke@sme"));
    check(rules, "cn=duke,ou=sme,dc=mycp,dc=com", Some("DUKE@SME"));
    check(rules, "cN=duke,OU=JavaSoft", Some("DUKE"));
    check(rules, "OU=JavaSoft,C=US", Some("OU=JavaSoft,C=US"));
    check("RULE:CN=(.*)/$1/", "CN=a,O=b", Some("a,O=b"));
    check("RULE:CN=a/b/", "CN=a,O=b", None);
    check("", "CN=a", None);
    check(" , ,DEFAULT,, ", "CN=a", Some("CN=a"));
    // Java finds an empty match after one that reached the end.
    check("RULE:.*/x/", "CN=a", Some("xx"));
    check("RULE:(.*)/<$1>/", "CN=a", Some("<CN=a><>"));
    check("RULE:^CN=(.)(.)(.*)$/$1@$4/", "CN=abc", Some("a@$4"));
    check("RULE:^CN=(.)(.*)$/$12$0/", "CN=ab", Some("a2CN=ab"));
    check(r"RULE:^CN=(.*)\/(.*)$/$2\/\$1/", "CN=a/b", Some("b/$1"));
    check(r"RULE:^CN=((\\, *|\w)+)(,.*|$)/$1/,DEFAULT", r"CN=Tkac\, Adam,OU=ITZ,DC=cz", Some(r"Tkac\, Adam"));
}

#[test]
fn a_principal_must_fit_into_a_response() {
    let mapped = |rules: &str, bytes: usize| {
        let rules = names(rules).expect("the rules are right");
        map_subject(&rules, &format!("CN={}", "a".repeat(bytes - "User:CN=".len()))).map(|user| user.len())
    };
    assert_eq!(mapped("DEFAULT", 32_767), Ok(32_762));
    assert!(mapped("DEFAULT", 32_768).is_err_and(|why| why.contains("too long")));
    assert!(mapped("RULE:^CN=(.*)$/$1$1/", 20_000).is_err_and(|why| why.contains("too long")));
    assert_eq!(mapped("RULE:^CN=(a).*$/$1/", 40_000), Ok(1));
}

#[test]
fn rules_that_kafka_rejects_are_rejected() {
    for rules in [
        "default",
        "DEFAUL",
        "DEFAULT/L",
        "RULE:CN=(.*?),OU=ServiceUsers.*/$1",
        "rule:^CN=(.*?)$/$1/",
        "RULE:^CN=(.*?)$/$1/L/U",
        "RULE:^CN=(.*?)$/L",
        "RULE:^CN=(.*?)$/LU",
        "RULE:^CN=(.*$/$1/",
        "RULE:^CN=.*$/$1/",
        "RULE:^CN=(.*)$/$x/",
        r"RULE:^CN=(.*)$/\",
    ] {
        assert!(names(rules).is_err(), "{rules}");
    }
}
