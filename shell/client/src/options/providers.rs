//! Kafka's config providers (KIP-421): replaces `${env:NAME}`, `${file:PATH:KEY}` and `${directory:PATH:FILE}` in values.
//!
//! Kafka leaves a placeholder that it cannot resolve in place, where it may become a password. Here that is an error.

use super::properties;
use regex_lite::Regex;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};

const SETTING: &str = "config.providers";

/// The providers that a configuration declares.
#[derive(Clone, Default)]
pub struct Providers {
    /// `config.providers` and the settings below it.
    settings: BTreeMap<String, String>,
    environment: BTreeMap<String, String>,
}

/// Omits the environment, which contains secrets.
impl fmt::Debug for Providers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.settings.keys()).finish()
    }
}

impl Providers {
    /// Later values of a name win.
    pub fn new<'a>(
        settings: impl IntoIterator<Item = (&'a str, &'a str)>,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Providers {
        let own = settings.into_iter().filter(|(name, _)| Providers::owns(name));
        let settings = own.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect();
        Providers { settings, environment: environment.into_iter().collect() }
    }

    /// Whether a setting declares or configures a provider.
    #[must_use]
    pub fn owns(name: &str) -> bool {
        name.strip_prefix(SETTING).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    /// Replaces the placeholders in a value. What a provider returns is not expanded again.
    pub fn resolve(&self, value: &str) -> Result<String, ResolveError> {
        let (mut resolved, mut rest) = (String::new(), value);
        while let Some((before, opened)) = rest.split_once("${")
            && let Some((inner, after)) = opened.split_once('}')
        {
            resolved.push_str(before);
            match inner.split_once(':') {
                Some((provider, reference)) => resolved.push_str(&self.look_up(provider, reference)?),
                None => resolved.push_str(&format!("${{{inner}}}")),
            }
            rest = after;
        }
        Ok(resolved + rest)
    }

    #[must_use]
    pub fn declares(&self, provider: &str) -> bool {
        self.settings.get(SETTING).is_some_and(|names| names.split(',').any(|name| name.trim() == provider))
    }

    fn look_up(&self, provider: &str, reference: &str) -> Result<String, ResolveError> {
        if !self.declares(provider) {
            // The text may be part of a password, so it is not quoted.
            let why =
                format!("the value has a placeholder ${{PROVIDER:...}} whose provider is not listed in {SETTING}");
            return Err(ResolveError { option: None, placeholder: None, why });
        }
        let (path, key) = reference.split_once(':').unwrap_or(("", reference));
        let class = self.setting(provider, "class").unwrap_or(provider);
        let found = match class.strip_prefix("org.apache.kafka.common.config.provider.").unwrap_or(class) {
            "env" | "EnvVarConfigProvider" | "io.strimzi.kafka.EnvVarConfigProvider" => {
                self.variable(provider, path, key)
            }
            "file" | "FileConfigProvider" => self.property(provider, path, key),
            "directory" | "DirectoryConfigProvider" => self.file(provider, path, key),
            _ => Err(format!(
                "{SETTING}.{provider}.class must be Kafka's EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider"
            )),
        };
        found.map_err(|why| ResolveError {
            option: None,
            placeholder: Some(format!("${{{provider}:{reference}}}")),
            why,
        })
    }

    fn setting(&self, provider: &str, name: &str) -> Option<&str> {
        self.settings.get(&format!("{SETTING}.{provider}.{name}")).map(String::as_str)
    }

    fn variable(&self, provider: &str, path: &str, name: &str) -> Result<String, String> {
        if !path.is_empty() {
            return Err("an environment variable takes no path or default value".to_owned());
        }
        if let Some(pattern) = self.setting(provider, "param.allowlist.pattern") {
            let allowed = Regex::new(&format!("^(?:{pattern})$"))
                .map_err(|error| format!("invalid allowlist.pattern: {error}"))?;
            if !allowed.is_match(name) {
                return Err("the variable does not match allowlist.pattern".to_owned());
            }
        }
        self.environment.get(name).cloned().ok_or_else(|| "the environment variable is not set".to_owned())
    }

    fn property(&self, provider: &str, path: &str, key: &str) -> Result<String, String> {
        let properties = properties::parse_options(&properties::read_properties_text(&self.allowed(provider, path)?)?)?;
        let found = properties.into_iter().find(|(name, _)| name == key);
        found.map(|(_, value)| value).ok_or_else(|| "the file has no such key".to_owned())
    }

    fn file(&self, provider: &str, directory: &str, name: &str) -> Result<String, String> {
        if name.contains('/') {
            return Err("the key must be the name of a file in the directory".to_owned());
        }
        String::from_utf8(properties::read_bytes(&self.allowed(provider, directory)?.join(name))?)
            .map_err(|_| "the file is not UTF-8".to_owned())
    }

    fn allowed(&self, provider: &str, path: &str) -> Result<PathBuf, String> {
        let path = Path::new(path).canonicalize().map_err(|error| error.to_string())?;
        let contains = |root: &str| Path::new(root.trim()).canonicalize().is_ok_and(|root| path.starts_with(root));
        match self.setting(provider, "param.allowed.paths") {
            Some(roots) if !roots.is_empty() && !roots.split(',').any(contains) => {
                Err("the path is outside allowed.paths".to_owned())
            }
            Some(_) | None => Ok(path),
        }
    }
}

/// Why a placeholder cannot be replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolveError {
    /// The option whose value has it, if that is known.
    option: Option<String>,
    /// `None` if it must not be quoted.
    placeholder: Option<String>,
    why: String,
}

impl ResolveError {
    /// For readers who must not see the placeholder, whose default value may be a secret.
    #[must_use]
    pub fn redacted(self) -> ResolveError {
        ResolveError { placeholder: self.placeholder.map(|_| "a placeholder".to_owned()), ..self }
    }
}

impl fmt::Display for ResolveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(option) = &self.option {
            write!(f, "{option}: ")?;
        }
        if let Some(placeholder) = &self.placeholder {
            write!(f, "cannot resolve {placeholder}: ")?;
        }
        f.write_str(&self.why)
    }
}

impl std::error::Error for ResolveError {}

/// Resolves a client's options against the process environment and removes the providers' own settings. Options that neither
/// declare a provider nor refer to one of Kafka's are left as they are.
pub fn resolve_all(options: &mut Vec<(String, String)>) -> Result<(), ResolveError> {
    let is_placeholder = |value: &str| ["${env:", "${file:", "${directory:"].iter().any(|start| value.contains(start));
    if !options.iter().any(|(name, value)| Providers::owns(name) || is_placeholder(value)) {
        return Ok(());
    }
    let providers = Providers::new(options.iter().map(|(name, value)| (name.as_str(), value.as_str())), environment());
    options.retain(|(name, _)| !Providers::owns(name));
    for (name, value) in options {
        *value = providers.resolve(value).map_err(|error| ResolveError { option: Some(name.clone()), ..error })?;
    }
    Ok(())
}

/// The variables of the process that are valid Unicode.
#[must_use]
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn providers_resolve_only_allowed_references() {
        let root = std::env::temp_dir().join(format!("vltava-providers-{}", std::process::id()));
        std::fs::create_dir_all(&root).expect("the directory is writable");
        std::fs::write(root.join("secrets"), "# comment\r\nkey:a=b").expect("the directory is writable");
        let path = root.display().to_string();
        let settings = [
            (SETTING, "env, file,dir,vault"),
            ("config.providers.env.param.allowlist.pattern", "A|C"),
            ("config.providers.dir.class", "org.apache.kafka.common.config.provider.DirectoryConfigProvider"),
            ("config.providers.dir.param.allowed.paths", &path),
        ];
        let providers =
            Providers::new(settings, [("A", "${env:A}"), ("AB", "x")].map(|(name, value)| (name.into(), value.into())));
        let resolve = |value: &str| providers.resolve(&value.replace("ROOT", &path));
        assert_eq!(resolve("<${env:A}${file:ROOT/secrets:key}${x}${").as_deref(), Ok("<${env:A}a=b${x}${"));
        assert_eq!(resolve("${dir:ROOT:secrets}").as_deref(), Ok("# comment\r\nkey:a=b"));
        for (value, expected) in [
            ("${env:AB}", "allowlist.pattern"),
            ("${env:C}", "is not set"),
            ("${env:A:-default}", "no path or default"),
            ("${file:ROOT/secrets:other}", "no such key"),
            ("${dir:ROOT/..:x}", "outside allowed.paths"),
            ("${dir:ROOT:../x}", "a file in the directory"),
            ("${vault:a:b}", "config.providers.vault.class must be"),
            ("${other:a}", "not listed"),
        ] {
            assert!(
                resolve(value).is_err_and(|error| error.to_string().contains(expected)),
                "{value}: {:?}",
                resolve(value)
            );
        }
        std::fs::remove_dir_all(root).expect("it exists");
    }

    #[test]
    fn options_of_a_client_are_resolved() {
        let read = |id| crate::AdminConfig::from_map([("client.id", id), (SETTING, "env")]);
        let config = read("${env:CARGO_PKG_NAME}").expect("cargo sets the variable");
        assert_eq!(&*config.options.client_id, env!("CARGO_PKG_NAME"));
        assert!(read("${env:NO SUCH VARIABLE}").is_err());
    }
}
