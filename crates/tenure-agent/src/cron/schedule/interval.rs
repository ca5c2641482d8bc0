//! Turns an interval, such as `5m`, into a cron expression. Only expressions are stored, so that all versions read the schedule.

use std::time::Duration;

const MINUTE_S: u64 = 60;
const HOUR_S: u64 = 60 * MINUTE_S;
const DAY_S: u64 = 24 * HOUR_S;

/// `None` if no expression has this interval: a step starts again in each minute, hour or day, so `*/7` has uneven gaps.
pub fn expression(interval: Duration) -> Option<String> {
    let seconds = interval.as_secs();
    let step = |unit: u64, whole: u64| {
        let fits = seconds.is_multiple_of(unit) && whole.is_multiple_of(seconds);
        fits.then(|| if seconds == unit { "*".to_owned() } else { format!("*/{}", seconds / unit) })
    };
    match seconds {
        _ if interval.subsec_nanos() != 0 => None,
        1..MINUTE_S => Some(format!("{} * * * * *", step(1, MINUTE_S)?)),
        MINUTE_S..HOUR_S => Some(format!("{} * * * *", step(MINUTE_S, HOUR_S)?)),
        HOUR_S..DAY_S => Some(format!("0 {} * * *", step(HOUR_S, DAY_S)?)),
        DAY_S => Some("0 0 * * *".to_owned()),
        _ => None,
    }
}
