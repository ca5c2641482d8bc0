//! The tills of the demo's shop. They use only etcd's API, so their leases have no holder, and are known by their keys. Some of them crash.

use std::time::Duration;

use anyhow::{Result, bail};
use tenure_client::Put;

use super::{
    keys::create,
    pause,
    program::{Crash, ProgramRun, Programs},
};

const TTL: Duration = Duration::from_secs(5);

/// Long enough for a user to notice the missing key, and to run `tenure explain`.
const DOWNTIME: Duration = Duration::from_secs(90);

pub fn start(programs: &mut Programs) -> Result<()> {
    for (name, crashes) in [("till-1", false), ("till-2", false), ("till-3", true), ("till-4", true)] {
        programs.start(name, async move |program_run| run(program_run, name, crashes).await)?;
    }
    Ok(())
}

async fn run(ProgramRun { client, is_first }: ProgramRun, name: &str, crashes: bool) -> Result<Crash> {
    let grant = client.grant(TTL).await?;
    let lease = client.hold(&grant, None);
    let register = || create(&format!("tills/{name}"), |key| Put::new(key, "open").lease(grant.id));
    // The key of an earlier run may not have expired yet.
    while !client.txn(register()).await?.succeeded {
        pause(2.0..4.0).await;
    }
    tokio::select! {
        loss = lease.lost() => bail!("{loss}"),
        () = pause(if is_first { 4.0..4.5 } else { 40.0..80.0 }), if crashes => Ok(Crash { downtime: DOWNTIME }),
    }
}
