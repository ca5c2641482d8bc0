//! `tenure service watch`: follows the instances of a service, and prints their changes.

use std::time::Duration;

use anyhow::Result;
use tenure_agent::services::{Change, Instance, ServiceError, Services};
use tokio::time::timeout;

use super::{colour, failure, note};
use crate::{
    cli,
    duration::show,
    print::{self, Format, Out, shown},
    view,
};

/// The cluster confirms the list more often than this.
const STALE_AFTER: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REASON_WAIT_MAX: Duration = Duration::from_secs(3);

pub async fn watch(services: &Services, args: cli::ServiceWatch, out: &mut Out) -> Result<()> {
    let mut follower = services.follow(args.name.as_deref()).await.map_err(failure)?.without_recovery();
    let mut left = args.count.unwrap_or(u64::MAX);
    let mut is_stale = false;
    loop {
        if let Ok(changes) = timeout(POLL_INTERVAL, follower.changes()).await {
            for Change { instance, is_removed, .. } in changes {
                show_change(&instance, is_removed, out)?;
                left -= 1;
                if left == 0 {
                    return Ok(());
                }
            }
            out.flush()?;
            continue;
        }
        let age = follower.age().await;
        if (age > STALE_AFTER) != is_stale {
            is_stale = !is_stale;
            let age = show(Duration::from_secs(age.as_secs()));
            match is_stale {
                true => {
                    let why = why_stale(services, args.name.as_deref()).await;
                    print::warn(&format!("the list is {age} old, because {why}"));
                }
                false => print::note("the list is up to date again"),
            }
        }
    }
}

async fn why_stale(services: &Services, name: Option<&str>) -> String {
    match timeout(REASON_WAIT_MAX, services.list(name)).await {
        Ok(Err(ServiceError::Client(error))) if !error.is_transient() => {
            format!("the cluster refuses it: {error}")
        }
        _ => "the cluster does not answer".to_owned(),
    }
}

fn show_change(instance: &Instance, is_removed: bool, out: &mut Out) -> Result<()> {
    let Instance { service, id, record, .. } = instance;
    let name = shown(format!("{service}/{id}").as_bytes());
    match out.format() {
        Format::Table => {
            let state =
                format!("{:<11}", if is_removed { "removed" } else { view::service_state(instance.state) });
            out.part(colour(instance.state).filter(|_| !is_removed), &state)?;
            let note = if is_removed { String::new() } else { note(instance) };
            let line = format!("  {name}  {}  {note}", shown(record.endpoint().as_bytes()));
            Ok(out.line(line.trim_end())?)
        }
        Format::Name => Ok(out.line(&name)?),
        Format::Json | Format::Yaml => {
            let mut instance = view::Instance::from(instance.clone());
            if is_removed {
                instance.state = "removed";
            }
            out.event(&instance)
        }
    }
}
