//! Reads, filters and formats records.

pub mod cursor;
pub mod export;
pub mod filter;
pub use operations::json_field;
pub mod json_text;
pub mod merge;
pub mod reader;
pub mod selection;
pub mod view;
