//! Finds and reads the broker's JAAS file.

use crate::config::sources::RawSetting;
use vltava_client::sources::{JaasFile, Section, SystemProperties};

const SETTING: &str = "vltava.sasl.jaas.file";

/// Read once at startup. As in Kafka, a problem with the file matters only when a section is needed.
#[derive(Clone, Default)]
pub struct JaasSource {
    file: Option<Result<JaasFile, String>>,
    properties: SystemProperties,
}

pub fn jaas_file(file: &[RawSetting], others: &[RawSetting], environment: &[(String, String)]) -> JaasSource {
    let variable = |name: &str| environment.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
    // kafka-server-start puts EXTRA_ARGS last.
    let properties = SystemProperties::new(|name| match name {
        "KAFKA_OPTS" => Some([name, "EXTRA_ARGS"].map(|name| variable(name).unwrap_or_default()).join(" ")),
        _ => variable(name),
    });
    let path = file.iter().chain(others).rfind(|given| given.name == SETTING).map(|given| given.value.trim());
    let path = path.or(properties.jaas_path()).filter(|path| !path.is_empty());
    JaasSource { file: path.map(|path| JaasFile::read(path, &properties)), properties }
}

impl JaasSource {
    pub fn listener(&self, name: &str) -> Result<Option<Section<'_>>, String> {
        self.section(&[&format!("{}.KafkaServer", name.to_ascii_lowercase()), "KafkaServer"])
    }

    pub fn zookeeper(&self) -> Result<Option<Section<'_>>, String> {
        if self.properties.get("zookeeper.sasl.client").is_some_and(|value| !value.eq_ignore_ascii_case("true")) {
            return Ok(None);
        }
        let Some(name) = self.properties.get("zookeeper.sasl.clientconfig") else { return self.section(&["Client"]) };
        let missing = || format!("zookeeper.sasl.clientconfig={name} names no section of the JAAS file");
        self.section(&[name])?.ok_or_else(missing).map(Some)
    }

    fn section(&self, names: &[&str]) -> Result<Option<Section<'_>>, String> {
        self.file.as_ref().map_or(Ok(None), |file| file.as_ref()?.section(names))
    }
}
