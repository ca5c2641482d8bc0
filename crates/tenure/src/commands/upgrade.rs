//! `tenure upgrade finish`: lets the cluster switch to the newest data formats after all members were upgraded.

use anyhow::Result;
use tenure_client::Client;
use tenure_reports::members;

use crate::{
    exit,
    print::{Format, Out},
};

pub async fn finish(client: &Client, out: &mut Out) -> Result<()> {
    let finished = members::finish_upgrade(client).await.map_err(exit::of_report)?;
    let previous = finished.previous_format;
    let format = finished.format;
    match out.format() {
        Format::Table if previous == format => {
            out.line(&format!("nothing to finish: the cluster uses format {format}"))?;
        }
        Format::Table => {
            out.line(&format!("upgrade finished: the cluster uses format {format} instead of {previous}"))?
        }
        Format::Name => out.line(&format.to_string())?,
        Format::Json | Format::Yaml => out.document(&finished)?,
    }
    Ok(())
}
