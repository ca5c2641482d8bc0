//! The web sessions of the demo.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Map;
use tenure_agent::web_session::{Content, WebSessions};

use super::{
    pause,
    program::{Crash, ProgramRun, Programs},
};

const IDLE: Duration = Duration::from_secs(2 * 60);
const LIFETIME: Duration = Duration::from_secs(60 * 60);

const PAGES: [&str; 5] = ["/", "/products/espresso-cup", "/products/grinder", "/cart", "/checkout"];

pub fn start(programs: &mut Programs) -> Result<()> {
    for (user, device) in
        [("alice", "Firefox on Linux"), ("alice", "Safari on iPhone"), ("bob", "Chrome on Windows")]
    {
        programs.start(user, async move |program_run| browse(program_run, user, device).await)?;
    }
    Ok(())
}

async fn browse(program_run: ProgramRun, user: &str, device: &str) -> Result<Crash> {
    let sessions = WebSessions::with_namespace(program_run.client, "shop")?;
    let data = Map::from_iter([("device".to_owned(), device.into()), ("page".to_owned(), PAGES[0].into())]);
    let (token, _) =
        sessions.create(Content { user: user.to_owned(), idle: IDLE, data }, Some(LIFETIME)).await?;
    loop {
        pause(5.0..25.0).await;
        let session = sessions.get(token.id()).await?.context("the web session has ended")?;
        sessions.touch(&session).await?;
        let page = PAGES[rand::random_range(..PAGES.len())];
        sessions.change(session, |content| drop(content.data.insert("page".to_owned(), page.into()))).await?;
    }
}
