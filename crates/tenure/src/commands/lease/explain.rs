//! `lease explain`.

use anyhow::Result;
use tenure_agent::reports;
use tenure_client::{Client, LeaseId};

use crate::{
    exit,
    print::{Format, Out},
};

pub async fn explain(client: &Client, id: LeaseId, out: &mut Out) -> Result<()> {
    let explanation = reports::explain::explain(client, id).await.map_err(exit::of_report)?;
    match out.format() {
        Format::Table => {
            out.line(&explanation.explanation)?;
            out.line("")?;
            let rows = explanation.timeline.into_iter().map(|moment| vec![moment.at, moment.event]);
            out.table(&["TIME", "EVENT"], &rows.collect::<Vec<_>>())?;
            if !explanation.unknown.is_empty() {
                out.line("")?;
            }
            for what in explanation.unknown {
                out.line(&format!("Unknown: {what}"))?;
            }
        }
        Format::Name => out.line(&id.to_string())?,
        Format::Json | Format::Yaml => out.document(&explanation)?,
    }
    Ok(())
}
