//! The language of Consul's parameter `filter`, as go-bexpr 0.1.2 defines it. Consul 1.7 and current Consul both use that version.
//!
//! A filter joins *conditions*, such as `Service.Port == 80`. The part that names a field is a *selector*. `selection.rs` applies a filter
//! to the JSON of each row of a response, so a filter can only see what the response would show.

mod condition;
mod parser;
mod pattern;
pub(super) mod shape;
#[cfg(test)]
mod tests;
mod tokens;

use serde_json::Value;

use self::{condition::Condition, shape::Shape};

/// Each blocked query keeps its filter in memory.
const BYTES_MAX: usize = 8 * 1024;
const PATTERN_COUNT_MAX: usize = 16;

/// For all compiled regular expressions of a filter.
const PATTERN_BYTES_MAX: usize = 512 * 1024;

/// For parentheses and `not`. The parser and the evaluation are recursive.
const DEPTH_MAX: usize = 32;

/// See [`Condition::cost`]. It allows a regular expression with 3,900 states on the longest output of a check.
const ROW_COST_MAX: u64 = 16_000_000;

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

    /// Whether [`Filter::accepts`] is certain to end soon. Nothing can interrupt it.
    pub(super) fn is_quick_on(&self, row: &Value) -> bool {
        self.sum(&|condition| condition.cost(row)) <= ROW_COST_MAX
    }

    /// Whether a selector names a [`Shape::Detail`] or [`Shape::NodeMeta`].
    pub(super) fn reads_details(&self) -> bool {
        self.sum(&|condition| condition.reads_details.into()) > 0
    }

    pub(super) fn reads_node_meta(&self) -> bool {
        self.sum(&|condition| condition.reads_node_meta.into()) > 0
    }

    fn sum(&self, count: &impl Fn(&Condition) -> u64) -> u64 {
        match self {
            Filter::Condition(condition) => count(condition),
            Filter::Not(inner) => inner.sum(count),
            Filter::And(parts) | Filter::Or(parts) => parts.iter().map(|part| part.sum(count)).sum(),
        }
    }
}
