//! `snapshot convert`: writes a backup as a snapshot of etcd, and says what etcd cannot keep.

use std::{
    env, fs,
    io::Seek,
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use serde::Serialize;
use tenure_storage::backup::{self, Converted, Counts, Loss, Source};

use crate::{
    cli::Convert,
    exit::Failure,
    files::{interruptible, output_file::OutputFile, pipe::Pipe},
    print::{self, Format, Out, size},
};

/// etcd's default, which limits the size of its file.
const ETCD_QUOTA_BYTES: u64 = 2 << 30;

pub fn convert(args: Convert, out: &mut Out) -> Result<()> {
    let Convert { format: _, from, to, overwrite } = args;
    if fs::canonicalize(&from).is_ok_and(|from| fs::canonicalize(&to).is_ok_and(|to| from == to)) {
        bail!(Failure::Usage("the result would replace the backup; choose another name for it".to_owned()));
    }
    let pipe = Pipe::open(&to)?;
    let source = Source::open(&from)?;
    // Standard output may be the pipe.
    let format = if pipe.is_some() { Format::Table } else { out.format() };
    let name = pipe.as_ref().map_or_else(|| to.display().to_string(), |pipe| pipe.name.clone());
    let next = if pipe.is_some() { Path::new("FILE") } else { &to };
    let converted = match pipe {
        Some(pipe) => to_pipe(source, pipe)?,
        None => to_file(source, to.clone(), overwrite)?,
    };
    let Counts { revision, keys, leases, users, roles, .. } = converted.counts;
    match format {
        Format::Table => print::note(&format!(
            "{name} is a snapshot for etcd 3.4 to 3.7: {keys} keys, {leases} leases, {users} users, {roles} roles, revision \
             {revision}, {}",
            size(converted.total_size.cast_signed())
        )),
        Format::Name => out.line(&to.display().to_string())?,
        Format::Json | Format::Yaml => out.document(&Written { file: &to, converted: &converted })?,
    }
    out.flush()?;
    converted.warnings.iter().for_each(|warning| print::warn(warning));
    explain_losses(&converted.losses);
    explain_next(next, &converted);
    Ok(())
}

fn to_file(source: Source, path: PathBuf, overwrite: bool) -> Result<Converted> {
    interruptible::run(move |on_progress| {
        let output_file = OutputFile::begin(&path, overwrite)?;
        let file = output_file.create()?;
        let converted = backup::convert_to_etcd(source, &file, output_file.part(), on_progress)?;
        output_file.finish(&file)?;
        Ok(converted)
    })
}

/// The first pages of etcd's format are known last, so this needs a file. It has no name, so a signal leaves nothing behind.
fn to_pipe(source: Source, pipe: Pipe) -> Result<Converted> {
    let dir = env::temp_dir();
    let mut file = tempfile::tempfile_in(&dir)
        .with_context(|| format!("cannot create a temporary file in {}", dir.display()))?;
    let converted = backup::convert_to_etcd(source, &file, &dir, &mut |_| ControlFlow::Continue(()))?;
    file.rewind()?;
    pipe.write(file)?;
    pipe.finish()?;
    Ok(converted)
}

#[derive(Serialize)]
struct Written<'a> {
    file: &'a Path,
    #[serde(flatten)]
    converted: &'a Converted,
}

fn explain_losses(losses: &[Loss]) {
    if !losses.is_empty() {
        print::warn("etcd cannot keep everything in this backup:");
    }
    for Loss { count, leases, effect, .. } in losses {
        print::warn(&format!("  {leases} ({count}): {effect}"));
    }
}

fn explain_next(file: &Path, converted: &Converted) {
    if converted.counts.leases > 0 {
        print::note("each lease gets its full TTL when etcd starts");
    }
    if converted.total_size > ETCD_QUOTA_BYTES / 10 * 9 {
        print::warn(&format!(
            "etcd refuses writes when its file exceeds its quota, 2 GiB by default; start it with --quota-backend-bytes={}",
            converted.total_size * 2
        ));
    }
    print::note(&format!(
        "next, restore it for each member with etcd's own program (for etcd 3.4, etcdctl): etcdutl snapshot restore {} \
         --data-dir NEW",
        file.display()
    ));
    print::note(
        "if Tenure accepted writes after the backup, add --bump-revision 1000000000 --mark-compacted, so that no revision is \
         used twice",
    );
}
