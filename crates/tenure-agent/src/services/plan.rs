//! Decides, without I/O, whether a registration writes its instance's key, leaves it to another process, or removes it. `reconcile.rs`
//! works in *rounds*: each reads the key, gets a plan from here, and carries it out.

#[cfg(test)]
mod tests;

use tenure_client::{ClientError, LeaseId};

use super::{
    health::{Phase, Verdict},
    lease::End,
    outcome::Outcome,
    status::Status,
    takeover::{Rival, Role},
};

/// The key of the instance, as the round has read it.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Found {
    /// The revision of its last change, or 0 if it is missing.
    pub(super) revision: i64,
    pub(super) lease: Option<LeaseId>,
    /// The key exists, and its value says that the instance is healthy.
    pub(super) reads_healthy: bool,
    pub(super) is_stand_in: bool,
    /// Its lease is late. This is looked up only for a healthy key of another process.
    pub(super) is_late: bool,
}

/// The state that a registration keeps between rounds.
#[derive(Debug, Default)]
pub(super) struct RoundState {
    role: Role,
    /// What was reported last.
    pub(super) status: Status,
    /// The last lease that was attached to the key, or may have been.
    pub(super) attached: Option<LeaseId>,
    /// The revision of the last write that is known to have succeeded.
    pub(super) written: i64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) step: Step,
    /// The key wrongly reads healthy, so it must be deleted if the step fails.
    pub(super) withdraws_on_error: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// List the instance.
    Write(Entry),
    /// Leave the key to another process, and report this status.
    StandBy(Status),
    /// Take the instance off the list, because its checks have failed for too long.
    Leave { deletes_key: bool },
}

/// How to list an instance.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) outcome: Outcome,
    pub(super) is_stand_in: bool,
    /// What has happened to the key. It is reported before the write.
    pub(super) damage: Option<&'static str>,
    /// The lease to end after the write, unless the instance is listed with it.
    pub(super) replaces: Option<LeaseId>,
}

/// Returns what to do, and notes in `round_state` what the key shows.
pub(super) fn plan(found: &Found, round_state: &mut RoundState, verdict: Verdict) -> Plan {
    let is_healthy = verdict.phase.is_healthy();
    let rival = (round_state.is_foreign(found)).then_some(Rival {
        is_healthy: found.reads_healthy && !found.is_late,
        is_stand_in: found.is_stand_in,
    });
    if let Some(rival) = rival {
        round_state.role = round_state.role.beside(rival);
    }
    let step = match rival {
        _ if verdict.phase == Phase::Dropped => {
            Step::Leave { deletes_key: found.revision != 0 && rival.is_none() }
        }
        Some(rival) if !round_state.role.displaces(is_healthy, rival) => {
            Step::StandBy(waiting(round_state.role, rival))
        }
        _ => Step::Write(entry(found, round_state, verdict)),
    };
    Plan { step, withdraws_on_error: found.reads_healthy && !is_healthy && rival.is_none() }
}

fn waiting(role: Role, rival: Rival) -> Status {
    match rival.is_healthy && role == Role::StandIn {
        true => Status::Replaced,
        false => Status::problem("another process is listed with this ID, and this one is not healthy"),
    }
}

fn entry(found: &Found, round_state: &mut RoundState, verdict: Verdict) -> Entry {
    let is_own = found.lease.is_some() && found.lease == round_state.attached;
    if is_own {
        // The answer to the last write may have been lost.
        round_state.written = found.revision;
    }
    let damage = if found.revision == 0 { "its key was deleted" } else { "its key was overwritten" };
    let is_stand_in = round_state.role == Role::StandIn;
    Entry {
        is_stand_in,
        damage: (!is_own && round_state.status.is_registered()).then_some(damage),
        replaces: found.lease.filter(|_| verdict.phase.is_healthy() && !is_stand_in),
        outcome: verdict.into_outcome(),
    }
}

impl RoundState {
    /// Notes the revision of the cluster, and how the lease has ended, if it has. Returns the status to report.
    pub(super) fn after_read(&mut self, revision: i64, end: Option<End>) -> Option<Status> {
        let has_lost_data = revision < self.written;
        self.written = self.written.min(revision);
        match end? {
            End::Deregistered if has_lost_data => Some(Status::problem("the cluster has lost its lease")),
            End::Deregistered => Some(Status::Deregistered),
            End::Lost(why) => Some(Status::problem(why)),
            End::Replaced => {
                self.role = Role::StandIn;
                None
            }
        }
    }

    /// Notes that the instance is listed.
    pub(super) fn after_write(&mut self) {
        self.role = self.role.listed();
    }

    /// The status to report after a round has failed. An outage alone does not change it, because the instance may still be listed.
    pub(super) fn after_error(&self, error: &ClientError, is_lease_lost: bool) -> Option<Status> {
        let is_registering = matches!(self.status, Status::Registering { .. });
        (is_registering || is_lease_lost || !error.is_transient()).then(|| Status::failed(error))
    }

    /// Whether another process has written the key. No process stands behind a key without a lease. A key from before the last write has
    /// come back with a restore.
    pub(super) fn is_foreign(&self, found: &Found) -> bool {
        found.lease.is_some() && found.lease != self.attached && found.revision > self.written
    }
}
