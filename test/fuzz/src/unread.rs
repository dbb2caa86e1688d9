//! The search for the oldest unread record: no segment or index causes a panic, or gives a time that no record has.

use log::{Unread, first_unread};
use record::{Builder, Template};
use std::io::Cursor;
use types::{Offset, Rng, Timestamp};

const TIME: Timestamp = Timestamp(1_700_000_000_000);

pub fn run(rng: &mut Rng) {
    let mut segment = Vec::new();
    for offset in 0..3 {
        let mut builder = Builder::new(Template { base_offset: Offset(offset), ..Template::default() });
        builder.append(TIME, None, Some(b"v"), &[]);
        segment.extend_from_slice(&builder.finish());
    }
    segment.iter_mut().for_each(|byte| *byte ^= if rng.one_in(100) { rng.next_u64().to_be_bytes()[0] } else { 0 });
    let index = Vec::from_iter((0..rng.below(40)).map(|_| *crate::pick(rng, &[0_u8, 0, 0, 0, 1, 69, 0xff])));
    let segment_name = format!("{:020}.log", 0);
    let open = |name: &str| Some(Cursor::new(if name == segment_name { &segment } else { &index }));
    let offsets = Offset(*crate::pick(rng, &[i64::MIN, -1, 0, 1, 2, 3]))..Offset(*crate::pick(rng, &[3, i64::MAX]));
    if let Some(Unread::Since(time)) = first_unread(std::slice::from_ref(&segment_name), open, &offsets) {
        assert_eq!(time, TIME, "{segment:?}");
    }
}
