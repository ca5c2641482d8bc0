//! A flag that tasks can wait for, such as the request to shut down.

use tokio::sync::watch;

/// It is never cleared. All clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Flag(watch::Sender<bool>);

impl Flag {
    pub(crate) fn set(&self) {
        self.0.send_replace(true);
    }

    pub(crate) fn is_set(&self) -> bool {
        *self.0.borrow()
    }

    pub(crate) async fn wait(&self) {
        // The sender cannot be dropped while `self` exists.
        let _ = self.0.subscribe().wait_for(|is_set| *is_set).await;
    }

    /// Cancels the future when the flag is set.
    pub(crate) async fn unless_set<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.wait() => None,
            output = future => Some(output),
        }
    }
}
