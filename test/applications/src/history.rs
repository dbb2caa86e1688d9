//! The events of a seed, one on each line: `MEMBER VERB NUMBER... [TEXT]`. Member 0 is the director.
//!
//! All processes append to one file, with one write for each event. So the order is total, and a kill loses no event.
//!
//! | Event | Meaning |
//! |---|---|
//! | `send ID LANE` | A send begins. The records of a lane must keep their order in each partition |
//! | `acked ID [PARTITION OFFSET]`, `failed ID`, `unsent ID` | Its outcome: stored, possibly stored, or not stored |
//! | `accepted ID` | The send succeeded, and the program exits without waiting for the outcome. It must be stored |
//! | `aborted ID` | Its transaction was aborted |
//! | `flushed`, `lossy` | All outcomes are due; the producer reported that `acks=0` may have lost records |
//! | `stored ID PARTITION OFFSET` | The output topic has this record |
//! | `input ID PARTITION OFFSET` | The consumers must handle this record |
//! | `begin ID`, `end ID`, `abandon ID` | A handler starts, and then finishes or not. Finishing writes the id to the record's key in a store |
//! | `hold PARTITION`, `release PARTITION` | In between, the member must get no record of the partition |
//! | `committed PARTITION OFFSET` | The director has seen this offset |
//! | `rewind`, `killed` | What the member began may repeat, from the committed offsets |
//! | `unclosed` | Its `close` failed, which excuses nothing |
//! | `parked ID...` | The member waits for the director. It holds these records, which its client cannot take back |
//! | `replaced MEMBER` | Others have handled and committed all input so far |
//! | `disturbed` | Requests or sessions may have been lost, through no fault of the client |
//! | `expelled` | The member lost its partitions, or could not commit |
//! | `memory BYTES` | The peak of the member's heap |
//! | `error`, `hang` | An unexpected error or panic; the time limit |

use std::fmt::Arguments;
use std::io::Write;

pub fn append(mut file: impl Write, member: u32, event: Arguments<'_>) {
    file.write_all(format!("{member} {event}\n").as_bytes()).expect("the history is writable");
}

pub struct Event<'a> {
    pub member: u32,
    pub verb: &'a str,
    pub numbers: Vec<i64>,
    pub line: &'a str,
}

/// Skips other lines, such as the client's log.
pub fn parse(text: &str) -> impl Iterator<Item = Event<'_>> {
    text.lines().filter_map(|line| {
        let mut words = line.split_ascii_whitespace();
        let (member, verb) = (words.next()?.parse().ok()?, words.next()?);
        Some(Event { member, verb, numbers: words.map_while(|word| word.parse().ok()).collect(), line })
    })
}
