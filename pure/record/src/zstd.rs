//! The zstd codec. Reads concatenated frames.

use crate::codec::MEMORY;
use crate::decompress::{Chunk, Scratch};
use std::io::Write;
use zstd::stream::write::Encoder;
use zstd::zstd_safe::{DCtx, InBuffer, OutBuffer, ResetDirective, get_frame_content_size};

/// The size of a decompressed chunk: zstd's block size.
const PIECE_BYTES: usize = 128 << 10;
/// Data that decompresses to at most this size is decompressed in one call, which saves a copy.
const WHOLE_BYTES_MAX: usize = 2 << 20;
/// The maximum compressed size for which that is attempted if the frame has no content size.
const TRIED_BYTES_MAX: usize = 512 << 10;

/// The codec state that is reused between batches.
pub(crate) type State = Option<DCtx<'static>>;

pub(crate) fn state_bytes(state: &State) -> usize {
    state.as_ref().map_or(0, DCtx::sizeof)
}

pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    /// Whether the end of a frame is still to come.
    is_open: bool,
    /// Whether single-call decompression is still to be attempted. It is attempted once, however many frames there are.
    at_once: bool,
}

impl<'a> Reader<'a> {
    pub fn new(body: &'a [u8], scratch: &mut Scratch) -> Option<Reader<'a>> {
        if let Some(context) = &mut scratch.zstd {
            context.reset(ResetDirective::SessionOnly).expect("a session can always be ended");
        }
        let at_once = match get_frame_content_size(body).ok().flatten() {
            Some(size) => usize::try_from(size).is_ok_and(|size| size <= WHOLE_BYTES_MAX),
            None => body.len() <= TRIED_BYTES_MAX,
        };
        Some(Reader { rest: body, is_open: false, at_once })
    }

    /// `None` if the bytes are malformed.
    pub fn next(&mut self, scratch: &mut Scratch) -> Option<Chunk<'a>> {
        if self.rest.is_empty() && !self.is_open {
            return Some(Chunk::End);
        }
        if std::mem::take(&mut self.at_once) {
            scratch.plain(WHOLE_BYTES_MAX);
            let context = scratch.zstd.get_or_insert_with(DCtx::create);
            if let Ok(written) = context.decompress(&mut scratch.plain[..WHOLE_BYTES_MAX], self.rest) {
                self.rest = &[];
                return Some(Chunk::Written(written));
            }
            context.reset(ResetDirective::SessionOnly).expect("a session can always be ended");
        }
        scratch.plain(PIECE_BYTES);
        let context = scratch.zstd.get_or_insert_with(DCtx::create);
        let mut output = OutBuffer::around(&mut scratch.plain[..PIECE_BYTES]);
        let mut input = InBuffer::around(self.rest);
        self.is_open = context.decompress_stream(&mut output, &mut input).ok()? != 0;
        let (read, written) = (input.pos(), output.pos());
        self.rest = &self.rest[read..];
        (read > 0 || written > 0).then_some(Chunk::Written(written))
    }
}

pub(crate) struct Writer(Encoder<'static, Vec<u8>>);

impl Writer {
    pub fn new(level: i32, plain_bytes: Option<u64>, out: Vec<u8>) -> Writer {
        let range = zstd::compression_level_range();
        let level = level.clamp(*range.start(), *range.end());
        let mut encoder = Encoder::new(out, level).expect("zstd finds the memory it needs");
        // A known size keeps the encoder's tables and the reader's window as small as the batch.
        encoder.set_pledged_src_size(plain_bytes).expect("the size is set before the first write");
        Writer(encoder)
    }

    pub fn write(&mut self, plain: &[u8]) {
        self.0.write_all(plain).expect(MEMORY);
    }

    pub fn written_bytes(&self) -> usize {
        self.0.get_ref().len()
    }

    pub fn finish(self) -> Vec<u8> {
        self.0.finish().expect(MEMORY)
    }
}
