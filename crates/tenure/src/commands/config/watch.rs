//! `config watch`.

use std::{
    ffi::OsString,
    fs,
    io::Write,
    os::unix::fs::{MetadataExt, fchown},
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result};
use tenure_agent::config::{
    ConfigSet,
    files::Format as FileFormat,
    items::{Items, diff},
};
use tenure_client::Client;

use super::{file_format, names, print_changes};
use crate::{
    child::{Child, Event, Leftovers, Signals},
    cli,
    commands::whole::Whole,
    exit,
    print::{self, Format, Out},
};

pub async fn watch(client: &Client, args: cli::ConfigWatch, out: &mut Out) -> Result<()> {
    let cli::ConfigWatch { set, file, format, command } = args;
    let file = match &file {
        Some(file) => Some((file.as_path(), file_format(format, Some(file))?)),
        None => None,
    };
    let mut reader = ConfigSet::new(client, set)?.follow(None).await?;
    let mut signals = Signals::catch()?;
    let mut seen = None::<Arc<Items>>;
    let mut was_behind = false;
    loop {
        let latest = reader.latest();
        if latest.problem().is_some() != was_behind {
            was_behind = !was_behind;
            match latest.problem() {
                Some(why) => print::warn(&format!("continuing with the last version ({why})")),
                None => print::note("the set can be read again"),
            }
        }
        if seen.as_ref() != Some(&latest.items) {
            let is_written = match file {
                Some((file, format)) => write(file, format, &latest.items)?,
                None => true,
            };
            if !command.is_empty() {
                if is_written {
                    run(&command, &mut signals).await?;
                }
            } else if file.is_none() {
                show(out, seen.as_deref(), &latest.items)?;
            }
            seen = Some(latest.items);
        }
        tokio::select! {
            _ = reader.changed() => {}
            signal = signals.next() => return Err(exit::by_signal(signal.as_raw())),
        }
    }
}

/// Returns whether the content of the file has changed. An existing file keeps its owner and mode, and a link stays a link.
fn write(file: &Path, format: FileFormat, items: &Items) -> Result<bool> {
    let file = &fs::canonicalize(file).unwrap_or_else(|_| file.to_owned());
    let text = format.write(items)?;
    if fs::read(file).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(false);
    }
    let whole = Whole::begin(file, true)?;
    let mut part = whole.create()?;
    if let Ok(old) = fs::metadata(file) {
        let new = part.metadata()?;
        if (old.uid(), old.gid()) != (new.uid(), new.gid()) {
            fchown(&part, Some(old.uid()), Some(old.gid()))
                .with_context(|| format!("cannot keep the owner of {}", file.display()))?;
        }
        part.set_permissions(old.permissions())?;
    }
    part.write_all(text.as_bytes()).with_context(|| whole.cannot_write())?;
    whole.finish(&part)?;
    Ok(true)
}

/// A command that fails may succeed after the next change.
async fn run(command: &[OsString], signals: &mut Signals) -> Result<()> {
    let mut child = Child::options(command, Leftovers::Keep).start().await?;
    let event = child.next(signals).await;
    let status = child.wait(signals).await;
    if let Event::Signal(signal) = event {
        return Err(exit::by_signal(signal.as_raw()));
    }
    if !status.success() {
        print::warn(&format!("{} failed: {status}", command[0].display()));
    }
    Ok(())
}

fn show(out: &mut Out, old: Option<&Items>, new: &Items) -> Result<()> {
    let changes = diff(old.unwrap_or(&Items::new()), new);
    match out.format() {
        Format::Table => print_changes(&changes, out)?,
        Format::Name => out.line(&names(&changes))?,
        Format::Json | Format::Yaml => out.event(new)?,
    }
    Ok(out.flush()?)
}
