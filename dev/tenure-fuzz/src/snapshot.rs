//! Fuzz targets for snapshots from other members, for backups, and for snapshots of etcd.

use std::path::Path;

use tenure_replica::disk::snapshot::{Reader, SnapshotError, Writer};
use tenure_replica::recover::{FileOffset, RowReader};
use tenure_storage::Fresh;
use tenure_storage::fuzzing::{self, etcd};

use crate::checkpoint;
use crate::cursor::Cursor;

type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// The result does not depend on how a stream is split, and only the writer's format is accepted. The first byte is the size of the pieces.
pub(crate) fn stream(data: &[u8]) {
    let Some((&piece_bytes, stream)) = data.split_first() else { return };
    let whole = taken_apart([stream]);
    let in_pieces = taken_apart(stream.chunks(usize::from(piece_bytes).max(1)));
    match (whole, in_pieces) {
        (Ok(rows), in_pieces) => {
            assert_eq!(in_pieces.as_ref(), Ok(&rows));
            // The version may differ, because readers accept older ones.
            assert_eq!(written(&rows)[12..], stream[12..]);
        }
        (Err(error), in_pieces) => assert!(in_pieces.is_err(), "whole it was refused: {error}"),
    }
}

fn taken_apart<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Result<Rows, SnapshotError> {
    let mut reader = Reader::new();
    let mut rows = Rows::new();
    let mut bytes = 0;
    for piece in pieces {
        bytes += piece.len() as u64;
        reader.take::<SnapshotError>(piece, |_, key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            Ok(())
        })?;
        assert_eq!(reader.bytes(), bytes, "every byte counts once");
    }
    reader.finish()?;
    Ok(rows)
}

/// `tenure snapshot status` and `tenure snapshot restore` refuse a file, or make a data directory from it with which a member can start.
pub(crate) fn backup(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let how = cursor.u8();
    let mut file = match how % 8 {
        0 => cursor.rest().to_vec(),
        1 => {
            // Any bytes, with the size and checksum of a valid backup.
            let mut file = cursor.rest().to_vec();
            file.resize(file.len().next_multiple_of(512), 0);
            file
        }
        _ => {
            // The stream format does not allow longer keys.
            let rows = checkpoint::some_rows(&mut cursor).into_iter();
            written(&rows.filter(|(key, _)| (1..=255).contains(&key.len())).collect())
        }
    };
    if !how.is_multiple_of(8) {
        fuzzing::seal_backup(&mut file);
    }
    let path = checkpoint::scratch().join("backup");
    std::fs::write(&path, &file).expect("the scratch directory can be written");
    restore(&path);
}

/// The same for snapshots of etcd. The input is a whole file, its pages after the meta pages, or the rows of its buckets.
pub(crate) fn etcd(data: &[u8]) {
    let mut cursor = Cursor::new(data);
    let path = checkpoint::scratch().join("backup");
    let write = |file: &[u8]| std::fs::write(&path, file).expect("the scratch directory can be written");
    match cursor.u8() % 3 {
        0 => write(cursor.rest()),
        1 => write(&etcd::with_meta_pages(512, cursor.rest())),
        _ => {
            let mut rows = Vec::new();
            while !cursor.is_empty() {
                let bucket = etcd::BUCKETS[usize::from(cursor.u8()) % etcd::BUCKETS.len()];
                rows.push((bucket, cursor.short().to_vec(), cursor.short().to_vec()));
            }
            etcd::write_rows(&path, &rows);
        }
    }
    restore(&path);
}

fn restore(path: &Path) {
    let root = path.with_file_name("restored");
    let _ = std::fs::remove_dir_all(&root);
    let fresh = Fresh { origin: checkpoint::ORIGIN, members: vec![checkpoint::member()] };
    let Some((origin, rows)) = fuzzing::restore_backup(path, &root, fresh) else { return };
    let mut reader = RowReader::new(origin, 1);
    for (key, value) in &rows {
        reader
            .row(FileOffset { file: "checkpoint", offset: 0 }, key, value)
            .expect("what was restored is sound");
    }
    let loaded = reader.finish("checkpoint").expect("what was restored makes a state");
    loaded.state.assert_invariants();
}

fn written(rows: &Rows) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = Writer::begin(&mut out);
    for (key, value) in rows {
        writer.row(key, value, &mut out);
    }
    writer.end(&mut out);
    out
}
