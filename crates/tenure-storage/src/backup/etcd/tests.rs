//! Reads snapshots that etcd wrote, and unusual and damaged ones. The scripts in `snapshots/` make the real ones.

mod damage;
mod unusual;

use std::fs::{self, File};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde_json::Value;
use tenure_state::State;
use tenure_state::applied::{Change, Meta};
use tenure_state::command::Access;
use tenure_state::ids::{LeaseId, Nanos, Revision};
use tenure_state::key::KeyRange;

use crate::backup::input::Input;
use crate::backup::meter::Meter;
use crate::backup::{self, BackupError, Contents, HashCheck};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/backup/etcd/snapshots").join(name)
}

/// A file in a temporary directory.
struct Sample {
    dir: tempfile::TempDir,
    path: PathBuf,
}

impl Sample {
    fn new() -> Sample {
        let dir = tempfile::tempdir().expect("a place for temporary files");
        Sample { path: dir.path().join("db"), dir }
    }

    fn real(name: &str) -> Sample {
        let packed = File::open(fixture(&format!("{name}.db.gz"))).expect("a fixture");
        let sample = Sample::new();
        let mut unpacked = File::create(&sample.path).expect("a file");
        io::copy(&mut GzDecoder::new(packed), &mut unpacked).expect("it is intact");
        sample
    }

    fn read(&self, check: HashCheck) -> Result<Contents, BackupError> {
        let on_progress = &mut |_| ControlFlow::Continue(());
        let read = super::read(
            &Input::open(&self.path)?,
            check,
            backup::records::Records::Load,
            &mut Meter::new(on_progress),
            |_| Ok(()),
        );
        read.inspect(|contents| contents.state.assert_invariants())
    }

    fn source(&self) -> backup::Source {
        backup::Source::open(&self.path).expect("a file")
    }

    /// With the values of the rows, which the reader's own state lacks.
    fn state_with_values(&self) -> State {
        let mut loader = State::load(Meta { auth: Default::default(), ..self.state().meta() });
        let on_progress = &mut |_| ControlFlow::Continue(());
        let keep = |change: &Change| {
            match change {
                Change::Record(record) => loader.record(record.as_ref().clone()),
                Change::Lease(row) => loader.lease(row.clone()),
                other => panic!("only records and leases, not {other:?}"),
            }
            Ok(())
        };
        let input = Input::open(&self.path).expect("a file");
        let records = backup::records::Records::Load;
        super::read(&input, HashCheck::IfPresent, records, &mut Meter::new(on_progress), keep)
            .expect("it is sound");
        loader.finish().expect("it is sound")
    }

    fn state(&self) -> State {
        self.read(HashCheck::IfPresent).expect("it is sound").state
    }
}

/// The value, the revisions of its creation and of its last change, the version and the lease.
fn described(state: &State, key: &[u8], at: i64) -> Option<(Vec<u8>, [i64; 4])> {
    let record = state.get(key, Revision(at))?;
    Some((
        record.value.inline().to_vec(),
        [record.create.0, record.at.main.0, record.version, record.lease.0],
    ))
}

#[test]
fn snapshots_of_all_versions_keep_keys_and_history() {
    for name in ["3.4", "3.5", "3.6", "3.7", "stopped"] {
        let state = Sample::real(name).state_with_values();
        assert_eq!((state.revision().0, state.compacted().0, state.stats().keys), (14, 5, 104), "{name}");
        let key = |key: &[u8], at| described(&state, key, at);
        assert_eq!(key(b"counter", 5), Some((b"2".into(), [2, 3, 2, 0])), "version 1 is compacted");
        assert_eq!(key(b"counter", 14), Some((b"3".into(), [2, 6, 3, 0])));
        assert_eq!(key(b"negative", 14), Some((Vec::new(), [8, 8, 1, -2])));
        assert_eq!(key(b"revoked", 9), Some((b"soon".into(), [9, 9, 1, 9])), "its lease has ended");
        assert_eq!(key(b"large", 14), Some((vec![b'x'; 10_000], [11, 11, 1, 0])));
        assert_eq!(key(b"\0\xff", 14), Some((b"\xff\0".into(), [12, 12, 1, 0])));
        assert_eq!([key(b"gone", 5), key(b"revoked", 10), key(b"many/199", 14)], [None, None, None]);
        let from = tenure_state::ids::RevisionAt { main: Revision(13), sub: 0 };
        let records = state.history(from).expect("it is not compacted");
        let keys = (100..200).chain([199]).map(|number| format!("many/{number}"));
        assert!(records.map(|record| record.key.clone()).eq(keys), "{name}");
    }
}

#[test]
fn snapshots_of_all_versions_keep_leases_users_and_roles() {
    for name in ["3.4", "3.5", "3.6", "3.7"] {
        let Contents { state, warnings, .. } = Sample::real(name).read(HashCheck::Required).expect(name);
        assert_eq!(warnings, [""; 0]);
        let remaining = |id| state.lease(LeaseId(id)).map(|lease| (lease.deadline - state.clock()).as_secs());
        assert_eq!([7, -2, 9].map(remaining), [Some(600), Some(900), None]);
        assert_eq!(state.lease_keys(LeaseId(7)), ["lock/7"]);

        let auth = state.auth();
        assert!(auth.is_enabled() && auth.user("root").expect("a user").is_root());
        let ann = auth.user("ann").expect("a user");
        assert!(
            ann.roles.iter().eq(["app"]) && ann.password.as_ref().expect("a hash").0.starts_with(b"$2a$")
        );
        assert_eq!(auth.user("robot").expect("a user").password, None);
        let permissions = [
            (KeyRange::One("counter".into()), Access::Read),
            (KeyRange::prefix("many/".into()), Access::ReadWrite),
            (KeyRange::From("z".into()), Access::Write),
        ];
        assert_eq!(auth.role("app").expect("a role").permissions, permissions.into());
    }
}

#[test]
fn users_of_an_old_etcd_gain_no_permission() {
    let Contents { state, warnings, .. } =
        Sample::real("lax").read(HashCheck::Required).expect("etcd serves it");
    let auth = state.auth();
    assert!(auth.is_enabled() && auth.users().map(|user| &user.name).eq(["admin", "ann"]));
    assert!(auth.user("ann").expect("a user").roles.iter().eq(["app"]));
    assert_eq!(
        auth.role("app").expect("a role").permissions,
        [(KeyRange::One("a".into()), Access::Read)].into()
    );
    for text in
        ["with an empty key", r"role b\xfcro is left out", r"user j\xfcrgen is left out", "no user root"]
    {
        assert!(warnings.iter().any(|warning| warning.contains(text)), "{text}: {warnings:?}");
    }
}

#[test]
fn an_empty_store_is_at_the_first_revision() {
    let state = Sample::real("empty").state();
    assert_eq!((state.revision(), state.compacted()), (Revision::FRESH, Revision::NEVER_COMPACTED));
    assert_eq!((state.stats(), state.clock()), (State::new().stats(), Nanos::ZERO));
    assert!(!state.auth().settings().is_used());
}

#[test]
fn the_row_of_a_bumped_revision_is_no_key() {
    let state = Sample::real("bumped").state();
    assert_eq!((state.revision().0, state.compacted().0, state.stats().keys), (1014, 1014, 104));
}

#[test]
fn the_status_has_the_hash_size_and_version_of_etcdutl() {
    for name in ["3.4", "3.5", "3.6", "3.7", "bumped", "empty"] {
        let theirs = fs::read(fixture(&format!("{name}.json"))).expect("a file");
        let theirs: Value = serde_json::from_slice(&theirs).expect("JSON");
        let sample = Sample::real(name);
        let ours = backup::status(sample.source(), HashCheck::IfPresent, &mut |_| ControlFlow::Continue(()));
        let ours = ours.expect("it is sound");
        let etcd = ours.etcd.expect("it is from etcd");
        assert_eq!(theirs["hash"], ours.hash, "{name}");
        assert_eq!(theirs["totalSize"], etcd.database_size);
        assert_eq!(theirs["version"], etcd.storage_version.unwrap_or_default());
    }
}
