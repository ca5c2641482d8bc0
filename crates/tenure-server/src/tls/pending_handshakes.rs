//! Tracks the connections that have not completed their handshake: the TLS handshake of a client, or the first message of a member.
//! Listeners close the oldest ones if there are too many, so that they cannot use up all file descriptors.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use tokio::sync::oneshot;

/// Oldest first. Each sender tells its connection to close. Some connections have completed their handshake since.
#[derive(Default)]
pub(crate) struct PendingHandshakes(Mutex<VecDeque<oneshot::Sender<()>>>);

impl PendingHandshakes {
    /// Adds a connection. The result resolves when it must close. It must be dropped as soon as the other end is known.
    pub(crate) fn add(&self) -> oneshot::Receiver<()> {
        let (close, must_close) = oneshot::channel();
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while all.front().is_some_and(oneshot::Sender::is_closed) {
            all.pop_front();
        }
        all.push_back(close);
        must_close
    }

    /// Closes the oldest ones. `keep` gets the number of all, and returns how many may stay.
    pub(crate) fn close_oldest(&self, keep: impl FnOnce(usize) -> usize) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|close_sender| !close_sender.is_closed());
        let surplus = all.len().saturating_sub(keep(all.len()));
        for close_sender in all.drain(..surplus) {
            // It may have ended in this moment.
            let _ = close_sender.send(());
        }
    }
}
