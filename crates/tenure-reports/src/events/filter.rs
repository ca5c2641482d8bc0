//! Parses the times and kinds by which users filter the timeline, so that the command and the route accept the same spellings.

use std::{str::FromStr, time::Duration};

use jiff::{
    Timestamp, ZonedDateTime,
    civil::{DateTime, Time},
    tz::TimeZone,
};
use tenure_client::events::ListEventsRequest;

/// The kinds of events about leases. Only these form groups.
pub const LEASE_KINDS: [&str; 5] = ["late", "recovered", "expired", "revoked", "released"];

const OTHER_KINDS: [&str; 8] = [
    "lock_broken",
    "job_failed",
    "override_set",
    "override_ended",
    "leader_changed",
    "quorum_lost",
    "alarm_raised",
    "alarm_cleared",
];

const TIME_USAGE: &str =
    "use an age such as 90s or 2h, or a time such as 14:30, yesterday, 2026-03-01 or 2026-03-01T14:30+08:00";

/// Parses a list of kinds. `all` stands for all of them, and a first word such as `override` for those that begin with it.
pub fn kinds(text: &str) -> Result<Vec<String>, String> {
    let known = [&LEASE_KINDS[..], &OTHER_KINDS].concat();
    let words: Vec<_> = tenure_text::list(text).map(|word| word.to_lowercase().replace('-', "_")).collect();
    let selects = |word: &str, kind: &str| ["all", kind, first_word(kind)].contains(&word);
    if let Some(word) = words.iter().find(|word| !known.iter().any(|kind| selects(word, kind))) {
        let names = known.iter().flat_map(|kind| [*kind, first_word(kind)]);
        let hint = match names.map(|name| (strsim::osa_distance(word, name), name)).min() {
            Some((..=2, name)) => format!("did you mean {name}?"),
            _ => format!("use {} or all", known.join(", ")),
        };
        return Err(format!("{word:?} is not a kind of event; {hint}"));
    }
    Ok(known
        .into_iter()
        .filter(|kind| words.iter().any(|word| selects(word, kind)))
        .map(str::to_owned)
        .collect())
}

fn first_word(kind: &str) -> &str {
    kind.split_once('_').map_or(kind, |(first, _)| first)
}

/// The start or the end of a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// So long before now.
    Ago(Duration),
    /// Unix time in milliseconds.
    At(i64),
    /// The same for a time that was written without a zone. It is read as UTC, in which all times are printed.
    AssumedUtc(i64),
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Moment, String> {
        Moment::parse(text, Timestamp::now()).ok_or_else(|| TIME_USAGE.to_owned())
    }
}

impl Moment {
    pub(super) fn parse(text: &str, now: Timestamp) -> Option<Moment> {
        let text = tenure_text::value(text);
        if let Ok(number @ 0..) = text.parse::<i64>() {
            // Eight digits could also be a date.
            return match text.len() {
                ..=7 => Some(Moment::Ago(Duration::from_secs(number.unsigned_abs()))),
                10 => Some(Moment::At(number * 1000)),
                13 => Some(Moment::At(number)),
                _ => None,
            };
        }
        let age = text.strip_suffix("ago").or(text.strip_prefix('-')).unwrap_or(text);
        if let Ok(age) = tenure_text::duration(age, None) {
            return Some(Moment::Ago(age));
        }
        if let Ok(time) = text.parse().or_else(|_| text.parse().map(|zoned: ZonedDateTime| zoned.timestamp()))
        {
            return Some(Moment::At(time.as_millisecond()));
        }
        let now = now.to_zoned_datetime(TimeZone::UTC).datetime();
        let midnight = now.date().to_datetime(Time::midnight());
        let time = match text.to_lowercase().as_str() {
            "now" => return Some(Moment::Ago(Duration::ZERO)),
            "today" => midnight,
            "yesterday" => midnight.yesterday().ok()?,
            // The parser would ignore an unknown zone.
            _ if text.contains('[') => return None,
            _ => last_time_of_day(text, now).or_else(|| text.parse().ok())?,
        };
        Some(Moment::AssumedUtc(time.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp().as_millisecond()))
    }

    /// Never 0, which means no limit in a request.
    fn unix_ms(self, now_unix_ms: i64) -> i64 {
        match self {
            Moment::Ago(age) => now_unix_ms.saturating_sub_unsigned(age.as_millis() as u64).max(1),
            Moment::At(unix_ms) | Moment::AssumedUtc(unix_ms) => unix_ms.max(1),
        }
    }
}

/// When the clock last showed a time such as `9:30`.
fn last_time_of_day(text: &str, now: DateTime) -> Option<DateTime> {
    let time = ["%H:%M", "%H:%M:%S%.f"].iter().find_map(|format| Time::strptime(format, text).ok())?;
    let today = now.date().to_datetime(time);
    if today > now { today.yesterday().ok() } else { Some(today) }
}

/// A request for the events of a period. An age in `since` refers to the member's clock, and one in `until` to this machine's.
pub fn period(since: Option<Moment>, until: Option<Moment>) -> Result<ListEventsRequest, &'static str> {
    let now = Timestamp::now().as_millisecond();
    if since.zip(until).is_some_and(|(since, until)| since.unix_ms(now) > until.unix_ms(now)) {
        return Err("the period ends before it begins");
    }
    let until_unix_ms = until.map_or(0, |until| until.unix_ms(now));
    let (age_ms_max, since_unix_ms) = match since {
        Some(Moment::Ago(age)) => ((age.as_millis() as u64).max(1), 0),
        Some(date) => (0, date.unix_ms(now)),
        None => (0, 0),
    };
    Ok(ListEventsRequest { since_unix_ms, until_unix_ms, age_ms_max, ..ListEventsRequest::default() })
}

/// Replaces the maximum age with a date. Otherwise, later requests would skip the events that have become too old in the meantime.
pub(super) fn pin_age(request: &mut ListEventsRequest, now_unix_ms: i64) {
    if request.age_ms_max > 0 {
        request.since_unix_ms =
            request.since_unix_ms.max(now_unix_ms.saturating_sub_unsigned(request.age_ms_max));
        request.age_ms_max = 0;
    }
}
