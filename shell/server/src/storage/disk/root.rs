//! Detects that the path of a log directory no longer leads to the directory that was locked.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

#[derive(Debug)]
pub(crate) struct Root {
    path: PathBuf,
    /// Held open, so that a new directory cannot reuse its inode number.
    directory: File,
    /// Some network file systems report no links for any directory.
    counts_links: bool,
}

impl Root {
    pub fn open(path: &Path) -> io::Result<Root> {
        let path = path.canonicalize()?;
        let directory = File::open(&path)?;
        Ok(Root { path, counts_links: directory.metadata()?.nlink() > 0, directory })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fails if the directory has vanished. Other errors are left to the operation that meets them.
    pub fn check(&self) -> io::Result<()> {
        let has_vanished = match (fs::metadata(&self.path), self.directory.metadata()) {
            (Ok(found), Ok(locked)) => {
                // A bind mount keeps the path of a removed directory valid.
                (found.dev(), found.ino()) != (locked.dev(), locked.ino()) || self.counts_links && locked.nlink() == 0
            }
            (Err(error), _) => matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory),
            (Ok(_), Err(_)) => false,
        };
        if has_vanished {
            let path = self.path.display();
            return Err(io::Error::other(format!("the log directory {path} was removed, unmounted or replaced")));
        }
        Ok(())
    }
}
