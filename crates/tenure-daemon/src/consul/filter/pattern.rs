//! Compiles the regular expression of a `matches` condition. Consul takes the syntax of Go's package `regexp`, so this file parses that.
//! Rust's own parser refuses some of it, such as `{id}` and `\Q`, and gives `\<`, `\w` and `[a&&b]` other meanings.

use std::{mem, sync::LazyLock};

use regex_automata::nfa::thompson::{self, pikevm::PikeVM};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Dot, Hir, HirKind, Look, Repetition};

use super::PATTERN_BYTES_MAX;

/// For groups. The parser and the compiler are recursive.
const DEPTH_MAX: usize = 32;

/// As in Go.
const REPEAT_COUNT_MAX: u32 = 1000;

/// Includes all characters that have another case. The library would visit each character of a class, and `\PL` has a million.
static CASED: LazyLock<ClassUnicode> = LazyLock::new(|| {
    known_class(r"[\p{LC}\x{345}\x{2160}-\x{217F}\x{24B6}-\x{24E9}]").expect("the class is valid")
});

type Result<T> = std::result::Result<T, String>;

struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    bytes_left: &'a mut usize,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
}

/// Subtracts its memory from `bytes_left`, which also limits the work of compiling.
pub(super) fn compile(pattern: &str, bytes_left: &mut usize) -> Result<PikeVM> {
    let mut parser = Parser { rest: pattern, flags: Flags::default(), bytes_left };
    parser.compile().map_err(|why| format!("invalid regular expression {pattern:?}: {why}"))
}

impl<'a> Parser<'a> {
    fn compile(&mut self) -> Result<PikeVM> {
        let tree = self.alternatives(0)?;
        if !self.rest.is_empty() {
            return Err("unopened group".into());
        }
        let config = thompson::Config::new()
            .which_captures(thompson::WhichCaptures::Implicit)
            .nfa_size_limit(Some(*self.bytes_left));
        let nfa =
            thompson::Compiler::new().configure(config).build_from_hir(&tree).map_err(|_| too_large())?;
        self.spend(nfa.memory_usage())?;
        PikeVM::new_from_nfa(nfa).map_err(|error| error.to_string())
    }

    /// Stops at the end of the pattern, or before `)`.
    fn alternatives(&mut self, depth: usize) -> Result<Hir> {
        let mut alternatives = vec![self.sequence(depth)?];
        while self.skip("|") {
            alternatives.push(self.sequence(depth)?);
        }
        Ok(Hir::alternation(alternatives))
    }

    fn sequence(&mut self, depth: usize) -> Result<Hir> {
        let mut items = Vec::new();
        let mut repeated_count = 0;
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            if let Some((min, max)) = self.repetition()? {
                // The last item must exist, and must not be a repetition itself.
                let is_new = mem::replace(&mut repeated_count, items.len()) < items.len();
                let sub = Box::new(items.pop().filter(|_| is_new).ok_or("nothing to repeat")?);
                items.push(Hir::repetition(Repetition { min, max, greedy: !self.skip("?"), sub }));
            } else if self.skip(r"\Q") {
                let (quoted, rest) = self.rest.split_once(r"\E").unwrap_or((self.rest, ""));
                self.rest = rest;
                for one in quoted.chars() {
                    items.push(self.literal(one.into())?);
                }
            } else if self.skip("(") {
                items.extend(self.group(depth + 1)?);
            } else {
                items.push(self.single()?);
            }
        }
        Ok(Hir::concat(items))
    }

    /// Braces without valid counts are ordinary characters.
    fn repetition(&mut self) -> Result<Option<(u32, Option<u32>)>> {
        for (operator, counts) in [("*", (0, None)), ("+", (1, None)), ("?", (0, Some(1)))] {
            if self.skip(operator) {
                return Ok(Some(counts));
            }
        }
        let Some((min, max, rest)) = counts(self.rest) else { return Ok(None) };
        self.rest = rest;
        if !(min..=REPEAT_COUNT_MAX).contains(&max.unwrap_or(min)) {
            return Err(format!("repeat counts must ascend, and be at most {REPEAT_COUNT_MAX}"));
        }
        Ok(Some((min, max)))
    }

    /// Returns `None` for `(?flags)`, which applies to the rest of the enclosing group.
    fn group(&mut self, depth: usize) -> Result<Option<Hir>> {
        if depth > DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} nested groups"));
        }
        let outer_flags = self.flags;
        if self.skip("?P<") || self.skip("?<") {
            let name = self.take_while(usize::MAX, |one| one.is_ascii_alphanumeric() || one == '_');
            if name.is_empty() || !self.skip(">") {
                return Err("invalid name of a group".into());
            }
        } else if self.skip("?") {
            self.set_flags(true);
            let lacks_flags = self.skip("-") && !self.set_flags(false);
            if !lacks_flags && self.skip(")") {
                return Ok(None);
            }
            if lacks_flags || !self.skip(":") {
                return Err("`(?` needs a name, or the flags i, m, s or U".into());
            }
        }
        let inner = self.alternatives(depth)?;
        self.flags = outer_flags;
        if self.skip(")") { Ok(Some(inner)) } else { Err("unclosed group".into()) }
    }

    /// Returns whether there were any. `U` changes only how much text an expression matches.
    fn set_flags(&mut self, value: bool) -> bool {
        let letters = self.take_while(usize::MAX, |one| "imsU".contains(one));
        let Flags { ignores_case, is_multi_line, dot_matches_newline } = &mut self.flags;
        for (letter, flag) in [('i', ignores_case), ('m', is_multi_line), ('s', dot_matches_newline)] {
            if letters.contains(letter) {
                *flag = value;
            }
        }
        !letters.is_empty()
    }

    /// An item that matches one character, or a position.
    fn single(&mut self) -> Result<Hir> {
        let Flags { is_multi_line, dot_matches_newline, .. } = self.flags;
        let positions = [
            ("^", if is_multi_line { Look::StartLF } else { Look::Start }),
            ("$", if is_multi_line { Look::EndLF } else { Look::End }),
            (r"\A", Look::Start),
            (r"\z", Look::End),
            (r"\b", Look::WordAscii),
            (r"\B", Look::WordAsciiNegate),
        ];
        if let Some((_, look)) = positions.into_iter().find(|(text, _)| self.skip(text)) {
            Ok(Hir::look(look))
        } else if self.skip(".") {
            Ok(Hir::dot(if dot_matches_newline { Dot::AnyChar } else { Dot::AnyCharExceptLF }))
        } else if self.skip("[") {
            Ok(Hir::class(Class::Unicode(self.brackets()?)))
        } else if let Some(class) = self.escaped_class()? {
            Ok(Hir::class(Class::Unicode(class)))
        } else {
            let code = self.character()?;
            self.literal(code)
        }
    }

    fn literal(&mut self, code: u32) -> Result<Hir> {
        Ok(Hir::class(Class::Unicode(self.apply(ClassUnicode::new(range(code, code)), false)?)))
    }

    fn brackets(&mut self) -> Result<ClassUnicode> {
        let is_negated = self.skip("^");
        let mut ranges = Vec::new();
        // The first item can be `]`.
        loop {
            ranges.extend_from_slice(self.bracket_item()?.ranges());
            if self.skip("]") {
                break;
            }
        }
        let mut class = ClassUnicode::new(ranges);
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    fn bracket_item(&mut self) -> Result<ClassUnicode> {
        if let Some((name, rest)) = self.rest.strip_prefix("[:").and_then(|rest| rest.split_once(":]")) {
            self.rest = rest;
            let (name, is_negated) = without_caret(name);
            let is_known = regex_syntax::ast::ClassAsciiKind::from_name(name).is_some();
            let class = is_known.then(|| known_class(&format!("[[:{name}:]]"))).flatten();
            return self.apply(class.ok_or_else(|| format!("unknown class {name:?}"))?, is_negated);
        }
        if let Some(class) = self.escaped_class()? {
            return Ok(class);
        }
        let first = self.character()?;
        let last = if !self.rest.starts_with("-]") && self.skip("-") { self.character()? } else { first };
        if last < first {
            return Err("a range of characters must ascend".into());
        }
        self.apply(ClassUnicode::new(range(first, last)), false)
    }

    /// `\d`, `\s`, `\w` and `\p`, and their negations.
    fn escaped_class(&mut self) -> Result<Option<ClassUnicode>> {
        let [b'\\', letter, ..] = *self.rest.as_bytes() else { return Ok(None) };
        let ascii = match letter.to_ascii_lowercase() {
            b'd' => Some("[0-9]"),
            b's' => Some(r"[\t\n\f\r ]"),
            b'w' => Some("[0-9A-Za-z_]"),
            b'p' => None,
            _ => return Ok(None),
        };
        self.rest = &self.rest[2..];
        let (class, is_negated) = match ascii {
            Some(text) => (known_class(text).expect("the class is valid"), false),
            None => self.unicode_class()?,
        };
        self.apply(class, is_negated != letter.is_ascii_uppercase()).map(Some)
    }

    /// The category or script after `\p`, and whether its name is negated.
    fn unicode_class(&mut self) -> Result<(ClassUnicode, bool)> {
        let has_braces = self.skip("{");
        let len_max = if has_braces { usize::MAX } else { 1 };
        let name = self.take_while(len_max, |one| one.is_ascii_alphabetic() || "^_- ".contains(one));
        let is_complete = !has_braces || self.skip("}");
        let (name, is_negated) = without_caret(name);
        let class =
            ["gc", "sc"].iter().find_map(|property| known_class(&format!(r"\p{{{property}={name}}}")));
        // No text contains surrogates, so the library lacks their category.
        let class = class.or_else(|| (name == "Cs").then(ClassUnicode::empty)).filter(|_| is_complete);
        Ok((class.ok_or_else(|| format!("unknown class {name:?}"))?, is_negated))
    }

    /// Applies the flag `i`, and then the negation.
    fn apply(&mut self, mut class: ClassUnicode, is_negated: bool) -> Result<ClassUnicode> {
        self.spend(size_of_val(class.ranges()))?;
        if self.flags.ignores_case {
            let mut cased = class.clone();
            cased.intersect(&CASED);
            self.spend(cased.iter().map(ClassUnicodeRange::len).sum())?;
            cased.case_fold_simple();
            class.union(&cased);
        }
        if is_negated {
            class.negate();
        }
        Ok(class)
    }

    /// The code point of a character or an escape.
    fn character(&mut self) -> Result<u32> {
        let is_escaped = self.skip(r"\");
        if is_escaped && matches!(self.rest.as_bytes(), [b'0', ..] | [b'1'..=b'7', b'0'..=b'7', ..]) {
            return Ok(
                u32::from_str_radix(self.take_while(3, |one| one.is_digit(8)), 8).expect("they are octal")
            );
        }
        let one = self.rest.chars().next().ok_or("unclosed class or escape")?;
        self.rest = &self.rest[one.len_utf8()..];
        let code = match one {
            _ if !is_escaped || one.is_ascii() && !one.is_ascii_alphanumeric() => Some(one.into()),
            'a' => Some(0x07),
            't' => Some(0x09),
            'n' => Some(0x0a),
            'v' => Some(0x0b),
            'f' => Some(0x0c),
            'r' => Some(0x0d),
            'x' => self.hex_code(),
            _ => None,
        };
        code.ok_or_else(|| format!("invalid escape of {one:?}"))
    }

    fn hex_code(&mut self) -> Option<u32> {
        let has_braces = self.skip("{");
        let digits = self.take_while(if has_braces { usize::MAX } else { 2 }, |one| one.is_ascii_hexdigit());
        let is_complete = if has_braces { self.skip("}") } else { digits.len() == 2 };
        u32::from_str_radix(digits, 16).ok().filter(|code| is_complete && *code <= char::MAX.into())
    }

    fn spend(&mut self, bytes: usize) -> Result<()> {
        *self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or_else(too_large)?;
        Ok(())
    }

    fn skip(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    /// `is_wanted` must accept only ASCII.
    fn take_while(&mut self, len_max: usize, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let len = self.rest.chars().take(len_max).take_while(|one| is_wanted(*one)).count();
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }
}

/// Reads `{MIN}`, `{MIN,}` or `{MIN,MAX}`, and also returns the rest.
fn counts(text: &str) -> Option<(u32, Option<u32>, &str)> {
    let count = |digits: &str| {
        let is_number = digits == "0" || digits.starts_with(|one| matches!(one, '1'..='9'));
        (is_number && digits.bytes().all(|byte| byte.is_ascii_digit()))
            .then(|| digits.parse().unwrap_or(u32::MAX))
    };
    let (inner, rest) = text.strip_prefix('{')?.split_once('}')?;
    let (min, max) = inner.split_once(',').unwrap_or((inner, inner));
    Some((count(min)?, if max.is_empty() { None } else { Some(count(max)?) }, rest))
}

/// Leaves out surrogates, which no text contains.
fn range(first: u32, last: u32) -> Option<ClassUnicodeRange> {
    let first = char::from_u32(first).unwrap_or('\u{e000}');
    let last = char::from_u32(last).unwrap_or('\u{d7ff}');
    (first <= last).then(|| ClassUnicodeRange::new(first, last))
}

/// Looks up a class in Rust's syntax.
fn known_class(text: &str) -> Option<ClassUnicode> {
    match regex_syntax::parse(text).ok()?.into_kind() {
        HirKind::Class(Class::Unicode(class)) => Some(class),
        HirKind::Literal(only) => Some(ClassUnicode::new(
            str::from_utf8(&only.0).ok()?.chars().map(|one| ClassUnicodeRange::new(one, one)),
        )),
        _ => None,
    }
}

fn without_caret(name: &str) -> (&str, bool) {
    name.strip_prefix('^').map_or((name, false), |name| (name, true))
}

fn too_large() -> String {
    format!("the filter exceeds the limit of {PATTERN_BYTES_MAX} bytes for compiled expressions")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_other_character_has_another_case() {
        let mut others = CASED.clone();
        others.negate();
        let mut folded = others.clone();
        folded.case_fold_simple();
        assert_eq!(folded.ranges(), others.ranges());
    }
}
