//! Logs with an entry that stops a member: an invalid one of an older version, and one that no version can apply.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};
use tenure_client::{Get, KeyRange, Put};

use super::refusals::crc32c;
use crate::harness::{ServerProcess, TENURE, block_on, done, output_of, program, require_programs, tenure};

const DAMAGED: Option<i32> = Some(65);

fn on(command: &[&str], path: &Path) -> Command {
    let mut command = tenure(command);
    command.arg(path);
    command
}

/// Puts `new` keys, and returns all keys.
fn keys_after(server: &mut ServerProcess, new: &[&'static str]) -> Vec<String> {
    let client = server.must_serve();
    block_on(async {
        for key in new {
            client.put(Put::new(*key, "")).await.expect("it serves");
        }
        let found = client.get(Get::new(KeyRange::all())).await.expect("it serves");
        found.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect()
    })
}

/// `e668221` wrote this directory. Between the puts of `first` and `second`, it applied a Resign and a Proclaim without a key. It died in
/// the last entry, a Proclaim that puts the empty key.
#[test]
fn an_entry_that_stopped_an_older_version_is_refused() {
    require_programs!("tar", "gzip");
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/program/crash/bad_entries/empty-key.tar.gz");
    for flags in [&[][..], &["--force-new-cluster"]] {
        let dir = tempfile::tempdir().expect("a directory");
        done(program("tar", &["-xzf", archive, "-C"]).arg(dir.path()));
        let data = dir.path().join("data");
        assert!(done(on(&["check"], &data)).contains("intact"));
        let exported = done(on(&["export"], &data));
        assert!(exported.starts_with(r#"{"kind":"cluster","revision":3,"#), "{exported}");
        assert_eq!(exported.matches(r#""kind":"key""#).count(), 2, "{exported}");

        let mut server = ServerProcess::spawn(&data, flags);
        assert_eq!(keys_after(&mut server, &["third"]), ["first", "second", "third"]);
        server.stop();
    }
}

#[test]
fn an_entry_that_cannot_be_decoded_is_named_and_all_before_it_is_saved() {
    is_named_and_saved(|record| record[FRAME_BYTES + 1] = 200, "unknown", "unknown type 200");
}

#[test]
fn an_entry_that_breaks_an_assertion_is_named_and_all_before_it_is_saved() {
    // The record says that the put is a change of members.
    is_named_and_saved(|record| record[4] = 2, "Put", "is not of the kind that its command is");
}

fn is_named_and_saved(spoil: fn(&mut [u8]), kind: &str, cause: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    let [data, file, new] = ["data", "all.jsonl", "new"].map(|name| dir.path().join(name));
    // The first key is in the checkpoint, and the others are only in the log.
    let mut server = ServerProcess::spawn(&data, &[]);
    keys_after(&mut server, &["a"]);
    server.stop();
    let mut server = ServerProcess::spawn(&data, &["--checkpoint-interval=1h"]);
    keys_after(&mut server, &["b", "spoiled", "c"]);
    server.kill();
    let names = fs::read_dir(data.join("log")).expect("a log").map(|file| file.expect("a name").file_name());
    let segments = names.map(|name| format!("log/{}", name.display())).filter(|name| name.ends_with(".wal"));
    let segment = segments.max().expect("a segment");
    let (offset, term, index) = rewrite(&data.join(&segment), b"spoiled", spoil);

    let checked = output_of(on(&["check", "-o", "json"], &data));
    assert_eq!(checked.status.code(), DAMAGED);
    let report: Value = serde_json::from_slice(&checked.stdout).expect("JSON");
    assert_eq!(report["bad_entry"], json!({"index": index, "term": term, "kind": kind}));
    let finding = &report["findings"][0];
    assert_eq!((&finding["file"], &finding["offset"]), (&json!(segment), &json!(offset)));
    let table = String::from_utf8(output_of(on(&["check"], &data)).stdout).expect("text");
    let named = format!("entry {index} (term {term}, kind {kind}) cannot be applied");
    assert!(table.contains(&named) && table.contains(cause) && table.contains("tenure export"), "{table}");

    let without_core_dump = program("sh", &["-c", r#"ulimit -c 0 && exec "$@""#, "sh", TENURE]);
    let (status, log) = ServerProcess::spawn_as(without_core_dump, &data, &[] as &[&str]).ends();
    let named = format!("entry {index} of the log cannot be applied");
    assert!(!status.success() && log.contains(&named) && log.contains("tenure export"), "{log}");

    let exported = output_of(on(&["export", "--out"], &file).arg(&data));
    assert_eq!(exported.status.code(), DAMAGED);
    assert!(String::from_utf8_lossy(&exported.stderr).contains(&format!("entry {index} cannot be applied")));
    done(on(&["import", "--data-dir"], &new).arg(&file));
    assert_eq!(keys_after(&mut ServerProcess::spawn(&new, &[]), &[]), ["a", "b"]);
}

const HEADER_BYTES: usize = 512;
const SEED_AT: usize = 40;
const FRAME_BYTES: usize = 40;

/// Changes the record that contains `mark`, and corrects its checksums. Returns its offset, term and index.
fn rewrite(segment: &Path, mark: &[u8], change: fn(&mut [u8])) -> (usize, u64, u64) {
    let mut bytes = fs::read(segment).expect("a segment");
    let number = |bytes: &[u8], at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"));
    let seed = number(&bytes, SEED_AT).to_le_bytes();
    let mut offset = HEADER_BYTES;
    let record = loop {
        let len = FRAME_BYTES + number(&bytes, offset) as u32 as usize;
        if bytes[offset..offset + len].windows(mark.len()).any(|window| window == mark) {
            break &mut bytes[offset..offset + len];
        }
        offset += len.next_multiple_of(8);
    };
    change(record);
    let frame = [&seed[..], &(offset as u64).to_le_bytes(), &record[..32]].concat();
    let checksums = [crc32c(&[&frame, &record[FRAME_BYTES..]].concat()), crc32c(&frame)];
    record[32..FRAME_BYTES].copy_from_slice(checksums.map(u32::to_le_bytes).as_flattened());
    let found = (offset, number(record, 8), number(record, 16));
    fs::write(segment, bytes).expect("a file");
    found
}
