//! Web sessions: the library, the `session` commands and the store for `tower-sessions`, against a real server.

mod commands;
mod library;
mod memory;
mod web;

use tenure_agent::web_session::WebSessions;
use tenure_client::Client;

fn shop(client: Client) -> WebSessions {
    WebSessions::with_namespace(client, "shop").expect("the name is valid")
}
