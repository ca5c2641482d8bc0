//! Imports exports that are complete, old, saved by other programs, incomplete and wrong.

use std::fs;
use std::ops::ControlFlow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};
use tenure_replica::disk::wal::Origin;
use tenure_state::command::{LeaseDetails, LeaseTerms};
use tenure_state::ids::MemberId;
use tenure_state::members::Member;

use super::*;
use crate::backup::{Advance, Options};
use crate::inspect;
use crate::options::Fresh;

/// Has every field. In UTF-16, `上` and `ਅĀ` contain the bytes of a line break.
const EXPORT: &str = r#"{"kind":"cluster","revision":90,"auth_enabled":true,"auth_revision":20}
{"kind":"key","key":"AP8K","value":"/wAK","create_revision":2,"mod_revision":7,"version":3}
{"kind":"key","key":"YQ==","value":"","create_revision":7,"mod_revision":7,"version":1,"lease":"0000000000000001"}
{"kind":"key","key":"Yg==","value":"","create_revision":4,"mod_revision":4,"version":1,"lease":"ffffffffffffffff"}
{"kind":"lease","id":"ffffffffffffffff","ttl_ms":200,"remaining_ms":0,"grace_ms":900,"grace_remaining_ms":600,"late_ms":300,"age_ms":500}
{"kind":"lease","id":"0000000000000001","ttl_ms":0,"remaining_ms":4000,"parent":"0000000000000002","age_ms":10}
{"kind":"lease","id":"0000000000000002","ttl_ms":5000,"remaining_ms":4000,"parent":"7fffffffffffffff","holder":"上ਅĀਅ","user":"ann","resource":"�","resource_base64":"/w==","grace_ms":2000,"lifetime_ms":60000,"age_ms":30000,"forget":true,"reserved":true,"renewal_id":"0000000000000009"}
{"kind":"lease","id":"7fffffffffffffff","ttl_ms":10000,"remaining_ms":9000,"age_ms":80000}
{"kind":"user","name":"ann","has_password":true,"roles":["staff"]}
{"kind":"user","name":"root","has_password":false,"roles":["root"]}
{"kind":"role","name":"staff","permissions":[{"key":"YQ==","access":"read"},{"key":"YQ==","range_end":"Yg==","access":"readwrite"},{"key":"eg==","range_end":"AA==","access":"write"}]}
{"kind":"end"}
"#;

fn read(input: &mut dyn BufRead, allow_incomplete: bool) -> Result<(Imported, Report), ImportError> {
    super::read(input, allow_incomplete, &std::env::temp_dir())
}

fn imported(bytes: impl AsRef<[u8]>, allow_incomplete: bool) -> (State, Report) {
    let (Imported { state, .. }, report) = read(&mut bytes.as_ref(), allow_incomplete).expect("it is valid");
    state.assert_invariants();
    (state, report)
}

#[track_caller]
fn assert_refused(text: &str, expected: &str) {
    let error = read(&mut text.as_bytes(), false).map(drop).expect_err(expected).to_string();
    assert!(error.starts_with(expected), "{error}");
}

fn without(numbers: &[u64]) -> String {
    let kept = EXPORT.split_inclusive('\n').zip(1..);
    kept.map(|(line, number)| if numbers.contains(&number) { "\n" } else { line }).collect()
}

fn with(number: usize, field: &str, value: Value) -> String {
    let mut lines: Vec<Value> = EXPORT.lines().map(|line| line.parse().expect("JSON")).collect();
    lines[number - 1][field] = value;
    lines.iter().map(|line| line.to_string() + "\n").collect()
}

fn restore(root: &Path, flow: ControlFlow<()>) -> Result<Restored, BackupError> {
    restore_export(EXPORT, root, flow)
}

fn restore_export(export: &str, root: &Path, flow: ControlFlow<()>) -> Result<Restored, BackupError> {
    let (name, peer_urls, client_urls) = Default::default();
    let members = vec![Member { id: MemberId(2), name, peer_urls, client_urls, is_learner: false }];
    let fresh = Fresh { origin: Origin { cluster: 1, member: 2 }, members };
    let options = Options { advance: Advance::ToClock, mark_compacted: true };
    let target = Target { root, fresh, options, on_progress: &mut |_| flow };
    read(&mut export.as_bytes(), false).expect("it is valid").0.restore(Path::new("export"), target)
}

fn exported(root: &Path) -> String {
    let mut out = Vec::new();
    inspect::export(root, &mut out).expect("a data directory");
    String::from_utf8(out).expect("text")
}

#[test]
fn a_round_trip_loses_only_passwords() {
    let (state, report) = imported(EXPORT, false);
    // No field has its default, so that the round trip covers all of them.
    let details = LeaseDetails {
        holder: "上ਅĀਅ".to_owned(),
        user: "ann".to_owned(),
        resource: vec![0xff].into(),
        grace: Nanos::from_secs(2),
        lifetime: Nanos::from_secs(60),
        forget: true,
        reserved: true,
        renewal_id: LeaseId(9),
        // An export has none of these.
        cache_prefix: None,
        release_hash: None,
        broken: None,
    };
    let [ttl, granted_at, clock, base, deadline] = [5, 50, 80, 84, 86].map(Nanos::from_secs);
    let terms = LeaseTerms { id: LeaseId(2), ttl, parent: LeaseId(i64::MAX), details: Some(details.into()) };
    assert_eq!(state.lease(LeaseId(2)), Some(LeaseRow { terms, deadline, base, granted_at, depth: 1 }));
    assert_eq!((state.clock(), state.compacted()), (clock, Revision(90)));
    assert_eq!(report.need_password, ["ann"]);

    let dir = tempfile::tempdir().expect("a directory");
    restore(dir.path(), ControlFlow::Continue(())).expect("it is empty");
    assert_eq!(exported(dir.path()), EXPORT.replace(r#"password":true"#, r#"password":false"#));
    assert!(crate::fuzzing::import(EXPORT.as_bytes()));
}

/// The export with these prefixes for strict caches.
fn with_caches(prefixes: impl IntoIterator<Item = Vec<u8>>) -> String {
    let line = |prefix| json!({"kind": "caches", "prefix": BASE64.encode(prefix)}).to_string() + "\n";
    let end = "{\"kind\":\"end\"}\n";
    EXPORT.replace(end, &(prefixes.into_iter().map(line).collect::<String>() + end))
}

#[test]
fn prefixes_for_strict_caches_survive_a_round_trip_and_have_limits() {
    let export = with_caches([b"a/".to_vec(), vec![0xff; 256]]);
    let (state, _) = imported(&export, false);
    assert_eq!(state.cache_prefix(b"a/"), Some(&CachePrefix::new("a/".into(), Revision(90))));
    assert_eq!(state.resolve_renewal(LeaseId(9)), LeaseId(2));
    let dir = tempfile::tempdir().expect("a directory");
    restore_export(&export, dir.path(), ControlFlow::Continue(())).expect("it is empty");
    assert_eq!(exported(dir.path()), export.replace(r#"password":true"#, r#"password":false"#));

    for prefix in [Vec::new(), vec![1; 257]] {
        assert_refused(&with_caches([prefix]), "line 12: prefix must have 1 to 256 bytes");
    }
    imported(with_caches((0..100).map(|byte| vec![byte])), false);
    assert_refused(&with_caches((0..101).map(|byte| vec![byte])), "line 112: at most 100 prefixes");
}

#[test]
fn a_renewal_id_means_only_one_lease() {
    for taken in ["0000000000000009", "0000000000000001", "7fffffffffffffff"] {
        assert_refused(
            &with(8, "renewal_id", json!(taken)),
            &format!("line 8: renewal_id {taken} is already in use"),
        );
    }
    assert_refused(&with(8, "renewal_id", json!("0000000000000000")), "line 8: renewal_id is not a lease ID");
}

#[test]
fn order_layout_and_encoding_do_not_change_the_state() {
    let expected = imported(EXPORT, false).0.digest();
    let indent = |line: &str| format!("{:#}\n", line.parse::<Value>().expect("JSON"));
    for text in [
        EXPORT.lines().rev().collect::<Vec<_>>().join(" \n\n"),
        EXPORT.lines().map(indent).collect(),
        format!("\u{feff}{}", EXPORT.replace('\n', "\r\n")),
    ] {
        let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
        for bytes in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(imported(bytes, false).0.digest(), expected, "{text}");
        }
    }
}

#[test]
fn an_export_that_is_cut_off_anywhere_is_refused() {
    for len in 0..EXPORT.trim_end().len() {
        let error = read(&mut &EXPORT.as_bytes()[..len], false).map(drop).expect_err("it is cut off");
        assert!(error.to_string().contains(if len == 0 { "empty" } else { "cut off" }), "{len}: {error}");
    }
}

#[test]
fn a_wrong_line_is_refused_with_its_number_and_the_cause() {
    for (line, field, value, cause) in [
        (1, "revision", json!(0), "revision is 0; the minimum is 1"),
        (2, "kind", json!("kee"), "unknown variant `kee`"),
        (2, "leese", json!("0000000000000001"), "unknown field `leese`"),
        (2, "key", json!(""), "key is empty"),
        (2, "value", json!("plain text"), "value is not base64"),
        (2, "version", json!(0), "version is 0"),
        (2, "create_revision", json!(7), "version must be 1 if"),
        (2, "create_revision", json!(8), "create_revision is above"),
        (2, "mod_revision", json!(i64::MAX), "mod_revision is 9223372036854775807; the maximum"),
        (3, "lease", json!(1), "invalid type: integer `1`, expected a string"),
        (3, "lease", json!("0000000000000000"), "lease is not a lease ID"),
        (4, "key", json!("AP8K"), "line 2 already describes this key"),
        (5, "remaining_ms", json!(1), "a lease with remaining_ms above 0 is not late"),
        (6, "parent", Value::Null, "ttl_ms can be 0 only with a parent"),
        (6, "parent", json!("0000000000000001"), "the parents of lease 0000000000000001 lead to no root"),
        (8, "id", json!("0000000000000001"), "line 6 already describes this lease"),
        (8, "ttl_ms", json!(9_000_000_000_001_u64), "ttl_ms is 9000000000001; the maximum"),
        (8, "reserved", json!(true), "a reserved lease needs a user"),
        (10, "name", json!("ann"), "line 9 already describes this user"),
        (
            11,
            "permissions",
            json!([{"key": "Yg==", "range_end": "YQ==", "access": "read"}]),
            "range_end is not",
        ),
    ] {
        assert_refused(&with(line, field, value), &format!("line {line}: {cause}"));
    }
    assert_refused(&EXPORT.repeat(2), "line 13: line 1 already describes this cluster");
    assert_refused("\n{\n  kind\n}", "line 3: invalid JSON in column 3");
    assert_refused("[]", "line 1: expected an object, not an array");
}

#[test]
fn a_tree_can_be_as_deep_as_on_a_server_and_no_child_outlives_its_parent() {
    let lease = |id: u64| {
        let parent = (id > 1).then(|| format!("{:016x}", id - 1));
        json!({"kind": "lease", "id": format!("{id:016x}"), "parent": parent, "ttl_ms": id, "remaining_ms": id})
    };
    let chain = |len: u64| (1..=len).map(|id| lease(id).to_string() + "\n").collect::<String>();
    let deepest = imported(chain(65), false).0.lease(LeaseId(65)).expect("it is imported");
    assert_eq!((deepest.depth, deepest.deadline), (64, Nanos::from_millis(1)));
    assert_refused(&chain(66), "line 66: more than 64 leases");
}

#[test]
fn what_depends_on_a_missing_line_is_refused_or_left_out() {
    for (missing, cause, left) in [
        (1, "line 1: the start of the export is missing", (3, 4)),
        (5, "line 4: lease ffffffffffffffff of key b is missing", (2, 3)),
        (8, "line 7: parent 7fffffffffffffff of lease 0000000000000002 is missing", (2, 1)),
        (10, "line 1: authentication needs the user root", (3, 4)),
        (11, "line 9: role staff of user ann is missing", (3, 4)),
        (12, "line 11: the export is cut off", (3, 4)),
    ] {
        assert_refused(&without(&[missing]), cause);
        let (state, report) = imported(without(&[missing]), true);
        assert!(report.gaps[0].to_string().starts_with(cause), "{report:?}");
        assert_eq!((state.stats().keys, state.stats().leases), left, "{cause}");
        assert!(state.auth().is_enabled(), "{cause}");
    }
}

#[test]
fn in_doubt_authentication_is_enabled() {
    let is_enabled = |text: String, allow_incomplete| imported(text, allow_incomplete).0.auth().is_enabled();
    assert!(is_enabled(without(&[1, 12]), false), "an old export with root");
    assert!(is_enabled(without(&[1, 10, 12]), true), "root may be lost");
    assert!(!is_enabled(without(&[1, 10, 12]), false), "there was no root");
    assert!(!is_enabled(with(1, "auth_enabled", json!(false)), false));
}

#[test]
fn a_directory_that_lost_its_clock_and_a_lease_leaves_no_key_for_longer_than_its_ttl() {
    let dir = tempfile::tempdir().expect("a directory");
    restore(dir.path(), ControlFlow::Continue(())).expect("it is empty");
    let path = dir.path().join(tenure_replica::recover::CHECKPOINT_FILE);
    let mut bytes = fs::read(&path).expect("a file");
    let clock = Nanos::from_secs(80).0.to_le_bytes();
    for part in [&clock[..], "上ਅ".as_bytes()] {
        let at = bytes.windows(part.len()).position(|window| window == part).expect("it is in a row");
        bytes[at] ^= 1;
    }
    fs::write(&path, bytes).expect("a file");

    let (state, report) = imported(exported(dir.path()), false);
    assert!(report.is_damaged && report.is_auth_guessed && report.is_auth_enabled, "{report:?}");
    assert_eq!((state.key(b"a"), state.stats().keys, report.gaps.len()), (None, 2, 2));
    let root = state.lease(LeaseId(i64::MAX)).expect("it is readable");
    assert!((9_000..=10_000).contains(&(root.deadline - state.clock()).as_millis()), "{root:?}");
}

#[test]
fn an_interrupted_import_leaves_nothing() {
    let dir = tempfile::tempdir().expect("a directory");
    for root in [dir.path(), &dir.path().join("new")] {
        assert!(matches!(restore(root, ControlFlow::Break(())), Err(BackupError::Interrupted)));
        assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 0);
    }
}

#[test]
fn a_link_to_a_new_volume_is_filled_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let [volume, link] = ["volume", "link"].map(|name| dir.path().join(name));
    fs::create_dir_all(volume.join("lost+found")).expect("a directory");
    std::os::unix::fs::symlink(&volume, &link).expect("a link");
    restore(&link, ControlFlow::Continue(())).expect("it counts as empty");
    assert!(matches!(restore(&link, ControlFlow::Continue(())), Err(BackupError::NotEmpty { .. })));
    assert_eq!(inspect::check(&volume).expect("a data directory").findings, []);
}
