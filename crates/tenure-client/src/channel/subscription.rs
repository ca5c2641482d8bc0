//! A stream of changes that survives a lost connection. It remembers its position, and continues from there on the next connection.

use std::{fmt::Debug, time::Duration};

use tenure_proto::etcdserverpb::ResponseHeader;
use tokio::{sync::watch, time};
use tonic::{Code, Status, Streaming};

use super::{Client, ClientChannel, Link, Probe, cluster_check::ClusterCheck, lanes::Lane};
use crate::error::{ClientError, Outcome, Reason};

/// The pause before a retry. It starts with the minimum and doubles up to the maximum.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

/// A stream without messages is asked for its progress this often. Otherwise, a compaction could pass its position.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// What to subscribe to, and how far the subscription has got: all that it needs to continue on another connection.
pub(crate) trait Position: Send {
    type Answer: Debug + Send;
    type Notice;
    /// Must be kept as long as the stream.
    type Requests: Debug + Send;

    /// Opens a stream that continues here.
    fn open(
        &mut self,
        channel: ClientChannel,
    ) -> impl Future<Output = Result<(Self::Requests, Streaming<Self::Answer>), Status>> + Send;

    /// Asks for an answer that moves the position, if the stream can do that.
    fn request_progress(_requests: &Self::Requests) {}

    fn header(answer: &Self::Answer) -> Option<&ResponseHeader>;

    /// Whether the server says with this answer that the stream has begun.
    fn begins(answer: &Self::Answer) -> bool;

    /// Moves on by an answer. An error is final.
    fn take_in(&mut self, answer: Self::Answer) -> Result<(), ClientError>;

    /// The next of the messages that the answers contained.
    fn next(&mut self) -> Option<Self::Notice>;
}

#[derive(Debug)]
pub(crate) struct Subscription<P: Position> {
    client: Client,
    pub(crate) position: P,
    cluster: ClusterCheck,
    stream: Option<Stream<P>>,
    retry_pause: Duration,
    /// The stream has begun at least once. After that, it reconnects forever. Before, a failure is returned.
    began_once: bool,
    last_error: Option<ClientError>,
    /// Why the connection is lost, after it worked before.
    outage: watch::Sender<Option<String>>,
}

#[derive(Debug)]
struct Stream<P: Position> {
    link: Link,
    _lane: Lane,
    probe: Probe,
    requests: P::Requests,
    answers: Streaming<P::Answer>,
    has_begun: bool,
    /// Ticks while there are no answers.
    quiet: time::Interval,
}

impl<P: Position> Subscription<P> {
    /// Returns when the stream has begun, so no later change is missed. An invalid request or an unreachable cluster is an error.
    pub(crate) async fn start(client: &Client, position: P) -> Result<Subscription<P>, ClientError> {
        let mut subscription = Subscription {
            client: client.clone(),
            position,
            cluster: ClusterCheck::default(),
            stream: None,
            retry_pause: RETRY_PAUSE_MIN,
            began_once: false,
            last_error: None,
            outage: watch::Sender::new(None),
        };
        let after = client.options().request_timeout;
        let begun = async {
            while !subscription.began_once {
                subscription.step().await?;
            }
            Ok(())
        };
        match time::timeout(after, begun).await {
            Ok(begun) => begun?,
            // What went wrong the last time says more than that time is up.
            Err(_) => {
                let timeout = match subscription.stream.take() {
                    Some(Stream { link, .. }) => {
                        ClientError::Timeout { endpoint: link.endpoint, after, of: Outcome::NothingChanged }
                    }
                    None => client.nobody_within(after),
                };
                return Err(subscription.last_error.take().unwrap_or(timeout));
            }
        }
        Ok(subscription)
    }

    /// Waits for the next message as long as necessary. If the future is dropped, no message is lost.
    pub(crate) async fn next(&mut self) -> Result<P::Notice, ClientError> {
        loop {
            if let Some(notice) = self.position.next() {
                return Ok(notice);
            }
            self.step().await?;
        }
    }

    /// The reason while the connection is lost; `None` while it works.
    pub(crate) fn outage(&self) -> watch::Receiver<Option<String>> {
        self.outage.subscribe()
    }

    /// `None` while the connection is lost.
    pub(crate) fn requests(&self) -> Option<&P::Requests> {
        self.stream.as_ref().map(|stream| &stream.requests)
    }

    /// Waits for a message and processes it, or opens the stream if there is none.
    async fn step(&mut self) -> Result<(), ClientError> {
        let Some(stream) = &mut self.stream else {
            return match self.open().await {
                Ok(stream) => {
                    self.stream = Some(stream);
                    Ok(())
                }
                Err(error) => self.failed(error).await,
            };
        };
        let link = stream.link.clone();
        let answer = stream.answers.message();
        // Nothing comes as long as nothing happens, and then the member is probed. A new stream is answered at once.
        let answer = match stream.has_begun {
            true => tokio::select! {
                biased;
                answer = answer => Some(answer),
                () = stream.probe.failed() => None,
                _ = stream.quiet.tick() => {
                    P::request_progress(&stream.requests);
                    stream.quiet.reset();
                    return Ok(());
                }
            },
            false => self.client.patiently(&link, answer).await,
        };
        let error = match answer {
            Some(Ok(Some(answer))) => {
                if let Err(stranger) = self.cluster.check(P::header(&answer), &stream.link.endpoint) {
                    self.stream = None;
                    self.client.give_up(&link);
                    let is_nowhere = self.cluster.is_nowhere(self.client.endpoints().count());
                    return if is_nowhere { Err(stranger) } else { self.failed(stranger).await };
                }
                stream.quiet.reset();
                let begins = P::begins(&answer);
                stream.has_begun |= begins;
                match self.position.take_in(answer) {
                    Ok(()) => {
                        self.began_once |= begins;
                        self.retry_pause = RETRY_PAUSE_MIN;
                        self.outage.send_if_modified(|outage| outage.take().is_some());
                        return Ok(());
                    }
                    // etcd opens the stream with any token, and checks it when it creates the watch.
                    Err(ClientError::WatchEnded { reason })
                        if Reason::of_message(&reason).is_some_and(Reason::refuses_token) =>
                    {
                        link.error(&Status::unauthenticated(reason), Outcome::NothingChanged)
                    }
                    Err(error) => return Err(error),
                }
            }
            // A member that shuts down ends its streams without an error.
            Some(Ok(None)) => {
                link.error(&Status::unavailable("the server closed the watch"), Outcome::NothingChanged)
            }
            Some(Err(status)) => link.error(&status, Outcome::NothingChanged),
            None => link.hangs(),
        };
        self.stream = None;
        self.client.give_up(&link);
        self.failed(error).await
    }

    async fn open(&mut self) -> Result<Stream<P>, ClientError> {
        let link = self.client.link().await?;
        let (channel, lane) = self.client.lane(&link).await.inspect_err(|_| self.client.give_up(&link))?;
        let opened = self.position.open(channel);
        let error = match self.client.patiently(&link, opened).await {
            Some(Ok((requests, answers))) => {
                link.answered();
                let probe = self.client.probe(&link);
                let quiet = time::interval(PROGRESS_INTERVAL);
                return Ok(Stream { link, _lane: lane, probe, requests, answers, has_begun: false, quiet });
            }
            Some(Err(status)) => link.error(&status, Outcome::NothingChanged),
            None => link.hangs(),
        };
        self.client.give_up(&link);
        Err(error)
    }

    /// Waits before the next attempt, or fails if another attempt is useless.
    async fn failed(&mut self, error: ClientError) -> Result<(), ClientError> {
        let never_reached = matches!(error, ClientError::Connect { .. }) && !self.began_once;
        // Broken connections, and the codes on which etcd's own clients go on. And what no gRPC server answered in the middle of
        // a watch, something in between did.
        let is_transient = error.is_transient()
            || error.code() == Some(Code::Internal)
            || matches!(error, ClientError::OtherCluster { .. })
            || (error.reason() == Some(Reason::NeedsVoter) && self.client.endpoints().count() > 1)
            || self.client.logs_in_again(&error)
            || (self.began_once && matches!(error, ClientError::NotGrpc { .. }));
        if never_reached || !is_transient {
            return Err(error);
        }
        if self.began_once {
            self.outage.send_if_modified(|outage| {
                let is_first = outage.is_none();
                outage.get_or_insert_with(|| error.to_string());
                is_first
            });
        }
        tracing::debug!(%error, "the watch continues on a new connection");
        self.last_error = Some(error);
        let pause = self.retry_pause;
        self.retry_pause = (pause * 2).min(RETRY_PAUSE_MAX);
        time::sleep(pause).await;
        Ok(())
    }
}
