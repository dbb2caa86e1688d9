//! A `server.properties` that one of Kafka's images has generated also has the variables that only its start script reads.

use crate::config::sources::{Foreign, RawSetting};

/// Removes those whose intent the real settings fulfil. The others stay and are refused, because someone may rely on them.
pub fn take_copied_variables(given: &mut Vec<RawSetting>) -> Vec<Foreign> {
    let names = Vec::from_iter(given.iter().filter(|it| is_fulfilled(it, given)).map(|it| it.name.clone()));
    given.retain(|it| !names.contains(&it.name));
    names.into_iter().map(|name| (name, "copied from a container's variables, and ignored by Kafka too")).collect()
}

fn is_fulfilled(RawSetting { name, value, .. }: &RawSetting, all: &[RawSetting]) -> bool {
    let get = |name: &str| all.iter().rfind(|it| it.name == name).map(|it| it.value.to_ascii_uppercase());
    if name == "security.protocol" {
        let map = get("listener.security.protocol.map").unwrap_or_default();
        let protocol_of = |listener: &str| {
            let name = listener.split(':').next().unwrap_or_default().trim();
            map.split(',').find_map(|it| it.trim().strip_prefix(name)?.strip_prefix(':')).unwrap_or(name).to_owned()
        };
        let listeners = get("listeners").unwrap_or_else(|| "PLAINTEXT".to_owned());
        return listeners.split(',').any(|listener| protocol_of(listener).eq_ignore_ascii_case(value));
    }
    let Some(store) = name.strip_suffix(".filename").or(name.strip_suffix(".credentials")) else { return false };
    // The images set a trust store only to verify clients.
    let verifies_clients = || all.iter().any(|it| it.name.ends_with("ssl.client.auth") && it.value != "none");
    get(&format!("{store}.location").replace("ssl.key.", "ssl.keystore.")).is_some()
        || store == "ssl.truststore" && get("ssl.keystore.filename").is_some() && !verifies_clients()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ignored(file: &str) -> usize {
        let setting =
            |(name, value): (&str, &str)| RawSetting { name: name.into(), value: value.into(), place: String::new() };
        take_copied_variables(&mut file.split(' ').filter_map(|line| line.split_once('=')).map(setting).collect()).len()
    }

    #[test]
    fn only_a_variable_that_took_effect_is_ignored() {
        let copied = "ssl.keystore.filename=a ssl.key.credentials=b ssl.truststore.filename=c security.protocol=SSL";
        let map = "listener.security.protocol.map=A:SSL,B:PLAINTEXT";
        assert_eq!(ignored(&format!("{copied} ssl.keystore.location=/a listeners=B://:1,A://:2 {map}")), 4);
        assert_eq!(ignored(&format!("{copied} ssl.client.auth=required listeners=B://:1 {map}")), 0);
    }
}
