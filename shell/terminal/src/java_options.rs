//! Applies the Java system properties in `KAFKA_OPTS` that name security files.

use vltava_client::sources::SystemProperties;

/// Uses `java.security.auth.login.config` for a SASL client whose options name no JAAS file.
pub fn add_jaas_file(options: &mut Vec<(String, String)>) {
    let value = |name: &str| options.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.trim());
    let is_sasl = value("security.protocol").is_some_and(|name| name.to_ascii_uppercase().starts_with("SASL_"));
    if is_sasl
        && value("sasl.jaas.file").is_none()
        && let Some(path) = SystemProperties::of_process().jaas_path()
    {
        options.push(("sasl.jaas.file".to_owned(), path.to_owned()));
    }
}

/// Passes `java.security.krb5.conf` to the GSS-API library, which takes the path only from the environment.
///
/// Must be called before any thread is started.
#[expect(unsafe_code, reason = "`main` calls this first, so no other thread can be reading the environment")]
pub fn export_krb5_config() {
    if let Some(path) = SystemProperties::of_process().get("java.security.krb5.conf") {
        unsafe { std::env::set_var("KRB5_CONFIG", path) };
    }
}
