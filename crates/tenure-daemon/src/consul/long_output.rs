//! Reads the JSON body in which a service reports the result of its TTL check. The output in it can have any length, so strings are
//! truncated while they arrive.

use http_body_util::BodyExt;
use hyper::{StatusCode, body::Incoming};
use serde_json::{Map, Value};
use tokio::time::timeout;

use crate::{
    http::call::{BODY_TIME_MAX, parse_object, too_late},
    problem::{Problem, Result},
};

/// It has room for the longest output that is stored, even if all of it is escaped.
const STRING_BYTES_MAX: usize = 32 * 1024;

/// The limit for what remains. Headers can take as much.
const KEPT_BYTES_MAX: usize = 64 * 1024;

pub(super) async fn read(body: &mut Incoming) -> Result<Map<String, Value>> {
    let mut truncator = Truncator::default();
    let read = async {
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|error| Problem::invalid(format!("cannot read the body: {error}")))?;
            for byte in frame.data_ref().into_iter().flatten() {
                truncator.push(*byte);
            }
            if truncator.kept.len() > KEPT_BYTES_MAX {
                let text = "apart from its output, the body is larger than the limit of 64 KiB";
                return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
            }
        }
        Ok(())
    };
    timeout(BODY_TIME_MAX, read).await.map_err(|_| too_late())??;
    parse(truncator.kept)
}

/// The output of a failed program need not be valid Unicode, and a cut can be inside a character.
fn parse(mut json: Vec<u8>) -> Result<Map<String, Value>> {
    replace_lone_surrogates(&mut json);
    parse_object(&json).or_else(|_| parse_object(String::from_utf8_lossy(&json).as_bytes()))
}

fn replace_lone_surrogates(json: &mut [u8]) {
    let unit = |json: &[u8], at: usize| {
        let digits = json.get(at..at + 6)?.strip_prefix(br"\u")?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    let mut at = 0;
    while at < json.len() {
        at += match unit(json, at) {
            Some(0xd800..=0xdbff) if matches!(unit(json, at + 6), Some(0xdc00..=0xdfff)) => 12,
            Some(0xd800..=0xdfff) => {
                json[at..at + 6].copy_from_slice(br"\ufffd");
                6
            }
            _ if json[at] == b'\\' => 2,
            _ => 1,
        };
    }
}

#[derive(Default)]
struct Truncator {
    kept: Vec<u8>,
    /// Where the current string begins in `kept`.
    start: Option<usize>,
    follows_backslash: bool,
    /// How many digits of `\uXXXX` are still to come.
    digit_count: u8,
    is_cutting: bool,
}

impl Truncator {
    fn push(&mut self, byte: u8) {
        let is_plain = !self.follows_backslash && self.digit_count == 0;
        match self.start {
            None => self.start = (byte == b'"').then_some(self.kept.len()),
            Some(_) if is_plain && byte == b'"' => (self.start, self.is_cutting) = (None, false),
            Some(start) => {
                let is_long = self.kept.len() - start > STRING_BYTES_MAX;
                self.is_cutting |= is_long && is_plain;
                self.digit_count = if self.follows_backslash && byte == b'u' {
                    4
                } else {
                    self.digit_count.saturating_sub(1)
                };
                self.follows_backslash = is_plain && byte == b'\\';
            }
        }
        if !self.is_cutting {
            self.kept.push(byte);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lone_surrogates_are_replaced() {
        let json = br#"{"Output":"\ud83d\ud83d\ude00\ude00\\ud83d\uD83D"}"#;
        assert_eq!(parse(json.to_vec()).unwrap()["Output"], "\u{fffd}😀\u{fffd}\\ud83d\u{fffd}");
    }

    #[test]
    fn a_string_is_cut_outside_of_escapes_and_the_next_field_remains() {
        for unit in ["a", "€", r#"\""#, r"\\", r"\u001b", r"\ud83d\ude00", r"\ud83d", r"\ude00"] {
            for padding in 0..12 {
                let output = "-".repeat(padding) + &unit.repeat(40_000 / unit.len());
                let mut truncator = Truncator::default();
                format!(r#"{{"Output":"{output}","Status":"critical"}}"#)
                    .bytes()
                    .for_each(|byte| truncator.push(byte));
                assert!(truncator.kept.len() < STRING_BYTES_MAX + 64, "{unit}");
                assert_eq!(parse(truncator.kept).expect(unit)["Status"], "critical");
            }
        }
    }
}
