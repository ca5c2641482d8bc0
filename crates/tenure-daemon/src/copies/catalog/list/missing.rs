//! Decides which *missing* instances stay listed. An instance is missing if it was healthy, and the cluster now has it as late or not at
//! all. That can mean that it has died, but also that it has only lost the cluster. It stays listed as *unconfirmed* in two cases:
//!
//! - During the *recovery* after this agent's own outage, so that it can register again.
//! - If most instances of its service are missing together (they are *cut off*), and it accepts this agent's connections.
//!
//! This file has no I/O. `tasks/missing_instances.rs` notices outages, and probes.

use std::{collections::BTreeMap, time::Duration};

use tenure_agent::services::{CUT_OFF_MAX, Change, State, is_cut_off};
use tokio::time::Instant;

use crate::local::OwnInstance;

/// The longest recovery after one outage.
pub(crate) const RECOVERY_MAX: Duration = Duration::from_secs(15);

/// Each outage extends the recovery, so on a flapping link it never ends. An instance gains at most this time from it.
const RECOVERIES_MAX: Duration = RECOVERY_MAX.saturating_mul(2);

/// Instances that go missing within this time count as one event. Their TTLs can differ.
const TOGETHER_WITHIN: Duration = Duration::from_secs(60);

/// After a repair, the instances return one after another. The last ones stay listed for this time.
const REPAIR_TIME: Duration = Duration::from_secs(5);

/// An instance that is cut off stays listed this long without an answer to its first probe.
pub(crate) const FIRST_PROBE_MAX: Duration = Duration::from_secs(2);

/// It is below the default TTL, so an unconfirmed instance that dies leaves as fast as any other.
const PROBE_EVERY: Duration = Duration::from_secs(5);

/// A service counts as needed for this long after a query.
const NEEDED_FOR: Duration = Duration::from_secs(60);

/// For how long each instance has been late.
pub(crate) type LateTimes = BTreeMap<OwnInstance, Duration>;

/// The missing instances of one service.
#[derive(Default)]
pub(super) struct Missing {
    pub(super) instances: BTreeMap<OwnInstance, Absence>,
    asked_at: Option<Instant>,
    /// When the instances that are cut off last outnumbered the healthy ones.
    outnumbered_at: Option<Instant>,
}

pub(super) struct Absence {
    /// How it was listed before.
    pub(super) healthy: Change,
    /// What the cluster lists.
    pub(super) listed: Change,
    pub(super) is_shown: bool,
    /// Why the cluster has removed it. `None` until it has, and the agent has asked.
    pub(super) cause: Option<Cause>,
    /// Only if the cluster has removed it. Otherwise, maintenance ends the absence.
    pub(super) is_in_maintenance: bool,
    since: Instant,
    /// It was late before the agent saw it. Until the agent has asked the cluster, `since` is only when it did.
    pub(super) lacks_date: bool,
    began_in_recovery: bool,
    is_cut_off: bool,
    probe: Option<ProbeResult>,
    probed_at: Option<Instant>,
}

/// What the saved copy keeps of an [`Absence`].
pub(crate) struct KeptAbsence {
    pub(crate) healthy: Change,
    pub(crate) since: Instant,
    pub(crate) is_shown: bool,
    pub(crate) is_cut_off: bool,
    pub(crate) began_in_recovery: bool,
    pub(crate) has_expired: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    Accepted,
    Refused,
    /// It did not answer, or may not be probed.
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    Expired,
    /// For example, it was deregistered.
    Requested,
    /// The cluster has no record of it, as after a restore, or is etcd.
    Unknown,
}

impl Absence {
    pub(super) fn new(
        healthy: Change,
        listed: Change,
        is_shown: bool,
        in_recovery: bool,
        now: Instant,
    ) -> Absence {
        Absence {
            healthy,
            listed,
            is_shown,
            cause: None,
            is_in_maintenance: false,
            since: now,
            lacks_date: !is_shown,
            began_in_recovery: is_shown && in_recovery,
            is_cut_off: false,
            probe: None,
            probed_at: None,
        }
    }

    /// Other removed instances may come from a cluster that was replaced.
    pub(super) fn is_worth_saving(&self) -> bool {
        (self.is_shown || self.is_cut_off) && (!self.listed.is_removed || self.cause == Some(Cause::Expired))
    }

    pub(super) fn to_kept(&self) -> KeptAbsence {
        let Absence { since, is_shown, is_cut_off, began_in_recovery, .. } = *self;
        let has_expired = self.listed.is_removed;
        KeptAbsence {
            healthy: self.healthy.clone(),
            since,
            is_shown,
            is_cut_off,
            began_in_recovery,
            has_expired,
        }
    }

    pub(super) fn of_kept(kept: KeptAbsence) -> Absence {
        let KeptAbsence { healthy, since, is_shown, is_cut_off, began_in_recovery, has_expired } = kept;
        let mut listed = Change { is_removed: has_expired, ..healthy.clone() };
        listed.instance.state = State::Late;
        Absence {
            cause: has_expired.then_some(Cause::Expired),
            lacks_date: false,
            began_in_recovery,
            is_cut_off,
            // It stays listed until its next probe has a result.
            probe: (is_shown && is_cut_off).then_some(ProbeResult::Accepted),
            ..Absence::new(healthy, listed, is_shown, false, since)
        }
    }

    pub(super) fn start_probe(&mut self, now: Instant) {
        self.probed_at = Some(now);
    }

    pub(super) fn note_probe(&mut self, result: ProbeResult) {
        self.probe = Some(result);
    }

    /// Whether the cluster has removed it, for a reason that is not known yet.
    pub(super) fn lacks_cause(&self) -> bool {
        self.listed.is_removed && self.cause.is_none()
    }

    pub(super) fn should_show(&self, in_recovery: bool, now: Instant) -> bool {
        let is_serving = match self.probe {
            Some(result) => result == ProbeResult::Accepted,
            None => self.is_shown && now < self.since + FIRST_PROBE_MAX,
        };
        let is_reachable = self.is_cut_off && is_serving && (self.is_shown || !self.lacks_cause());
        !self.is_in_maintenance && (is_reachable || self.may_return(in_recovery, now))
    }

    fn may_return(&self, in_recovery: bool, now: Instant) -> bool {
        self.began_in_recovery
            && in_recovery
            && now < self.since + RECOVERIES_MAX
            && self.probe != Some(ProbeResult::Refused)
            && self.cause != Some(Cause::Requested)
    }

    /// Whether it has stopped renewing, recently enough to count.
    fn is_silent(&self, now: Instant) -> bool {
        let counts_for = if self.is_cut_off { CUT_OFF_MAX } else { TOGETHER_WITHIN };
        !self.lacks_date
            && self.cause.is_none_or(|cause| cause == Cause::Expired)
            && now < self.since + counts_for
    }

    /// Whether nothing can list it again.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        !self.is_shown && !self.lacks_date && !self.is_silent(now)
    }
}

impl Missing {
    /// Decides which instances are cut off. `healthy_count` is that of the instances which the cluster lists as healthy.
    pub(super) fn judge(&mut self, healthy_count: usize, now: Instant) {
        let silent_count = self.instances.values().filter(|one| one.is_silent(now)).count();
        // A removal counts only once it is known to be no deregistration.
        let certain_count =
            self.instances.values().filter(|one| one.is_silent(now) && !one.lacks_cause()).count();
        let was_cut_off = self.instances.values().any(|one| one.is_cut_off);
        let outnumber = match was_cut_off {
            true => healthy_count < silent_count,
            false => is_cut_off(healthy_count, certain_count),
        };
        if outnumber {
            self.outnumbered_at = Some(now);
        }
        let are_cut_off =
            outnumber || was_cut_off && self.outnumbered_at.is_some_and(|at| now < at + REPAIR_TIME);
        for one in self.instances.values_mut() {
            one.is_cut_off = are_cut_off && one.is_silent(now);
        }
    }

    /// Dates the instances that were late before the agent saw them, and decides as an agent would that has watched them become late.
    pub(super) fn date(&mut self, late: &LateTimes, healthy_count: usize, now: Instant) {
        for (name, one) in self.instances.iter_mut().filter(|(_, one)| one.lacks_date) {
            let Some(late_for) = late.get(name) else { continue };
            one.since = now - CUT_OFF_MAX.min(*late_for);
            one.lacks_date = false;
        }
        let is_recent = |one: &&mut Absence| !one.lacks_date && now < one.since + CUT_OFF_MAX;
        let mut recent = Vec::from_iter(self.instances.values_mut().filter(is_recent));
        recent.sort_by_key(|one| one.since);
        let starts_cut_off = |first: &usize| {
            let ends_at = recent[*first].since + TOGETHER_WITHIN;
            is_cut_off(healthy_count, recent[*first..].partition_point(|one| one.since < ends_at))
        };
        if let Some(first) = (0..recent.len()).find(starts_cut_off) {
            recent[first..].iter_mut().for_each(|one| one.is_cut_off = true);
        }
    }

    /// Notes a query. Returns whether its answer should wait for probes.
    pub(super) fn ask(&mut self, now: Instant) -> bool {
        self.asked_at = Some(now);
        let cut_off = || self.instances.values().filter(|one| one.is_cut_off);
        let awaits_date = |one: &Absence| one.lacks_date && now < one.since + FIRST_PROBE_MAX;
        (cut_off().any(|one| one.probe.is_none()) || self.instances.values().any(awaits_date))
            && !cut_off().any(|one| one.probe == Some(ProbeResult::Accepted))
    }

    fn is_needed(&self, now: Instant) -> bool {
        self.asked_at.is_some_and(|asked_at| now < asked_at + NEEDED_FOR)
    }

    /// The instances that need a probe, and when they last had one.
    pub(super) fn due_probes(
        &mut self,
        now: Instant,
    ) -> impl Iterator<Item = (Option<Instant>, &mut Absence)> {
        let is_needed = self.is_needed(now);
        let is_due = move |one: &&mut Absence| {
            one.is_cut_off && one.probed_at.is_none_or(|at| now >= at + PROBE_EVERY)
        };
        self.instances.values_mut().filter(is_due).filter_map(move |one| {
            if !is_needed {
                // Nothing vouches for it any more.
                one.probe = None;
            }
            is_needed.then_some((one.probed_at, one))
        })
    }
}
