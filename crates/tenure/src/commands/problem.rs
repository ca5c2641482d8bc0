//! Reports a lasting problem when it begins, changes and ends, and not at each retry.

use crate::{hint, print};

pub struct Problem {
    warning: Option<String>,
    /// The line when it ends.
    solved: &'static str,
}

impl Problem {
    pub fn new(solved: &'static str) -> Problem {
        Problem { warning: None, solved }
    }

    pub fn exists(&self) -> bool {
        self.warning.is_some()
    }

    pub fn set(&mut self, warning: Option<String>) {
        match &warning {
            _ if warning == self.warning => {}
            Some(warning) => hint::warn(warning),
            None => print::note(self.solved),
        }
        self.warning = warning;
    }
}
