//! Durations in many spellings: `1h15m30.5s`, `300ms`, `5S`, `2 days`.

use std::time::Duration;

use crate::typed::{is_blank, value};

const SECOND: u64 = 1_000_000_000;

/// Nanoseconds by name, in lower case. A month and a year have their average length.
const UNITS: [(&[&str], u64); 10] = [
    (&["ns", "nsec", "nanos"], 1),
    (&["us", "µs", "μs", "usec", "micros"], 1_000),
    (&["ms", "msec", "millis"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3600 * SECOND),
    (&["d", "day", "days"], 86_400 * SECOND),
    (&["w", "wk", "wks", "week", "weeks"], 7 * 86_400 * SECOND),
    (&["month", "months"], 2_630_016 * SECOND),
    (&["y", "yr", "yrs", "year", "years"], 31_557_600 * SECOND),
];

/// Parses a duration of at most 292 years, which is the limit in Go. `bare` is the unit of a number without a unit, such as `s`. If it is
/// `None`, only 0 needs no unit. The error says what to write.
pub fn duration(text: &str, bare: Option<&str>) -> Result<Duration, String> {
    let usage = match bare {
        Some("s") => "use 250ms, 10s, 2h or a number of seconds",
        Some("h") => "use a duration such as 10m or 1h, or a number of hours",
        _ => "use a duration such as 300ms, 10s or 1h30m",
    };
    parse(value(text), bare).map_err(|why| format!("{why}{usage}"))
}

/// Parses a duration on the command line of a client command. A number without a unit means seconds.
pub fn duration_argument(text: &str) -> Result<Duration, String> {
    duration(text, Some("s"))
}

/// Like [`duration_argument`], but rejects 0, as a TTL must.
pub fn positive_duration_argument(text: &str) -> Result<Duration, String> {
    match duration_argument(text)? {
        Duration::ZERO => Err("must be more than 0".into()),
        positive => Ok(positive),
    }
}

/// The error is the reason, or empty if the usage is explanation enough.
fn parse(text: &str, bare: Option<&str>) -> Result<Duration, &'static str> {
    let mut rest = text.strip_prefix('+').unwrap_or(text);
    if rest.is_empty() {
        return Err("");
    }
    if rest == "0" {
        return Ok(Duration::ZERO);
    }
    let is_number = |character: char| character.is_ascii_digit() || character == '.';
    let is_bare = rest.chars().all(is_number);
    let mut nanos: u64 = 0;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c| !is_number(c)).unwrap_or(rest.len()));
        let after = after.trim_start_matches(is_blank);
        let (unit, after) =
            after.split_at(after.find(|c| is_number(c) || is_blank(c)).unwrap_or(after.len()));
        let unit = match unit {
            "" if is_bare => bare.ok_or("the unit is missing: ")?,
            "M" => return Err("M is ambiguous, write m for minutes or 30d for a month: "),
            unit => unit,
        };
        let unit = unit.to_lowercase();
        let (_, size) = UNITS.iter().find(|(names, _)| names.contains(&unit.as_str())).ok_or("")?;
        let part = scale(number, *size)?;
        nanos = nanos.checked_add(part).filter(|nanos| i64::try_from(*nanos).is_ok()).ok_or(TOO_LONG)?;
        rest = after.trim_start_matches(is_blank);
    }
    Ok(Duration::from_nanos(nanos))
}

const TOO_LONG: &str = "more than 292 years: ";

/// `number` units in nanoseconds, without the errors of floating point.
fn scale(number: &str, unit: u64) -> Result<u64, &'static str> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() && fraction.is_empty() || fraction.contains('.') {
        return Err("");
    }
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().map_err(|_| TOO_LONG)? };
    let mut nanos = u128::from(whole) * u128::from(unit);
    let mut place = u128::from(unit);
    for digit in fraction.bytes() {
        place /= 10;
        nanos += u128::from(digit - b'0') * place;
    }
    nanos.try_into().map_err(|_| TOO_LONG)
}

/// For people: `1h30m`, `250ms`.
pub fn format_duration(duration: Duration) -> String {
    let nanos = duration.as_nanos();
    if nanos == 0 {
        return "0s".to_owned();
    }
    for (unit, size) in [("ms", 1_000_000), ("us", 1_000), ("ns", 1)] {
        if !nanos.is_multiple_of(1_000_000_000) && nanos.is_multiple_of(size) {
            return format!("{}{unit}", nanos / size);
        }
    }
    let seconds = nanos / 1_000_000_000;
    let parts = [(seconds / 3600, "h"), (seconds / 60 % 60, "m"), (seconds % 60, "s")];
    parts.iter().filter(|(count, _)| *count > 0).map(|(count, unit)| format!("{count}{unit}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_what_go_and_people_write() {
        for (text, nanos) in [
            ("0", 0),
            ("0s", 0),
            ("1ns", 1),
            ("1us", 1_000),
            ("1µs", 1_000),
            ("300ms", 300_000_000),
            ("1.5s", 1_500_000_000),
            (".5s", 500_000_000),
            ("1.s", 1_000_000_000),
            ("2h45m", 9_900_000_000_000),
            ("+1h", 3_600_000_000_000),
            ("0.1s", 100_000_000),
            ("5S", 5_000_000_000),
            ("250MS", 250_000_000),
            ("1 s", 1_000_000_000),
            ("1h 30min", 5_400_000_000_000),
            ("\"2 days\"", 172_800_000_000_000),
        ] {
            assert_eq!(duration(text, None), Ok(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "+", "s", "1x", "-1s", "1..5s", "1.2.3s", "1h2", "1h 2", ".s", "１s"] {
            assert_eq!(
                duration(text, None),
                Err("use a duration such as 300ms, 10s or 1h30m".to_owned()),
                "{text}"
            );
        }
    }

    #[test]
    fn what_is_ambiguous_is_refused_and_says_why() {
        for (text, bare, why) in [
            ("5", None, "the unit is missing: use"),
            ("0.5", None, "the unit is missing: use"),
            ("1M", Some("s"), "M is ambiguous, write m for minutes or 30d for a month: use 250ms"),
            ("1h1M", None, "M is ambiguous"),
            ("99999999h", None, "292 years"),
            ("99999999999999999999", Some("s"), "292 years"),
        ] {
            let error = duration(text, bare).expect_err(text);
            assert!(error.contains(why), "{text}: {error}");
        }
    }

    #[test]
    fn a_number_without_a_unit_has_the_one_of_its_flag() {
        assert_eq!(duration("0.5", Some("s")), Ok(Duration::from_millis(500)));
        assert_eq!(duration("0.5", Some("h")), Ok(Duration::from_secs(1800)));
        assert_eq!(duration("10", Some("s")), Ok(Duration::from_secs(10)));
    }

    #[test]
    fn what_is_written_is_read_back() {
        for text in ["0s", "5m", "1h30m", "250ms", "1h1s", "1500us", "1500ms", "7ns", "2h"] {
            let read = duration(text, None).expect("a duration");
            assert_eq!(format_duration(read), text);
        }
    }
}
