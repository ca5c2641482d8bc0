//! `tenure alarm`: lists and clears the cluster's alarms, such as NOSPACE.

use anyhow::Result;
use tenure_client::{Client, ClientError, etcdserverpb as pb};

use crate::{
    cli::Alarm,
    exit::{self, Failure},
    print::{self, Format, Out},
    view,
};

pub async fn alarm(client: &Client, command: Alarm, out: &mut Out) -> Result<()> {
    match command {
        Alarm::List(_) => list(client, out).await,
        Alarm::Disarm(_) => disarm(client, out).await,
    }
}

/// An alarm with its member.
pub fn shown(alarm: &pb::AlarmMember) -> String {
    format!("{} of {:016x}", alarm.alarm().as_str_name(), alarm.member_id)
}

/// An exhausted quota and a full disk result in the same alarm, which is listed once.
async fn raised(client: &Client) -> Result<Vec<pb::AlarmMember>, ClientError> {
    let mut alarms = client.alarms().await?;
    alarms.sort_by_key(|alarm| (alarm.member_id, alarm.alarm));
    alarms.dedup();
    Ok(alarms)
}

async fn list(client: &Client, out: &mut Out) -> Result<()> {
    let alarms = raised(client).await?;
    match out.format() {
        Format::Table => {
            let row = |alarm: &pb::AlarmMember| {
                vec![format!("{:016x}", alarm.member_id), alarm.alarm().as_str_name().to_owned()]
            };
            out.table(&["MEMBER", "ALARM"], &alarms.iter().map(row).collect::<Vec<_>>())?;
        }
        Format::Name => {
            for alarm in &alarms {
                out.line(&format!("{:016x}", alarm.member_id))?;
            }
        }
        Format::Json | Format::Yaml => out.document(&view::Alarms { alarms: views(&alarms) })?,
    }
    Ok(())
}

async fn disarm(client: &Client, out: &mut Out) -> Result<()> {
    let before = raised(client).await?;
    for alarm in &before {
        client.disarm(alarm).await?;
    }
    let still_on = if before.is_empty() { Vec::new() } else { raised(client).await? };
    let disarmed: Vec<_> = before.into_iter().filter(|alarm| !still_on.contains(alarm)).collect();
    match out.format() {
        Format::Table => {
            for alarm in &disarmed {
                out.line(&format!("{} disarmed", shown(alarm)))?;
            }
            if disarmed.is_empty() && still_on.is_empty() {
                out.line("no active alarms")?;
            }
        }
        Format::Name => {
            for alarm in &disarmed {
                out.line(&format!("{:016x}", alarm.member_id))?;
            }
        }
        Format::Json | Format::Yaml => {
            out.document(&view::Disarmed { disarmed: views(&disarmed), still_on: views(&still_on) })?;
        }
    }
    out.flush()?;
    for alarm in &still_on {
        print::warn(&format!("{} is still active: its cause is not fixed", shown(alarm)));
    }
    if still_on.is_empty() { Ok(()) } else { Err(Failure::Silent(exit::ERROR).into()) }
}

fn views(alarms: &[pb::AlarmMember]) -> Vec<view::Alarm> {
    alarms.iter().copied().map(view::Alarm::from).collect()
}
