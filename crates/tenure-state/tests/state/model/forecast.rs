//! Each result of a forecast must be the one that its entry has later.

use tenure_state::applied::{Progress, Renewed, Reply};
use tenure_state::command::{Command, Entry, LeaseStep, LeaseTerms, NewLease, Stamp};
use tenure_state::ids::{LeaseId, Nanos};
use tenure_state::{Forecast, State};

use crate::store::{Store, below, claiming, ids, plain};

/// An entry, and the results of its renewals if it is a lease step.
pub struct Logged(Entry, Vec<Renewed>);

impl Logged {
    pub fn new(entry: Entry, reply: Option<&Reply>) -> Logged {
        Logged(
            entry,
            if let Some(Reply::LeaseStep(step)) = reply { step.renewed.clone() } else { Vec::new() },
        )
    }

    fn check(&self, forecast: &mut Forecast, state: &State) {
        let Logged(entry, renewed) = self;
        for foreseen in forecast.add(state, entry) {
            assert!(renewed.contains(&foreseen), "{foreseen:?} is not in {renewed:?} of {entry:?}");
        }
    }
}

/// Applies the log in small slices. A new forecast looks ahead after each turn. Another one stays a few entries ahead all the time.
pub fn check(mut state: State, log: &[Logged]) {
    const AHEAD: usize = 4;
    state.set_slice_max(2);
    let mut lasting = Forecast::new(&state);
    log.iter().take(AHEAD).for_each(|logged| logged.check(&mut lasting, &state));
    for (place, Logged(entry, _)) in log.iter().enumerate() {
        let look_ahead = |state: &State| {
            let mut forecast = Forecast::new(state);
            log[place..].iter().take(2 * AHEAD).for_each(|logged| logged.check(&mut forecast, state));
        };
        look_ahead(&state);
        let mut progress = state.apply(entry);
        log.get(place + AHEAD).into_iter().for_each(|logged| logged.check(&mut lasting, &state));
        while let Progress::Unfinished = progress {
            look_ahead(&state);
            progress = state.resume();
        }
    }
}

#[test]
fn a_claim_that_the_unfinished_step_has_deleted_was_not_missing_at_its_renewal() {
    let mut store = Store::new();
    let untimed = LeaseTerms { ttl: Nanos::ZERO, ..claiming(2, "r").terms };
    store.grant(plain(1));
    store.grant(below(1, NewLease::new(untimed)));
    let step = LeaseStep { renew: ids(&[2]), limit: 0, may_expire: true };
    let stamp = Some(Stamp { term: 1, clock: Nanos::from_secs(2) });
    let entry = Entry { stamp, ..Entry::new(store.state.applied() + 1, 1, Command::LeaseStep(step)) };
    let renewed = Renewed { id: LeaseId(2), remaining: Some(Nanos::ZERO), is_whole: true };
    check(store.state, &[Logged(entry, vec![renewed])]);
}
