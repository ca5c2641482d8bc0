//! Reports an error of a command that keeps retrying. It prints a message when the error appears, changes or ends, and not at each retry.

use crate::print;

pub struct Problem {
    warning: Option<String>,
    /// The message to print when the problem ends.
    solved: &'static str,
}

impl Problem {
    pub fn new(solved: &'static str) -> Problem {
        Problem { warning: None, solved }
    }

    pub fn exists(&self) -> bool {
        self.warning.is_some()
    }

    /// Records the result of an attempt, with `None` for success. Prints a message if it differs from the last result.
    pub fn set(&mut self, warning: Option<String>) {
        match &warning {
            _ if warning == self.warning => {}
            Some(warning) => print::warn(warning),
            None => print::note(self.solved),
        }
        self.warning = warning;
    }
}
