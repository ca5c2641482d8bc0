//! The log lines about leases that expire or are revoked. If many end at the same time, a summary replaces most of the lines. This keeps
//! the log readable and cheap.

use std::sync::Arc;
use std::time::Duration;

use tenure_state::applied::{EndCause, EndedLease};
use tenure_state::ids::Nanos;
use tenure_text::format_duration;

/// Maximum number of leases per period with their own lines.
const LINES_MAX: usize = 10;
const PERIOD: Nanos = Nanos::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct LeaseLog {
    /// The end of the period; `None` until the next lease ends.
    until: Option<Nanos>,
    line_count: usize,
    rest: Rest,
}

/// The leases of a period without their own lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Rest {
    expired: usize,
    revoked: usize,
    keys: u64,
}

impl LeaseLog {
    /// The latest time for the next call of [`LeaseLog::summarize`].
    pub(crate) fn deadline(&self) -> Nanos {
        self.until.unwrap_or(Nanos::MAX)
    }

    pub(crate) fn ended(&mut self, leases: &[Arc<EndedLease>], now: Nanos) {
        for lease in self.own_lines(leases, now) {
            let id = lease.terms.id;
            let keys = lease.key_count;
            let ttl = format_duration(Duration::from_nanos(lease.terms.ttl.0));
            let (what, reason) = match &lease.cause {
                EndCause::NotRenewed => ("lease expired", ""),
                EndCause::LifetimeOver => ("lease expired at the end of its lifetime", ""),
                EndCause::ParentExpired => ("lease expired with its parent", ""),
                EndCause::Revoked { reason } | EndCause::Released { reason } => ("lease revoked", &**reason),
                EndCause::Exited { .. } => ("lease ended, because its process exited", ""),
                EndCause::ParentRevoked => ("lease revoked with its parent", ""),
            };
            // Empty fields are left out.
            let [holder, reason] = [&lease.terms.details().holder, reason]
                .map(|text| Some(text).filter(|text| !text.is_empty()));
            let released = matches!(lease.cause, EndCause::Released { .. }).then_some(true);
            let machine =
                if let EndCause::Exited { machine } = &lease.cause { Some(&**machine) } else { None };
            tracing::info!(%id, ttl, keys, holder, reason, released, machine, "{what}");
        }
        leases.iter().for_each(|lease| log_override(lease));
    }

    /// Ends the period if its time has passed.
    pub(crate) fn summarize(&mut self, now: Nanos) {
        if let Some(Rest { expired, revoked, keys }) = self.end_period(now) {
            tracing::info!(expired, revoked, keys, "more leases ended in the last second");
        }
    }

    /// Returns the leases that get their own lines, and counts the others.
    fn own_lines<'a>(&mut self, leases: &'a [Arc<EndedLease>], now: Nanos) -> &'a [Arc<EndedLease>] {
        self.until.get_or_insert(now + PERIOD);
        let (lines, rest) = leases.split_at(leases.len().min(LINES_MAX - self.line_count));
        self.line_count += lines.len();
        for lease in rest {
            let count = if lease.cause.is_revoke() { &mut self.rest.revoked } else { &mut self.rest.expired };
            *count += 1;
            self.rest.keys += lease.key_count;
        }
        lines
    }

    fn end_period(&mut self, now: Nanos) -> Option<Rest> {
        if self.deadline() > now {
            return None;
        }
        let LeaseLog { rest, .. } = std::mem::take(self);
        (rest != Rest::default()).then_some(rest)
    }
}

/// Each of these gets its line, however many other leases end.
fn log_override(lease: &EndedLease) {
    let Some((set, item)) = lease.expired_override() else { return };
    let [set, item] = [set, item].map(String::from_utf8_lossy);
    let id = lease.terms.id;
    let by = &lease.terms.details().holder;
    tracing::info!(set = &*set, item = &*item, by, lease = %id, "override of a configuration item expired");
}

#[cfg(test)]
mod tests {
    use tenure_state::applied::LeaseRow;
    use tenure_state::command::LeaseTerms;
    use tenure_state::ids::LeaseId;

    use super::*;

    fn leases(count: i64, cause: &EndCause) -> Vec<Arc<EndedLease>> {
        let lease = |id| {
            let terms = LeaseTerms::new(LeaseId(id), Nanos::from_secs(10));
            let ended = EndedLease::describe(LeaseRow::root(terms, Nanos::ZERO), cause.clone());
            Arc::new(EndedLease { key_count: 2, ..ended })
        };
        (1..=count).map(lease).collect()
    }

    #[test]
    fn a_few_leases_have_lines_and_many_have_a_summary() {
        let expired = leases(1000, &EndCause::NotRenewed);
        let revoked = leases(5, &EndCause::Revoked { reason: "".into() });
        let ms = Nanos::from_millis;
        let mut log = LeaseLog::default();
        assert_eq!(log.deadline(), Nanos::MAX);

        assert_eq!(log.own_lines(&revoked[..3], ms(5000)), &revoked[..3]);
        assert_eq!(log.deadline(), ms(6000));
        assert_eq!(log.end_period(ms(6000)), None, "each had its line");

        assert_eq!(log.own_lines(&expired, ms(7000)), &expired[..LINES_MAX]);
        assert!(log.own_lines(&revoked, ms(7500)).is_empty());
        assert_eq!(log.end_period(ms(7999)), None, "the period goes on");
        let rest = Rest { expired: 990, revoked: 5, keys: 2 * 995 };
        assert_eq!(log.end_period(ms(8000)), Some(rest));
        assert_eq!(log.own_lines(&expired[..1], ms(8001)).len(), 1, "a new period");
    }
}
