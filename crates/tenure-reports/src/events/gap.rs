//! Describes the periods in which the timeline may lack events.

use serde::Serialize;
use tenure_client::events::TimelineGap;
use tenure_text::show::date;

/// A period in which events may be missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// `dropped`, `not_recorded` or `restored`. Later versions may add causes.
    pub cause: String,
    /// The kinds of the events that may be missing.
    pub kinds: Vec<String>,
    /// 0: from the beginning.
    pub since_unix_ms: i64,
    pub until_unix_ms: i64,
    /// The same in English.
    pub text: String,
}

impl Gap {
    /// Whether an earlier response had this gap. While nothing is recorded, the end of the gap moves with the clock.
    pub(super) fn is_among(&self, known: &[Gap]) -> bool {
        known.iter().any(|other| {
            (&self.cause, &self.kinds, self.since_unix_ms)
                == (&other.cause, &other.kinds, other.since_unix_ms)
                && (self.until_unix_ms == other.until_unix_ms || self.cause == "not_recorded")
        })
    }
}

impl From<TimelineGap> for Gap {
    fn from(TimelineGap { cause, kinds, since_unix_ms, until_unix_ms }: TimelineGap) -> Gap {
        let period = match since_unix_ms {
            0 => format!("up to {}", date(until_unix_ms)),
            since => format!("from {} to {}", date(since), date(until_unix_ms)),
        };
        let why = match cause.as_str() {
            "dropped" => "newer events took their place",
            "not_recorded" => "the cluster had not finished its upgrade to a version that records them",
            "restored" => "the data was restored or replaced",
            other => other,
        };
        let which = if kinds.is_empty() { String::new() } else { format!(" ({})", kinds.join(", ")) };
        let text = format!("events {period} may be missing: {why}{which}");
        Gap { cause, kinds, since_unix_ms, until_unix_ms, text }
    }
}
