//! H2: A strict cache delays the response to a write for at most its TTL, whatever it does.

use super::{Evidence, Report, broken};
use crate::clock::MS;
use crate::history::{CacheWait, covered};

const PROMISE: &str = "H2";

/// For the timers of a member.
const SLACK: u64 = 50 * MS;

pub fn check(evidence: &Evidence<'_>, report: &mut Report) {
    let history = evidence.history;
    let caches = history.leases.values().filter(|lease| lease.details.cache_prefix.is_some());
    let ttl = caches.map(|lease| lease.ttl_max.0).max().unwrap_or(0);
    for wait @ &CacheWait { member, took, end } in &history.cache_waits {
        // The member counts by its own clock.
        let start = end.saturating_sub(took + took / 500);
        let paused = covered(history.pauses(member, start, end), start, end);
        if took > ttl + paused + (ttl + paused) / 500 + SLACK {
            broken(report, PROMISE, format!("{wait:?} is longer than the TTL of {ttl}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::example::Example;
    use super::*;
    use crate::clock::SEC;

    #[test]
    fn a_wait_that_no_pause_explains_is_found() {
        let mut example = Example::new();
        example.history.cache_waits.push(CacheWait { member: 1, took: SEC, end: 3 * SEC });
        example.breaks(PROMISE);
        example.history.paused.push((1, 2 * SEC, 3 * SEC));
        example.is_good();
    }
}
