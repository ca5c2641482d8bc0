//! `tenure elect --observe`: prints the leader of an election whenever it changes. After the first output, it retries during outages and
//! after permission errors.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use tenure_client::{Client, mvccpb::KeyValue};
use tokio::time::sleep;

use crate::{
    print::{Format, Out, shown},
    problem::Problem,
    view,
};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub async fn observe(client: &Client, name: Bytes, out: &mut Out) -> Result<()> {
    let mut observer = client.observe(name.clone());
    print_leader(observer.next().await?, out)?;
    let mut unknown = Problem::new("the leader is known again");
    loop {
        match observer.next().await {
            Ok(leader) => {
                unknown.set(None);
                print_leader(leader, out)?;
            }
            Err(error) if error.is_permission_denied() || error.is_transient() => {
                if !unknown.exists() {
                    unknown.set(Some(format!("the leader is not known now: {error}; retrying")));
                }
                sleep(RETRY_PAUSE).await;
                // A new observer reports the leader even if it has not changed.
                observer = client.observe(name.clone());
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn print_leader(leader: Option<KeyValue>, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Json | Format::Yaml => out.event(&leader.map(view::KeyValue::from))?,
        Format::Table | Format::Name => {
            out.line(&leader.map_or("no leader".to_owned(), |leader| shown(&leader.value)))?;
        }
    }
    Ok(out.flush()?)
}
