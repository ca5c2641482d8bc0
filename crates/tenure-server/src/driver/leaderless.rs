//! Tracks how long this member has been without a leader. The main loop updates the state, and `edge/leader.rs` uses it to fail the
//! calls that require a leader.

use tenure_state::ids::Nanos;
use tokio::sync::watch;

/// What happens to calls that require a leader. Each state includes the effects of those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Leaderless {
    #[default]
    No,
    RefusesCalls,
    EndsStreams,
}

pub(crate) struct LeaderlessSender {
    election_timeout: Nanos,
    /// The first turn without a leader, or `None` while there is one.
    since: Option<Nanos>,
    sender: watch::Sender<Leaderless>,
}

pub(crate) fn channel(election_timeout: Nanos) -> (LeaderlessSender, watch::Receiver<Leaderless>) {
    let (sender, receiver) = watch::channel(Leaderless::default());
    (LeaderlessSender { election_timeout, since: None, sender }, receiver)
}

impl LeaderlessSender {
    /// Without a leader, each tick of Raft has a turn. So the state is late by at most a tick.
    pub(crate) fn after_turn(&mut self, now: Nanos, has_leader: bool) {
        if has_leader && self.since.take().is_none() {
            return;
        }
        let time = if has_leader { Nanos::ZERO } else { now - *self.since.get_or_insert(now) };
        let new = match time.0 / self.election_timeout.0 {
            0 => Leaderless::No,
            1 | 2 => Leaderless::RefusesCalls,
            _ => Leaderless::EndsStreams,
        };
        self.sender.send_if_modified(|old| std::mem::replace(old, new) != new);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start() -> impl FnMut(u64, bool) -> Leaderless {
        let (mut tell, leaderless) = channel(Nanos::from_secs(1));
        move |millis, has_leader| {
            tell.after_turn(Nanos::from_millis(millis), has_leader);
            *leaderless.borrow()
        }
    }

    #[test]
    fn calls_are_refused_after_one_election_timeout_and_streams_end_after_three() {
        let mut turn = start();
        let mut after = |millis| turn(millis, false);
        assert!(after(0).max(after(999)) < Leaderless::RefusesCalls);
        assert_eq!(after(1_000), Leaderless::RefusesCalls);
        assert!(after(2_999) < Leaderless::EndsStreams);
        assert_eq!([after(3_000), after(60_000)], [Leaderless::EndsStreams; 2]);
    }

    #[test]
    fn a_leader_ends_the_refusals_and_the_time_starts_again_when_it_is_lost() {
        let mut turn = start();
        turn(0, false);
        assert_eq!(turn(5_000, false), Leaderless::EndsStreams);
        assert_eq!([turn(5_001, true), turn(9_000, false), turn(9_999, false)], [Leaderless::default(); 3]);
        assert_eq!(turn(10_000, false), Leaderless::RefusesCalls);
    }
}
