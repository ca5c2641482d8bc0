//! `snapshot rotate`: saves a backup, verifies it, and only then deletes old ones.
//!
//! It deletes only backups of the *series*: those whose history the new one continues. If it continues none, it starts a new series, and
//! the old one stays for good. The folder remembers the series, because clocks can be wrong, and older backups have no history ID.

mod folder;
mod retention;
mod stamp;

use std::{
    fs::File,
    io::{self, Write},
    ops::ControlFlow,
    path::{Path, PathBuf},
    time::SystemTime,
};

use anyhow::{Context, Result, bail};
use serde::Serialize;
use tenure_client::Client;
use tenure_storage::{
    backup::{self, BackupError, Continuation, Counts, HashCheck, Pass, Source, Summary},
    is_full,
};

use self::{folder::Folder, retention::Rules, stamp::Stamp};
use crate::{
    cli::Rotate,
    exit::Failure,
    files::download::{Download, Retries},
    print::{self, Format, Out, progress::Progress, size},
};

pub async fn rotate(client: &Client, args: &Rotate, out: &mut Out) -> Result<()> {
    let rules = Rules::of(args)?;
    if args.dir == Path::new("-") {
        bail!(Failure::Usage("this needs a directory; for a pipe, use `tenure snapshot save -`".to_owned()));
    }
    let folder = Folder::lock(&args.dir, &args.name)?;
    let series = folder.series(now()?)?;
    let good = last_good(&folder, &series);
    let mut rotation = Rotation { folder, rules, series, good, deleted: Vec::new() };
    let mut retries = Retries::of(client);
    let (stamp, summary) = loop {
        match rotation.save(client).await {
            Ok(Some(saved)) => break saved,
            Ok(None) => {}
            Err(error) => retries.allow(error)?,
        }
    };
    for old in rules.expired(&rotation.series) {
        // The run has succeeded, and an upload may follow it.
        rotation.delete(old).unwrap_or_else(|error| print::warn(&format!("{error:#}")));
    }
    rotation.report(stamp, &summary, out)
}

fn now() -> Result<Stamp> {
    Stamp::of(SystemTime::now()).context("the clock is not between the years 1970 and 9999")
}

/// The newest backup of the series that can be restored.
fn last_good(folder: &Folder, series: &[Stamp]) -> Option<Stamp> {
    let is_good = |stamp: &Stamp| {
        verify(&folder.path(*stamp)).inspect_err(|error| print::warn(&error.to_string())).is_ok()
    };
    series.iter().rev().copied().find(is_good)
}

fn verify(path: &Path) -> Result<Summary, BackupError> {
    let mut progress = Progress::new("verified");
    backup::status(Source::open(path)?, HashCheck::Required, &mut |Pass { bytes, total, .. }| {
        progress.show(bytes, total);
        ControlFlow::Continue(())
    })
}

struct Rotation {
    folder: Folder,
    rules: Rules,
    /// In the order of saving.
    series: Vec<Stamp>,
    good: Option<Stamp>,
    deleted: Vec<PathBuf>,
}

/// A backup that has arrived completely, but may not have fit.
struct Received {
    bytes: u64,
    written_bytes: u64,
    written: io::Result<()>,
    continues_series: bool,
}

impl Rotation {
    /// Adds a verified backup to the series. Returns `None` if the volume was full, and there is more room now.
    async fn save(&mut self, client: &Client) -> Result<Option<(Stamp, Summary)>> {
        let Received { bytes, written_bytes, written, continues_series } = self.receive(client).await?;
        let mut series = if continues_series { self.series.clone() } else { Vec::new() };
        let error = match written {
            Ok(()) => {
                let summary = verify(&self.folder.new_path()).context("the new backup is unusable")?;
                if summary.etcd.is_some() {
                    bail!(
                        "the server is etcd, whose snapshots do not name their cluster; use `tenure snapshot save`"
                    );
                }
                let stamp = self.folder.free_stamp(now()?)?;
                series.push(stamp);
                match self.folder.publish(&series) {
                    Ok(()) => {
                        self.series = series;
                        return Ok(Some((stamp, summary)));
                    }
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        self.folder.remove_leftovers()?;
        let dir = self.folder.dir().display().to_string();
        if !is_full(&error) {
            return Err(error).with_context(|| format!("cannot write to {dir}"));
        }
        if !(continues_series && self.make_room(bytes - written_bytes)?) {
            bail!(
                "{dir} has no room for a backup of {}: {error}. The last good backup and those of other clusters are never \
                 deleted, and deleting the rest would not be enough. Backups from before an upgrade can be in \
                 doubt, and are kept too. Enlarge the volume, or delete files that you no longer need",
                size(bytes.cast_signed())
            );
        }
        Ok(None)
    }

    /// Reads to the end even if a write fails. Nothing may be deleted until the whole backup has shown which cluster it is from.
    async fn receive(&self, client: &Client) -> Result<Received> {
        let mut continuation = self.good.map(|good| Continuation::of(&self.folder.path(good))).transpose()?;
        self.folder.remove_leftovers()?;
        let mut download = Download::start(client).await?;
        let mut file = self.folder.create_new();
        let mut written_bytes = 0;
        while let Some(piece) = download.next().await? {
            if let Some(continuation) = &mut continuation {
                continuation.take(&piece)?;
            }
            file = file.and_then(|mut file: File| file.write_all(&piece).map(|()| file));
            written_bytes = if file.is_ok() { download.bytes() } else { written_bytes };
        }
        Ok(Received {
            bytes: download.bytes(),
            written_bytes,
            written: file.and_then(|file| file.sync_all()),
            continues_series: continuation.is_some_and(|continuation| continuation.holds()),
        })
    }

    /// Returns false, and deletes nothing, if that cannot free enough.
    fn make_room(&mut self, missing_bytes: u64) -> Result<bool> {
        let expiring = self.rules.expired(&[&self.series[..], &[self.folder.free_stamp(now()?)?]].concat());
        let spare = self.series.iter().filter(|stamp| Some(**stamp) != self.good);
        let mut spare: Vec<_> =
            spare.filter_map(|stamp| Some((*stamp, self.folder.bytes(*stamp)?))).collect();
        // First those that this run would delete anyway, then the oldest.
        spare.sort_by_key(|(stamp, _)| !expiring.contains(stamp));
        let Some(doomed) = retention::to_free(&spare, missing_bytes) else { return Ok(false) };
        let dir = self.folder.dir().display().to_string();
        for stamp in doomed {
            let path = self.folder.path(stamp);
            print::warn(&format!(
                "{dir} is full, so {} is deleted early. Enlarge the volume, or keep fewer backups",
                path.display()
            ));
            self.delete(stamp)?;
        }
        Ok(true)
    }

    fn delete(&mut self, stamp: Stamp) -> Result<()> {
        self.folder.delete(stamp)?;
        self.series.retain(|kept| *kept != stamp);
        self.deleted.push(self.folder.path(stamp));
        Ok(())
    }

    fn report(&self, new: Stamp, summary: &Summary, out: &mut Out) -> Result<()> {
        let Rotation { folder, series, deleted, .. } = self;
        let all = folder.stamps()?;
        let paths = |stamps: &[Stamp]| stamps.iter().map(|stamp| folder.path(*stamp)).collect::<Vec<_>>();
        let others: Vec<_> = all.iter().copied().filter(|stamp| !series.contains(stamp)).collect();
        let file = folder.path(new);
        let others = paths(&others);
        match out.format() {
            Format::Table => {
                let Counts { revision, keys, leases, .. } = summary.counts;
                let file = file.display();
                let size = size(summary.total_size.cast_signed());
                print::note(&format!(
                    "{file} saved, {size}: {keys} keys, {leases} leases, revision {revision}"
                ));
                deleted.iter().for_each(|path| print::note(&format!("{} deleted", path.display())));
            }
            Format::Name => out.line(&file.display().to_string())?,
            Format::Json | Format::Yaml => {
                out.document(&Rotated {
                    file: &file,
                    summary,
                    kept: &paths(series),
                    deleted,
                    others: &others,
                })?;
            }
        }
        if let Some(last) = others.last() {
            print::warn(&format!(
                "backups that are never deleted, because they are from another cluster or are unreadable: {}. The last is {}. \
                 Those in doubt or possibly stale also stay. \
                 A cluster that was restored or installed again is another one. Delete them when you no longer need them",
                others.len(),
                last.display()
            ));
        }
        if let Some(last) = all.last().filter(|last| **last > new) {
            print::warn(&format!(
                "{} is older than the new backup, but has a later name: a clock is wrong, or was wrong",
                folder.path(*last).display()
            ));
        }
        Ok(())
    }
}

#[derive(Serialize)]
struct Rotated<'a> {
    file: &'a Path,
    #[serde(flatten)]
    summary: &'a Summary,
    kept: &'a [PathBuf],
    deleted: &'a [PathBuf],
    others: &'a [PathBuf],
}
