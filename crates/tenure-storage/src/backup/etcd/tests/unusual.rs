//! Snapshots that etcd writes only in rare moments, with rare flags, or because of its bugs.

use prost::Message;
use sha2::{Digest, Sha256};
use tenure_proto::authpb::{Permission, Role, User};
use tenure_proto::etcdserverpb::{AlarmMember, AlarmType};
use tenure_proto::mvccpb::KeyValue;
use tenure_state::command::{Command, Entry};
use tenure_state::ids::RevisionAt;
use tenure_state::record::Record;

use super::*;
use crate::backup::etcd::{bucket, crafted, history};

type Row = (&'static str, Vec<u8>, Vec<u8>);

fn read(rows: &[Row]) -> Result<(State, String), BackupError> {
    let sample = Sample::new();
    crafted::write_rows(&sample.path, rows);
    // The first warning is about the missing hash.
    sample.read(HashCheck::Skip).map(|contents| (contents.state, contents.warnings[1..].join("\n")))
}

/// With a SHA-256, as from `etcdctl snapshot save`.
fn read_verified(rows: &[Row]) -> (State, String) {
    let sample = Sample::new();
    crafted::write_rows(&sample.path, rows);
    let database = fs::read(&sample.path).expect("a file");
    fs::write(&sample.path, [&database[..], &Sha256::digest(&database)].concat()).expect("a file");
    let contents = sample.read(HashCheck::Required).expect("etcd serves it");
    (contents.state, contents.warnings.join("\n"))
}

/// Version 0 is a deletion.
fn change(key: &'static str, [create, main, version, lease]: [i64; 4]) -> Row {
    let create = Revision(create);
    let at = RevisionAt { main: Revision(main), sub: 0 };
    let lease = LeaseId(lease);
    let (key, value) =
        history::record_row(Record { key: key.into(), value: "".into(), create, at, version, lease });
    (bucket::KEY, key, value)
}

fn mark(name: &str, revision: u64) -> Row {
    (bucket::META, name.into(), [&revision.to_be_bytes()[..], b"_", &[0; 8]].concat())
}

fn lease(id: u8, ttl_secs: u8, remaining_secs: u8) -> Row {
    (bucket::LEASE, u64::from(id).to_be_bytes().into(), vec![8, id, 16, ttl_secs, 24, remaining_secs])
}

#[test]
fn the_new_cluster_finishes_an_unfinished_compaction() {
    let (mut state, _) = read(&[
        change("deleted", [0, 4, 0, 0]),
        change("a", [2, 5, 2, 0]),
        change("a", [2, 6, 3, 0]),
        change("a", [2, 8, 4, 0]),
        mark("finishedCompactRev", 2),
        mark("scheduledCompactRev", 7),
    ])
    .expect("it is sound");
    assert_eq!((state.revision().0, state.compacted().0, state.stats().records), (8, 7, 4));
    let _ = state.apply(&Entry::new(state.applied() + 1, 1, Command::Scrub { limit: 100 }));
    assert_eq!(state.stats().records, 2);
}

#[test]
fn the_revision_does_not_fall_if_a_compaction_removed_the_last_row() {
    let (state, _) = read(&[change("a", [2, 2, 1, 0]), mark("finishedCompactRev", 9)]).expect("it is sound");
    assert_eq!(state.revision(), Revision(9));
}

#[test]
fn a_key_whose_lease_is_missing_is_kept_without_one() {
    let (state, warnings) = read(&[
        change("orphan", [2, 2, 1, 5]),
        change("moved", [3, 3, 1, 5]),
        change("moved", [3, 4, 2, 7]),
        lease(7, 60, 0),
    ])
    .expect("it is sound");
    let lease = |key: &str, at| state.get(key.as_bytes(), Revision(at)).expect("a key").lease.0;
    assert_eq!([lease("orphan", 4), lease("moved", 3), lease("moved", 4)], [0, 5, 7]);
    assert!(warnings.starts_with("keys whose lease does not exist: 1, such as orphan."), "{warnings}");
}

#[test]
fn leases_keep_a_stored_remaining_ttl() {
    let (state, _) =
        read(&[lease(1, 60, 0), lease(2, 60, 10), lease(3, 60, 99), lease(4, 0, 0)]).expect("it is sound");
    let times = |id| {
        let lease = state.lease(LeaseId(id)).expect("a lease");
        (lease.terms.ttl.as_secs(), (lease.deadline - state.clock()).as_secs())
    };
    assert_eq!([1, 2, 3, 4].map(times), [(60, 60), (60, 10), (60, 60), (1, 1)]);
}

#[test]
fn roles_and_permissions_without_an_effect_are_left_out() {
    let permission = |perm_type, key: &'static str, end: &'static str| Permission {
        perm_type,
        key: key.into(),
        range_end: end.into(),
    };
    let key_permission = vec![
        permission(0, "a", "b"),
        permission(1, "a", "b"),
        permission(2, "d", "c"),
        permission(7, "e", ""),
        permission(2, "", ""),
        permission(2, "", "z"),
        permission(2, "", "\0"),
    ];
    let user = User { name: "ann".into(), roles: vec!["app".into(), "lost".into()], ..User::default() };
    let (state, warnings) = read(&[
        (bucket::ROLES, "app".into(), Role { name: "app".into(), key_permission }.encode_to_vec()),
        (bucket::USERS, "ann".into(), user.encode_to_vec()),
    ])
    .expect("it is sound");
    let both = (KeyRange::prefix("a".into()), Access::ReadWrite);
    assert_eq!(state.auth().role("app").expect("a role").permissions, [both].into());
    assert!(state.auth().user("ann").expect("a user").roles.iter().eq(["app"]));
    for text in
        ["permission for d c,", "permission for e,", "with an empty key", "user ann loses the role lost"]
    {
        assert!(warnings.contains(text), "{warnings}");
    }
}

#[test]
fn alarms_and_unknown_versions_are_reported() {
    let alarm = AlarmMember { member_id: 10, alarm: AlarmType::Corrupt.into() };
    let (state, warnings) = read(&[
        (bucket::ALARM, alarm.encode_to_vec(), Vec::new()),
        (bucket::META, "storageVersion".into(), "3.8.0".into()),
    ])
    .expect("it is sound");
    assert_eq!(state.meta().alarms, []);
    assert!(warnings.contains("000000000000000a had the alarm CORRUPT"), "{warnings}");
    assert!(warnings.contains("does not know etcd 3.8.0"), "{warnings}");
}

#[test]
fn keys_from_a_migration_keep_their_numbers_even_without_a_hash() {
    let (state, warnings) =
        read(&[change("a", [2, 3, 1, 0]), change("a", [2, 4, 2, 0]), change("b", [5, 6, 1, 0])])
            .expect("etcd serves it");
    let numbers =
        [(b"a", 3), (b"a", 6), (b"b", 6)].map(|(key, at)| described(&state, key, at).expect("a key").1);
    assert_eq!(numbers, [[2, 3, 1, 0], [2, 4, 2, 0], [5, 6, 1, 0]]);
    assert_eq!((state.compacted(), warnings.as_str()), (Revision::NEVER_COMPACTED, ""));
}

#[test]
fn history_that_contradicts_itself_is_compacted_if_etcd_had_it() {
    let [put, deleted] = [change("a", [2, 2, 1, 0]), change("a", [0, 3, 0, 0])];
    for (last, current) in [
        (vec![change("a", [2, 5, 3, 0])], Some([2, 5, 3, 0])),
        (vec![change("a", [4, 5, 1, 0])], Some([4, 5, 1, 0])),
        (vec![deleted.clone(), change("a", [2, 5, 2, 0])], Some([2, 5, 2, 0])),
        (vec![deleted, change("a", [0, 5, 0, 0])], None),
    ] {
        let rows = [vec![put.clone(), change("b", [4, 4, 1, 0]), change("b", [4, 6, 2, 0])], last].concat();
        assert!(read(&rows).is_err_and(|error| error.is_damage()), "without a hash, it may be damage");
        let (state, warnings) = read_verified(&rows);
        assert_eq!(described(&state, b"a", 6).map(|(_, numbers)| numbers), current);
        assert_eq!(described(&state, b"b", 5).expect("a key").1, [4, 4, 1, 0]);
        assert!(state.compacted() == Revision(5) && warnings.contains("before revision 5"), "{warnings}");
    }
}

#[test]
fn impossible_numbers_are_corrected_if_etcd_had_them() {
    let without_version = KeyValue { key: "c".into(), mod_revision: 4, ..KeyValue::default() };
    let (state, warnings) = read_verified(&[
        change("unseen", [0, 0, 1, 0]),
        change("a", [9, 2, 1, 0]),
        change("b", [3, 3, 2, 0]),
        (bucket::KEY, change("c", [4, 4, 1, 0]).1, without_version.encode_to_vec()),
        change("", [5, 5, 1, 0]),
    ]);
    let numbers = [b"a", b"b", b"c"].map(|key| described(&state, key, 5).expect("a key").1);
    assert_eq!(numbers, [[2, 2, 1, 0], [3, 3, 1, 0], [1, 4, 1, 0]]);
    assert_eq!((state.revision().0, state.stats().keys), (5, 3));
    assert!(warnings.contains("create revision: 3, such as a."), "{warnings}");
}

#[test]
fn rows_that_cannot_be_are_refused() {
    let unsorted = User { name: "ann".into(), roles: vec!["z".into(), "root".into()], ..User::default() };
    for (rows, why) in [
        (vec![change("a", [2, 2, 1, 0]), change("a", [2, 4, 3, 0])], "a gap in the versions"),
        (vec![change("a", [2, i64::MAX, 2, 0])], "a version of a key is invalid"),
        (vec![change("a", [2, 3, i64::MAX, 0])], "a version of a key is invalid"),
        (vec![mark("finishedCompactRev", u64::MAX)], "the compact revision is invalid"),
        (vec![lease(0, 60, 0)], "a lease has no id"),
        (vec![(bucket::AUTH, "authEnabled".into(), vec![1])], "no root user"),
        (vec![(bucket::AUTH, "authEnabled".into(), vec![3])], "a setting of authentication is invalid"),
        (vec![(bucket::USERS, vec![254], vec![10, 1, 255])], "a user is invalid"),
        (vec![(bucket::USERS, "ann".into(), unsorted.encode_to_vec())], "a user is invalid"),
    ] {
        let error = read(&rows).map(drop).expect_err(why);
        assert!(error.is_damage() && error.to_string().contains(why), "{error}, not {why}");
    }
}
