//! `snapshot restore`, and what `import` shares with it: both create the data directory of a member of a new cluster.

use std::{
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Result, bail};
use serde::Serialize;
use tenure_server::{Config, config::Asked};
use tenure_storage::{
    Fresh,
    backup::{self, Advance, BackupError, Options, Restored, Target},
};

use super::progress::Progress;
use crate::{
    child::{Signals, die_of},
    cli::{NewMember, Restore},
    duration,
    exit::Failure,
    print::{self, Format, Out},
};

pub fn restore(args: Restore, out: &mut Out) -> Result<()> {
    let plan = Plan::of(&args.member)?;
    let restored = plan.write(move |target| backup::restore(&args.file, target))?;
    plan.report(restored, "backup", (), out)
}

/// The checked flags.
#[derive(Clone)]
pub struct Plan {
    pub data_dir: PathBuf,
    fresh: Fresh,
    options: Options,
}

impl Plan {
    pub fn of(args: &NewMember) -> Result<Plan> {
        // A restore opens no connection, so peer URLs with https:// need no certificate.
        let mut flags = vec![format!("--name={}", args.name), "--peer-auto-tls".to_owned()];
        let data_dir = args.data_dir.as_ref().map(|dir| {
            dir.to_str()
                .map(str::to_owned)
                .ok_or_else(|| Failure::Usage("--data-dir must be valid UTF-8".to_owned()))
        });
        for (flag, value) in [
            // The server then ignores all other flags.
            ("config-file", args.config_file.clone()),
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
                bail!(Failure::Usage(
                    "--bump-revision is too large: revisions must stay below 2^53".to_owned()
                ))
            }
        };
        let options = Options { advance, mark_compacted: args.mark_compacted };
        Ok(Plan { fresh: config.new_cluster(), data_dir: config.data_dir, options })
    }

    /// Runs a restore and shows its progress. A signal ends the process when the restore has deleted its files, and a second one at once.
    pub fn write(
        &self,
        restore: impl FnOnce(Target<'_>) -> Result<Restored, BackupError> + Send + 'static,
    ) -> Result<Restored> {
        let Plan { data_dir, fresh, options } = self.clone();
        let stop = Arc::new(AtomicBool::new(false));
        let must_stop = Arc::clone(&stop);
        let work = move || {
            let mut progress = Progress::new("wrote");
            let on_progress = &mut |bytes| {
                progress.show(bytes, None);
                if must_stop.load(Ordering::Relaxed) {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            };
            restore(Target { root: &data_dir, fresh, options, on_progress })
        };
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            let mut signals = Signals::catch()?;
            let mut work = tokio::task::spawn_blocking(work);
            let signal = tokio::select! {
                done = &mut work => return Ok(done??),
                signal = signals.next() => signal,
            };
            stop.store(true, Ordering::Relaxed);
            tokio::select! {
                done = work => done?.map_err(|_| die_of(signal)),
                signal = signals.next() => Err(die_of(signal)),
            }
        })
    }

    /// `source` is the kind of file. `more` has further fields for JSON and YAML.
    pub fn report(
        &self,
        restored: Restored,
        source: &str,
        more: impl Serialize,
        out: &mut Out,
    ) -> Result<()> {
        let Restored { origin, revision, keys, leases, lock_ttl_max } = restored;
        let [cluster, member] = [origin.cluster, origin.member].map(|id| format!("{id:016x}"));
        let dir = self.data_dir.display();
        match out.format() {
            Format::Table => print::note(&format!(
                "{dir} is member {member} of the new cluster {cluster}: {keys} keys, {leases} leases, revision {revision}"
            )),
            Format::Name => out.line(&dir.to_string())?,
            Format::Json | Format::Yaml => {
                out.document(&New {
                    data_dir: &self.data_dir,
                    cluster,
                    member,
                    revision,
                    keys,
                    leases,
                    more,
                })?;
            }
        }
        if self.fresh.members.len() == 1 {
            print::note("the cluster has only this member; for more, set --initial-cluster or --config-file");
        }
        explain_restore(source, self.options.advance, lock_ttl_max);
        Ok(())
    }
}

/// Says what the restore means for locks and jobs.
fn explain_restore(source: &str, advance: Advance, lock_ttl_max: Option<Duration>) {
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
    let in_source = lock_ttl_max.map(|ttl| format!(", up to {} in this {source}", duration::show(ttl)));
    print::warn(&format!(
        "a restore cannot know about locks and job runs after the {source}. Their holders may still be working, and a \
         job may run again. Before you start the new cluster, wait until the old one has been down for the longest TTL \
         of your locks and jobs (10s by default{})",
        in_source.unwrap_or_default()
    ));
}

#[derive(Serialize)]
struct New<'a, M> {
    data_dir: &'a Path,
    cluster: String,
    member: String,
    revision: i64,
    keys: u64,
    leases: u64,
    #[serde(flatten)]
    more: M,
}
