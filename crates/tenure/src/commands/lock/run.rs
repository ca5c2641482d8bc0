//! `lock run`: waits for a lock, and releases it after the command.

use std::{
    ffi::OsString,
    future::pending,
    pin::{Pin, pin},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use anyhow::{Error, Result};
use bytes::Bytes;
use tenure_client::{
    Client, LeaseId, Lock, LockError, LockRequest, Session,
    leases::{Lease, ListRequest},
    mvccpb::KeyValue,
};
use tokio::time::{interval, sleep, timeout};

use super::{claim, hold, oldest};
use crate::{
    child::Signals,
    cli,
    commands::{lease, user_and_host},
    duration::show,
    exit::{self, Failure},
    print::{self, shown},
};

/// A wait that is shorter than this is not worth a message.
const SILENCE: Duration = Duration::from_millis(200);
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// How long to wait for the server when it does not matter much any more.
const CLOSING_MAX: Duration = Duration::from_secs(1);

/// How a lock is held.
pub enum Kind {
    Exclusive { value: Bytes },
    Shared,
    Permits(usize),
}

/// Without a command, holds the lock until a signal.
pub async fn run(
    client: &Client,
    name: Bytes,
    kind: Kind,
    hold: cli::Hold,
    command: Vec<OsString>,
) -> Result<()> {
    let cli::Hold { wait, ttl, holder } = hold;
    let mut signals = Signals::catch()?;
    let queued = Queued { client, name: &name, kind, holder: holder.unwrap_or_else(user_and_host), ttl };
    let lock = {
        let given_up = pin!(given_up(&mut signals, wait, &name));
        queued.acquire(wait == Some(Duration::ZERO), given_up).await?
    };
    print::note(&format!("acquired {}, token {}", shown(&name), lock.token()));
    let ended = hold::hold(&name, &lock, ttl, &command, &mut signals).await;
    close(lock.session()).await;
    ended
}

/// Ends a session, which releases its lock. Once the lease is over, there is nothing to release.
async fn close(session: &Session) {
    let closed = timeout(session.remaining().min(CLOSING_MAX), session.clone().close()).await;
    let why = match closed {
        Ok(Ok(())) => return,
        Ok(Err(error)) => error.to_string(),
        Err(_) => "the server does not answer".to_owned(),
    };
    if !session.remaining().is_zero() {
        print::warn(&format!("{why}; the place in the queue is free when the TTL is over"));
    }
}

/// Returns why nobody waits any longer for a lock.
async fn given_up(signals: &mut Signals, wait: Option<Duration>, name: &Bytes) -> Error {
    let over = async {
        match wait {
            Some(wait) if !wait.is_zero() => sleep(wait).await,
            _ => pending().await,
        }
    };
    tokio::select! {
        signal = signals.next() => exit::by_signal(signal.as_raw()),
        () = over => {
            let wait = show(wait.unwrap_or_default());
            Failure::TimedOut(format!("waited {wait} for {}, which is still held", shown(name))).into()
        }
    }
}

/// A command that waits for its lock.
struct Queued<'a> {
    client: &'a Client,
    name: &'a Bytes,
    kind: Kind,
    holder: String,
    ttl: Duration,
}

impl Queued<'_> {
    /// Queues again if the session is lost while it waits, because nothing depends on it yet.
    async fn acquire(
        &self,
        is_try: bool,
        mut given_up: Pin<&mut impl Future<Output = Error>>,
    ) -> Result<Lock> {
        let mut has_waited = false;
        loop {
            let opened = tokio::select! {
                opened = self.client.session(self.holder.clone()).ttl(self.ttl).open() => opened,
                why = &mut given_up => return Err(why),
            };
            let session = match opened {
                Err(error) if has_waited && (error.is_unavailable() || error.is_unknown()) => {
                    sleep(SILENCE).await;
                    continue;
                }
                opened => opened?,
            };
            let lock = async {
                if is_try { self.request(&session).try_acquire().await } else { self.wait(&session).await }
            };
            let lock = tokio::select! {
                lock = lock => lock.map_err(Error::from),
                why = &mut given_up => Err(why),
            };
            let Err(error) = lock else { return lock };
            close(&session).await;
            let error = match error.downcast::<LockError>() {
                Ok(LockError::Lost(loss)) => {
                    print::warn(&format!("lost the place in the queue, and queuing again: {loss}"));
                    has_waited = true;
                    continue;
                }
                Ok(LockError::Client(error)) => error.into(),
                Ok(LockError::Held) => {
                    let holder = match oldest(self.client, self.name).await {
                        Ok(Some(oldest)) => self.holder(&oldest, &self.leases(vec![oldest.lease]).await),
                        _ => "held by someone else".to_owned(),
                    };
                    Failure::TimedOut(format!("{}: {holder}", shown(self.name))).into()
                }
                Ok(error) => Failure::Conflict(error.to_string()).into(),
                Err(given_up) => given_up,
            };
            return Err(error);
        }
    }

    fn request(&self, session: &Session) -> LockRequest {
        let request = session.lock(self.name.clone());
        match &self.kind {
            Kind::Exclusive { value } => request.value(value.clone()),
            Kind::Shared => request.shared(),
            Kind::Permits(permits) => request.permits(*permits),
        }
    }

    /// Waits for the lock, and tells who holds it.
    async fn wait(&self, session: &Session) -> Result<Lock, LockError> {
        let mut acquired = pin!(self.request(session).acquire());
        let mut looks = interval(LOOK_EVERY);
        looks.reset_after(SILENCE);
        let mut seen = None;
        loop {
            tokio::select! {
                biased;
                lock = &mut acquired => return lock,
                _ = looks.tick() => {
                    let (oldest, text) = self.look(session).await;
                    if seen.as_ref() != Some(&oldest) {
                        seen = Some(oldest);
                        print::note(&text);
                    }
                }
            }
        }
    }

    /// The oldest key in the queue, and what to tell about it.
    async fn look(&self, session: &Session) -> (Option<Bytes>, String) {
        let text = format!("waiting for {}", shown(self.name));
        let Ok(Some(oldest)) = oldest(self.client, self.name).await else { return (None, text) };
        let leases = self.leases(vec![oldest.lease, session.id().0]).await;
        let holder = self.holder(&oldest, &leases);
        let own = leases.iter().find(|lease| lease.id == session.id().0);
        let place = match own.and_then(|lease| claim(lease, self.name)) {
            Some(claim) => format!("; you are {}", lease::ordinal(claim.ahead.saturating_add(1))),
            None => String::new(),
        };
        (Some(oldest.key), format!("{text}: {holder}{place}"))
    }

    /// Empty on etcd.
    async fn leases(&self, ids: Vec<i64>) -> Vec<Lease> {
        let request = ListRequest { ids, ..ListRequest::default() };
        self.client.list_leases(request).await.map(|page| page.leases).unwrap_or_default()
    }

    fn holder(&self, oldest: &KeyValue, leases: &[Lease]) -> String {
        let lease = leases.iter().find(|lease| lease.id == oldest.lease);
        match lease.filter(|lease| claim(lease, self.name).is_some()) {
            Some(lease) => present(lease),
            // On etcd, nothing more is known.
            None if oldest.key.ends_with(format!("/{:x}", oldest.lease).as_bytes()) => {
                format!("held by lease {}", LeaseId(oldest.lease))
            }
            // It is no claim, but etcd's clients wait for it, too.
            None => format!("the key {} exists", shown(&oldest.key)),
        }
    }
}

fn present(holder: &Lease) -> String {
    let who = match holder.holder.as_str() {
        "" => format!("lease {}", LeaseId(holder.id)),
        name => shown(name.as_bytes()),
    };
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |now| now.as_millis() as u64);
    let age_ms = now.saturating_sub(holder.granted_at_unix_ms.cast_unsigned());
    let renewed_ms = holder.ttl_ms.saturating_sub(holder.remaining_ms);
    let (age, renewed) = (lease::rough(age_ms), lease::rough(renewed_ms));
    format!("held by {who}, whose lease is {age} old and was renewed {renewed} ago")
}
