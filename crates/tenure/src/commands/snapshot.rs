//! `tenure snapshot save` and `status`: download a backup from a member, and verify and describe a backup file.

use std::{fs::File, io::Write, path::Path, sync::Arc};

use anyhow::{Context, Result};
use tenure_client::Client;
use tenure_storage::backup::{self, Counts, Source, Summary};

use crate::{
    cli::{Save, SnapshotStatus},
    files::{
        download::{Download, Retries},
        interruptible,
        output_file::OutputFile,
        pipe::Pipe,
    },
    print::{self, Format, Out, size},
};

pub async fn save(client: &Client, args: &Save, out: &mut Out) -> Result<()> {
    let path = &args.file;
    if let Some(pipe) = Pipe::open(path)? {
        return save_to_pipe(client, Arc::new(pipe)).await;
    }
    let output_file = OutputFile::begin(path, args.overwrite)?;
    let mut retries = Retries::of(client);
    let (file, bytes) = loop {
        match receive(client, &output_file).await {
            Ok(received) => break received,
            Err(error) => retries.allow(error)?,
        }
    };
    output_file.finish(&file)?;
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

/// Writes the received data. Also returns the number of bytes.
async fn receive(client: &Client, output_file: &OutputFile<'_>) -> Result<(File, u64)> {
    let mut download = Download::start(client).await?;
    let mut file = output_file.create()?;
    while let Some(piece) = download.next().await? {
        file.write_all(&piece).with_context(|| output_file.cannot_write())?;
    }
    Ok((file, download.bytes()))
}

/// It cannot start again at another endpoint, because the reader already has the first bytes.
async fn save_to_pipe(client: &Client, pipe: Arc<Pipe>) -> Result<()> {
    let mut download = Download::start(client).await?;
    let incomplete = || format!("the backup in {} is incomplete, and must not be used", pipe.name);
    while let Some(piece) = download.next().await.with_context(incomplete)? {
        // On another thread, so that the connection still answers pings while the reader is slow.
        let pipe = Arc::clone(&pipe);
        tokio::task::spawn_blocking(move || pipe.write(&piece[..])).await??;
    }
    pipe.finish()?;
    let bytes = download.bytes();
    drop(download);
    print::note(&format!("backup written to {}, {}", pipe.name, size(bytes.cast_signed())));
    Ok(())
}

pub fn status(args: SnapshotStatus, out: &mut Out) -> Result<()> {
    let source = Source::open(&args.file)?;
    let hash_check = args.hash.check();
    let name = source.name().to_owned();
    let summary =
        interruptible::run(move |on_progress| Ok(backup::status(source, hash_check, on_progress)?))?;
    summary.warnings.iter().for_each(|warning| print::warn(warning));
    match out.format() {
        Format::Table => {
            let Summary { hash, counts, compact_revision, total_size, .. } = &summary;
            let Counts { revision, keys, leases, .. } = counts;
            if summary.etcd.is_some() {
                let file = name.display();
                let used = size(summary.size_in_use.cast_signed());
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
                summary.history_id.clone().unwrap_or_else(|| "-".to_owned()),
            ];
            out.table(&["HASH", "REVISION", "COMPACTED", "KEYS", "LEASES", "SIZE", "HISTORY"], &[row])?;
        }
        Format::Name => out.line(&args.file.display().to_string())?,
        Format::Json | Format::Yaml => out.document(&summary)?,
    }
    Ok(())
}
