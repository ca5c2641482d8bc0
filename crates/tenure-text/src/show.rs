//! Formats dates, durations and ordinal numbers for the output of commands and of the agent.

use std::time::{Duration, SystemTime};

/// A date from a server, as in log lines.
pub fn date(unix_ms: i64) -> String {
    let since_1970 = Duration::from_millis(unix_ms.max(0).unsigned_abs());
    match SystemTime::UNIX_EPOCH.checked_add(since_1970) {
        Some(date) if since_1970 < DATE_MAX => humantime::format_rfc3339_millis(date).to_string(),
        _ => "-".to_owned(),
    }
}

/// The year 9999 ends soon after it.
const DATE_MAX: Duration = Duration::from_secs(253_402_300_000);

/// Formats a duration as `10d`, `1h30m` or `250ms`, which [`crate::duration()`] can read. There are no spaces, so that it is one
/// word. Months and years are not used, because their length varies.
pub fn duration(duration: Duration) -> String {
    let mut rest = duration.as_secs();
    let mut text = String::new();
    for (unit, seconds) in [("d", 24 * 60 * 60), ("h", 60 * 60), ("m", 60), ("s", 1)] {
        if rest >= seconds {
            text.push_str(&format!("{}{unit}", rest / seconds));
            rest %= seconds;
        }
    }
    let parts = [("ms", duration.subsec_millis()), ("us", duration.subsec_micros() % 1000)];
    for (unit, count) in parts.into_iter().chain([("ns", duration.subsec_nanos() % 1000)]) {
        if count > 0 {
            text.push_str(&format!("{count}{unit}"));
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}

/// Formats a remaining time, rounded down: to tenths of a second below a minute, and otherwise to seconds.
pub fn left(ms: u64) -> String {
    if ms < 60_000 { format!("{}.{}s", ms / 1000, ms % 1000 / 100) } else { rough(ms) }
}

/// Formats a duration, rounded down to seconds. Below one second, it shows milliseconds.
pub fn rough(ms: u64) -> String {
    duration(Duration::from_millis(if ms < 1000 { ms } else { ms / 1000 * 1000 }))
}

/// `1st`, `2nd`, `3rd`.
pub fn ordinal(number: u32) -> String {
    let ending = match (number % 10, number % 100) {
        (1, 1..=10 | 12..) => "st",
        (2, 1..=11 | 13..) => "nd",
        (3, 1..=12 | 14..) => "rd",
        _ => "th",
    };
    format!("{number}{ending}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_those_of_log_lines() {
        assert_eq!(date(1_766_493_725_926), "2025-12-23T12:42:05.926Z");
        assert_eq!((date(i64::MAX).as_str(), date(-1).as_str()), ("-", "1970-01-01T00:00:00.000Z"));
    }

    #[test]
    fn places_and_times_are_written_as_people_say_them() {
        let ordinals = [1, 2, 3, 4, 11, 12, 13, 21, 22, 23, 111, 112, 113, 1002].map(ordinal);
        let expected = "1st 2nd 3rd 4th 11th 12th 13th 21st 22nd 23rd 111th 112th 113th 1002nd";
        assert_eq!(ordinals.join(" "), expected);
        assert_eq!([250, 59_999, 60_999].map(left), ["0.2s", "59.9s", "1m"]);
        assert_eq!([250, 59_999].map(rough), ["250ms", "59s"]);
    }
}
