//! The commands for services, configuration and web sessions.

use std::{
    collections::{HashMap, hash_map::Entry},
    path::Path,
    time::Duration,
};

use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tenure_agent::{
    config::{ConfigError, ConfigSet, Reader},
    services::{Check, Follower, Registration, Service, ServiceError, Services, Status},
    web_session::{Content, SessionId, Token, WebSessionError, WebSessions},
};
use tenure_client::Client;
use tokio::time::timeout;

use super::Failure;

const REGISTER_TIME_MAX: Duration = Duration::from_secs(30);
/// Longer than any scenario.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3600);

pub struct Recipes {
    client: Client,
    services: Services,
    /// By namespace.
    stores: HashMap<String, WebSessions>,
    registrations: HashMap<String, Registration>,
    lists: HashMap<String, Follower>,
    readers: HashMap<String, Reader>,
}

impl Recipes {
    pub fn new(client: &Client) -> Recipes {
        Recipes {
            client: client.clone(),
            services: Services::new(client.clone()),
            stores: HashMap::new(),
            registrations: HashMap::new(),
            lists: HashMap::new(),
            readers: HashMap::new(),
        }
    }

    pub async fn run(&mut self, command: &Value) -> Result<Value, Failure> {
        let text = |field: &str| command[field].as_str().unwrap_or_default();
        let service = text("service");
        match text("op") {
            "register" => self.register(service, text("id")).await?,
            "report" => {
                self.registrations[service].report(if command["healthy"] == true { Ok("") } else { Err("") })
            }
            "deregister" => self.registrations.remove(service).expect("it was registered").deregister().await,
            "discover" => return self.discover(service).await,
            "config" => return self.config(text("set"), command["file"].as_str().map(Path::new)).await,
            "web_create" => return create(self.store(command)?, command).await,
            "web_get" => return get(self.store(command)?, session_id(command)).await,
            "web_increment" => return increment(self.store(command)?, command).await,
            "web_rotate" => return rotate(self.store(command)?, session_id(command)).await,
            "web_end" => _ = self.store(command)?.end(session_id(command)).await?,
            "web_end_user" => _ = self.store(command)?.end_all(text("user")).await?,
            op => return Err(Failure("other", format!("unknown op {op:?}"))),
        }
        Ok(json!({}))
    }

    /// Sends the pending touches of all web sessions.
    pub async fn flush(&self) -> Result<(), Failure> {
        try_join_all(self.stores.values().map(WebSessions::flush)).await?;
        Ok(())
    }

    async fn register(&mut self, name: &str, id: &str) -> Result<(), Failure> {
        let checks = vec![Check::reports(REPORT_TIMEOUT)];
        let service =
            Service { id: Some(id.to_owned()), port: Some(80), checks, ..Service::new(name, "127.0.0.1") };
        let registration = self.services.register(service)?;
        registration.report(Ok(""));
        let mut status = registration.status();
        self.registrations.insert(name.to_owned(), registration);
        let listed = status.wait_for(|status| matches!(status, Status::Registered { .. }));
        if timeout(REGISTER_TIME_MAX, listed).await.is_ok_and(|listed| listed.is_ok()) {
            return Ok(());
        }
        Err(Failure("timeout", format!("{:?}", *status.borrow())))
    }

    async fn discover(&mut self, service: &str) -> Result<Value, Failure> {
        let list = match self.lists.entry(service.to_owned()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(self.services.follow(Some(service)).await?),
        };
        let healthy = list.healthy().await;
        let ids: Vec<_> = healthy.value.iter().map(|instance| &instance.id).collect();
        Ok(json!({"ids": ids, "age_ms": healthy.age.as_millis()}))
    }

    async fn config(&mut self, set: &str, file: Option<&Path>) -> Result<Value, Failure> {
        let latest = match self.readers.entry(set.to_owned()) {
            Entry::Occupied(known) => known.get().latest(),
            Entry::Vacant(new) => new.insert(ConfigSet::new(&self.client, set)?.follow(file).await?).latest(),
        };
        Ok(
            json!({"items": *latest.items, "age_ms": latest.age().as_millis(), "current": latest.problem().is_none()}),
        )
    }

    fn store(&mut self, command: &Value) -> Result<&WebSessions, Failure> {
        let namespace = command["namespace"].as_str().unwrap_or("drivers");
        Ok(match self.stores.entry(namespace.to_owned()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let store = WebSessions::with_namespace(self.client.clone(), namespace);
                new.insert(store.map_err(|error| Failure("invalid", error.to_string()))?)
            }
        })
    }
}

fn session_id(command: &Value) -> SessionId {
    command["token"].as_str().unwrap_or_default().parse::<Token>().expect("a token").id()
}

async fn create(store: &WebSessions, command: &Value) -> Result<Value, Failure> {
    let user = command["user"].as_str().unwrap_or_default().to_owned();
    let mut content = Content { user, ..Content::default() };
    content.idle = command["idle_ms"].as_u64().map_or(content.idle, Duration::from_millis);
    content.data.insert("count".to_owned(), 0.into());
    let (token, _) = store.create(content, None).await?;
    Ok(json!({"token": token.to_string()}))
}

async fn get(store: &WebSessions, id: SessionId) -> Result<Value, Failure> {
    let Some(session) = store.get(id).await? else {
        return Ok(json!({"user": null, "count": null}));
    };
    store.touch(&session).await?;
    Ok(json!({"user": session.content.user, "count": session.content.data["count"]}))
}

async fn increment(store: &WebSessions, command: &Value) -> Result<Value, Failure> {
    let session = store.get(session_id(command)).await?.ok_or_else(ended)?;
    let add = |content: &mut Content| {
        content.data["count"] = (content.data["count"].as_u64().expect("it is a number") + 1).into();
    };
    let changes = (0..command["times"].as_u64().unwrap_or(1)).map(|_| store.change(session.clone(), add));
    let mut highest = None;
    for changed in try_join_all(changes).await? {
        highest = highest.max(changed.ok_or_else(ended)?.content.data["count"].as_u64());
    }
    Ok(json!({"count": highest}))
}

async fn rotate(store: &WebSessions, id: SessionId) -> Result<Value, Failure> {
    let session = store.get(id).await?.ok_or_else(ended)?;
    let (token, _) = store.rotate(session).await?.ok_or_else(ended)?;
    Ok(json!({"token": token.to_string()}))
}

fn ended() -> Failure {
    Failure("lost", "the web session has ended".to_owned())
}

macro_rules! failure_from {
    ($($error:ident),*) => {$(
        impl From<$error> for Failure {
            fn from(error: $error) -> Failure {
                match error {
                    $error::Client(error) => error.into(),
                    error => Failure("other", error.to_string()),
                }
            }
        }
    )*};
}

failure_from!(ConfigError, ServiceError, WebSessionError);
