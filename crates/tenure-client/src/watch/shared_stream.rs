//! One stream for many watches. An agent has dozens, and a member serves thousands of agents, so a stream for each watch would need too
//! much memory and too many heartbeats.
//!
//! A task reads the stream, and never waits for a watch. So only code that takes its updates promptly may share a stream.

mod checks;
mod watches;

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicI64, Ordering},
};

use bytes::Bytes;
use tokio::{
    sync::{Notify, mpsc, oneshot},
    time,
};

use self::{
    checks::Checks,
    watches::{Inbox, Listener, Sink, Watches},
};
use super::{Update, Watch};
use crate::{
    channel::{Client, resumable_stream::ResumableStream},
    error::ClientError,
};

/// A stream that is open while it has watches. All clones share it.
#[derive(Debug, Clone)]
pub struct SharedStream(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    client: Client,
    /// The task starts with the first watch, and ends with the last sender.
    commands: OnceLock<mpsc::UnboundedSender<Command>>,
    checks: OnceLock<Checks>,
    last_id: AtomicI64,
}

/// Each watch has only a few on their way.
enum Command {
    Add(i64, Watch, Sink),
    Remove(i64),
    DemandAnswer(i64),
    TellIfReceiving(oneshot::Sender<bool>),
}

/// A watch on a shared stream. Dropping it cancels the watch.
#[derive(Debug)]
struct Subscription {
    id: i64,
    commands: mpsc::UnboundedSender<Command>,
}

/// Like a [`Watcher`](super::Watcher), on a shared stream.
#[derive(Debug)]
pub struct SharedWatcher {
    subscription: Subscription,
    first: Option<Update>,
    inbox: Arc<Inbox>,
    /// Whether the caller is handling an update.
    is_busy: bool,
    updates: mpsc::UnboundedReceiver<Result<Update, ClientError>>,
}

/// See [`SharedStream::notify_of`].
#[derive(Debug)]
#[must_use = "dropping it cancels the watch"]
pub struct KeyWatch {
    _subscription: Subscription,
    /// The stream drops its copy when the watch ends.
    notify: Arc<Listener>,
}

impl Client {
    /// A new stream for many watches.
    #[doc(hidden)]
    pub fn shared_stream(&self) -> SharedStream {
        SharedStream(Arc::new(Inner {
            client: self.clone(),
            commands: OnceLock::new(),
            checks: OnceLock::new(),
            last_id: AtomicI64::new(0),
        }))
    }
}

impl SharedStream {
    /// Watches a key from now on. It notifies when the key changes, and when the watch starts, resumes or ends.
    pub fn notify_of(&self, key: impl Into<Bytes>, notify: Arc<Notify>) -> KeyWatch {
        let notify = Arc::new(Listener(notify));
        KeyWatch { _subscription: self.add(Watch::key(key), Sink::Notify(Arc::clone(&notify))), notify }
    }

    /// Like [`Client::watch`].
    pub async fn watch(&self, watch: Watch) -> Result<SharedWatcher, ClientError> {
        let (inbox, updates) = Inbox::new();
        let subscription = self.add(watch, Sink::Queue(Arc::clone(&inbox)));
        let mut watcher = SharedWatcher { subscription, first: None, inbox, is_busy: false, updates };
        let after = self.0.client.options().request_timeout;
        let first = time::timeout(after, watcher.next_update()).await;
        watcher.first = Some(first.map_err(|_| self.0.client.connect_timeout_error(after))??);
        Ok(watcher)
    }

    pub(crate) fn checks(&self) -> &Checks {
        self.0.checks.get_or_init(|| Checks::start(self.0.client.in_background()))
    }

    fn add(&self, watch: Watch, sink: Sink) -> Subscription {
        let commands = self.0.commands.get_or_init(|| {
            let (commands, queue) = mpsc::unbounded_channel();
            tokio::spawn(run(self.0.client.in_background(), queue));
            commands
        });
        let subscription = Subscription {
            id: self.0.last_id.fetch_add(1, Ordering::Relaxed) + 1,
            commands: commands.clone(),
        };
        subscription.send(Command::Add(subscription.id, watch, sink));
        subscription
    }
}

impl Subscription {
    fn send(&self, command: Command) {
        // This fails only if the runtime has shut down.
        let _ = self.commands.send(command);
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.send(Command::Remove(self.id));
    }
}

impl SharedWatcher {
    /// Waits for events, a heartbeat, or the start of the watch on a stream. It is cancel-safe.
    pub async fn next_update(&mut self) -> Result<Update, ClientError> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        if std::mem::take(&mut self.is_busy) {
            self.inbox.note_handled();
        }
        let update = self.updates.recv().await.unwrap_or(Err(ClientError::SHUT_DOWN));
        self.is_busy = true;
        update
    }

    /// While the caller waits for the next update, the stream's task passes heartbeats to this function instead. Waking a task for each
    /// watch would be most of the work of an idle agent.
    pub(crate) fn on_heartbeat(&self, handle: impl Fn(Update) + Send + 'static) {
        self.inbox.set_shortcut(Some(Box::new(handle)));
    }

    /// Makes [`SharedWatcher::next_update`] return soon, after all events so far.
    pub fn demand_answer(&self) {
        self.subscription.send(Command::DemandAnswer(self.subscription.id));
    }

    pub(crate) async fn is_receiving(&self) -> bool {
        let (answer, answered) = oneshot::channel();
        self.subscription.send(Command::TellIfReceiving(answer));
        answered.await.unwrap_or(false)
    }
}

impl Drop for SharedWatcher {
    fn drop(&mut self) {
        self.inbox.set_shortcut(None);
    }
}

impl KeyWatch {
    /// Whether the server has refused or cancelled the watch.
    pub fn has_ended(&self) -> bool {
        Arc::strong_count(&self.notify) == 1
    }
}

async fn run(client: Client, mut commands: mpsc::UnboundedReceiver<Command>) {
    while let Some(command) = commands.recv().await {
        let Command::Add(id, watch, sink) = command else { continue };
        match ResumableStream::start(&client, Watches::default()).await {
            Ok(mut stream) => {
                stream.position.add(id, watch, sink);
                if let Err(error) = serve(&mut stream, &mut commands).await {
                    stream.position.end_all(&error);
                }
            }
            Err(error) => {
                sink.end(&error);
                while let Ok(command) = commands.try_recv() {
                    if let Command::Add(_, _, sink) = command {
                        sink.end(&error);
                    }
                }
            }
        }
    }
}

/// Returns when the stream has no watches.
async fn serve(
    stream: &mut ResumableStream<Watches>,
    commands: &mut mpsc::UnboundedReceiver<Command>,
) -> Result<(), ClientError> {
    while stream.position.has_watches() {
        let unsent = stream.position.take_requests();
        if let Some(requests) = stream.requests() {
            // If the stream is broken, its reader learns that.
            unsent.into_iter().for_each(|request| _ = requests.send(request));
        }
        if stream.position.awaits_answer() {
            stream.expect_answer();
        }
        let command = tokio::select! {
            biased;
            Some(command) = commands.recv() => command,
            answer = stream.next_answer() => {
                answer?;
                continue;
            }
        };
        if matches!(command, Command::Add(..) | Command::DemandAnswer(_)) {
            stream.hurry();
        }
        match command {
            Command::Add(id, watch, sink) => stream.position.add(id, watch, sink),
            Command::Remove(id) => stream.position.remove(id),
            Command::DemandAnswer(id) => {
                stream.position.note_demand(id);
                stream.demand_answer(!stream.position.reports_progress);
            }
            Command::TellIfReceiving(answer) => _ = answer.send(stream.is_receiving()),
        }
    }
    Ok(())
}
