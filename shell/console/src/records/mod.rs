//! Reads, filters and formats records.

pub mod cursor;
pub mod encoding;
pub mod export;
pub mod filter;
pub use operations::json_field;
pub mod json_text;
pub mod merge;
pub mod reader;
pub mod scanner;
pub mod selection;
pub mod view;
