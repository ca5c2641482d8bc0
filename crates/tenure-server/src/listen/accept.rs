//! Accepts connections, as many as the limit on descriptors allows, and assigns them to the workers in turn.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::{mpsc, watch};

use super::worker::{AcceptedConnection, Counted};
use super::{DESCRIPTORS_FOR_METRICS, Listening, Phase, Scope, stops};
use crate::telemetry::metrics::Metrics;
use crate::tls::pending_handshakes::PendingHandshakes;

/// Pause after a failure to accept, for example because there are no free descriptors. It grows with each failure.
const ACCEPT_PAUSE_MIN: Duration = Duration::from_millis(10);
const ACCEPT_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Accepts connections on all listeners and distributes them.
pub(super) struct Acceptor {
    pub(super) workers: Vec<mpsc::UnboundedSender<AcceptedConnection>>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) connections_max: i64,
    pub(super) handshakes: PendingHandshakes,
    pub(super) stopping: watch::Receiver<Phase>,
}

impl Acceptor {
    pub(super) fn run(self, runtime: &tokio::runtime::Runtime, listeners: Vec<Listening>) {
        let turn = AtomicUsize::new(0);
        let all = listeners.into_iter().map(|listening| self.accept(listening, &turn));
        runtime.block_on(async {
            let mut stopping = self.stopping.clone();
            tokio::select! {
                _ = join_all(all) => {}
                () = stops(&mut stopping) => {}
            }
        });
    }

    async fn accept(&self, listening: Listening, turn: &AtomicUsize) {
        let Listening { listener, scope, security } = listening;
        let listener = match listener.register() {
            Ok(listener) => listener,
            Err(error) => return tracing::error!(%error, "cannot listen on a socket"),
        };
        let connections_max = match scope {
            Scope::Everything => self.connections_max,
            Scope::Metrics => self.connections_max.saturating_add(DESCRIPTORS_FOR_METRICS),
        };
        let mut pause = ACCEPT_PAUSE_MIN;
        loop {
            let accepted = if self.metrics.connections.get() < connections_max {
                listener.accept().await
            } else {
                // A real client needs only milliseconds for its handshake, so the newest ones stay.
                self.handshakes.close_oldest(|all| all.div_ceil(2));
                Err(io::Error::other("too many connections for the limit of open files"))
            };
            match accepted {
                Ok(connection) => {
                    pause = ACCEPT_PAUSE_MIN;
                    self.metrics.connections_accepted.inc();
                    let counted = Counted::new(&self.metrics);
                    let worker = turn.fetch_add(1, Ordering::Relaxed) % self.workers.len();
                    let handshake = security.clone().map(|security| (security, self.handshakes.add()));
                    // If the worker has ended, the server is stopping.
                    let _ = self.workers[worker].send(AcceptedConnection {
                        connection,
                        scope,
                        handshake,
                        counted,
                    });
                }
                // The client has disconnected before the connection was accepted.
                Err(error) if matches!(error.kind(), io::ErrorKind::ConnectionAborted) => {}
                Err(error) => {
                    self.metrics.accept_errors.inc();
                    let pause_ms = pause.as_millis() as u64;
                    tracing::warn!(%error, pause_ms, "cannot accept a connection; retrying");
                    tokio::time::sleep(pause).await;
                    pause = (pause * 2).min(ACCEPT_PAUSE_MAX);
                }
            }
        }
    }
}
