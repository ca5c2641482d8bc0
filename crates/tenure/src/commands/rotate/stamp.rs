//! The time in the name of a backup, such as `20261226T061700Z`.

use std::{fmt, time::SystemTime};

use time::{Date, Month, OffsetDateTime};

/// Seconds since 1970 in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp(pub i64);

/// The start of the year 9999, which leaves room to count on.
const SECONDS_MAX: i64 = 253_370_764_800;

impl Stamp {
    pub fn of(time: SystemTime) -> Option<Stamp> {
        Stamp::checked(OffsetDateTime::from(time))
    }

    fn checked(time: OffsetDateTime) -> Option<Stamp> {
        Some(Stamp(time.unix_timestamp())).filter(|stamp| (0..SECONDS_MAX).contains(&stamp.0))
    }

    /// Accepts only what [`fmt::Display`] writes.
    pub fn parse(text: &str) -> Option<Stamp> {
        let two = |at: usize| text.get(at..at + 2)?.parse::<u8>().ok();
        let year = text.get(..4)?.parse().ok()?;
        let date = Date::from_calendar_date(year, Month::try_from(two(4)?).ok()?, two(6)?).ok()?;
        let time = date.with_hms(two(9)?, two(11)?, two(13)?).ok()?;
        Stamp::checked(time.assume_utc()).filter(|stamp| stamp.to_string() == text)
    }
}

impl fmt::Display for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = OffsetDateTime::from_unix_timestamp(self.0).expect("the year has four digits");
        let (year, month, day) = time.to_calendar_date();
        let (hour, minute, second) = time.to_hms();
        write!(f, "{year:04}{:02}{day:02}T{hour:02}{minute:02}{second:02}Z", u8::from(month))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_real_times_in_one_spelling_are_stamps() {
        assert_eq!(Stamp::parse("19700102T000001Z"), Some(Stamp(86_401)));
        assert_eq!(Stamp(1_798_265_820).to_string(), "20261226T061700Z");
        for text in [
            "",
            "20260230T000000Z",
            "20261226T061700",
            "20261226T061700Z1",
            "2026+126T061700Z",
            "202é226T061700Z",
        ] {
            assert_eq!(Stamp::parse(text), None, "{text}");
        }
    }
}
