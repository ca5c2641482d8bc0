//! `snapshot save | status`.

use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use sha2::{Digest, Sha256};
use tenure_client::{Client, ClientError};
use tenure_storage::backup::{self, Counts, HashCheck, Summary};

use super::{atomic_file::AtomicFile, interruptible, progress::Progress};
use crate::{
    cli::{Save, SnapshotStatus},
    print::{self, Format, Out, size},
};

const HASH_BYTES: usize = 32;

pub async fn save(client: &Client, args: &Save, out: &mut Out) -> Result<()> {
    let path = &args.file;
    let atomic_file = AtomicFile::begin(path, args.overwrite)?;
    let (file, bytes) = receive_from_any(client, &atomic_file).await?;
    atomic_file.finish(&file)?;
    match out.format() {
        Format::Table => print::note(&format!("{} saved, {}", path.display(), size(bytes.cast_signed()))),
        Format::Name => out.line(&path.display().to_string())?,
        Format::Json | Format::Yaml => out.document(&Saved { file: path, total_size: bytes })?,
    }
    Ok(())
}

#[derive(serde::Serialize)]
struct Saved<'a> {
    file: &'a Path,
    total_size: u64,
}

/// If the connection breaks, it starts again from the beginning at the next endpoint.
async fn receive_from_any(client: &Client, atomic_file: &AtomicFile<'_>) -> Result<(File, u64)> {
    let mut others = client.endpoints().count() - 1;
    loop {
        let error = match receive(client, atomic_file).await {
            Ok(received) => return Ok(received),
            Err(error) => error,
        };
        let broke = matches!(error.downcast_ref(), Some(ClientError::Broken { .. }));
        if others == 0 || !broke {
            return Err(error);
        }
        others -= 1;
        print::warn(&format!("{error}; starting again at the next endpoint"));
    }
}

/// Writes the received data. Also returns the number of bytes.
async fn receive(client: &Client, atomic_file: &AtomicFile<'_>) -> Result<(File, u64)> {
    let mut snapshot = client.snapshot().await?;
    let mut file = atomic_file.create()?;
    let mut hash = Sha256::new();
    // The last bytes are the hash of all bytes before them.
    let mut tail: Vec<u8> = Vec::new();
    let mut bytes = 0;
    let mut progress = Progress::new("received");
    while let Some(part) = snapshot.next().await? {
        file.write_all(&part.blob).with_context(|| atomic_file.cannot_write())?;
        bytes += part.blob.len() as u64;
        tail.extend_from_slice(&part.blob);
        let hashed = tail.len().saturating_sub(HASH_BYTES);
        hash.update(&tail[..hashed]);
        tail.drain(..hashed);
        progress.show(bytes, Some(bytes + part.remaining_bytes));
    }
    if hash.finalize().as_slice() != tail {
        bail!("the received backup is incomplete or damaged: its SHA-256 does not match; try again");
    }
    Ok((file, bytes))
}

/// Verifies a backup, and prints its warnings.
fn summary(file: PathBuf, hash_check: HashCheck) -> Result<Summary> {
    let summary = interruptible::run(move |on_progress| Ok(backup::status(&file, hash_check, on_progress)?))?;
    summary.warnings.iter().for_each(|warning| print::warn(warning));
    Ok(summary)
}

pub fn status(args: SnapshotStatus, out: &mut Out) -> Result<()> {
    let summary = summary(args.file.clone(), args.hash.check())?;
    match out.format() {
        Format::Table => {
            let Summary { hash, counts, compact_revision, total_size, .. } = &summary;
            let Counts { revision, keys, leases, .. } = counts;
            if summary.etcd.is_some() {
                let (file, used) = (args.file.display(), size(summary.size_in_use.cast_signed()));
                print::note(&format!(
                    "{file} is a snapshot of etcd. In Tenure, its data counts as {used} towards --quota-backend-bytes"
                ));
            }
            let row = vec![
                // Decimal, as JSON and `endpoint hashkv` have it.
                hash.to_string(),
                revision.to_string(),
                // Nothing was compacted yet.
                if *compact_revision < 0 { "-".to_owned() } else { compact_revision.to_string() },
                keys.to_string(),
                leases.to_string(),
                size(total_size.cast_signed()),
            ];
            out.table(&["HASH", "REVISION", "COMPACTED", "KEYS", "LEASES", "SIZE"], &[row])?;
        }
        Format::Name => out.line(&args.file.display().to_string())?,
        Format::Json | Format::Yaml => out.document(&summary)?,
    }
    Ok(())
}
