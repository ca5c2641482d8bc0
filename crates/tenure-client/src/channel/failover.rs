//! Finds a member that answers while the current one is silent.
//!
//! Silence does not show what is wrong: the member may hang, but the cluster or this process may also be slow. So the client does not stop
//! waiting. It asks the other members too, and changes over only if one of them answers first. With a single endpoint, it asks again. If
//! the connection is silent too, it uses a new one, because a load balancer or a firewall may have dropped the old one.

use std::{
    future,
    sync::{
        Arc, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{sync::watch, task::JoinSet, time};

use super::{Client, activity::Activity, link::Link};
use crate::panics::log;

/// With a single endpoint, the client waits this long for a response, and again for a ping, before it opens a new connection. Usually the
/// member is just slow, and handshakes would add to its load.
const REDIAL_HEDGE_DELAY_MIN: Duration = Duration::from_secs(1);

/// As long as such a value exists, a member is probed whenever its heartbeat is overdue. All watches on a connection share the probes.
#[derive(Debug)]
pub(crate) struct Probe(Arc<watch::Receiver<bool>>);

impl Client {
    /// How long to wait for the current member before [`Client::ask_others`] tries elsewhere. With a single endpoint, it has a minimum.
    pub(crate) fn hedge_delay(&self, wanted: Duration) -> Duration {
        if self.shared.endpoints.len() == 1 { wanted.max(REDIAL_HEDGE_DELAY_MIN) } else { wanted }
    }

    /// Waits for `hedge_delay`, and then asks all members except `silent` again and again. Returns the first answer. Later requests go to the
    /// member that gave it. The only endpoint is asked again.
    pub(crate) async fn ask_others<T, F>(
        &self,
        silent: Option<&Link>,
        hedge_delay: Duration,
        ask: impl Fn(Link) -> F + Clone + Send + 'static,
    ) -> T
    where
        T: Send + 'static,
        F: Future<Output = Option<T>> + Send + 'static,
    {
        let count = self.shared.endpoints.len();
        time::sleep(hedge_delay).await;
        let mut attempts = JoinSet::new();
        let is_other =
            |index: &usize| count == 1 || silent.is_none_or(|link| link.connection.index != *index);
        for index in (0..count).filter(is_other) {
            attempts.spawn(self.clone().keep_asking(index, silent.cloned(), hedge_delay / 2, ask.clone()));
        }
        match attempts.join_next().await {
            Some(Ok((link, answer))) => {
                log!(debug, endpoint = link.endpoint, "another member answered first");
                self.prefer(&link);
                answer
            }
            // The runtime shuts down.
            _ => future::pending().await,
        }
    }

    async fn keep_asking<T, F>(
        self,
        index: usize,
        silent: Option<Link>,
        pause: Duration,
        ask: impl Fn(Link) -> F,
    ) -> (Link, T)
    where
        F: Future<Output = Option<T>>,
    {
        loop {
            // It stays open during the pause.
            let link = self.spare(index, silent.as_ref()).await;
            if let Some(link) = &link
                && let Some(answer) = ask(link.clone()).await
            {
                return (link.clone(), answer);
            }
            time::sleep(pause).await;
        }
    }

    /// A connection to one endpoint, without a login. Tasks share it, because thousands of leases may need it at the same time. It is
    /// the silent one if that leads to this endpoint and still works.
    async fn spare(&self, index: usize, silent: Option<&Link>) -> Option<Link> {
        let mut spare = self.shared.spares[index].lock().await;
        if let Some(connection) = spare.upgrade()
            && !connection.is_given_up()
            && silent.is_none_or(|silent| !Arc::ptr_eq(&silent.connection, &connection))
        {
            return Some(Link::on(connection));
        }
        if let Some(silent) = silent.filter(|silent| silent.connection.index == index)
            && matches!(time::timeout(REDIAL_HEDGE_DELAY_MIN, silent.ping()).await, Ok(Ok(_)))
        {
            return Some(silent.without_login());
        }
        let link = self.reach(index).await.ok()?;
        *spare = Arc::downgrade(&link.connection);
        Some(link)
    }

    /// Returns once nothing arrives on this connection, while a new one to its endpoint works. Later requests use the new one.
    pub(super) async fn replace_if_silent(&self, link: &Link, activity: &Activity) {
        let is_silent = || link.channel.idle() >= REDIAL_HEDGE_DELAY_MIN / 2;
        loop {
            activity.silence(REDIAL_HEDGE_DELAY_MIN).await;
            if !is_silent() {
                continue;
            }
            // Boxed, because most calls do not need these large futures.
            tokio::select! {
                biased;
                // On a slow link, the response comes late, but before that of a new connection.
                Ok(_) = Box::pin(link.ping()) => {}
                new = Box::pin(self.replacement(link)) => if let Some(new) = new && is_silent() {
                    return self.prefer(&new);
                }
            }
        }
    }

    /// Another connection to the same endpoint that works, if this one does not answer a ping.
    async fn replacement(&self, link: &Link) -> Option<Link> {
        let new = self.spare(link.connection.index, Some(link)).await?;
        if Arc::ptr_eq(&new.connection, &link.connection) {
            return None;
        }
        let works = matches!(time::timeout(self.shared.options.dial_timeout, new.ping()).await, Ok(Ok(_)));
        if !works {
            new.connection.give_up();
        }
        works.then_some(new)
    }

    pub(crate) fn probe(&self, link: &Link) -> Probe {
        let mut shared = link.connection.has_failed.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(has_failed) = shared.upgrade() {
            return Probe(has_failed);
        }
        let (sender, has_failed) = watch::channel(false);
        let has_failed = Arc::new(has_failed);
        *shared = Arc::downgrade(&has_failed);
        if self.silence().is_some() {
            let client = self.clone();
            let link = link.clone();
            tokio::spawn(async move {
                tokio::select! {
                    () = sender.closed() => (),
                    () = client.probe_until_failure(&link) => {
                        sender.send_replace(true);
                    }
                }
            });
        }
        Probe(has_failed)
    }

    async fn probe_until_failure(&self, link: &Link) {
        loop {
            link.until_silent().await;
            // After a failover, the watch of leases can be alone on its connection. It notices silence by itself, a little later.
            if self.is_in_large_fleet() && self.heartbeat().is_some() {
                continue;
            }
            let silence = self.silence().expect("there are other endpoints");
            let has_refused = Arc::new(AtomicBool::new(false));
            let probed = (link.channel.clone(), Arc::clone(&has_refused));
            let ask = move |mut other: Link| {
                let (channel, has_refused) = probed.clone();
                other.channel.token.clone_from(&channel.token);
                // On a slow link, the response may wait behind a large message.
                let is_suspect = move || has_refused.load(Ordering::Relaxed) || channel.idle() >= silence;
                async move { (is_suspect() && other.serves().await).then_some(()) }
            };
            let serves = async {
                while !link.serves().await {
                    has_refused.store(true, Ordering::Relaxed);
                    time::sleep(silence / 2).await;
                }
            };
            tokio::select! {
                biased;
                () = serves => (),
                () = self.ask_others(Some(link), silence, ask) => return self.give_up(link),
            }
        }
    }
}

impl Probe {
    /// Waits until the member hangs or has no leader, while another one works. This method is cancel safe.
    pub(crate) async fn failed(&self) {
        if watch::Receiver::clone(&self.0).wait_for(|has_failed| *has_failed).await.is_err() {
            // There is no other member.
            future::pending().await
        }
    }
}
