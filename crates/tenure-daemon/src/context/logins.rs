//! The clients with which the agent acts for the callers of the API for holds. Each has the caller's login, and never the agent's.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::{HeaderMap, StatusCode, header::AUTHORIZATION};
use tenure_client::{Client, SharedStream};
use tokio::time::Instant;

use crate::problem::{Problem, Result};

/// Checking a password takes a member much CPU time, so logins are kept. Above this number, a new one replaces the oldest.
const LOGINS_MAX: usize = 1024;
const IDLE_MAX: Duration = Duration::from_secs(600);

/// The token of callers without a login. A cluster without authentication ignores it, and any other refuses it. Without a token, the
/// cluster would take the name in the agent's certificate for the caller's.
const ANONYMOUS: &str = "anonymous";

pub(crate) struct Logins {
    /// It has its own connection, so that renewals never wait behind a large response to the agent.
    client: Client,
    /// By the header `Authorization`.
    known: Mutex<HashMap<Vec<u8>, Known>>,
}

struct Known {
    login: Arc<Login>,
    used_at: Instant,
}

pub(crate) struct Login {
    pub(crate) client: Client,
    /// The watches of all its holds share it.
    pub(crate) stream: SharedStream,
}

impl Logins {
    pub(crate) fn new(client: &Client) -> Logins {
        let client = client.without_login().with_request_timeout(client.options().request_timeout);
        Logins { client, known: Mutex::default() }
    }

    pub(crate) fn of(&self, headers: &HeaderMap) -> Result<Arc<Login>> {
        let header = headers.get(AUTHORIZATION).map_or(&[][..], |value| value.as_bytes());
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(Known { login, used_at }) = known.get_mut(header) {
            *used_at = Instant::now();
            return Ok(Arc::clone(login));
        }
        let client = parse(header).and_then(|login| self.client.with_login(login).ok()).ok_or_else(|| {
            let text = "header Authorization: use `Basic` with a user and a password of the cluster, or `Bearer` with its token";
            Problem::new(StatusCode::UNAUTHORIZED, text)
        })?;
        let oldest = known.values().map(|known| known.used_at).min().filter(|_| known.len() >= LOGINS_MAX);
        known.retain(|_, Known { used_at, .. }| used_at.elapsed() < IDLE_MAX && Some(*used_at) != oldest);
        let login = Arc::new(Login { stream: client.shared_stream(), client });
        known.insert(header.to_vec(), Known { login: Arc::clone(&login), used_at: Instant::now() });
        Ok(login)
    }
}

fn parse(header: &[u8]) -> Option<tenure_client::Login> {
    if header.is_empty() {
        return Some(tenure_client::Login::token(ANONYMOUS));
    }
    let (scheme, value) = str::from_utf8(header).ok()?.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(tenure_client::Login::token(value.trim())),
        "basic" => {
            let text = String::from_utf8(BASE64_STANDARD.decode(value.trim()).ok()?).ok()?;
            text.split_once(':').map(|(user, password)| tenure_client::Login::password(user, password))
        }
        _ => None,
    }
}
