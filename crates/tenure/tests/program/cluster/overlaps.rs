//! Checks what holders of a lock reported: no two held it at once by their own clocks, and no increment was lost.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

use super::holders::{Increment, Report};

/// What the checks need to know about a run.
#[derive(Clone)]
pub struct Run {
    pub reports: Vec<(usize, Report)>,
    /// How fast the clock of each holder ran. 1 is the clock of the machine.
    pub rates: Vec<f64>,
    /// The increments that the cluster has applied, in order, each with the value that it wrote.
    pub applied: Vec<(Increment, u64)>,
    pub count: u64,
}

/// What was checked.
#[derive(Debug, Default)]
pub struct Checked {
    pub complaints: Vec<String>,
    pub terms: usize,
    pub refused: usize,
    pub unknown: usize,
    /// Number of holders that did not release the lock before they lost it.
    pub lost: usize,
    /// The shortest time between the moment until which such a holder relied on the lock, and the first report of a later holder.
    pub least_slack: Option<Duration>,
}

/// One holder's time with the lock.
struct Term {
    holder: usize,
    /// When it surely had the lock.
    begun: Duration,
    /// Until when it relied on the lock without another answer from the server.
    relied_until: Duration,
    released: Option<Duration>,
}

pub fn check(run: &Run) -> Checked {
    let mut checked = Checked::default();
    check_increments(run, &mut checked);
    check_terms(run, &mut checked);
    checked
}

fn check_increments(run: &Run, checked: &mut Checked) {
    let complaints = &mut checked.complaints;
    for (nth, (increment, value)) in run.applied.iter().enumerate() {
        if *value != nth as u64 + 1 {
            complaints.push(format!("{increment:?} is number {}, but wrote {value}", nth + 1));
        }
    }
    if run.count != run.applied.len() as u64 {
        complaints.push(format!("the counter is {} after {} increments", run.count, run.applied.len()));
    }
    for pair in run.applied.windows(2) {
        if pair[0].0 >= pair[1].0 {
            complaints.push(format!("{:?} was applied after {:?}", pair[1].0, pair[0].0));
        }
    }
    let applied: BTreeSet<Increment> = run.applied.iter().map(|(increment, _)| *increment).collect();
    for (holder, report) in &run.reports {
        match report {
            Report::Added(increment) if !applied.contains(increment) => {
                complaints.push(format!("{increment:?} of holder {holder} is lost"));
            }
            Report::Refused(increment) if applied.contains(increment) => {
                complaints.push(format!("{increment:?} of holder {holder} was refused and applied"));
            }
            Report::Refused(_) => checked.refused += 1,
            Report::Unknown(_) => checked.unknown += 1,
            _ => {}
        }
    }
}

fn check_terms(run: &Run, checked: &mut Checked) {
    let mut terms = BTreeMap::<i64, Term>::new();
    let mut refused = BTreeSet::new();
    for (holder, report) in &run.reports {
        match *report {
            Report::Holds { token, from, to, left, .. } => {
                let until = from + left.div_f64(run.rates[*holder]);
                let new = Term { holder: *holder, begun: to, relied_until: until, released: None };
                let term = terms.entry(token).or_insert(new);
                term.relied_until = term.relied_until.max(until);
                if term.holder != *holder {
                    checked.complaints.push(format!("{holder} and {} have token {token}", term.holder));
                }
                if refused.contains(&token) {
                    checked
                        .complaints
                        .push(format!("holder {holder} relies on token {token}, which was refused"));
                }
            }
            Report::Refused(increment) => drop(refused.insert(increment.token)),
            Report::Ends { token, at } => {
                if let Some(term) = terms.get_mut(&token) {
                    term.released = Some(at);
                }
            }
            _ => {}
        }
    }
    checked.terms = terms.len();
    // From the last token to the first: the earliest of all later terms.
    let mut next: Option<(i64, Duration)> = None;
    for (token, term) in terms.iter().rev() {
        let is_lost = term.released.is_none_or(|at| at > term.relied_until);
        let held_until = term.released.map_or(term.relied_until, |at| at.min(term.relied_until));
        if let Some((later, begun)) = next {
            if begun < held_until {
                checked.complaints.push(format!(
                    "holder {} relied on token {token} until {held_until:?}, but token {later} was in use at {begun:?}",
                    term.holder
                ));
            }
            if is_lost {
                checked.lost += 1;
                let slack = begun.saturating_sub(held_until);
                checked.least_slack = Some(checked.least_slack.map_or(slack, |least| least.min(slack)));
            }
        }
        if next.is_none_or(|(_, begun)| term.begun < begun) {
            next = Some((*token, term.begun));
        }
    }
}

/// The limits for how fast a holder's clock ran, according to its reports.
pub fn rate(reports: &[(usize, Report)], holder: usize) -> RangeInclusive<f64> {
    let (mut own_elapsed, mut at_least, mut at_most) = (Duration::ZERO, Duration::ZERO, Duration::ZERO);
    let mut last = None;
    for (_, report) in reports.iter().filter(|(of, _)| *of == holder) {
        match *report {
            Report::Holds { from, to, own_clock, .. } => {
                if let Some((last_from, last_to, last_own)) = last.replace((from, to, own_clock)) {
                    own_elapsed += own_clock - last_own;
                    at_least += from - last_to;
                    at_most += to - last_from;
                }
            }
            // A new process has a new clock.
            Report::Started => last = None,
            _ => {}
        }
    }
    own_elapsed.div_duration_f64(at_most)..=own_elapsed.div_duration_f64(at_least)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn holds(token: i64, from: u64, left: u64) -> Report {
        Report::Holds { token, from: at(from), to: at(from + 1), left: at(left), own_clock: at(from) }
    }

    /// Holder 0 is paused and loses the lock at 1000. Holder 1 gets it then, and releases it.
    fn good() -> Run {
        let [one, late, two] = [(5, 0), (5, 1), (7, 0)].map(|(token, nth)| Increment { token, nth });
        let reports = vec![
            (0, holds(5, 0, 900)),
            (0, Report::Added(one)),
            (0, holds(5, 10, 980)),
            (1, holds(7, 1000, 900)),
            (0, Report::Refused(late)),
            (1, Report::Added(two)),
            (1, Report::Ends { token: 7, at: at(1020) }),
            (0, Report::Ends { token: 5, at: at(1030) }),
            (0, holds(9, 1040, 900)),
        ];
        Run { reports, rates: vec![1.0, 1.0], applied: vec![(one, 1), (two, 2)], count: 2 }
    }

    #[track_caller]
    fn complains(change: impl FnOnce(&mut Run), about: &str) {
        let mut run = good();
        change(&mut run);
        let complaints = check(&run).complaints;
        assert!(complaints.iter().any(|complaint| complaint.contains(about)), "{complaints:?}");
    }

    #[test]
    fn a_good_run_passes() {
        let checked = check(&good());
        assert!(checked.complaints.is_empty(), "{checked:?}");
        assert_eq!((checked.terms, checked.refused, checked.lost), (3, 1, 1));
        assert_eq!(checked.least_slack, Some(at(11)));
    }

    #[test]
    fn lost_increments_are_found() {
        complains(|run| run.applied.truncate(1), "Increment { token: 7, nth: 0 } of holder 1 is lost");
        complains(|run| run.applied[1].1 = 1, "is number 2, but wrote 1");
        complains(|run| run.count = 1, "the counter is 1 after 2 increments");
    }

    #[test]
    fn late_writes_are_found() {
        let late = Increment { token: 5, nth: 1 };
        complains(|run| run.applied.push((late, 3)), "was refused and applied");
        complains(|run| run.applied.push((late, 3)), "nth: 1 } was applied after Increment { token: 7");
    }

    #[test]
    fn the_rate_of_a_clock_is_measured_for_each_process() {
        let holds = |from, own| Report::Holds {
            token: 1,
            from: at(from),
            to: at(from + 1),
            left: at(0),
            own_clock: at(own),
        };
        let reports = [holds(0, 0), holds(100, 50), Report::Started, holds(200, 0), holds(300, 50)];
        let rate = rate(&reports.map(|report| (0, report)), 0);
        assert_eq!(rate, 50.0 / 101.0..=50.0 / 99.0);
    }

    #[test]
    fn two_holders_at_once_are_found() {
        complains(|run| run.reports[2].1 = holds(5, 10, 1000), "relied on token 5 until 1.01s");
        complains(|run| run.rates[0] = 0.9, "relied on token 5 until 1.03s");
        complains(|run| run.reports[0].1 = holds(7, 0, 900), "have token 7");
        complains(|run| run.reports[7].1 = holds(5, 1030, 1), "relies on token 5, which was refused");
        // The last holder was there before the others.
        complains(|run| run.reports[8].1 = holds(9, 5, 900), "but token 9 was in use");
    }
}
