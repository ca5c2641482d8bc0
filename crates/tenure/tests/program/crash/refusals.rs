//! Data directories on which a server must refuse to start. The message names the file and the problem, the exit code
//! matches, and the start changes no file.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use tenure_client::Put;

use crate::harness::{ServerProcess, SmallDisk, block_on, done, program, run, skip, succeeds, tenure};

const FIRST: &str = "log/0000000000000001.wal";
const MIDDLE: &str = "log/0000000000000002.wal";
const CHECKPOINT: &str = "checkpoint/data.mdb";
const DAMAGED: i32 = 65;

/// Creates a directory with several log segments and, if `checkpoint` is set, a checkpoint.
fn written(dir: &Path, checkpoint: bool) {
    let flags: &[&str] = if checkpoint { &[] } else { &["--checkpoint-interval=1h"] };
    let mut server = ServerProcess::spawn(dir, flags);
    let client = server.must_serve();
    block_on(async {
        for number in 0..25 {
            client.put(Put::new(format!("key/{number}"), vec![b'v'; 100_000])).await.expect("it serves");
        }
    });
    if checkpoint {
        // The server writes a checkpoint when it stops.
        server.stop();
    } else {
        server.kill();
    }
}

/// All files that a failed start must not change. The lock file may change, because it contains the PID of the last
/// process.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut waiting = vec![dir.to_owned()];
    while let Some(next) = waiting.pop() {
        for entry in fs::read_dir(next).expect("a directory") {
            let path = entry.expect("a name").path();
            if path.is_dir() {
                waiting.push(path);
            } else if !path.ends_with("LOCK") {
                let bytes = fs::read(&path).expect("a file");
                found.insert(path, bytes);
            }
        }
    }
    found
}

fn refused(dir: &Path, more: &[&str], code: i32, texts: &[&str]) {
    let before = contents(dir);
    let (status, log) = ServerProcess::spawn(dir, more).ends();
    assert_eq!(status.code(), Some(code), "{texts:?}: {log}");
    for text in texts {
        assert!(log.contains(text), "{text:?} is not in: {log}");
    }
    assert!(contents(dir) == before, "a start that was refused changed something: {log}");
}

/// Copies the directory, so that a test can damage the copy.
fn copy(dir: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().expect("a directory");
    done(program("cp", &["-a"]).arg(dir.join(".")).arg(copy.path()));
    copy
}

#[test]
fn a_directory_that_is_not_this_members_is_refused() {
    let letters = tempfile::tempdir().expect("a directory");
    fs::write(letters.path().join("letters.txt"), "dear").expect("a file");
    refused(letters.path(), &[], 1, &["is not empty and not a data directory of Tenure", "letters.txt"]);

    let etcd = tempfile::tempdir().expect("a directory");
    fs::create_dir_all(etcd.path().join("member/wal")).expect("a directory");
    refused(etcd.path(), &[], 1, &["is a data directory of etcd"]);

    let ours = tempfile::tempdir().expect("a directory");
    written(ours.path(), false);
    let token = "--initial-cluster-token=other";
    let newer = copy(ours.path());
    let path = newer.path().join("identity");
    let text = fs::read_to_string(&path).expect("text").replace("format 1\n", "format 7\n");
    let body = text.split("crc").next().expect("the first part is always there");
    fs::write(&path, format!("{body}crc {:08x}\n", crc32c(body.as_bytes()))).expect("a file");
    refused(newer.path(), &[], 1, &["has format 7, but this version of Tenure supports formats up to"]);

    let other = tempfile::tempdir().expect("a directory");
    let mut server = ServerProcess::spawn(other.path(), &[token]);
    server.must_serve();
    server.kill();
    fs::copy(ours.path().join(FIRST), other.path().join(FIRST)).expect("a file");
    refused(other.path(), &[token], DAMAGED, &[FIRST, "files of two members were mixed"]);
}

#[test]
fn damage_is_refused_with_file_and_place() {
    let dir = tempfile::tempdir().expect("a directory");
    written(dir.path(), false);
    let damage = |file: &str, change: &dyn Fn(&mut Vec<u8>), texts: &[&str]| {
        let copy = copy(dir.path());
        let path = copy.path().join(file);
        let mut bytes = fs::read(&path).expect("it is there");
        change(&mut bytes);
        fs::write(&path, bytes).expect("a file");
        refused(copy.path(), &[], DAMAGED, texts);
    };
    let place = |file: &str| format!("{file} is damaged at offset ");
    damage(FIRST, &|bytes| bytes.truncate(500_000), &[&place(FIRST), "tenure check"]);
    damage(MIDDLE, &|bytes| bytes.clear(), &[&place(MIDDLE), "not the header"]);
    damage(MIDDLE, &|bytes| bytes[300_000] ^= 1, &[&place(MIDDLE), "checksum does not match"]);
    damage("identity", &|bytes| bytes[40] ^= 1, &["identity is damaged", "its checksum does not match"]);
    let lose = |file: &str, texts: &[&str]| {
        let copy = copy(dir.path());
        fs::remove_file(copy.path().join(file)).expect("it is there");
        refused(copy.path(), &[], DAMAGED, texts);
    };
    lose(FIRST, &[&format!("{FIRST} is missing"), "tenure export"]);
    lose(MIDDLE, &[&format!("{MIDDLE} is missing")]);
    lose("identity", &["identity is missing"]);
    // The original is intact.
    ServerProcess::spawn(dir.path(), &[]).must_serve();
}

#[test]
fn a_damaged_or_lost_checkpoint_is_refused_by_name() {
    let dir = tempfile::tempdir().expect("a directory");
    written(dir.path(), true);
    // A restart begins a new log after the checkpoint.
    let mut server = ServerProcess::spawn(dir.path(), &[]);
    server.must_serve();
    server.kill();
    let cut = copy(dir.path());
    let path = cut.path().join(CHECKPOINT);
    let bytes = fs::read(&path).expect("it is there");
    fs::write(&path, &bytes[..bytes.len() / 2]).expect("a file");
    refused(cut.path(), &[], DAMAGED, &[&format!("{CHECKPOINT} is damaged at offset ")]);
    fs::remove_file(&path).expect("it is there");
    refused(cut.path(), &[], DAMAGED, &[&format!("{CHECKPOINT} is missing")]);
}

#[test]
fn a_disk_that_cannot_be_written_is_refused() {
    let Some(disk) = SmallDisk::mount() else {
        return skip("no file system can be mounted here");
    };
    let dir = disk.root().join("data");
    let mut server = ServerProcess::spawn(&dir, &[]);
    server.must_serve();
    server.kill();
    assert!(succeeds(&["mount", "-o", "remount,ro", disk.root().to_str().expect("text")]));
    refused(&dir, &[], 1, &["must be writable by user"]);
}

#[test]
fn a_start_and_an_export_that_do_not_fit_say_so_and_leave_the_space_free() {
    let Some(disk) = SmallDisk::mount() else {
        return skip("no file system can be mounted here");
    };
    let (status, log) =
        ServerProcess::spawn(&disk.root().join("data"), &["--wal-segment-bytes=67108864"]).ends();
    assert!(status.code() == Some(1) && log.contains("No space left on device"), "{status}: {log}");
    fs::write(disk.root().join("other"), vec![1; 16 << 20]).expect("the start has left the space free");

    let dir = tempfile::tempdir().expect("a directory");
    written(dir.path(), false);
    let _ = fs::write(disk.root().join("filler"), vec![1; 32 << 20]);
    let (code, _, error) =
        run(tenure(&["export"]).arg(dir.path()).arg("--out").arg(disk.root().join("all.json")));
    assert!(code == Some(1) && error.contains("all.json.part: No space left on device"), "{code:?}: {error}");
}

/// Computes CRC32C, to give a file of a newer format a valid checksum.
pub(super) fn crc32c(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0x82f6_3b78 & (crc & 1).wrapping_neg()))
    })
}
