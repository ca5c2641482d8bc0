//! What customers reach. It knows them by their sessions, and passes their orders on.

use std::sync::Arc;

use anyhow::{Context, Result};
use axum::{
    Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode, header::AUTHORIZATION},
    routing::post,
};
use tenure_agent::{
    services::{Follower, Services},
    web_session::{Content, Token, WebSession, WebSessions},
};
use tenure_client::Client;
use tokio::signal::unix::{SignalKind, signal};

use crate::web::{self, Refusal};

struct Gateway {
    sessions: WebSessions,
    orders: Follower,
}

/// Serves until SIGTERM, and then sends the pending touches of its sessions.
pub async fn serve(client: Client, port: u16) -> Result<()> {
    let orders = Services::new(client.clone()).follow(Some("orders")).await?;
    let gateway = Arc::new(Gateway { sessions: WebSessions::with_namespace(client, "shop")?, orders });
    let routes = Router::new()
        .route("/login/{user}", post(log_in))
        .route("/logout", post(log_out))
        .route("/buy/{item}", post(buy));
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        served = web::serve(port, routes.with_state(Arc::clone(&gateway))) => served,
        _ = terminate.recv() => Ok(gateway.sessions.flush().await?),
    }
}

/// A real shop would ask for a password.
async fn log_in(State(gateway): State<Arc<Gateway>>, Path(user): Path<String>) -> Result<String, Refusal> {
    let (token, _) = gateway.sessions.create(Content { user, ..Content::default() }, None).await?;
    Ok(format!("{token}\n"))
}

async fn log_out(State(gateway): State<Arc<Gateway>>, headers: HeaderMap) -> Result<(), Refusal> {
    let session = gateway.session(&headers).await?;
    gateway.sessions.end(session.id).await?;
    Ok(())
}

async fn buy(
    State(gateway): State<Arc<Gateway>>,
    Path(item): Path<String>,
    headers: HeaderMap,
) -> Result<(StatusCode, String), Refusal> {
    let session = gateway.session(&headers).await?;
    gateway.sessions.touch(&session).await?;
    let orders = gateway.orders.healthy().await.value.pop().context("no instance of orders is healthy")?;
    Ok(web::post(&orders.record.endpoint(), &format!("/{}/{item}", session.content.user)).await?)
}

impl Gateway {
    async fn session(&self, headers: &HeaderMap) -> Result<WebSession, Refusal> {
        let header = headers.get(AUTHORIZATION).and_then(|header| header.to_str().ok());
        let token = header.and_then(|header| header.strip_prefix("Bearer ")?.parse::<Token>().ok());
        let session = match token {
            Some(token) => self.sessions.get(token.id()).await?,
            None => None,
        };
        session.ok_or_else(|| Refusal(StatusCode::UNAUTHORIZED, "log in first".to_owned()))
    }
}
