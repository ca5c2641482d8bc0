//! One condition of a filter. This file checks it against the shape of the rows, and evaluates it on the JSON of a row.

use regex_automata::nfa::thompson::pikevm::PikeVM;
use serde_json::Value;

use super::{pattern, shape::Shape};

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Operator {
    Equals,
    /// Like `Contains`, with the value before the selector.
    In,
    Contains,
    IsEmpty,
    Matches,
}

pub(in crate::consul) struct Condition {
    steps: Vec<Step>,
    test: Test,
    /// It applies to each item of a list, so `Checks.Status != passing` differs from `not Checks.Status == passing`.
    is_negated: bool,
    pub(super) reads_details: bool,
    pub(super) reads_node_meta: bool,
}

/// Leads from a JSON value to a part of it.
enum Step {
    /// A field that the JSON omits counts as empty, 0 or false.
    Field(&'static str),
    Key(String),
    AnyItem,
}

enum Test {
    EqualsText(String),
    EqualsNumber(i64),
    EqualsBool(bool),
    HasSubstring(String),
    HasItem(String),
    HasKey(String),
    IsEmpty,
    Matches(Box<PikeVM>),
}

impl Condition {
    pub(super) fn new(
        row: &'static Shape,
        selector: &[String],
        operator: Operator,
        is_negated: bool,
        value: String,
        pattern_bytes_left: &mut usize,
    ) -> Result<Condition, String> {
        let mut shape = row;
        let mut steps = Vec::new();
        let mut reads_details = false;
        let mut reads_node_meta = false;
        for name in selector {
            if let Shape::List(item) = shape {
                steps.push(Step::AnyItem);
                shape = item;
            }
            let (step, inner) = Step::resolve(shape, name)?;
            steps.push(step);
            shape = inner;
            reads_node_meta |= matches!(shape, Shape::NodeMeta(_));
            if let Shape::Detail(inner) | Shape::NodeMeta(inner) = shape {
                reads_details = true;
                shape = inner;
            }
        }
        Ok(Condition {
            steps,
            test: Test::new(shape, operator, value, pattern_bytes_left)?,
            is_negated,
            reads_details,
            reads_node_meta,
        })
    }

    pub(super) fn accepts(&self, row: &Value) -> bool {
        self.holds(row, &self.steps)
    }

    /// The most steps that its regular expression can take on this row.
    pub(super) fn cost(&self, row: &Value) -> u64 {
        let Test::Matches(pattern) = &self.test else { return 0 };
        pattern.get_nfa().states().len() as u64 * text_len(row, &self.steps) as u64
    }

    fn holds(&self, value: &Value, steps: &[Step]) -> bool {
        match steps {
            [] => self.test.passes(value) != self.is_negated,
            [Step::Field(name), rest @ ..] => self.holds(&value[*name], rest),
            [Step::AnyItem, rest @ ..] => items(value).iter().any(|item| self.holds(item, rest)),
            [Step::Key(key), rest @ ..] => match (value.get(key), &self.test) {
                (Some(found), _) => self.holds(found, rest),
                // In Consul, a missing key satisfies both `matches` and `not matches`.
                (None, Test::Matches(_)) => true,
                (None, Test::IsEmpty) => !self.is_negated,
                (None, _) => self.is_negated,
            },
        }
    }
}

impl Step {
    fn resolve(shape: &'static Shape, name: &str) -> Result<(Step, &'static Shape), String> {
        match shape {
            Shape::Map(value) => Ok((Step::Key(name.to_owned()), value)),
            Shape::Object(fields) => match fields.iter().find(|(known, _)| *known == name) {
                Some((name, inner)) => Ok((Step::Field(name), inner)),
                None => Err(format!("there is no field {name:?}; {}", usage(shape))),
            },
            _ => Err(format!("there is no field {name:?}")),
        }
    }
}

impl Test {
    fn new(
        shape: &Shape,
        operator: Operator,
        value: String,
        pattern_bytes_left: &mut usize,
    ) -> Result<Test, String> {
        Ok(match (operator, shape) {
            (Operator::Equals, Shape::Text) => Test::EqualsText(value),
            (Operator::Equals, Shape::Number) => {
                Test::EqualsNumber(value.parse().map_err(|_| format!("{value:?} is not a whole number"))?)
            }
            (Operator::Equals, Shape::Bool) => match &*value.to_ascii_lowercase() {
                "true" | "t" | "1" => Test::EqualsBool(true),
                "false" | "f" | "0" => Test::EqualsBool(false),
                _ => return Err(format!("{value:?} is neither true nor false")),
            },
            (Operator::In | Operator::Contains, Shape::Text) => Test::HasSubstring(value),
            (Operator::In | Operator::Contains, Shape::List(Shape::Text)) => Test::HasItem(value),
            (Operator::In | Operator::Contains, Shape::Map(_)) => Test::HasKey(value),
            (Operator::IsEmpty, Shape::List(_) | Shape::Map(_)) => Test::IsEmpty,
            (Operator::Matches, Shape::Text) => {
                Test::Matches(Box::new(pattern::compile(&value, pattern_bytes_left)?))
            }
            _ => return Err(format!("the operator does not fit its type; {}", usage(shape))),
        })
    }

    fn passes(&self, value: &Value) -> bool {
        let text = value.as_str().unwrap_or_default();
        match self {
            Test::EqualsText(wanted) => text == wanted,
            Test::EqualsNumber(wanted) => value.as_i64().unwrap_or_default() == *wanted,
            Test::EqualsBool(wanted) => value.as_bool().unwrap_or_default() == *wanted,
            Test::HasSubstring(wanted) => text.contains(wanted),
            Test::HasItem(wanted) => items(value).iter().any(|item| item == wanted),
            Test::HasKey(wanted) => value.get(wanted).is_some(),
            Test::IsEmpty => items(value).is_empty() && value.as_object().is_none_or(|map| map.is_empty()),
            Test::Matches(pattern) => pattern.is_match(&mut pattern.create_cache(), text),
        }
    }
}

/// The length of all texts that the steps lead to.
fn text_len(value: &Value, steps: &[Step]) -> usize {
    match steps {
        [] => value.as_str().map_or(0, str::len),
        [Step::Field(name), rest @ ..] => text_len(&value[*name], rest),
        [Step::Key(key), rest @ ..] => text_len(&value[key], rest),
        [Step::AnyItem, rest @ ..] => items(value).iter().map(|item| text_len(item, rest)).sum(),
    }
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// What a filter can do with a value of this shape.
fn usage(shape: &Shape) -> String {
    match shape {
        Shape::Text => "use ==, !=, `in`, `contains` or `matches`".to_owned(),
        Shape::Number | Shape::Bool => "use == or !=".to_owned(),
        Shape::List(Shape::Text) | Shape::Map(_) => "use `in`, `contains` or `is empty`".to_owned(),
        Shape::List(inner) | Shape::Detail(inner) | Shape::NodeMeta(inner) => usage(inner),
        Shape::Object(fields) => {
            let names: Vec<_> = fields.iter().map(|(name, _)| *name).collect();
            format!("use one of the fields {}", names.join(", "))
        }
    }
}
