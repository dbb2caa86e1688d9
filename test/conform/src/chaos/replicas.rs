//! Checks that all replicas are byte-identical after all writes were acknowledged and the nodes stopped cleanly.
//!
//! Segment boundaries may differ between nodes, so the concatenated segments are compared.

use std::fs;
use std::path::{Path, PathBuf};

/// Compares a partition's log across the data directories that have it, and returns its size in bytes.
pub fn compare(data: &[PathBuf], partition: &str) -> Result<usize, String> {
    let directories: Vec<PathBuf> =
        data.iter().map(|directory| directory.join(partition)).filter(|path| path.exists()).collect();
    let logs: Vec<Vec<u8>> = directories.iter().map(|directory| read_log(directory)).collect::<Result<_, _>>()?;
    let Some((first, others)) = logs.split_first() else { return Err(format!("{partition}: no node has it")) };
    for (other, directory) in others.iter().zip(&directories[1..]) {
        if first == other {
            continue;
        }
        let differs = first.iter().zip(other).position(|(a, b)| a != b).unwrap_or(first.len().min(other.len()));
        return Err(format!(
            "{} ({} bytes) and {} ({} bytes) differ from byte {differs} on",
            directories[0].display(),
            first.len(),
            directory.display(),
            other.len()
        ));
    }
    Ok(first.len())
}

/// The concatenated segments of a partition, in offset order, which is also name order.
fn read_log(directory: &Path) -> Result<Vec<u8>, String> {
    let io_error = |error: std::io::Error| format!("{}: {error}", directory.display());
    let entries = fs::read_dir(directory).map_err(io_error)?;
    let mut segments: Vec<PathBuf> = entries.filter_map(Result::ok).map(|entry| entry.path()).collect();
    segments.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    segments.sort();
    let read: Vec<Vec<u8>> = segments.iter().map(fs::read).collect::<Result<_, _>>().map_err(io_error)?;
    Ok(read.concat())
}

#[cfg(test)]
mod tests {
    use super::compare;
    use std::fs;
    use std::path::PathBuf;

    /// Segments of one node, each a name and its bytes.
    type Segments<'text> = &'text [(&'text str, &'text str)];

    #[track_caller]
    fn check(name: &str, nodes: &[Segments], same: Option<usize>) {
        let root = std::env::temp_dir().join(format!("vltava-replicas-{}-{name}", std::process::id()));
        let data: Vec<PathBuf> = (0..nodes.len()).map(|node| root.join(node.to_string())).collect();
        for (directory, segments) in data.iter().zip(nodes) {
            fs::create_dir_all(directory.join("t-0")).expect("the temporary directory is writable");
            for (segment, bytes) in *segments {
                fs::write(directory.join("t-0").join(segment), bytes).expect("the directory is writable");
            }
        }
        let compared = compare(&data, "t-0");
        let _ = fs::remove_dir_all(&root);
        assert_eq!(compared.as_ref().ok(), same.as_ref(), "{compared:?}");
    }

    #[test]
    fn only_bytes_count() {
        check(
            "rolled",
            &[&[("00.log", "abc"), ("03.log", "def"), ("03.index", "x")], &[("00.log", "abcdef")]],
            Some(6),
        );
        check("other", &[&[("00.log", "abcdef")], &[("00.log", "abcdxf")]], None);
        check("short", &[&[("00.log", "abcdef")], &[("00.log", "abcde")]], None);
    }
}
