//! The error type of all commands: a message with a suggested fix, and an exit code.

pub use operations::error::{Kind, OperationError as CliError, all_done, nearest, suggestion};
