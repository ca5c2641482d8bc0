//! `service register`.

use std::time::Duration;

use anyhow::Result;
use tenure_agent::services::{self, Registration, Services, Status};
use tenure_client::Client;
use tokio::{sync::watch, time::timeout};

use super::failure;
use crate::{
    child::{Child, Leftovers, Signals},
    cli,
    exit::{self, Failure},
    print::{self, shown},
};

/// How long to wait for the server when the service has ended.
const CLOSING_MAX: Duration = Duration::from_secs(2);

pub async fn register(client: &Client, services: &Services, args: cli::ServiceRegister) -> Result<()> {
    let cli::ServiceRegister { name, port, address, id, check, tag, meta, ttl, grace, command } = args;
    let mut signals = Signals::catch()?;
    let address = match address {
        Some(address) => address,
        None => services::local_address(client).await,
    };
    let service = services::Service {
        id,
        port,
        tags: tag,
        meta: meta.into_iter().collect(),
        checks: check,
        ttl,
        grace,
        ..services::Service::new(name, address.clone())
    };
    let registration = services.register(service).map_err(failure)?;
    let mut teller = Teller {
        name: shown(format!("{}/{}", registration.service(), registration.id()).as_bytes()),
        endpoint: port.map_or(address.clone(), |port| services::endpoint(&address, port)),
        status: registration.status(),
        is_warned: false,
    };
    let ended = if command.is_empty() {
        tokio::select! {
            _ = signals.next() => Ok(()),
            why = teller.tell() => Err(Failure::LeaseLost(why).into()),
        }
    } else {
        let child = Child::options(&command, Leftovers::Kill).start().await?;
        while_running(child, teller, &mut signals).await
    };
    close(registration).await;
    ended
}

async fn while_running(mut child: Child, mut teller: Teller, signals: &mut Signals) -> Result<()> {
    let telling = async {
        let why = teller.tell().await;
        print::warn(&format!("{why}; the service keeps running"));
        std::future::pending().await
    };
    tokio::select! {
        status = child.wait(signals) => exit::like(status),
        never = telling => never,
    }
}

async fn close(registration: Registration) {
    if timeout(CLOSING_MAX, registration.deregister()).await.is_err() {
        print::warn("the cluster does not answer; the instance leaves the list when its lease expires");
    }
}

/// Tells the user whether the instance is registered.
struct Teller {
    name: String,
    endpoint: String,
    status: watch::Receiver<Status>,
    /// The user knows that it is not registered now.
    is_warned: bool,
}

impl Teller {
    /// Returns why the instance will not be registered again.
    async fn tell(&mut self) -> String {
        let name = self.name.clone();
        loop {
            let status = self.status.borrow_and_update().clone();
            match status {
                Status::Registering { error: Some(error) } if !self.is_warned => {
                    self.is_warned = true;
                    print::warn(&format!("{name} is not registered now: {error}; retrying"));
                }
                Status::Registering { .. } => {}
                Status::Registered { .. } => {
                    self.is_warned = false;
                    print::note(&format!("registered {name} at {}", shown(self.endpoint.as_bytes())));
                }
                Status::Dropped => {
                    print::warn(&format!(
                        "{name} has left the list, because its checks have failed for too long; it returns when they pass"
                    ));
                }
                Status::Deregistered => return format!("{name} was deregistered"),
                Status::Replaced => {
                    return format!(
                        "another process has registered {name}; use --id to give each its own ID"
                    );
                }
            }
            if self.status.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}
