//! Any member tells its watchers which leases changed.

use std::sync::Arc;

use tenure_replica::effect::{Answer, LeaseChanges};
use tenure_replica::input::{Input, LeaseCursor, Read};
use tenure_state::command::{LeaseDetails, LeaseTerms, NewLease, Write};
use tenure_state::ids::{LeaseId, MemberId, Nanos};

use super::hand::{Cluster, LINEARIZABLE, ms};

/// Waits for the next changes after a cursor, and moves it.
fn next(cluster: &mut Cluster, via: MemberId, cursor: &mut LeaseCursor) -> LeaseChanges {
    let read = Read::LeaseChanges { cursor: *cursor, ids: Arc::default(), key_prefix: None };
    let ticket = cluster.ask(via, |ticket| Input::Read { ticket, read, consistency: LINEARIZABLE });
    match cluster.answer(via, ticket) {
        Ok(Answer::LeaseChanges(changes)) => {
            *cursor = changes.cursor;
            changes
        }
        other => panic!("{other:?}"),
    }
}

/// A lease for 2 s that queues for a resource. It has a grace period.
fn patient(id: i64) -> NewLease {
    let (resource, grace) = ("locks/x".into(), Nanos::from_secs(3));
    let details = LeaseDetails { resource, grace, ..LeaseDetails::default() };
    NewLease::new(LeaseTerms::new(LeaseId(id), Nanos::from_secs(2)).with(details))
}

#[test]
fn every_member_reports_the_same_changes_in_time() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    for via in cluster.ids() {
        // Then this member has applied the end of the last leases.
        cluster.run(ms(300));
        let mut cursor = LeaseCursor::default();
        next(&mut cluster, via, &mut cursor);
        // Changes, each with the seconds since the grant.
        let mut told: Vec<(String, u64)> = Vec::new();
        assert!(cluster.write(leader, Write::grant_all(vec![patient(1), patient(2)])).is_ok());
        let granted = cluster.now;
        while told.last().is_none_or(|(what, _)| what != "2 ended") {
            let LeaseChanges { live, ended, is_lost, .. } = next(&mut cluster, via, &mut cursor);
            assert!(!is_lost && told.len() < 10, "{told:?}");
            // Followers read the lease clock from the log, so they are slightly late.
            let seconds = (cluster.now - granted + ms(50)).as_secs();
            told.extend(ended.iter().map(|lease| (format!("{} ended", lease.terms.id.0), seconds)));
            told.extend(live.iter().map(|id| (id.0.to_string(), seconds)));
            if told.len() == 4 {
                // Both are late. This one comes back.
                assert!(cluster.renew(leader, 2).expect("there is a leader").is_some());
            }
        }
        let expected = [
            ("1", 0),
            ("2", 0),
            ("1", 2),
            ("2", 2),
            ("2", 2),
            ("2", 4),
            ("1 ended", 5),
            ("2", 5),
            ("2 ended", 7),
        ];
        assert!(told.iter().map(|(what, at)| (&**what, *at)).eq(expected), "{told:?}");
    }
}

#[test]
fn watchers_continue_after_a_snapshot_and_know_that_changes_are_missing() {
    let mut cluster = Cluster::of(3);
    let leader = cluster.leader();
    let behind = cluster.follower();
    assert!(cluster.write(leader, Write::grant_all(vec![patient(1), patient(2)])).is_ok());
    cluster.run(ms(100));
    let mut cursor = LeaseCursor::default();
    next(&mut cluster, behind, &mut cursor);
    let read = Read::LeaseChanges { cursor, ids: Arc::default(), key_prefix: None };
    let waiting = cluster.ask(behind, |ticket| Input::Read { ticket, read, consistency: LINEARIZABLE });

    cluster.isolate(behind);
    let ids = vec![LeaseId(1)];
    assert!(cluster.write(leader, Write::RevokeAll { ids, reason: String::new() }).is_ok());
    let snapshot = cluster.snapshot_of(leader);
    cluster.turn(behind, vec![Input::Snapshot(Box::new(snapshot))]);
    assert_eq!(cluster.nodes[&behind].installed.len(), 1);
    let Ok(Answer::LeaseChanges(changes)) = cluster.answer(behind, waiting) else { panic!("it is told") };
    assert!(changes.is_lost);
    // The leases that ended are in the snapshot.
    assert!(changes.ended.iter().map(|lease| lease.terms.id.0).eq([1]));
}
