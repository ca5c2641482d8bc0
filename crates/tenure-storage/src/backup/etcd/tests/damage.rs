//! Damaged snapshots are refused with the cause, and a restore of one leaves nothing.

use std::fs::File;
use std::os::unix::fs::FileExt;

use rustix::fs::{FlockOperation, flock};
use tenure_replica::disk::wal::Origin;
use tenure_state::ids::MemberId;
use tenure_state::members::Member;

use super::*;
use crate::backup::{Advance, Options, Target};
use crate::options::Fresh;

/// Returns the error of a restore.
fn refusal(sample: &Sample, check: HashCheck, flow: ControlFlow<()>) -> BackupError {
    let (name, peer_urls, client_urls) = Default::default();
    let members = vec![Member { id: MemberId(2), name, peer_urls, client_urls, is_learner: false }];
    let fresh = Fresh { origin: Origin { cluster: 1, member: 2 }, members };
    let options = Options { advance: Advance::ToClock, mark_compacted: true };
    let target = Target { root: &sample.dir.path().join("data"), fresh, options, on_progress: &mut |_| flow };
    let error = backup::restore(sample.source(), check, target).expect_err("it is refused");
    assert_eq!(fs::read_dir(sample.dir.path()).expect("a directory").count(), 1, "only the file: {error}");
    error
}

/// Changes each of these bytes in turn.
fn with_each_flip(sample: &Sample, offsets: impl Iterator<Item = usize>, mut check: impl FnMut(usize)) {
    let sound = fs::read(&sample.path).expect("a file");
    let file = File::options().write(true).open(&sample.path).expect("a file");
    for offset in offsets {
        file.write_all_at(&[sound[offset] ^ (1 << (offset % 8))], offset as u64).expect("it can be written");
        check(offset);
        file.write_all_at(&[sound[offset]], offset as u64).expect("it can be written");
    }
}

#[test]
fn a_truncated_snapshot_is_refused_even_without_the_hash_check() {
    let sample = Sample::real("3.7");
    let sound = fs::read(&sample.path).expect("a file");
    let pages = (0..sound.len() - 32).step_by(4096);
    for len in pages.flat_map(|start| [start, start + 9, start + 32, start + 2000]) {
        fs::write(&sample.path, &sound[..len]).expect("a file");
        let error = refusal(&sample, HashCheck::Skip, ControlFlow::Continue(()));
        assert!(matches!(error, BackupError::Torn(_)), "{len} bytes: {error}");
    }
}

#[test]
fn a_missing_or_wrong_hash_is_accepted_only_on_request_and_with_a_warning() {
    let sample = Sample::real("3.7");
    let sound = fs::read(&sample.path).expect("a file");
    let database = &sound[..sound.len() - 32];
    for (end, is_fine_if_optional, error, warning) in [
        (&[][..], true, "add --skip-hash-check", "has no SHA-256"),
        (&[0; 31], false, "its end is missing", "has no SHA-256"),
        (&[0; 32], false, "its SHA-256 does not match", "does not match"),
    ] {
        fs::write(&sample.path, [database, end].concat()).expect("a file");
        let refused = refusal(&sample, HashCheck::Required, ControlFlow::Continue(()));
        assert!(refused.is_damage() && refused.to_string().contains(error), "{refused}");
        assert_eq!(sample.read(HashCheck::IfPresent).is_ok(), is_fine_if_optional);
        assert!(sample.read(HashCheck::Skip).expect("the rows are sound").warnings[0].contains(warning));
    }
}

#[test]
fn the_hash_shows_any_changed_byte() {
    let sample = Sample::real("3.4");
    with_each_flip(&sample, (0..80).chain((80..65_568).step_by(211)), |offset| {
        let status = backup::status(sample.source(), HashCheck::Required, &mut |_| ControlFlow::Continue(()));
        assert!(status.is_err_and(|error| error.is_damage()), "byte {offset}");
    });
}

#[test]
fn a_zeroed_meta_page_is_damage() {
    for start in [0, 4096] {
        let sample = Sample::real("3.7");
        let file = File::options().write(true).open(&sample.path).expect("a file");
        file.write_all_at(&[0; 4096], start).expect("it can be written");
        let error = refusal(&sample, HashCheck::Skip, ControlFlow::Continue(()));
        assert!(matches!(error, BackupError::Damaged { offset, .. } if offset == start), "{error}");
    }
}

#[test]
fn without_the_hash_a_changed_byte_is_refused_or_gives_a_valid_state() {
    let sample = Sample::real("3.4");
    let sound = fs::read(&sample.path).expect("a file");
    let used = (0..sound.len()).filter(|offset| offset % 4096 < 32 || ![0, b'x'].contains(&sound[*offset]));
    let mut refused_count = 0;
    with_each_flip(&sample, used.step_by(13), |offset| {
        if let Err(error) = sample.read(HashCheck::Skip) {
            assert!(error.is_damage(), "byte {offset}: {error}");
            refused_count += 1;
        }
    });
    assert!(refused_count > 100, "only {refused_count} were refused");
}

#[test]
fn the_database_of_a_running_etcd_is_refused() {
    let sample = Sample::real("3.7");
    let etcd = File::open(&sample.path).expect("a file");
    flock(&etcd, FlockOperation::LockExclusive).expect("it is free");
    assert!(matches!(refusal(&sample, HashCheck::Skip, ControlFlow::Continue(())), BackupError::InUse(_)));
}

#[test]
fn an_interrupted_restore_leaves_nothing() {
    let error = refusal(&Sample::real("3.7"), HashCheck::Required, ControlFlow::Break(()));
    assert!(matches!(error, BackupError::Interrupted));
}
