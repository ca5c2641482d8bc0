//! `tenure defrag`: defragments the database of each endpoint. It handles one at a time, so that only one member is busy.

use anyhow::Result;
use tenure_client::{Client, ClientError};
use tenure_reports::members::{Around, is_answered, why};

use super::maintenance::Task;
use crate::{
    cli::Defrag,
    endpoint_results,
    exit::{self, Failure},
    print::{self, Format, Out, size},
    view,
};

pub async fn defrag(client: &Client, args: &Defrag, out: &mut Out) -> Result<()> {
    let Around { client, unasked, .. } = if args.asked.cluster {
        Around::of(client, client.member_list(false).await?).await?
    } else {
        Around::given(client)
    };
    let mut all = Vec::new();
    let mut answered = 0;
    // An endpoint whose defragmentation may still run.
    let mut in_doubt = None;
    for (endpoint, alone) in client.endpoints().zip(client.each()) {
        let done = if let Some(other) = in_doubt {
            Err(format!("skipped, because {other} may still be defragmenting"))
        } else {
            let done = one(&alone).await;
            answered += usize::from(is_answered(&done));
            in_doubt = done.as_ref().is_err_and(ClientError::is_unknown).then_some(endpoint);
            done.map_err(why)
        };
        let (sizes, error) = match done {
            Ok(sizes) => (Some(sizes), None),
            Err(error) => (None, Some(error)),
        };
        all.push(view::Defragmented {
            endpoint: endpoint.to_owned(),
            size_before: sizes.map(|(before, _)| before),
            size: sizes.map(|(_, after)| after),
            error,
        });
    }
    let fine = || all.iter().filter(|one| one.error.is_none());
    match out.format() {
        Format::Table => {
            let bytes = |bytes: Option<i64>| bytes.map_or_else(|| "-".to_owned(), size);
            let row = |one: &view::Defragmented| {
                let error = one.error.clone().unwrap_or_else(|| "-".to_owned());
                vec![one.endpoint.clone(), bytes(one.size_before), bytes(one.size), error]
            };
            let rows: Vec<_> = all.iter().map(row).collect();
            out.table(&["ENDPOINT", "SIZE BEFORE", "SIZE", "ERROR"], &rows)?;
        }
        Format::Name => {
            for one in fine() {
                out.line(&one.endpoint)?;
            }
        }
        Format::Json | Format::Yaml => out.document(&all)?,
    }
    out.flush()?;
    unasked.iter().for_each(|why| print::warn(why));
    endpoint_results::verdict(false, fine().count(), answered, all.len())?;
    if unasked.is_empty() { Ok(()) } else { Err(Failure::Silent(exit::ERROR).into()) }
}

/// The size of the file before and after.
async fn one(alone: &Client) -> Result<(i64, i64), ClientError> {
    let before = alone.status().await?.db_size;
    Task::Defragment.run(alone, |patient| async move { patient.defragment().await }).await?;
    Ok((before, alone.status().await?.db_size))
}
