//! Tables of what a registration decides in each situation.

use tenure_client::Reason;
use tonic::Code;

use super::{Phase::*, Role::*, *};

const OWN_LEASE: LeaseId = LeaseId(1);
const WRITTEN: i64 = 10;

const MISSING: Found =
    Found { revision: 0, lease: None, reads_healthy: false, is_stand_in: false, is_late: false };
const OWN: Found = Found { revision: WRITTEN, lease: Some(OWN_LEASE), reads_healthy: true, ..MISSING };
const RIVAL: Found = Found { revision: WRITTEN + 1, lease: Some(LeaseId(2)), ..OWN };
const FAILING_RIVAL: Found = Found { reads_healthy: false, ..RIVAL };

/// A newcomer has done nothing yet. An owner is listed, and a stand-in was.
fn round_state(role: Role) -> RoundState {
    let status = match role {
        Newcomer => return RoundState::default(),
        Owner => Status::Registered { lease: OWN_LEASE },
        StandIn => Status::Replaced,
    };
    RoundState { role, status, attached: Some(OWN_LEASE), written: WRITTEN }
}

fn verdict(phase: Phase) -> Verdict {
    Verdict { phase, output: String::new() }
}

/// A plan in words.
fn words(Plan { step, withdraws_on_error }: Plan) -> String {
    let mut parts = match step {
        Step::Write(Entry { outcome, is_stand_in, damage, replaces }) => vec![
            damage.map(str::to_owned),
            Some(format!("write {:?}", outcome.level)),
            is_stand_in.then(|| "as stand-in".into()),
            replaces.filter(|lease| *lease != OWN_LEASE).map(|_| "end its lease".into()),
        ],
        Step::StandBy(Status::Replaced) => vec![Some("replaced".into())],
        Step::StandBy(_) => vec![Some("wait".into())],
        Step::Leave { deletes_key } => vec![Some("leave".into()), deletes_key.then(|| "delete".into())],
    };
    parts.push(withdraws_on_error.then(|| "or withdraw".into()));
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[test]
fn the_plan_follows_from_the_key_the_role_and_the_health() {
    let by_hand = Found { lease: None, ..RIVAL };
    let restored = Found { revision: WRITTEN - 1, ..RIVAL };
    let late = Found { is_late: true, ..RIVAL };
    let stand_in = Found { is_stand_in: true, ..RIVAL };
    for (role, phase, found, expected) in [
        // No other process has the key.
        (Newcomer, Unchecked, MISSING, "write Critical"),
        (Newcomer, Passing, MISSING, "write Passing"),
        (Newcomer, Unchecked, by_hand, "write Critical, or withdraw"),
        (Owner, Passing, OWN, "write Passing"),
        (Owner, Warning, OWN, "write Warning"),
        (Owner, Critical, OWN, "write Critical, or withdraw"),
        (Owner, Critical, Found { reads_healthy: false, ..OWN }, "write Critical"),
        (Owner, Passing, MISSING, "its key was deleted, write Passing"),
        (Owner, Passing, by_hand, "its key was overwritten, write Passing"),
        (Owner, Passing, restored, "its key was overwritten, write Passing, end its lease"),
        (StandIn, Passing, MISSING, "write Passing, as stand-in"),
        // A healthy process comes first, and then the newer one.
        (Newcomer, Passing, RIVAL, "write Passing, end its lease"),
        (Newcomer, Warning, RIVAL, "write Warning, end its lease"),
        (Newcomer, Unchecked, RIVAL, "wait"),
        (Newcomer, Critical, FAILING_RIVAL, "write Critical"),
        (Newcomer, Critical, late, "write Critical"),
        (Owner, Passing, RIVAL, "replaced"),
        (Owner, Critical, FAILING_RIVAL, "wait"),
        (Owner, Passing, FAILING_RIVAL, "its key was overwritten, write Passing, as stand-in"),
        (Owner, Passing, stand_in, "its key was overwritten, write Passing, end its lease"),
        (Owner, Critical, stand_in, "wait"),
        (StandIn, Passing, RIVAL, "replaced"),
        (StandIn, Passing, late, "write Passing, as stand-in"),
        // The checks have failed for too long.
        (Owner, Dropped, OWN, "leave, delete, or withdraw"),
        (Owner, Dropped, MISSING, "leave"),
        (Owner, Dropped, RIVAL, "leave"),
    ] {
        let planned = words(plan(&found, &mut round_state(role), verdict(phase)));
        assert_eq!(planned, expected, "{role:?}, {phase:?}, {found:?}");
    }
}

#[test]
fn a_write_without_an_answer_counts_once_it_is_found() {
    let mut round_state = round_state(Owner);
    plan(&Found { revision: WRITTEN + 5, ..OWN }, &mut round_state, verdict(Passing));
    assert_eq!(round_state.written, WRITTEN + 5);
}

#[test]
fn only_a_deregistration_by_a_cluster_that_has_all_data_is_final() {
    for (revision, end, status, role) in [
        (WRITTEN, None, None, Owner),
        (WRITTEN, Some(End::Deregistered), Some(Status::Deregistered), Owner),
        (
            WRITTEN - 1,
            Some(End::Deregistered),
            Some(Status::problem("the cluster has lost its lease")),
            Owner,
        ),
        (WRITTEN, Some(End::Lost("expired".into())), Some(Status::problem("expired")), Owner),
        (WRITTEN, Some(End::Replaced), None, StandIn),
    ] {
        let mut round_state = round_state(Owner);
        assert_eq!(
            (round_state.after_read(revision, end), round_state.role, round_state.written),
            (status, role, revision)
        );
    }
}

#[test]
fn an_outage_is_reported_only_if_the_instance_is_not_listed() {
    let outage = ClientError::Connect { tried: Vec::new() };
    assert_eq!(round_state(Owner).after_error(&outage, false), None);
    assert!(round_state(Owner).after_error(&outage, true).is_some());
    assert!(round_state(Newcomer).after_error(&outage, false).is_some());

    let why = tenure_client::error::Explanation::new(Reason::PermissionDenied, "permission denied");
    let refusal = ClientError::Server { code: Code::PermissionDenied, message: why.clone() };
    let error = Some(why);
    assert_eq!(round_state(Owner).after_error(&refusal, false), Some(Status::Registering { error }));
}
