//! Each result of a forecast must be the one that its entry has later.

use tenure_state::applied::{Progress, Renewed, Reply};
use tenure_state::command::Entry;
use tenure_state::{Forecast, State};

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
