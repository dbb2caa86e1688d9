//! Uninhabited stand-ins for codecs that are disabled at compile time. Callers check `Codec::is_enabled` first.

use crate::decompress::{Chunk, Scratch};
use std::convert::Infallible;
use std::marker::PhantomData;

/// The codec state that is reused between batches.
pub(crate) type State = ();

pub(crate) fn state_bytes((): &State) -> usize {
    0
}

pub(crate) fn has_linked_blocks(_: &[u8]) -> bool {
    false
}

pub(crate) struct Reader<'a>(Infallible, PhantomData<&'a ()>);

impl<'a> Reader<'a> {
    pub fn new(_: &'a [u8], _: &mut Scratch) -> Option<Reader<'a>> {
        None
    }

    pub fn next(&mut self, _: &mut Scratch) -> Option<Chunk<'a>> {
        match self.0 {}
    }
}

pub(crate) struct Writer(Infallible);

impl Writer {
    pub fn new(_: i32, _: Option<u64>, _: Vec<u8>) -> Writer {
        panic!("the compression codec is disabled in this build")
    }

    pub fn write(&mut self, _: &[u8]) {
        match self.0 {}
    }

    pub fn written_bytes(&self) -> usize {
        match self.0 {}
    }

    pub fn finish(self) -> Vec<u8> {
        match self.0 {}
    }
}
