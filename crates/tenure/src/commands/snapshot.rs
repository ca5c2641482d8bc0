//! `snapshot save | status | restore`.

use std::{
    fs::File,
    io::{self, IsTerminal, Write},
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use sha2::{Digest, Sha256};
use tenure_client::{Client, ClientError};
use tenure_server::{Config, config::Asked};
use tenure_storage::backup::{self, Advance, Options, Restored, Summary};

use super::whole::Whole;
use crate::{
    cli::{Restore, Save, SnapshotStatus},
    duration,
    exit::Failure,
    print::{self, Format, Out, size},
};

const HASH_BYTES: usize = 32;
/// The interval at which progress is shown.
const SHOW_EVERY: Duration = Duration::from_millis(200);

pub async fn save(client: &Client, args: &Save, out: &mut Out) -> Result<()> {
    let path = &args.file;
    let whole = Whole::begin(path, args.overwrite)?;
    let (file, bytes) = receive_from_any(client, &whole).await?;
    whole.finish(&file)?;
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
async fn receive_from_any(client: &Client, whole: &Whole<'_>) -> Result<(File, u64)> {
    let mut others = client.endpoints().count() - 1;
    loop {
        let error = match receive(client, whole).await {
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
async fn receive(client: &Client, whole: &Whole<'_>) -> Result<(File, u64)> {
    let mut snapshot = client.snapshot().await?;
    let mut file = whole.create()?;
    let mut hash = Sha256::new();
    // The last bytes are the hash of all bytes before them.
    let mut tail: Vec<u8> = Vec::new();
    let mut bytes = 0;
    let mut progress = Progress::new();
    while let Some(part) = snapshot.next().await? {
        file.write_all(&part.blob).with_context(|| whole.cannot_write())?;
        bytes += part.blob.len() as u64;
        tail.extend_from_slice(&part.blob);
        let hashed = tail.len().saturating_sub(HASH_BYTES);
        hash.update(&tail[..hashed]);
        tail.drain(..hashed);
        progress.show(bytes, part.remaining_bytes);
    }
    progress.end();
    if hash.finalize().as_slice() != tail {
        bail!("the received backup is incomplete or damaged: its SHA-256 does not match; try again");
    }
    Ok((file, bytes))
}

/// Progress, which is shown on a terminal only.
struct Progress {
    is_watched: bool,
    shown: Instant,
}

impl Progress {
    fn new() -> Progress {
        Progress { is_watched: io::stderr().is_terminal(), shown: Instant::now() }
    }

    fn show(&mut self, bytes: u64, left: u64) {
        if self.is_watched && self.shown.elapsed() >= SHOW_EVERY {
            self.shown = Instant::now();
            let all = bytes + left;
            eprint!("\r{} of about {} \r", size(bytes.cast_signed()), size(all.cast_signed()));
        }
    }

    fn end(&self) {
        if self.is_watched {
            eprint!("\r\x1b[K");
        }
    }
}

pub fn status(args: &SnapshotStatus, out: &mut Out) -> Result<()> {
    let summary = backup::status(&args.file)?;
    match out.format() {
        Format::Table => {
            let Summary { hash, revision, compact_revision, keys, leases, total_size, .. } = &summary;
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

pub fn restore(args: &Restore, out: &mut Out) -> Result<()> {
    // A restore opens no connection, so peer URLs with https:// need no certificate.
    let mut flags = vec![format!("--name={}", args.name), "--peer-auto-tls".to_owned()];
    let data_dir = args.data_dir.as_ref().map(|dir| {
        dir.to_str()
            .map(str::to_owned)
            .ok_or_else(|| Failure::Usage("--data-dir must be valid UTF-8".to_owned()))
    });
    for (flag, value) in [
        ("data-dir", data_dir.transpose()?),
        ("initial-cluster", args.initial_cluster.clone()),
        ("initial-cluster-token", args.initial_cluster_token.clone()),
        ("initial-advertise-peer-urls", args.initial_advertise_peer_urls.clone()),
    ] {
        flags.extend(value.map(|value| format!("--{flag}={value}")));
    }
    // Parsed as the flags of a first start, so that both result in the same member IDs.
    let config = match Config::read(flags, []) {
        Ok(Asked::Serve(config, _)) => config,
        Ok(Asked::Help | Asked::Version) => unreachable!("it was not asked for"),
        Err(error) => return Err(Failure::Usage(error.to_string()).into()),
    };
    let advance = match args.bump_revision.map(i64::try_from) {
        None => Advance::ToClock,
        Some(Ok(bump)) => Advance::By(bump),
        Some(Err(_)) => {
            bail!(Failure::Usage("--bump-revision is too large: revisions must stay below 2^53".to_owned()))
        }
    };
    let options = Options { advance, mark_compacted: args.mark_compacted };
    let Restored { origin, revision, keys, leases, lock_ttl_max } =
        backup::restore(&args.file, &config.data_dir, config.new_cluster(), options)?;
    let dir = config.data_dir.display();
    match out.format() {
        Format::Table => print::note(&format!(
            "{dir} is member {:016x} of the new cluster {:016x}: {keys} keys, {leases} leases, revision {revision}",
            origin.member, origin.cluster
        )),
        Format::Name => out.line(&dir.to_string())?,
        Format::Json | Format::Yaml => out.document(&New {
            data_dir: &config.data_dir,
            cluster: format!("{:016x}", origin.cluster),
            member: format!("{:016x}", origin.member),
            revision,
            keys,
            leases,
        })?,
    }
    explain_restore(advance, lock_ttl_max);
    Ok(())
}

/// Says what the restore means for locks and jobs.
fn explain_restore(advance: Advance, lock_ttl_max: Option<Duration>) {
    match advance {
        Advance::ToClock => print::note(
            "when the cluster starts, its revision jumps to the Unix time in microseconds, so that fencing tokens keep \
             growing",
        ),
        Advance::By(_) => print::warn(
            "with --bump-revision, fencing tokens fall if the old cluster or an earlier restore got beyond the new \
             revision",
        ),
    }
    let in_backup = lock_ttl_max.map(|ttl| format!(", up to {} in this backup", duration::show(ttl)));
    print::warn(&format!(
        "a restore cannot know about locks and job runs after the backup. Their holders may still be working, and a \
         job may run again. Before you start the new cluster, wait until the old one has been down for the longest TTL \
         of your locks and jobs (10s by default{})",
        in_backup.unwrap_or_default()
    ));
}

#[derive(serde::Serialize)]
struct New<'a> {
    data_dir: &'a Path,
    cluster: String,
    member: String,
    revision: i64,
    keys: u64,
    leases: u64,
}
