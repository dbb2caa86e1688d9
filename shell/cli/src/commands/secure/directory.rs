//! The files that are generated for one node, and edits to them that keep comments and other settings.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use terminal::error::CliError;

pub const SERVER: &str = "server.properties";
pub const CERTIFICATE: &str = "broker.pem";
pub const CA: &str = "authority.pem";
pub const CA_KEY: &str = "authority.key";
pub const JAVA_CLIENT: &str = "client.properties";
pub const LIBRDKAFKA_CLIENT: &str = "client.conf";

#[derive(Clone, Debug)]
pub struct Directory(pub PathBuf);

impl From<&str> for Directory {
    fn from(path: &str) -> Directory {
        Directory(path.into())
    }
}

impl fmt::Display for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0.display())
    }
}

impl Directory {
    pub fn has(&self, name: &str) -> bool {
        self.0.join(name).exists()
    }

    pub fn read(&self, name: &str) -> Result<String, CliError> {
        read(&self.0.join(name))
    }

    pub fn properties(&self, name: &str) -> Result<Properties, CliError> {
        self.read(name).map(Properties)
    }

    /// Replaces a file atomically and keeps its owner and mode. A new file is private.
    pub fn write(&self, name: &str, text: &str) -> Result<(), CliError> {
        let (path, temporary) = (self.0.join(name), self.0.join(format!("{name}.tmp")));
        let write = || -> io::Result<()> {
            // An interrupted run may have left it.
            let _ = fs::remove_file(&temporary);
            let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
            if let Ok(old) = fs::metadata(&path) {
                fchown(&file, Some(old.uid()), Some(old.gid()))?;
                file.set_permissions(old.permissions())?;
            }
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
            fs::rename(&temporary, &path)?;
            File::open(&self.0)?.sync_all()
        };
        write().map_err(|error| CliError::failed(format!("cannot write {}: {error}", path.display())))
    }
}

pub fn read(path: &Path) -> Result<String, CliError> {
    fs::read_to_string(path).map_err(|error| CliError::failed(format!("cannot read {}: {error}", path.display())))
}

/// The text of a properties file.
#[derive(Default)]
pub struct Properties(pub String);

impl Properties {
    pub fn get(&self, name: &str) -> Option<String> {
        self.entries().iter().rev().find_map(|entry| value(entry, name))
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.replace(name, Some(value));
    }

    /// Java reads properties as Latin-1, so everything beyond ASCII is escaped.
    pub fn set_for_java(&mut self, name: &str, value: &str) {
        let mut entry = Properties::default();
        entry.set(name, value);
        self.replace(name, None);
        self.0.extend(entry.0.encode_utf16().map(|unit| match u8::try_from(unit) {
            Ok(ascii @ ..0x80) => char::from(ascii).to_string(),
            _ => format!("\\u{unit:04x}"),
        }));
    }

    pub fn replace(&mut self, name: &str, new: Option<&str>) {
        self.0 = self.entries().into_iter().filter(|entry| value(entry, name).is_none()).collect();
        if let Some(new) = new {
            self.0 += &format!("{name}={}\n", new.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r"));
        }
    }

    /// Comments and properties, each with its continuation lines.
    fn entries(&self) -> Vec<String> {
        let (mut entries, mut entry) = (Vec::new(), String::new());
        for line in self.0.lines() {
            entry = entry + line + "\n";
            let backslashes = line.len() - line.trim_end_matches('\\').len();
            if backslashes.is_multiple_of(2) || entry.trim_start().starts_with(['#', '!']) {
                entries.push(std::mem::take(&mut entry));
            }
        }
        entries.extend((!entry.is_empty()).then(|| entry + "\n"));
        entries
    }
}

fn value(entry: &str, name: &str) -> Option<String> {
    let property = vltava_client::sources::parse_properties(entry).ok()?.pop()?;
    (property.name == name).then_some(property.value)
}
