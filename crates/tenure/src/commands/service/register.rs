//! `tenure service register`: registers an instance of a service, and keeps it registered. It can also run the service's command.

use std::{
    convert::Infallible,
    future::pending,
    pin::pin,
    process::{self, ExitStatus},
    time::Duration,
};

use anyhow::Result;
use rustix::process::Signal;
use tenure_agent::services::{self, Registration, Services, Status};
use tenure_client::Client;
use tenure_client::error::Explanation;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::failure;
use crate::{
    child::{Child, Event, Leftovers, Signals, Witness, is_stop},
    cli,
    commands::{CLEANUP_TIMEOUT, host_name},
    duration::show,
    exit::{self, Failure},
    hint,
    print::{self, shown},
};

/// How many different errors are printed until the instance is registered again. Their texts can vary without end.
const WARNINGS_MAX: usize = 8;

/// Success, SIGINT and SIGTERM. A service manager signals all processes at once, so the service can end before we see the signal.
const CLEAN_CODES: [u8; 3] = [0, 130, 143];

pub async fn register(
    client: &Client,
    services: &Services,
    witness: &Witness,
    args: cli::ServiceRegister,
) -> Result<()> {
    let cli::ServiceRegister {
        name,
        port,
        address,
        id,
        check,
        check_tls,
        tag,
        meta,
        ttl,
        grace,
        protection,
        drain,
        stopping_for,
        command,
    } = args;
    let tls = check_tls.settings().map_err(|error| Failure::Usage(format!("--check-cacert: {error}")))?;
    // If the cluster does not answer, the service starts anyway, and later refusals are warnings.
    if protection.reserved && client.is_auth_enabled().await.is_ok_and(|is_enabled| !is_enabled) {
        let text = "a lease can be reserved only while authentication is enabled; see `tenure auth enable`";
        return Err(Failure::Conflict(text.to_owned()).into());
    }
    let mut signals = Signals::catch()?;
    let address = match address {
        Some(address) => address,
        None => services::local_address(client).await,
    };
    // Without a port, only the process tells the workers of one host apart.
    let id = id.or_else(|| port.is_none().then(|| format!("{}-pid{}", host_name(), process::id())));
    let service = services::Service {
        id,
        port,
        tags: tag,
        meta: meta.into_iter().collect(),
        ttl,
        grace,
        checks: check,
        ..services::Service::new(name, address.clone())
    };
    let mut services = services.clone().check_tls(tls);
    if protection.holder_only {
        services = services.holder_only();
    }
    if protection.reserved {
        services = services.reserved();
    }
    let registration = services.register(service).map_err(failure)?;
    let mut teller = StatusReporter {
        name: shown(format!("{}/{}", registration.service(), registration.id()).as_bytes()),
        endpoint: port.map_or(address.clone(), |port| services::endpoint(&address, port)),
        status: registration.status(),
        warned: Vec::new(),
    };
    let (ended, has_failed) = if command.is_empty() {
        tokio::select! {
            _ = signals.next() => (Ok(()), false),
            why = teller.tell() => (Err(Failure::LeaseLost(why).into()), false),
        }
    } else {
        match Child::options(&command, Leftovers::Kill)
            .witness(witness)
            .own_group(!drain.is_zero())
            .start()
            .await
        {
            Ok(child) => tokio::select! {
                (status, was_stopped) = while_running(child, &registration, drain, stopping_for, &mut signals) => {
                    (exit::like(status), !was_stopped && !CLEAN_CODES.contains(&exit::code_of_status(status)))
                }
                never = teller.keep_telling() => match never {},
            },
            Err(error) => (Err(error), true),
        }
    };
    close(registration, has_failed).await;
    ended
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Serving,
    /// The instance is listed as stopping, but the signal is held.
    Draining,
    Stopping,
}

/// Waits for the end of the service, and marks the instance while it is stopping. Also returns whether it was told to stop.
async fn while_running(
    mut child: Child,
    registration: &Registration,
    drain: Duration,
    stopping_for: Duration,
    signals: &mut Signals,
) -> (ExitStatus, bool) {
    let mut phase = Phase::Serving;
    let mut phase_end = pin!(sleep(Duration::ZERO));
    let mut held = None;
    let status = loop {
        let will_drain = phase == Phase::Serving && !drain.is_zero();
        child.hold_stop(will_drain);
        phase = tokio::select! {
            event = child.next(signals) => match event {
                Event::Signal(signal) if !is_stop(signal) => continue,
                Event::Signal(signal) if will_drain => {
                    held = Some(signal);
                    print::note(&format!("draining for {}; another signal stops the service at once", show(drain)));
                    Phase::Draining
                }
                Event::Signal(_) => Phase::Stopping,
                Event::Leftovers => {
                    registration.set_stopping(true);
                    child.hold_stop(false);
                    break child.wait(signals).await;
                }
                Event::Ended(status) => break status,
            },
            () = &mut phase_end, if phase != Phase::Serving => if phase == Phase::Draining {
                child.release_stop();
                Phase::Stopping
            } else {
                print::warn("the service has not stopped after the signal; it counts as healthy if its checks pass");
                Phase::Serving
            },
        };
        registration.set_stopping(phase != Phase::Serving);
        phase_end.set(sleep(if phase == Phase::Draining { drain } else { stopping_for }));
    };
    // SIGINT and SIGQUIT usually come from the terminal, which always signals the service too.
    if phase == Phase::Draining && held == Some(Signal::TERM) {
        print::warn(
            "the service has ended during --drain; signal only `tenure`, in systemd with KillMode=mixed",
        );
    }
    (status, phase != Phase::Serving)
}

async fn close(registration: Registration, has_failed: bool) {
    let closed = async {
        if has_failed { registration.deregister_as_failed().await } else { registration.deregister().await }
    };
    if timeout(CLEANUP_TIMEOUT, closed).await.is_err() {
        print::warn("the cluster does not answer; the instance leaves the list when its lease expires");
    }
}

/// Tells the user whether the instance is registered.
struct StatusReporter {
    name: String,
    endpoint: String,
    status: watch::Receiver<Status>,
    /// The errors that were printed since it was last registered.
    warned: Vec<Explanation>,
}

impl StatusReporter {
    async fn keep_telling(&mut self) -> Infallible {
        loop {
            let why = self.tell().await;
            print::warn(&format!("{why}; the service keeps running"));
        }
    }

    /// Returns a message when the instance is deregistered or replaced.
    async fn tell(&mut self) -> String {
        let name = self.name.clone();
        while self.status.changed().await.is_ok() {
            let status = self.status.borrow_and_update().clone();
            match status {
                Status::Registering { error: Some(error) }
                    if self.warned.len() < WARNINGS_MAX && !self.warned.contains(&error) =>
                {
                    print::warn(&format!("{name} is not registered now: {error}; retrying"));
                    if let Some(hint) = error.reason().and_then(hint::of_reason) {
                        print::note(&format!("hint: {hint}"));
                    }
                    self.warned.push(error);
                }
                Status::Registering { .. } => {}
                Status::Registered { .. } => {
                    self.warned.clear();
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
        }
        pending().await
    }
}
