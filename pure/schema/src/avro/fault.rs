//! An error that collects the path of its field while it propagates, so that success costs nothing.

use crate::Error;
use std::fmt::{self, Write};

const EXCERPT_CHARS_MAX: usize = 100;
const PATH_STEPS_MAX: usize = 16;

#[derive(Debug)]
pub struct Fault(Box<Detail>);

#[derive(Debug)]
struct Detail {
    cause: String,
    /// From the innermost to the outermost.
    steps: Vec<String>,
}

impl Fault {
    #[cold]
    #[inline(never)]
    pub fn new(cause: fmt::Arguments<'_>) -> Fault {
        Fault(Box::new(Detail { cause: cause.to_string(), steps: Vec::new() }))
    }

    #[cold]
    pub fn in_field(mut self, name: &str) -> Fault {
        self.0.steps.push(format!(".{}", Excerpt(name)));
        self
    }

    #[cold]
    pub fn in_item(mut self, index: usize) -> Fault {
        self.0.steps.push(format!("[{index}]"));
        self
    }

    #[cold]
    pub fn in_default(mut self) -> Fault {
        self.0.steps.push("(default)".to_owned());
        self
    }

    pub fn depth(&self) -> usize {
        self.0.steps.len()
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0.cause)
    }
}

impl std::error::Error for Fault {}

impl serde::ser::Error for Fault {
    fn custom<T: fmt::Display>(cause: T) -> Fault {
        Fault::new(format_args!("{cause}"))
    }
}

impl serde::de::Error for Fault {
    fn custom<T: fmt::Display>(cause: T) -> Fault {
        Fault::new(format_args!("{cause}"))
    }
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Error {
        let Detail { cause, steps } = *fault.0;
        if steps.is_empty() {
            return Error(cause);
        }
        let path: String = steps.iter().take(PATH_STEPS_MAX).rev().map(String::as_str).collect();
        let omitted = if steps.len() > PATH_STEPS_MAX { "..." } else { "" };
        Error(format!("field '{omitted}{}': {cause}", path.strip_prefix('.').unwrap_or(&path)))
    }
}

/// The start of a user's text, without control characters, for a message.
pub struct Excerpt<'a>(pub &'a str);

impl fmt::Display for Excerpt<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0.chars();
        for character in rest.by_ref().take(EXCERPT_CHARS_MAX) {
            formatter.write_char(if character.is_control() { char::REPLACEMENT_CHARACTER } else { character })?;
        }
        formatter.write_str(if rest.next().is_some() { "..." } else { "" })
    }
}

macro_rules! fault {
    ($($argument:tt)*) => { $crate::avro::fault::Fault::new(format_args!($($argument)*)) };
}
pub(super) use fault;
