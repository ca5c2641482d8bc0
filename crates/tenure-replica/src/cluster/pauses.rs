//! Detects that the process was paused, for example by SIGSTOP or a CPU limit. A short *hold* follows each pause, in which no lease expires
//! and no request times out. So the member first reads the renewals and messages that wait in its sockets.

use tenure_state::ids::Nanos;

/// If a turn (one pass of the main loop) starts more than this much later than planned, the process counts as paused.
const LATE: Nanos = Nanos::from_millis(15);
/// How long the process reads its sockets after a pause.
const HOLD: Nanos = Nanos::from_millis(30);
/// A hold that would be shorter than this is skipped.
const HOLD_MIN: Nanos = Nanos::from_millis(1);

#[derive(Debug)]
pub(crate) struct Pauses {
    turn_before: Nanos,
    last_turn: Nanos,
    /// When the last pause ended.
    resumed: Option<Nanos>,
    /// The duration of the hold after that pause. Under a CPU limit, the process may never run for [`HOLD`], and no lease would expire.
    /// So each hold that a pause interrupts halves the next one.
    hold: Nanos,
}

impl Pauses {
    pub(crate) fn new(now: Nanos) -> Pauses {
        Pauses { turn_before: now, last_turn: now, resumed: None, hold: HOLD }
    }

    /// Whether a turn at `now` follows a pause. `planned` returns when it should have started, given the time of the last turn.
    pub(crate) fn is_late(&self, now: Nanos, planned: impl FnOnce(Nanos) -> Nanos) -> bool {
        now > self.last_turn + LATE && now > planned(self.last_turn) + LATE
    }

    pub(crate) fn turn_begins(&mut self, now: Nanos, is_late: bool) {
        if is_late {
            let ran = self.resumed.map_or(Nanos::MAX, |resumed| self.last_turn.saturating_sub(resumed));
            if ran >= HOLD {
                self.hold = HOLD;
            } else if ran < self.hold {
                self.hold = Some(Nanos(self.hold.0 / 2)).filter(|half| *half >= HOLD_MIN).unwrap_or_default();
            }
            self.resumed = Some(now);
        }
        (self.turn_before, self.last_turn) = (self.last_turn, self.last_turn.max(now));
    }

    /// The time of the turn before this one. The inputs of this turn arrived since then.
    pub(crate) fn turn_before(&self) -> Nanos {
        self.turn_before
    }

    /// No lease expires and no request times out before this.
    pub(crate) fn held_until(&self) -> Nanos {
        self.resumed.map_or(Nanos::ZERO, |resumed| resumed + self.hold)
    }

    /// A turn at the end of a hold shows that no pause has interrupted it.
    pub(crate) fn next_deadline(&self, now: Nanos) -> Option<Nanos> {
        Some(self.held_until()).filter(|until| *until > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(ms: u64) -> Nanos {
        Nanos::from_millis(ms)
    }

    /// The hold after each pause, if the process runs for these times before the pauses.
    fn holds(runs_ms: &[u64]) -> Vec<u64> {
        let mut pauses = Pauses::new(Nanos::ZERO);
        let mut now = Nanos::ZERO;
        let hold_after = |run: &u64| {
            pauses.turn_begins(now + ms(*run), false);
            now = now + ms(*run + 80);
            pauses.turn_begins(now, true);
            (pauses.held_until() - now).as_millis()
        };
        runs_ms.iter().map(hold_after).collect()
    }

    #[test]
    fn a_hold_shrinks_until_it_fits_between_two_pauses() {
        assert_eq!(holds(&[1000, 20, 20, 20, 5, 5, 5, 1000]), [30, 15, 15, 15, 7, 3, 3, 30]);
        assert_eq!(holds(&[1000, 0, 0, 0, 0, 0, 0]), [30, 15, 7, 3, 1, 0, 0]);
    }

    #[test]
    fn a_planned_sleep_is_no_pause() {
        let pauses = Pauses::new(Nanos::ZERO);
        assert!(!pauses.is_late(ms(1010), |last| last + ms(1000)));
        assert!(pauses.is_late(ms(1020), |last| last + ms(1000)));
    }
}
