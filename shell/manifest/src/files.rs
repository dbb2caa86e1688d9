//! Finds and reads the files of a manifest, and the secrets that it refers to.

use crate::model::{Manifest, Secret};
use crate::parse::Reader;
use operations::error::OperationError;
use operations::text_file;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 64 << 20;
const SECRET_BYTES_MAX: u64 = 64 << 10;
const FILES_MAX: usize = 100_000;
/// Also ends a cycle of symbolic links.
const DEPTH_MAX: usize = 16;

/// Merges files, and the YAML files below directories. `-` is standard input.
pub fn load(paths: &[PathBuf]) -> Result<Manifest, OperationError> {
    let mut reader = Reader::default();
    for path in paths {
        let mut files = Vec::new();
        if path.is_dir() {
            collect(path, 0, &mut files)?;
        } else {
            files.push(path.clone());
        }
        if files.is_empty() {
            return Err(invalid(path, "the directory has no .yaml or .yml file"));
        }
        files.sort();
        for file in files {
            let text = text_file::read(&file, FILE_BYTES_MAX).map_err(|why| invalid(&file, why))?;
            reader.add(&file, &text).map_err(OperationError::usage)?;
        }
    }
    Ok(reader.manifest)
}

fn collect(directory: &Path, depth: usize, files: &mut Vec<PathBuf>) -> Result<(), OperationError> {
    for entry in std::fs::read_dir(directory).map_err(|error| invalid(directory, error))? {
        if depth > DEPTH_MAX || files.len() > FILES_MAX {
            return Err(invalid(directory, format!("more than {DEPTH_MAX} levels or {FILES_MAX} files")));
        }
        let entry = entry.map_err(|error| invalid(directory, error))?;
        // Such as `.git`, and the second copy of each file in a mounted ConfigMap.
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        let path = entry.path();
        if path.metadata().map_err(|error| invalid(&path, error))?.is_dir() {
            collect(&path, depth + 1, files)?;
        } else if path.extension().is_some_and(|it| it.eq_ignore_ascii_case("yaml") || it.eq_ignore_ascii_case("yml")) {
            files.push(path);
        }
    }
    Ok(())
}

fn invalid(path: &Path, why: impl std::fmt::Display) -> OperationError {
    OperationError::usage(format!("{}: {why}", path.display()))
}

pub fn password(user: &str, secret: &Secret) -> Result<String, OperationError> {
    let text = match secret {
        Secret::Variable(name) => std::env::var(name.as_str()).map_err(|_| format!("the variable {name} is not set")),
        Secret::File(path) => {
            text_file::read(path, SECRET_BYTES_MAX).map_err(|why| format!("{}: {why}", path.display()))
        }
    };
    let line = text.and_then(|text| match text.trim_end_matches(['\r', '\n']) {
        line if line.is_empty() || line.contains('\n') => Err("it is empty or has several lines".to_owned()),
        line => Ok(line.to_owned()),
    });
    line.map_err(|why| OperationError::usage(format!("cannot read the password of user {user}: {why}")))
}
