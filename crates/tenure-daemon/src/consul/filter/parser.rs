//! Builds a [`Filter`] from its tokens. `not` has the highest precedence, and `or` the lowest.

use super::{
    DEPTH_MAX, Filter, PATTERN_BYTES_MAX, PATTERN_COUNT_MAX,
    condition::{Condition, Operator},
    shape::Shape,
    tokens::Token,
};

/// The spellings of the operators, and whether each is negated.
const OPERATORS: [(&str, Operator, bool); 10] = [
    ("==", Operator::Equals, false),
    ("!=", Operator::Equals, true),
    ("in", Operator::In, false),
    ("not in", Operator::In, true),
    ("contains", Operator::Contains, false),
    ("not contains", Operator::Contains, true),
    ("is empty", Operator::IsEmpty, false),
    ("is not empty", Operator::IsEmpty, true),
    ("matches", Operator::Matches, false),
    ("not matches", Operator::Matches, true),
];

struct Parser<'a> {
    rest: &'a [Token],
    row: &'static Shape,
    pattern_count: usize,
    pattern_bytes_left: usize,
}

pub(super) fn parse(tokens: &[Token], row: &'static Shape) -> Result<Filter, String> {
    let mut parser = Parser { rest: tokens, row, pattern_count: 0, pattern_bytes_left: PATTERN_BYTES_MAX };
    let filter = parser.or(0)?;
    if parser.rest.is_empty() { Ok(filter) } else { Err(parser.expected("`and` or `or`")) }
}

impl<'a> Parser<'a> {
    fn or(&mut self, depth: usize) -> Result<Filter, String> {
        let mut parts = vec![self.and(depth)?];
        while self.skip("or") {
            parts.push(self.and(depth)?);
        }
        Ok(Filter::Or(parts))
    }

    fn and(&mut self, depth: usize) -> Result<Filter, String> {
        let mut parts = vec![self.term(depth)?];
        while self.skip("and") {
            parts.push(self.term(depth)?);
        }
        Ok(Filter::And(parts))
    }

    fn term(&mut self, depth: usize) -> Result<Filter, String> {
        if depth > DEPTH_MAX {
            return Err(format!("must not have more than {DEPTH_MAX} levels of parentheses and `not`"));
        }
        if self.skip("not") {
            return Ok(Filter::Not(Box::new(self.term(depth + 1)?)));
        }
        if !self.skip("(") {
            return self.condition().map(Filter::Condition);
        }
        let inner = self.or(depth + 1)?;
        if self.skip(")") { Ok(inner) } else { Err(self.expected("`)`")) }
    }

    fn condition(&mut self) -> Result<Condition, String> {
        let left = self.operand()?;
        let Some((_, operator, is_negated)) = OPERATORS.into_iter().find(|(words, ..)| self.skip(words))
        else {
            return Err(self.expected("==, !=, `in`, `contains`, `is empty` or `matches`"));
        };
        let (selector, value) = match operator {
            Operator::IsEmpty => (left, String::new()),
            Operator::In => (self.operand()?, left.to_string()),
            _ => (left, self.operand()?.to_string()),
        };
        let Token::Path(selector) = selector else {
            return Err(format!("expected a selector, but found the value {:?}", selector.to_string()));
        };
        self.pattern_count += usize::from(operator == Operator::Matches);
        if self.pattern_count > PATTERN_COUNT_MAX {
            return Err(format!("must not have more than {PATTERN_COUNT_MAX} regular expressions"));
        }
        Condition::new(self.row, selector, operator, is_negated, value, &mut self.pattern_bytes_left)
            .map_err(|why| format!("selector {:?}: {why}", selector.join(".")))
    }

    fn operand(&mut self) -> Result<&'a Token, String> {
        match self.rest {
            [] | [Token::Symbol(_), ..] => Err(self.expected("a selector or a value")),
            [first, rest @ ..] => {
                self.rest = rest;
                Ok(first)
            }
        }
    }

    /// Consumes these words, if all of them come next.
    fn skip(&mut self, words: &str) -> bool {
        let mut rest = self.rest.iter();
        let is_next = words.split(' ').all(|word| rest.next().is_some_and(|token| token.is(word)));
        if is_next {
            self.rest = rest.as_slice();
        }
        is_next
    }

    fn expected(&self, what: &str) -> String {
        match self.rest.first() {
            Some(token) => format!("expected {what}, but found {:?}", token.to_string()),
            None => format!("expected {what} at the end"),
        }
    }
}
