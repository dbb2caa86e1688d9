//! The small file ranges that this thread has just read for responses.
//!
//! Every follower and every group fetches the same new batch within milliseconds, so only the first needs a system call.

use crate::storage::file::{LocalFile, Version};
use broker::log::DiskFile;
use bytes::Bytes;
use std::cell::RefCell;
use std::time::{Duration, Instant};

/// A file has at most one slot, which it shares with other files.
const SLOTS: usize = 128;
/// Later readers go to the file, and so notice a disk that has failed.
const KEPT: Duration = Duration::from_millis(100);

struct Read {
    version: Version,
    position: u64,
    bytes: Bytes,
    at: Instant,
}

thread_local! {
    static READS: RefCell<[Option<Read>; SLOTS]> = const { RefCell::new([const { None }; SLOTS]) };
}

/// `None` unless the whole range can be read.
pub fn read(file: &LocalFile, position: u64, length: usize, now: Instant) -> Option<Bytes> {
    let version = file.version();
    let is_same = |known: &&Read| {
        (known.version, known.position, known.bytes.len()) == (version, position, length)
            && now.saturating_duration_since(known.at) < KEPT
    };
    READS.with_borrow_mut(|reads| {
        let slot = &mut reads[version.file % SLOTS];
        if let Some(known) = slot.as_ref().filter(is_same) {
            return Some(known.bytes.clone());
        }
        let mut copy = vec![0; length];
        file.read_at(position, &mut copy).ok().filter(|read| *read == length)?;
        Some(slot.insert(Read { version, position, bytes: copy.into(), at: now }).bytes.clone())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::disk_latency::DiskLatency;
    use crate::storage::write_back::{PacedFile, WriteBack};

    fn file(name: &str, content: &[u8]) -> LocalFile {
        let path = std::env::temp_dir().join(format!("vltava-recent-reads-{}-{name}", std::process::id()));
        let open = std::fs::File::options().read(true).write(true).create(true).truncate(true).open(&path);
        let paced = PacedFile::new(open.expect("a temporary file"), WriteBack::new());
        std::fs::remove_file(&path).expect("it was just created");
        let file = LocalFile::new(paced, path.clone(), DiskLatency::new(&path));
        file.write_at(0, &[content]).expect("a write");
        file
    }

    fn read_calls(file: &LocalFile) -> u64 {
        file.latency().totals().find(|(call, _)| *call == "read").map_or(0, |(_, totals)| totals.calls)
    }

    #[test]
    fn readers_of_the_same_range_share_one_read_for_a_short_time() {
        let (file, now) = (file("shared", b"abcdef"), Instant::now());
        (0..5).for_each(|_| assert_eq!(read(&file, 1, 2, now).expect("a whole range"), "bc"));
        assert_eq!(read_calls(&file), 1);
        assert_eq!(read(&file, 1, 2, now + KEPT).expect("a whole range"), "bc");
        assert_eq!(read_calls(&file), 2);
        assert_eq!(read(&file, 1, 3, now).expect("a whole range"), "bcd");
        assert_eq!(read(&file, 2, 3, now).expect("a whole range"), "cde");
    }

    #[test]
    fn a_range_is_never_served_from_an_earlier_content_or_another_file() {
        let (first, now) = (file("first", b"abcdef"), Instant::now());
        assert_eq!(read(&first, 3, 3, now).expect("a whole range"), "def");
        first.truncate(3).expect("a truncation");
        assert_eq!(read(&first, 3, 3, now), None);
        first.write_at(3, &[b"xyz"]).expect("a write");
        assert_eq!(read(&first, 3, 3, now).expect("a whole range"), "xyz");
        first.write_at(3, &[b"X"]).expect("a write");
        assert_eq!(read(&first, 3, 3, now).expect("a whole range"), "Xyz");
        for number in 0..=SLOTS {
            let content = format!("{number:06}");
            assert_eq!(read(&file("other", content.as_bytes()), 3, 3, now).expect("a whole range"), content[3..]);
        }
    }
}
