//! Stores profiles: one file of client properties for each named cluster, in the user's configuration directory.

use crate::error::{CliError, suggestion};
use clap::ValueEnum;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub const BOOTSTRAP: &str = "bootstrap.servers";
const ACCESS: &str = "profile.access";
const EXTENSION: &str = ".properties";
/// The file with the name of the current profile.
const CURRENT: &str = "current";
const NAME_BYTES_MAX: usize = 64;

/// What commands may do through a profile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Access {
    /// Allow every command
    #[default]
    Full,
    /// Ask for the profile's name before a destructive command
    Confirm,
    /// Refuse every change
    ReadOnly,
}

impl Access {
    pub fn name(self) -> &'static str {
        match self {
            Access::Full => "full",
            Access::Confirm => "confirm",
            Access::ReadOnly => "read-only",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Profile {
    pub name: String,
    pub bootstrap: String,
    pub access: Access,
    /// The other client properties, with their placeholders unresolved.
    pub properties: Vec<(String, String)>,
}

impl Profile {
    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.iter().rfind(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    fn from_properties(name: &str, mut properties: Vec<(String, String)>) -> Result<Profile, String> {
        let bootstrap = take(&mut properties, BOOTSTRAP).filter(|servers| !servers.is_empty());
        let bootstrap = bootstrap.ok_or_else(|| format!("{BOOTSTRAP} is missing"))?;
        // No default: a misspelled line must not lift a restriction.
        let access = take(&mut properties, ACCESS).and_then(|access| Access::from_str(&access, true).ok());
        let access = access.ok_or_else(|| format!("{ACCESS} must be full, confirm or read-only"))?;
        Ok(Profile { name: name.to_owned(), bootstrap, access, properties })
    }

    fn text(&self) -> String {
        let own = [(ACCESS, self.access.name()), (BOOTSTRAP, self.bootstrap.as_str())];
        let all = own.into_iter().chain(self.properties.iter().map(|(name, value)| (name.as_str(), value.as_str())));
        all.map(|(name, value)| escape(name) + "=" + &escape(value) + "\n").collect()
    }
}

/// Removes a property, and returns its last value.
pub fn take(properties: &mut Vec<(String, String)>, name: &str) -> Option<String> {
    properties.extract_if(.., |(known, _)| known == name).last().map(|(_, value)| value.trim().to_owned())
}

/// Whether a property's value may be shown. Any that is not known to be harmless counts as a secret.
pub fn is_public(name: &str, value: &str) -> bool {
    let endings = [".protocol", ".mechanism", ".username", ".location", ".file", ".type", ".ms", ".id", ".source"];
    endings.iter().any(|ending| name.ends_with(ending))
        || name.starts_with("config.providers")
        || name.rsplit('.').next() == Some("url") && !value.contains(['@', '?'])
}

fn escape(text: &str) -> String {
    let text = text.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
    if text.starts_with(char::is_whitespace) { format!("\\{text}") } else { text }
}

/// The directory of the user's profiles.
pub struct Store(PathBuf);

impl Store {
    pub fn of_user() -> Result<Store, CliError> {
        let directory = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let base = directory("XDG_CONFIG_HOME").or_else(|| Some(directory("HOME")?.join(".config")));
        let base = base.ok_or_else(|| CliError::usage("cannot locate the profiles: set HOME or XDG_CONFIG_HOME"))?;
        Ok(Store(base.join("vltava/profiles")))
    }

    pub fn path(&self, name: &str) -> Result<PathBuf, CliError> {
        let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte));
        if !is_plain || name.len() > NAME_BYTES_MAX || !name.starts_with(char::is_alphanumeric) {
            return Err(CliError::usage(format!(
                "invalid profile name `{name}`: expected up to {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`, \
                 starting with a letter or digit"
            )));
        }
        Ok(self.0.join(format!("{name}{EXTENSION}")))
    }

    pub fn names(&self) -> Result<Vec<String>, CliError> {
        let mut names = Vec::new();
        for entry in unless_absent(&self.0, fs::read_dir(&self.0))?.into_iter().flatten() {
            names.extend(entry?.file_name().to_string_lossy().strip_suffix(EXTENSION).map(str::to_owned));
        }
        names.sort();
        Ok(names)
    }

    pub fn load(&self, name: &str) -> Result<Profile, CliError> {
        let path = self.path(name)?;
        let metadata = unless_absent(&path, fs::metadata(&path))?.ok_or_else(|| self.missing(name))?;
        let properties = vltava_client::read_properties(&path).map_err(|error| CliError::usage(error.to_string()))?;
        let profile = Profile::from_properties(name, properties)
            .map_err(|why| CliError::usage(format!("{}: {why}", path.display())))?;
        let has_secrets = profile.properties.iter().any(|(name, value)| !is_public(name, value));
        if has_secrets && metadata.permissions().mode() & 0o044 != 0 {
            crate::notice!("warning: other users can read profile `{name}`: run `chmod 600 {}`", path.display());
        }
        Ok(profile)
    }

    pub fn save(&self, profile: &Profile) -> Result<(), CliError> {
        self.replace(&self.path(&profile.name)?, &profile.text())
    }

    pub fn delete(&self, name: &str) -> Result<(), CliError> {
        let path = self.path(name)?;
        unless_absent(&path, fs::remove_file(&path))?.ok_or_else(|| self.missing(name))?;
        if self.current()?.as_deref() == Some(name) { self.set_current(None) } else { Ok(()) }
    }

    pub fn current(&self) -> Result<Option<String>, CliError> {
        // A service or container may have a home directory that it cannot enter.
        if !self.0.is_dir() {
            return Ok(None);
        }
        let path = self.0.join(CURRENT);
        let text = unless_absent(&path, fs::read_to_string(&path))?;
        Ok(text.map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()))
    }

    pub fn set_current(&self, name: Option<&str>) -> Result<(), CliError> {
        self.replace(&self.0.join(CURRENT), &format!("{}\n", name.unwrap_or_default()))
    }

    /// Writes a file atomically, for its owner only.
    fn replace(&self, path: &Path, text: &str) -> Result<(), CliError> {
        let temporary = self.0.join(format!(".{}", crate::kafka::random_uuid()?));
        let write = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
            let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, path)
        };
        write().map_err(|error| {
            // It may not have been created.
            let _ = fs::remove_file(&temporary);
            CliError::failed(format!("cannot write {}: {error}", path.display()))
        })
    }

    /// A usage error, because scripts take the exit code for "missing" to be about their topic or key.
    fn missing(&self, name: &str) -> CliError {
        let names = self.names().unwrap_or_default();
        let hint = suggestion(name, names.iter().map(String::as_str), "see `vltava profile list`");
        CliError::usage(format!("profile `{name}` does not exist: {hint}"))
    }
}

fn unless_absent<T>(path: &Path, result: io::Result<T>) -> Result<Option<T>, CliError> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some).map_err(|error| CliError::failed(format!("{}: {error}", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_password_survives_the_file() {
        let pieces = ["", " ", "\t", "\n", "\r", "\\", "u", "=", "#", "\"", "ž"];
        for password in pieces.iter().flat_map(|a| pieces.map(|b| pieces.map(|c| format!("{a}{b}{c}")))).flatten() {
            let properties = vec![("sasl.password".to_owned(), password)];
            let profile = Profile { name: "a".into(), bootstrap: "b:1".into(), access: Access::ReadOnly, properties };
            let read = vltava_client::sources::parse_properties(&profile.text()).expect("it is valid");
            let read = read.into_iter().map(|property| (property.name, property.value)).collect();
            assert_eq!(Profile::from_properties("a", read), Ok(profile));
        }
    }
}
