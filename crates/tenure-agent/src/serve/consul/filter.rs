//! The language of Consul's parameter `filter`, as go-bexpr 0.1.2 defines it. Consul 1.7 and current Consul both use that version.
//!
//! A filter joins *conditions*, such as `Service.Port == 80`. The part that names a field is a *selector*. `selection.rs` applies a filter
//! to the JSON of each row of a response, so a filter can only see what the response would show.

mod condition;
mod parser;
pub(super) mod shape;
#[cfg(test)]
mod tests;
mod tokens;

use serde_json::Value;

use self::{condition::Condition, shape::Shape};

/// Each blocked query keeps its filter in memory.
const BYTES_MAX: usize = 8 * 1024;
const PATTERN_COUNT_MAX: usize = 16;

/// For parentheses and `not`. The parser and the evaluation are recursive.
const DEPTH_MAX: usize = 32;

pub(super) enum Filter {
    Condition(Condition),
    Not(Box<Filter>),
    And(Vec<Filter>),
    Or(Vec<Filter>),
}

impl Filter {
    /// Also checks the selectors and their types, so an invalid filter fails even if there are no rows.
    pub(super) fn parse(text: &str, row: &'static Shape) -> Result<Filter, String> {
        if text.len() > BYTES_MAX {
            return Err(format!("must not be longer than {BYTES_MAX} bytes"));
        }
        parser::parse(&tokens::split(text)?, row)
    }

    pub(super) fn accepts(&self, row: &Value) -> bool {
        match self {
            Filter::Condition(condition) => condition.accepts(row),
            Filter::Not(inner) => !inner.accepts(row),
            Filter::And(parts) => parts.iter().all(|part| part.accepts(row)),
            Filter::Or(parts) => parts.iter().any(|part| part.accepts(row)),
        }
    }

    /// Whether a selector names a [`Shape::Detail`].
    pub(super) fn reads_details(&self) -> bool {
        match self {
            Filter::Condition(condition) => condition.reads_details,
            Filter::Not(inner) => inner.reads_details(),
            Filter::And(parts) | Filter::Or(parts) => parts.iter().any(Filter::reads_details),
        }
    }
}
