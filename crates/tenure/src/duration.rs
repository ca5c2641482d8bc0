//! Durations on the command line: `250ms`, `10s`, `1h30m`, or a number of seconds, as in etcd's `lease grant 10`.

use std::{ops::RangeInclusive, time::Duration};

use tenure_client::whole_seconds;

use crate::print;

pub use tenure_text::{
    duration_argument as parse, positive_duration_argument as parse_ttl, show::duration as show,
};

/// The limits of an adapted TTL, such as `2s..30s`.
pub fn parse_limits(text: &str, at_least: Duration) -> Result<RangeInclusive<Duration>, String> {
    let (min, max) = text.split_once("..").ok_or("give the shortest and the longest TTL, such as 2s..30s")?;
    match (parse(min)?, parse(max)?) {
        (min, _) if min < at_least => Err(format!("the shortest TTL must be at least {}", show(at_least))),
        (min, max) if max < min => Err("the shortest TTL must come first".into()),
        (min, max) => Ok(min..=max),
    }
}

/// The TTL to request, in whole seconds. If it differs from the given one, a note on standard error says so.
pub fn rounded_up(ttl: Duration) -> Duration {
    let rounded = Duration::from_secs(whole_seconds(ttl).unsigned_abs());
    if rounded != ttl {
        print::note(&format!(
            "note: rounded up from {} to {}, because TTLs are whole seconds in etcd's API",
            show(ttl),
            show(rounded)
        ));
    }
    rounded
}

/// Formats a number of seconds from a server.
pub fn show_seconds(seconds: i64) -> String {
    u64::try_from(seconds)
        .map_or_else(|_| format!("{seconds}s"), |seconds| show(Duration::from_secs(seconds)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_people_write_them() {
        assert_eq!(parse("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(parse("10s"), Ok(Duration::from_secs(10)));
        assert_eq!(parse("2h"), Ok(Duration::from_secs(7200)));
        assert_eq!(parse("1h30m"), Ok(Duration::from_secs(5400)));
        assert_eq!(parse("10"), Ok(Duration::from_secs(10)));
        assert_eq!(parse("0.5"), Ok(Duration::from_millis(500)));
        assert_eq!(parse("5S"), Ok(Duration::from_secs(5)));
        assert!(parse("1M").expect_err("minutes or months").contains("M is ambiguous"));
        for bad in ["", "-1s", "ten", "10x", "99999999999999999999"] {
            assert!(parse(bad).is_err(), "{bad:?}");
        }
        assert!(parse_ttl("0s").is_err());
    }

    #[test]
    fn what_is_shown_is_read_as_the_same() {
        for (duration, text) in [
            (Duration::ZERO, "0s"),
            (Duration::from_secs(5), "5s"),
            (Duration::from_secs(60), "1m"),
            (Duration::from_secs(5400), "1h30m"),
            (Duration::from_secs(864_000), "10d"),
            (Duration::from_secs(40 * 86_400 - 1), "39d23h59m59s"),
            (Duration::from_millis(1250), "1s250ms"),
            (Duration::new(1, 1_002_003), "1s1ms2us3ns"),
        ] {
            assert_eq!(show(duration), text);
            assert_eq!(parse(text), Ok(duration), "{text}");
        }
        assert_eq!(show_seconds(864_000), "10d");
        assert_eq!(show_seconds(-1), "-1s");
    }

    #[test]
    fn a_ttl_is_never_rounded_down() {
        assert_eq!(rounded_up(Duration::from_millis(250)), Duration::from_secs(1));
        assert_eq!(rounded_up(Duration::from_millis(10_001)), Duration::from_secs(11));
        assert_eq!(rounded_up(Duration::from_secs(10)), Duration::from_secs(10));
    }
}
