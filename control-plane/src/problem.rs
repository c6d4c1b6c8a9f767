//! Reasons why a node cannot start, worded for the operator.

use std::fmt;

/// A problem names the thing, what is wrong with it, and what to do. It prints as one sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The configuration field, file or address, such as `api.listen`.
    pub field: String,
    pub what: String,
    pub fix: String,
}

impl Problem {
    pub fn new(field: impl Into<String>, what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { field: field.into(), what: what.into(), fix: fix.into() }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}.", self.field, self.what, self.fix)
    }
}

impl std::error::Error for Problem {}

/// All problems that were found at once print as one sentence a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problems(pub Vec<Problem>);

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, problem) in self.0.iter().enumerate() {
            let end = if n == 0 { "" } else { "\n" };
            write!(f, "{end}{problem}")?;
        }
        Ok(())
    }
}

impl std::error::Error for Problems {}

impl From<Problem> for Problems {
    fn from(problem: Problem) -> Self {
        Self(vec![problem])
    }
}
