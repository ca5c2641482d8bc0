//! `console`: runs an agent that exists only to serve the web console.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Result;
use serde_json::json;
use tenure_client::{Client, Reason};
use tenure_daemon::{Listen, Role, Settings};

use crate::{
    agent::start,
    child::Signals,
    cli,
    print::{Format, Out},
};

/// The default port. It differs from an agent's, so that no application mistakes the console for its agent.
const PORT: u16 = 8580;

pub async fn console(client: &Client, args: &cli::Console, out: &mut Out) -> Result<()> {
    // A wrong endpoint or password is better reported here than in the browser. But a login needs a quorum, and without one the
    // console says what to do.
    if let Err(error) = client.member_list(false).await
        && error.reason() != Some(Reason::NoLeader)
    {
        return Err(error.into());
    }
    let mut signals = Signals::catch()?;
    let dir = tempfile::Builder::new().prefix("tenure-console-").tempdir()?;
    let mut settings = Settings::new(dir.path());
    let address = args.listen.unwrap_or(SocketAddr::from((Ipv4Addr::LOCALHOST, PORT)));
    settings.listen = vec![Listen::Tcp { address, uses_tls: None }];
    settings.moves_ports = args.listen.is_none();
    settings.dns = None;
    settings.saves_copy = false;
    settings.instance_count_max = 0;
    settings.requires_tokens = args.read_only;
    let agent = start(client.clone(), settings).await?;

    let mut url = format!("{}/ui/", agent.urls()[0]);
    if agent.needs_tokens() {
        url = format!("{url}#token={}", agent.token(if args.read_only { Role::Read } else { Role::Admin }));
    }
    match out.format() {
        Format::Json | Format::Yaml => out.document(&json!({"url": url}))?,
        Format::Table => out.line(&format!("Console: {url}"))?,
        Format::Name => out.line(&url)?,
    }
    out.flush()?;
    signals.next().await;
    agent.stop().await;
    Ok(())
}
