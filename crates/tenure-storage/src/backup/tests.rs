//! Restores sound backups, and refuses others.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use sha2::{Digest, Sha256};
use tenure_replica::disk::snapshot::Writer;
use tenure_replica::disk::wal::Origin;
use tenure_replica::effect::HardState;
use tenure_replica::recover::Recovered;
use tenure_state::FIRST_POSITION;
use tenure_state::applied::{
    AuthRow, AuthSettings, Change, EndCause, EndedLease, LeaseRow, Meta, Receipt, User,
};
use tenure_state::caches::CachePrefix;
use tenure_state::command::{
    AUTH_FORMAT, Alarm, LeaseDetails, LeaseTerms, PasswordHash, RECEIPTS_FORMAT, STRICT_FORMAT,
};
use tenure_state::ids::{HistoryId, LeaseId, MemberId, Nanos, RevisionAt, WriteDigest};
use tenure_state::members::Member;
use tenure_state::record::Record;

use super::*;
use crate::options::{StorageOptions, Timings};
use crate::storage::Storage;

const OLD: Origin = Origin { cluster: 0xc1, member: 0xa1 };

fn lease() -> LeaseRow {
    LeaseRow::root(LeaseTerms::new(LeaseId(7), Nanos::from_secs(10)), Nanos::from_secs(95))
}

fn put(key: &str, revision: i64, lease: LeaseId) -> Change {
    Change::Record(Arc::new(Record {
        key: key.to_owned().into(),
        value: "value".repeat(300).into(),
        create: Revision(revision),
        at: RevisionAt { main: Revision(revision), sub: 0 },
        version: 1,
        lease,
    }))
}

fn named(name: &str, id: u64) -> Member {
    Member {
        id: MemberId(id),
        name: format!("{name}{id}"),
        peer_urls: vec![format!("http://127.0.0.1:{id}")],
        client_urls: Vec::new(),
        is_learner: false,
    }
}

const AUTH: AuthSettings = AuthSettings { enabled: true, revision: 9 };

fn root_user() -> User {
    let password = Some(PasswordHash("hash".into()));
    User { id: 2, name: "root".to_owned(), password, roles: ["root".to_owned()].into() }
}

/// A backup as a server sends it, from a cluster with two members and some history.
fn backup() -> Vec<u8> {
    backup_from(put("a", 2, LeaseId::NONE))
}

/// `first` is the record of the compact revision.
fn backup_from(first: Change) -> Vec<u8> {
    let changes = [
        first,
        put("b", 5, LeaseId(7)),
        Change::Lease(lease()),
        Change::Member(named("old", 0xa1)),
        Change::Member(named("old", 0xa2)),
        Change::MemberGone(MemberId(0xa3)),
        Change::LeaseEnded(Arc::new(EndedLease {
            number: FIRST_POSITION + 1,
            ..EndedLease::describe(lease(), EndCause::NotRenewed)
        })),
        Change::Auth(AuthRow::User(root_user())),
    ];
    let meta = Meta {
        applied: 77,
        clock: Nanos::from_secs(100),
        revision: Revision(5),
        compacted: Revision(2),
        scrubbed: RevisionAt { main: Revision(3), sub: 0 },
        alarms: vec![(MemberId(0xa2), Alarm::NoSpace)],
        format: AUTH_FORMAT,
        led_since: Nanos::from_secs(3),
        auth: AUTH,
        pending_jump: None,
        locks_wait_until: None,
        history_id: None,
        timeline: Default::default(),
        cache_prefixes: [].into(),
    };
    backup_of(meta, &changes)
}

fn backup_of(meta: Meta, changes: &[Change]) -> Vec<u8> {
    labelled(Label::default(), meta, changes)
}

fn labelled(label: Label, meta: Meta, changes: &[Change]) -> Vec<u8> {
    let membership = label.attach(Membership { voters: vec![0xa1, 0xa2], ..Membership::default() });
    let head = Head { meta, term: 9, row_count: 3 + changes.len() as u64 };
    let mut out = Vec::new();
    let mut writer = Writer::begin(&mut out);
    writer.row(&RowKey::Format.encode(), &row::encode_format(OLD, row::FORMAT), &mut out);
    writer.row(&RowKey::Head.encode(), &row::encode_head(&head), &mut out);
    writer.row(&RowKey::Membership.encode(), &row::encode_membership(&membership), &mut out);
    for change in changes {
        let value = row::encode_change(change).expect("it is there");
        writer.row(&RowKey::of(change).encode(), &value, &mut out);
    }
    writer.end(&mut out);
    let hash = Sha256::digest(&out);
    out.extend_from_slice(&hash);
    out
}

/// A member of a new cluster with two members.
fn new_member(cluster: u64, member: u64) -> Fresh {
    Fresh { origin: Origin { cluster, member }, members: vec![named("new", 0xb1), named("new", 0xb2)] }
}

const BUMP: Options = Options { advance: Advance::By(1_000_000), mark_compacted: true };

fn restore(path: &Path, root: &Path, fresh: Fresh, options: Options) -> Result<Restored, BackupError> {
    let target = Target { root, fresh, options, on_progress: &mut |_| ControlFlow::Continue(()) };
    super::restore(Source::open(path)?, HashCheck::Required, target)
}

fn status(path: &Path) -> Result<Summary, BackupError> {
    super::status(Source::open(path)?, HashCheck::Required, &mut |_| ControlFlow::Continue(()))
}

/// Opens the directory like a server.
fn open(root: &Path) -> Recovered {
    let options = StorageOptions { checkpoint_interval: Duration::from_secs(1), ..StorageOptions::small() };
    let (recovered, storage) =
        Storage::open(root, &options, None, Arc::new(|_| {}), Timings::default(), &mut |_| {})
            .expect("it is a directory that was started on");
    assert!(storage.identity().boot > 1);
    recovered
}

#[test]
fn a_deletion_at_the_compact_revision_is_restored() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    let root = dir.path().join("restored");
    let deletion = Record {
        key: "a".into(),
        value: "".into(),
        create: Revision::ZERO,
        at: RevisionAt { main: Revision(2), sub: 0 },
        version: 0,
        lease: LeaseId::NONE,
    };
    std::fs::write(&path, backup_from(Change::Record(Arc::new(deletion)))).expect("a file");
    restore(&path, &root, new_member(0xc2, 0xb1), BUMP).expect("it is good");
    assert_eq!(open(&root).state.stats().keys, 1);
}

#[test]
fn a_restored_cluster_continues_after_all_revisions_of_the_old_one() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    std::fs::write(&path, backup()).expect("a file");
    let summary = status(&path).expect("it is good");
    let counts = Counts { revision: 5, keys: 2, leases: 1, users: 1, roles: 0, auth_enabled: true };
    assert_eq!((summary.counts, summary.compact_revision), (counts, 2));
    assert_eq!(
        summary.cluster.zip(summary.member),
        Some(("00000000000000c1".into(), "00000000000000a1".into()))
    );

    let mut clusters = Vec::new();
    for id in [0xb1, 0xb2] {
        let root = dir.path().join(id.to_string());
        let fresh = new_member(0xc2, id);
        let restored = restore(&path, &root, fresh.clone(), BUMP).expect("it is good");
        assert_eq!(restored.counts, Counts { revision: 1_000_005, ..counts });
        assert_eq!(restored.origin.member, id);
        clusters.push(restored.origin.cluster);
        let recovered = open(&root);
        let state = &recovered.state;
        assert_eq!((state.applied(), recovered.applied_term), (1, 1));
        assert_eq!(recovered.hard_state, HardState { term: 1, vote: 0, commit: 1 });
        assert!(state.members().eq(&fresh.members));
        assert!(!state.was_removed(MemberId(0xa3)), "ids of the old cluster mean nothing here");
        assert_eq!(state.meta().alarms, []);
        assert_eq!((state.revision(), state.compacted()), (Revision(1_000_005), Revision(1_000_005)));
        // The lease keeps its remaining time.
        assert_eq!((state.lease(LeaseId(7)), state.clock()), (Some(lease()), Nanos::from_secs(100)));
        assert_eq!(state.stats().keys, 2);
        assert_eq!((state.format(), state.last_ended()), (AUTH_FORMAT, FIRST_POSITION));
        assert_eq!((state.auth().user("root"), state.auth().settings()), (Some(&root_user()), AUTH));
    }
    assert_eq!(clusters[0], clusters[1]);
    // Restores with other flags and another bump to another cluster.
    let other = restore(&path, &dir.path().join("other"), new_member(0xc3, 0xb1), BUMP).expect("it is good");
    assert_ne!(other.origin.cluster, clusters[0]);
    let root = dir.path().join("bump");
    let bump = Options { advance: Advance::By(0), mark_compacted: false };
    let restored = restore(&path, &root, new_member(0xc2, 0xb1), bump).expect("it is good");
    assert_ne!(restored.origin.cluster, clusters[0]);
    assert_eq!(open(&root).state.compacted(), Revision(2));
    assert_ne!(restored.origin.cluster, 0xc2, "nor one of flags alone");
}

#[test]
fn what_is_no_good_backup_is_refused_with_a_reason_and_makes_nothing() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    let root = dir.path().join("data");
    let restore = |options| restore(&path, &root, new_member(0xc2, 0xb1), options);
    let refused = |bytes: &[u8], why: &str| {
        std::fs::write(&path, bytes).expect("a file");
        for error in [status(&path).expect_err(why), restore(BUMP).expect_err(why)] {
            let text = error.to_string();
            assert!(text.contains(why), "{text}, not {why}");
        }
        let left = std::fs::read_dir(dir.path()).expect("a directory").count();
        assert_eq!(left, 1, "nothing but the file: {why}");
    };
    let good = backup();
    let rehashed = |mut bytes: Vec<u8>| {
        bytes.truncate(bytes.len() - 32);
        let hash = Sha256::digest(&bytes);
        bytes.extend_from_slice(&hash);
        bytes
    };
    refused(&[], "incomplete");
    refused(b"some text", "is not a Tenure backup");
    refused(br#"{"kind":"end"}"#, "use `tenure import`");
    refused(&[7; 4096 + 32], "is not a Tenure backup");
    for len in [13, 31, 33, 600, good.len() - 512, good.len() - 33, good.len() - 32, good.len() - 1] {
        refused(&good[..len], "incomplete");
    }
    let mut flipped = good.clone();
    let last = flipped.len() - 1;
    flipped[last] ^= 1;
    refused(&flipped, "its SHA-256 does not match");
    let mut flipped = good.clone();
    flipped[100] ^= 1;
    refused(&flipped, "is damaged at offset");
    refused(&rehashed(flipped), "is damaged at offset");
    let mut newer = good.clone();
    newer[8] = 2;
    refused(&rehashed(newer), "has format 2");

    std::fs::write(&path, &good).expect("a file");
    let far = Options { advance: Advance::By(i64::MAX - 3), mark_compacted: true };
    assert!(matches!(restore(far), Err(BackupError::Bump { .. })));
    let back = Options { advance: Advance::By(-1), mark_compacted: true };
    assert!(matches!(restore(back), Err(BackupError::Bump { .. })));
    std::fs::create_dir(&root).expect("a directory");
    std::fs::write(root.join("mine"), "mine").expect("a file");
    assert!(matches!(restore(BUMP), Err(BackupError::NotEmpty { .. })));
    std::fs::remove_file(root.join("mine")).expect("it is there");
    // Files from an earlier attempt do not matter.
    for remains in ["data/.restoring", "data.restoring"].map(|name| dir.path().join(name)) {
        std::fs::create_dir_all(remains.join("log")).expect("a directory");
        restore(BUMP).expect("the directory is empty or missing");
        assert!(!remains.exists());
        std::fs::remove_dir_all(&root).expect("a directory");
    }
}

#[test]
fn only_a_restore_without_a_bump_leaves_a_jump_to_the_first_leader() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    std::fs::write(&path, backup()).expect("a file");
    let restore = |name, id, advance| {
        let root = dir.path().join(name);
        let options = Options { advance, mark_compacted: true };
        let restored = restore(&path, &root, new_member(0xc2, id), options).expect("it is good");
        let state = open(&root).state;
        assert_eq!((state.revision(), state.must_jump()), (Revision(5), advance == Advance::ToClock));
        (restored.origin.cluster, state.digest())
    };
    let first = restore("first", 0xb1, Advance::ToClock);
    assert_eq!(restore("second", 0xb2, Advance::ToClock), first);
    assert_ne!(restore("kept", 0xb2, Advance::By(0)).0, first.0, "they must not form one cluster");
}

#[test]
fn a_bump_cannot_take_the_revision_to_two_to_the_power_of_53() {
    let bumped = |revision, bump| bumped(Path::new("backup"), Revision(revision), bump);
    assert!(bumped(5, (1 << 53) - 6).is_ok());
    let error = bumped(5, (1 << 53) - 5).expect_err("it is too large").to_string();
    assert!(error.contains("below 2^53"), "{error}");
    assert!(bumped(1 << 60, WITHOUT_CLOCK).is_ok(), "such a backup can still be restored");
}

#[test]
fn history_ids_decide_what_a_backup_continues_and_in_doubt_it_continues_nothing() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let write = |name: &str, id: Option<u64>, compacted, revisions: &[i64]| {
        let revision = Revision(revisions[revisions.len() - 1]);
        let meta = Meta { applied: 77, revision, compacted: Revision(compacted), ..State::new().meta() };
        let records = revisions.iter().map(|at| put(&at.to_string(), *at, LeaseId::NONE));
        let changes: Vec<_> = records.chain([Change::Member(named("old", 0xa1))]).collect();
        let path = dir.path().join(name);
        let label = Label { history_id: id.map(HistoryId), ..Label::default() };
        std::fs::write(&path, labelled(label, meta, &changes)).expect("a file");
        path
    };
    for (from, to, compacted, revisions, expected) in [
        (Some(1), Some(1), 1_000_000, &[1_000_000][..], true),
        (Some(1), Some(2), -1, &[2, 3, 4], false),
        (Some(1), None, -1, &[2, 3, 4], false),
        // An old copy of the directory.
        (Some(1), Some(1), -1, &[2], false),
        (None, Some(1), -1, &[2, 3, 4], true),
        (None, Some(1), 9, &[3, 9], true),
        (None, Some(1), 9, &[2, 9], false),
        (None, None, 9, &[9], true),
        (None, None, 1_000_000, &[1_000_000], false),
    ] {
        let earlier = write("earlier", from, -1, &[2, 3]);
        let later = write("later", to, compacted, revisions);
        let holds = Continuation::holds_between(&earlier, &later).expect("they are readable");
        assert_eq!(holds, expected, "from {from:?} to {to:?} with {revisions:?}");
    }
}

#[test]
fn a_restored_cluster_keeps_its_format_and_begins_a_new_timeline() {
    for (had_markers, format) in [(false, TIMELINE_FORMAT), (true, ENQUEUE_FORMAT)] {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        let path = dir.path().join("backup");
        let root = dir.path().join("restored");
        let label =
            Label { history_id: Some(HistoryId(7)), had_timeline: true, had_markers, ..Label::default() };
        let meta = Meta { applied: 77, format: STRICT_FORMAT, ..State::new().meta() };
        std::fs::write(&path, labelled(label, meta, &[Change::Member(named("old", 0xa1))])).expect("a file");
        restore(&path, &root, new_member(0xc2, 0xb1), BUMP).expect("it is good");
        let Recovered { state, .. } = open(&root);
        assert_eq!((state.format(), state.last_event()), (format, 0));
    }
}

#[test]
fn a_label_is_reported_but_not_restored() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    let root = dir.path().join("restored");
    let label = Label { history_id: Some(HistoryId(7)), is_possibly_stale: true, ..Label::default() };
    let meta = Meta { applied: 77, format: STRICT_FORMAT, ..State::new().meta() };
    let backup = labelled(label, meta, &[Change::Member(named("old", 0xa1))]);
    assert_eq!(Position::at_start(&backup).map(|position| position.label), Some(label));
    std::fs::write(&path, backup).expect("a file");
    let summary = status(&path).expect("it is good");
    assert_eq!((summary.history_id.as_deref(), summary.possibly_stale), (Some("0000000000000007"), true));
    let restored = restore(&path, &root, new_member(0xc2, 0xb1), BUMP).expect("it is good");
    assert!(restored.warnings[0].contains("possibly stale"));
    let Recovered { state, membership, .. } = open(&root);
    assert_eq!((state.format(), state.history_id()), (HISTORY_FORMAT, None));
    assert_eq!(membership, Membership::of(state.members()));
}

#[test]
fn a_restore_keeps_the_receipts() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    let root = dir.path().join("restored");
    let receipt = Receipt { number: 0, digest: WriteDigest([7; 16]) };
    let [first, second] = [0xa1, 0xa2].map(|id| Change::Member(named("old", id)));
    let meta = Meta { applied: 77, format: RECEIPTS_FORMAT, ..State::new().meta() };
    std::fs::write(&path, backup_of(meta, &[first, second, Change::Receipt(receipt)])).expect("a file");
    restore(&path, &root, new_member(0xc2, 0xb1), BUMP).expect("it is good");
    assert_eq!(open(&root).state.receipts().collect::<Vec<_>>(), [receipt]);
}

/// Has the cache 8 of the prefix `a`, the holder-only lease 9, and the prefix `b`, which was disallowed a moment ago.
fn backup_with_caches() -> Vec<u8> {
    let lease = |id: i64, cache_prefix| {
        let details = LeaseDetails { renewal_id: LeaseId(-id), cache_prefix, ..LeaseDetails::default() };
        let terms = LeaseTerms::new(LeaseId(id), Nanos::from_secs(2)).with(details);
        Change::Lease(LeaseRow::root(terms, Nanos::from_secs(99)))
    };
    let disallowed = CachePrefix { is_allowed: false, ..CachePrefix::new("b".into(), Revision(1)) };
    let meta = Meta {
        applied: 77,
        clock: Nanos::from_secs(100),
        revision: Revision(2),
        format: STRICT_FORMAT,
        cache_prefixes: [CachePrefix::new("a".into(), Revision(2)), disallowed].into(),
        ..State::new().meta()
    };
    let members = [0xa1, 0xa2].map(|id| Change::Member(named("old", id)));
    let rows = [put("a", 2, LeaseId::NONE), lease(8, Some(b"a"[..].into())), lease(9, None)];
    backup_of(meta, &[&rows[..], &members].concat())
}

#[test]
fn a_restore_ends_the_leases_of_caches_and_lets_writes_wait_for_them() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    let root = dir.path().join("restored");
    std::fs::write(&path, backup_with_caches()).expect("a file");
    let restored = restore(&path, &root, new_member(0xc2, 0xb1), BUMP).expect("it is good");
    let state = open(&root).state;
    assert_eq!((state.leases(), restored.counts.leases), (vec![LeaseId(9)], 1));
    assert_eq!(state.resolve_renewal(LeaseId(-9)), LeaseId(9));
    let prefixes =
        state.cache_prefixes().iter().map(|known| (known.is_allowed, known.revoked_until.as_secs()));
    assert_eq!(prefixes.collect::<Vec<_>>(), [(true, 104), (false, 104)]);
}

#[test]
fn a_snapshot_for_etcd_has_no_caches_and_names_what_is_lost() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let from = dir.path().join("backup");
    let to = dir.path().join("etcd");
    std::fs::write(&from, backup_with_caches()).expect("a file");
    let file = File::options().read(true).write(true).create_new(true).open(&to).expect("a file");
    let converted =
        convert_to_etcd(Source::open(&from).expect("a file"), &file, &to, &mut |_| ControlFlow::Continue(()))
            .expect("it is good");
    let losses: Vec<_> = converted.losses.iter().map(|loss| (loss.kind, loss.count)).collect();
    assert_eq!(losses, [("holder_only", 1), ("strict_caches", 1)]);
    assert_eq!((status(&to).expect("it is good").counts.leases, converted.counts.leases), (1, 1));
}

/// `version` 0 is a deletion.
fn record(key: &'static str, revision: i64, create: i64, version: i64, lease: i64) -> Change {
    let at = RevisionAt { main: Revision(revision), sub: 0 };
    let value = if version == 0 { "" } else { "value" }.into();
    let create = Revision(create);
    let lease = LeaseId(lease);
    Change::Record(Arc::new(Record { key: key.into(), value, create, at, version, lease }))
}

type Edit = fn(&mut Meta);

/// At revision 4, with the lease 7.
fn backup_with(records: &[Change], change: impl FnOnce(&mut Meta)) -> Vec<u8> {
    let mut meta =
        Meta { applied: 77, clock: Nanos::from_secs(100), revision: Revision(4), ..State::new().meta() };
    change(&mut meta);
    let members = [0xa1, 0xa2].map(|id| Change::Member(named("old", id)));
    backup_of(meta, &[records, &[Change::Lease(lease())], &members].concat())
}

#[test]
fn counting_records_accepts_and_reports_the_same_as_loading_them() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    let choices = |at| {
        let numbers = [(0, 0, 0), (at, 1, 0), (2, 2, 0), (2, 3, 7), (at, 1, 8)];
        let of_a = numbers.map(|(create, version, lease)| record("a", at, create, version, lease));
        [&of_a[..], &[record("b", at, at, 1, 7), record("", at, at, 1, 0)]].concat()
    };
    let firsts = choices(2);
    let seconds = choices(3);
    let thirds = [choices(4), choices(5), choices(3)].concat();
    let mut accepted_count = 0;
    for (first, second) in firsts.iter().flat_map(|first| seconds.iter().map(move |second| (first, second))) {
        for (third, scrubbed) in thirds.iter().flat_map(|third| [0, 3, 5].map(|scrubbed| (third, scrubbed))) {
            let records = [first, second, third].map(Change::clone);
            let scrub = |meta: &mut Meta| {
                meta.compacted = Revision(4);
                meta.scrubbed = RevisionAt { main: Revision(scrubbed), sub: 0 };
            };
            std::fs::write(&path, backup_with(&records, scrub)).expect("a file");
            let [loaded, counted] = [Records::Load, Records::Count].map(|mode| {
                let source = Source::open(&path).unwrap();
                let on_progress = &mut |_| ControlFlow::Continue(());
                let read = native::read(source, mode, &mut Meter::new(on_progress), |_, _| Ok(()));
                read.map(summarize).map_err(|error| error.is_damage())
            });
            assert_eq!(loaded, counted, "{records:?} at {scrubbed}");
            accepted_count += usize::from(loaded.is_ok());
        }
    }
    assert!(accepted_count > 50, "{accepted_count}");
}

#[test]
fn a_backup_continues_another_one_only_with_its_records_and_higher_counters() {
    let dir = tempfile::tempdir().expect("a place for temporary files");
    let path = dir.path().join("backup");
    let [a2, a3, b4] = [record("a", 2, 2, 1, 0), record("a", 3, 2, 2, 0), record("b", 4, 4, 1, 0)];
    let c4 = record("c", 4, 4, 1, 0);
    let c5 = record("c", 5, 5, 1, 0);
    std::fs::write(&path, backup_with(&[a2.clone(), a3.clone(), b4.clone()], |_| {})).expect("a file");
    let later: Edit = |meta| (meta.applied, meta.revision) = (99, Revision(5));
    let compacted: Edit = |meta| (meta.revision, meta.compacted) = (Revision(5), Revision(5));
    let cases: [(&[&Change], Edit, bool); 11] = [
        (&[&a2, &a3, &b4], |_| {}, true),
        (&[&a2, &a3, &b4, &c5], later, true),
        (&[&a3, &b4, &c5], compacted, true),
        (&[&c5], compacted, true),
        (&[&a3, &b4, &c5], later, false),
        (&[&a2, &a3, &c5], later, false),
        (&[&a2, &a3], later, false),
        (&[&a3, &c4], compacted, false),
        (&[&a2, &a3, &b4], |meta| meta.applied = 76, false),
        (&[&a2, &a3, &b4], |meta| meta.clock = Nanos::from_secs(99), false),
        (&[&a2, &a3], |meta| meta.revision = Revision(3), false),
    ];
    for (at, (records, change, expected)) in cases.into_iter().enumerate() {
        let backup = backup_with(&records.iter().copied().cloned().collect::<Vec<_>>(), change);
        for piece_len in [1, 100, backup.len()] {
            let mut continuation = Continuation::of(&path).expect("it is good");
            backup.chunks(piece_len).for_each(|piece| continuation.take(piece).expect("it is readable"));
            assert_eq!(continuation.holds(), expected, "case {at} in pieces of {piece_len}");
        }
    }
}
