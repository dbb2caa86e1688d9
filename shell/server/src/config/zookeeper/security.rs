//! Parses the TLS, SASL and ACL settings for ZooKeeper connections. Reads no files.
//!
//! The login comes from `vltava.zookeeper.sasl.jaas.config`, or else the JAAS section `Client`.
//! `-Dzookeeper.sasl.clientconfig=NAME` selects another section, and `-Dzookeeper.sasl.client=false` selects none.

use crate::config::security::JaasSource;
use std::collections::BTreeMap;
use vltava_client::sources::Section;
use vltava_client::stores::{Jaas, Kind, Secret, Store, versions};

/// The login module that Kafka reads from the `Client` section of a JAAS file.
pub const JAAS: &str = "vltava.zookeeper.sasl.jaas.config";
const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
const SET_ACL: &str = "zookeeper.set.acl";
const ENABLE: &str = "zookeeper.ssl.client.enable";
const SOCKET: &str = "zookeeper.clientCnxnSocket";
const NAMES_CHECKED: &str = "zookeeper.ssl.endpoint.identification.algorithm";
const PROTOCOL: &str = "zookeeper.ssl.protocol";
const PROTOCOLS: &str = "zookeeper.ssl.enabled.protocols";
const SUITES: &str = "zookeeper.ssl.cipher.suites";
const CRL: &str = "zookeeper.ssl.crl.enable";
const OCSP: &str = "zookeeper.ssl.ocsp.enable";
pub const KEYSTORE: &str = "zookeeper.ssl.keystore";
pub const TRUSTSTORE: &str = "zookeeper.ssl.truststore";

/// Whether `name` is a ZooKeeper security setting.
pub fn has(name: &str) -> bool {
    let stores = [KEYSTORE, TRUSTSTORE].into_iter().filter_map(|store| name.strip_prefix(store));
    [SET_ACL, ENABLE, SOCKET, NAMES_CHECKED, PROTOCOL, PROTOCOLS, SUITES, CRL, OCSP].contains(&name)
        || stores.into_iter().any(|part| [".location", ".password", ".type"].contains(&part))
}

#[derive(Clone, Debug, Default)]
pub struct Security {
    pub tls: Option<Tls>,
    pub login: Option<Login>,
    /// `zookeeper.set.acl`: only the creator of a znode may modify it.
    pub sets_acls: bool,
}

#[derive(Clone, Debug)]
pub struct Tls {
    pub truststore: Store,
    pub keystore: Store,
    pub names_are_checked: bool,
    /// Whether TLS 1.2 and TLS 1.3 are enabled.
    pub versions: [bool; 2],
}

#[derive(Clone, Debug)]
pub struct Login {
    pub username: String,
    pub password: Secret,
}

/// Parses the settings. `given` returns the effective value of each. An error says what is unsupported and what to do
/// instead.
pub fn read<'a>(given: &dyn Fn(&str) -> Option<&'a str>, jaas: &JaasSource) -> Result<Security, String> {
    let is_on = |name: &str| match given(name).unwrap_or_default().to_ascii_lowercase().as_str() {
        "" | "false" => Ok(false),
        "true" => Ok(true),
        other => Err(format!("{name}={other} is neither true nor false")),
    };
    let tls = if is_on(ENABLE)? { Some(tls(given, &is_on)?) } else { None };
    let login = match given(JAAS).filter(|line| !line.is_empty()) {
        Some(line) => Some(login(line)?),
        None => jaas.zookeeper()?.as_ref().map(login_from_file).transpose()?,
    };
    let sets_acls = is_on(SET_ACL)?;
    let is_authenticated = login.is_some() || tls.as_ref().is_some_and(|tls| !tls.keystore.is_empty());
    if sets_acls && !is_authenticated {
        return Err(format!(
            "{SET_ACL}=true requires authentication to ZooKeeper: set {JAAS} to the login module in the Client \
             section of Kafka's JAAS file, or set {ENABLE}=true and {KEYSTORE}.location"
        ));
    }
    Ok(Security { tls, login, sets_acls })
}

fn tls<'a>(
    given: &dyn Fn(&str) -> Option<&'a str>,
    is_on: &dyn Fn(&str) -> Result<bool, String>,
) -> Result<Tls, String> {
    let text = |name: &str| given(name).unwrap_or_default();
    let socket = text(SOCKET);
    if !socket.is_empty() && !socket.ends_with("ClientCnxnSocketNetty") {
        return Err(format!(
            "{SOCKET}={socket} does not support TLS: set it to org.apache.zookeeper.ClientCnxnSocketNetty, or \
             remove it"
        ));
    }
    if !text(SUITES).is_empty() {
        return Err(format!("{SUITES} is not supported: remove it, and set ssl.ciphersuites on the ZooKeeper servers"));
    }
    for name in [CRL, OCSP] {
        if is_on(name)? {
            return Err(format!(
                "{name}=true cannot be enforced, because revocation checks are not supported: remove it to \
                 connect without them"
            ));
        }
    }
    let names_are_checked = match given(NAMES_CHECKED) {
        None => true,
        Some("") => false,
        Some(https) if https.eq_ignore_ascii_case("https") => true,
        Some(other) => return Err(format!("{NAMES_CHECKED}={other} is neither https nor empty")),
    };
    let (name, protocols) = match text(PROTOCOLS) {
        "" => (PROTOCOL, text(PROTOCOL)),
        several => (PROTOCOLS, several),
    };
    let versions = match protocols {
        // Java's name for all supported versions.
        "" | "TLS" => [true; 2],
        named => versions(named).map_err(|why| format!("{name}={named}: {why}"))?,
    };
    let store = |name: &str| {
        let of = |part: &str| text(&format!("{name}.{part}")).to_owned();
        let kind = match of("type").to_ascii_uppercase().as_str() {
            // Stores that are declared as JKS are often PKCS #12, so the type is detected from the file.
            "" | "JKS" => None,
            "PEM" => Some(Kind::Pem),
            "PKCS12" => Some(Kind::Pkcs12),
            other => return Err(format!("{name}.type={other} is not supported: convert the store to PKCS12 or PEM")),
        };
        Ok(Store { kind, location: of("location"), password: Secret(of("password")), ..Store::default() })
    };
    Ok(Tls { truststore: store(TRUSTSTORE)?, keystore: store(KEYSTORE)?, names_are_checked, versions })
}

fn login(line: &str) -> Result<Login, String> {
    let Jaas { module, options } = Jaas::parse_built_in(line, MODULE).map_err(|why| format!("{JAAS}: {why}"))?;
    match module.as_str() {
        "DigestLoginModule" => {}
        "Krb5LoginModule" => return Err(kerberos_refusal(JAAS)),
        other => return Err(format!("{JAAS} names {other}, but ZooKeeper requires {MODULE}")),
    }
    credentials(options, JAAS)
}

fn login_from_file(section: &Section<'_>) -> Result<Login, String> {
    match section.module("Krb5LoginModule") {
        Some(_) => Err(kerberos_refusal(&section.place)),
        None => credentials(section.credentials("DigestLoginModule"), &section.place),
    }
}

fn kerberos_refusal(place: &str) -> String {
    format!(
        "{place}: Kerberos is not supported for ZooKeeper connections: add a user to ZooKeeper's JAAS file and name it here \
         with {MODULE}, or use a certificate with {KEYSTORE}.location"
    )
}

fn credentials(mut options: BTreeMap<String, String>, place: &str) -> Result<Login, String> {
    let mut take = |name: &str| {
        let value = options.remove(name).filter(|value| !value.is_empty());
        value.ok_or_else(|| format!("{place} has no {name}"))
    };
    Ok(Login { username: take("username")?, password: Secret(take("password")?) })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses settings, one per line, and checks the result.
    fn check(text: &str, expected: &str) {
        let given: Vec<(&str, &str)> = text.lines().filter_map(|line| line.trim().split_once('=')).collect();
        assert!(given.iter().all(|(name, _)| *name == JAAS || has(name)), "{text}");
        let actual = match read(
            &|name| given.iter().rfind(|(known, _)| *known == name).map(|(_, value)| *value),
            &JaasSource::default(),
        ) {
            Err(why) => why,
            Ok(Security { tls, login, sets_acls }) => {
                let tls = tls.map(|Tls { truststore, keystore, names_are_checked, versions }| {
                    let store = |store: Store| format!("{:?}:{}:{}", store.kind, store.location, store.password.0);
                    format!("tls {versions:?} names={names_are_checked} {} {}", store(truststore), store(keystore))
                });
                let login = login.map(|login| format!("{}:{}", login.username, login.password.0));
                format!("{} {} acls={sets_acls}", tls.unwrap_or_default(), login.unwrap_or_default())
            }
        };
        assert!(actual.contains(expected), "{text}\n{actual}");
    }

    const LOGIN: &str = "vltava.zookeeper.sasl.jaas.config=org.apache.zookeeper.server.auth.DigestLoginModule required \
                         username=\"vltava\" password=\"ri;ver\";";

    #[test]
    fn parses_kafkas_zookeeper_security_settings() {
        check("", "  acls=false");
        // As in Kafka, the other TLS settings are ignored while TLS is disabled.
        check("zookeeper.ssl.client.enable=false\nzookeeper.ssl.crl.enable=true", "  acls=false");
        let all = "zookeeper.ssl.client.enable=true
             zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty
             zookeeper.ssl.truststore.location=trust.jks\nzookeeper.ssl.truststore.type=JKS
             zookeeper.ssl.keystore.location=key.p12\nzookeeper.ssl.keystore.type=pkcs12
             zookeeper.ssl.keystore.password=pencil\nzookeeper.ssl.protocol=TLSv1.2\nzookeeper.set.acl=true";
        check(all, "tls [true, false] names=true None:trust.jks: Some(Pkcs12):key.p12:pencil  acls=true");
        let enabled = "zookeeper.ssl.client.enable=TRUE\n";
        check(&format!("{enabled}zookeeper.ssl.endpoint.identification.algorithm="), "tls [true, true] names=false");
        check(
            &format!("{enabled}zookeeper.ssl.protocol=TLSv1.2\nzookeeper.ssl.enabled.protocols=TLSv1.3"),
            "[false, true]",
        );
        check(&format!("{LOGIN}\nzookeeper.set.acl=true"), " vltava:ri;ver acls=true");
    }

    #[test]
    fn unsupported_settings_are_reported() {
        check("zookeeper.set.acl=yes", "zookeeper.set.acl=yes is neither true nor false");
        check("zookeeper.set.acl=true", "requires authentication to ZooKeeper: set vltava.zookeeper.sasl.jaas.config");
        // A client certificate authenticates only if TLS is enabled.
        check(
            "zookeeper.set.acl=true\nzookeeper.ssl.keystore.location=key.p12",
            "requires authentication to ZooKeeper",
        );
        for (line, expected) in [
            ("zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNIO", "does not support TLS"),
            ("zookeeper.ssl.cipher.suites=TLS_AES_128_GCM_SHA256", "set ssl.ciphersuites on the ZooKeeper servers"),
            ("zookeeper.ssl.crl.enable=true", "revocation checks are not supported"),
            ("zookeeper.ssl.ocsp.enable=true", "revocation checks are not supported"),
            ("zookeeper.ssl.endpoint.identification.algorithm=ldaps", "is neither https nor empty"),
            ("zookeeper.ssl.enabled.protocols=TLSv1.1", "use TLSv1.2, TLSv1.3 or both"),
            ("zookeeper.ssl.keystore.type=BCFKS", "convert the store to PKCS12 or PEM"),
        ] {
            check(&format!("zookeeper.ssl.client.enable=true\n{line}"), expected);
        }
        for (line, expected) in [
            ("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true;", "Kerberos is not supported"),
            (
                "org.apache.kafka.common.security.plain.PlainLoginModule required;",
                "ZooKeeper requires org.apache.zookeeper",
            ),
            ("org.apache.zookeeper.server.auth.DigestLoginModule required username=\"a\";", "has no password"),
            ("a.DigestLoginModule required username=a password=b;", "cannot be enforced"),
            ("Client { a.DigestLoginModule required; };", "as in: org.apache.zookeeper.server.auth.DigestLoginModule"),
        ] {
            check(&format!("{JAAS}={line}"), expected);
        }
    }
}
