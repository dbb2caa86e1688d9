//! Reads a log directory's `meta.properties` without locking the directory, which a running node may hold.

use broker::MetaProperties;
use std::io::ErrorKind;
use std::path::Path;

/// `None` if the directory is not formatted.
pub fn read_meta_properties(directory: &Path) -> Result<Option<MetaProperties>, String> {
    let path = directory.join(MetaProperties::FILE);
    match std::fs::read(&path) {
        Ok(bytes) => Ok(Some(MetaProperties::parse(&bytes))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}
