//! The reconnect logic that watches of keys and watches of leases share. A `ResumableStream` reads a stream of changes. If the stream fails,
//! it opens a new one that continues at the last `Position`.

use std::{
    fmt::Debug,
    sync::{Arc, OnceLock},
    time::Duration,
};

use tenure_proto::etcdserverpb::{ResponseHeader, WatchHeartbeat};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{self, Instant},
};
use tonic::{Code, Status, Streaming};

use super::{
    CallChannel, Client, Link, Probe,
    activity::Activity,
    cluster_check::ClusterCheck,
    connection_pool::PooledChannel,
    liveness::{Liveness, Step},
    stagger::Stagger,
};
use crate::{
    error::{ClientError, Outcome, Reason},
    panics::log,
    retry_pause::RetryPause,
};

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(50), Duration::from_secs(2));

/// How often the server gets the time on the client's clock. Its heartbeats lose 1 % of the time since then.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);

/// What to subscribe to, and how far the stream has got: all that it needs to continue on another connection.
pub(crate) trait Position: Send + 'static {
    type Request: Clone + Send + Sync;
    type Answer: Debug + Send;
    type Notice;
    /// Must be kept as long as the stream.
    type Requests: Debug + Send;

    /// The request for a stream that continues here.
    fn request(&self) -> Self::Request;

    fn open(
        request: Self::Request,
        channel: CallChannel,
    ) -> impl Future<Output = Result<(Self::Requests, Streaming<Self::Answer>), Status>> + Send;

    /// Asks for an answer that moves the position, if the stream can do that.
    fn request_progress(_requests: &Self::Requests) {}

    /// Sends a request that always gets an answer, if the stream can do that.
    fn ping(&mut self, _requests: &Self::Requests) {}

    /// Whether the stream answers pings, or sends empty answers by itself. If not, silence means nothing.
    fn shows_life(_requests: &Self::Requests) -> bool {
        true
    }

    /// Whether an answer only shows that the stream works. This does not apply to the first one on a stream.
    fn is_empty(answer: &Self::Answer) -> bool;

    fn heartbeat(_answer: &Self::Answer) -> Option<&WatchHeartbeat> {
        None
    }

    /// Whether the program misses nothing if the stream is opened again. Only then does it follow a client that moves home.
    fn resumes_without_loss(&self) -> bool {
        true
    }

    /// Whether each agent has such a stream, so that a large fleet must spread their reconnects; see [`Stagger`].
    fn is_staggered(&self) -> bool {
        false
    }

    /// The next answer is the first one on a stream.
    fn restart(&mut self) {}

    fn header(answer: &Self::Answer) -> Option<&ResponseHeader>;

    /// Whether the server says with this answer that the stream has begun.
    fn begins(answer: &Self::Answer) -> bool;

    /// Advances the position past a response, and queues its messages. An error ends the stream.
    fn handle_response(&mut self, answer: Self::Answer) -> Result<(), ClientError>;

    /// The next of the messages that the answers contained.
    fn next(&mut self) -> Option<Self::Notice>;
}

#[derive(Debug)]
pub(crate) struct ResumableStream<P: Position> {
    client: Client,
    pub(crate) position: P,
    cluster: ClusterCheck,
    stream: Option<Box<Stream<P>>>,
    /// Opens the next stream. It is a task, so that it gets there even if the program drops each call of `next` early.
    opening: JoinSet<Opened<P>>,
    /// The first endpoint that has accepted a stream, for errors.
    accepted_by: Arc<OnceLock<String>>,
    liveness: Liveness,
    retry_pause: RetryPause,
    /// The pause before the next stream is opened.
    next_pause: Duration,
    stagger: Stagger,
    /// The stream has begun at least once. After that, it reconnects forever. Before, a failure is returned.
    began_once: bool,
    last_error: Option<ClientError>,
    /// Why the connection is lost, after it worked before.
    outage: watch::Sender<Option<String>>,
}

#[derive(Debug)]
struct Stream<P: Position> {
    link: Link,
    _pooled: PooledChannel,
    probe: Probe,
    requests: P::Requests,
    answers: Streaming<P::Answer>,
    activity: Arc<Activity>,
    /// When a request last had the time on the client's clock, or earlier.
    clock_sent_at: Instant,
}

/// A stream with its first answer.
type Opened<P> = Result<(Box<Stream<P>>, <P as Position>::Answer), ClientError>;

impl<P: Position> ResumableStream<P> {
    /// Returns when the stream has begun, so no later change is missed. An invalid request or an unreachable cluster is an error.
    pub(crate) async fn start(client: &Client, position: P) -> Result<ResumableStream<P>, ClientError> {
        let mut resumable = ResumableStream {
            client: client.clone(),
            position,
            cluster: ClusterCheck::default(),
            stream: None,
            opening: JoinSet::new(),
            accepted_by: Arc::default(),
            liveness: Liveness::new(),
            retry_pause: RETRY_PAUSE,
            next_pause: Duration::ZERO,
            stagger: Stagger::default(),
            began_once: false,
            last_error: None,
            outage: watch::Sender::new(None),
        };
        let after = client.request_timeout();
        let begun = async {
            while !resumable.began_once {
                resumable.step().await?;
            }
            Ok(())
        };
        match time::timeout(after, begun).await {
            Ok(begun) => begun?,
            // The last error is more useful than a timeout.
            Err(_) => {
                let timeout = match resumable.accepted_by.get().cloned() {
                    Some(endpoint) => ClientError::Timeout { endpoint, after, of: Outcome::NothingChanged },
                    None => client.connect_timeout_error(after),
                };
                return Err(resumable.last_error.take().unwrap_or(timeout));
            }
        }
        Ok(resumable)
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

    /// Like [`ResumableStream::next`], but it also returns after an answer without a message, such as a heartbeat or a restart.
    pub(crate) async fn next_answer(&mut self) -> Result<Option<P::Notice>, ClientError> {
        if let Some(notice) = self.position.next() {
            return Ok(Some(notice));
        }
        while !self.step().await? {}
        Ok(self.position.next())
    }

    /// Requests the progress, and opens the stream again if it stays silent. With `pings`, it also sends the ping at once.
    pub(crate) fn demand_answer(&mut self, pings: bool) {
        let Some(stream) = &self.stream else { return };
        P::request_progress(&stream.requests);
        if self.liveness.requested_early() && pings {
            self.position.ping(&stream.requests);
        }
    }

    /// Reconnects without waiting for other clients.
    pub(crate) fn hurry(&mut self) {
        self.stagger.hurry();
    }

    /// Opens the stream again unless something arrives soon.
    pub(crate) fn expect_answer(&mut self) {
        self.liveness.requested_early();
    }

    /// Whether a part of the next message has just arrived.
    pub(crate) fn is_receiving(&self) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.activity.is_receiving(self.liveness.heard_at()))
    }

    /// The reason while the connection is lost; `None` while it works.
    pub(crate) fn outage(&self) -> watch::Receiver<Option<String>> {
        self.outage.subscribe()
    }

    /// `None` while the connection is lost.
    pub(crate) fn requests(&self) -> Option<&P::Requests> {
        self.stream.as_ref().map(|stream| &stream.requests)
    }

    /// Waits for an answer and processes it, or opens the stream if there is none. Returns whether there was a valid answer.
    async fn step(&mut self) -> Result<bool, ClientError> {
        let Some(stream) = &mut self.stream else { return self.reopen().await };
        let due = self.liveness.due(self.client.backoff_factor());
        let answer = tokio::select! {
            biased;
            answer = receive(&stream.link, &mut stream.answers) => answer,
            () = stream.probe.failed() => Err(stream.link.hangs()),
            () = time::sleep_until(due), if P::shows_life(&stream.requests) => {
                match self.liveness.step(stream.activity.received_at()) {
                    None => {}
                    Some(Step::RequestProgress) => P::request_progress(&stream.requests),
                    Some(Step::Ping) => self.position.ping(&stream.requests),
                    Some(Step::GiveUp) => {
                        let error = stream.link.hangs();
                        return self.failed(error);
                    }
                }
                return Ok(false);
            }
        };
        match answer {
            Ok(answer) if P::is_empty(&answer) => {
                self.liveness.heard();
                self.follow_client();
                Ok(true)
            }
            Ok(answer) => self.handle_response(answer),
            Err(error) => self.failed(error),
        }
    }

    /// Closes the stream if the client has moved home. The next step opens it there.
    fn follow_client(&mut self) {
        self.stream.take_if(|stream| {
            self.client.has_moved_home_from(&stream.link) && self.position.resumes_without_loss()
        });
    }

    async fn reopen(&mut self) -> Result<bool, ClientError> {
        if self.opening.is_empty() {
            self.start_opening();
        }
        match self.opening.join_next().await.and_then(Result::ok).ok_or(ClientError::SHUT_DOWN)? {
            Ok((stream, answer)) => {
                self.stream = Some(stream);
                self.stagger = Stagger::default();
                self.position.restart();
                self.handle_response(answer)
            }
            Err(error) => self.failed(error),
        }
    }

    fn start_opening(&mut self) {
        let client = self.client.clone();
        let request = self.position.request();
        let pause = self.next_pause;
        let asked = client.clone();
        // Boxed, because few streams need this large future.
        let staggered = self.stagger.pause(async move { Box::pin(asked.member_uptime()).await });
        let accepted_by = Arc::clone(&self.accepted_by);
        self.opening.spawn(async move {
            if !pause.is_zero() {
                time::sleep(pause).await;
            }
            if staggered.await? {
                client.note_outage();
            }
            let link = client.link().await?;
            let activity = Arc::<Activity>::default();
            let attempt = || Stream::<P>::open(&client, &link, request.clone(), &activity, &accepted_by);
            let is_overloaded = |opened: &Opened<P>| {
                opened.as_ref().is_err_and(|error| error.reason() == Some(Reason::TooManyRequests))
            };
            let opened = client.hedged(&link, &activity, attempt, is_overloaded, false).await;
            opened.unwrap_or_else(|| Err(link.hangs())).inspect_err(|_| client.give_up(&link))
        });
    }

    fn handle_response(&mut self, answer: P::Answer) -> Result<bool, ClientError> {
        let Stream { link, requests, clock_sent_at, .. } =
            &mut **self.stream.as_mut().expect("the answer came from it");
        if let Err(other_cluster) = self.cluster.check(P::header(&answer), &link.endpoint) {
            return self.failed(other_cluster);
        }
        self.liveness.heard();
        let begins = P::begins(&answer);
        let has_heartbeat = P::heartbeat(&answer).is_some();
        if let (Some(header), Some(heartbeat)) = (P::header(&answer), P::heartbeat(&answer)) {
            self.client.note_heartbeat(link, header.raft_term, heartbeat);
            if clock_sent_at.elapsed() >= CLOCK_INTERVAL {
                *clock_sent_at = Instant::now();
                P::request_progress(requests);
            }
        }
        match self.position.handle_response(answer) {
            Ok(()) => {
                self.began_once |= begins;
                self.retry_pause.reset();
                self.next_pause = Duration::ZERO;
                self.outage.send_if_modified(|outage| outage.take().is_some());
                if has_heartbeat {
                    self.follow_client();
                }
                Ok(true)
            }
            // etcd opens the stream with any token, and checks it when it creates the watch.
            Err(ClientError::WatchEnded { reason }) if reason.reason().is_some_and(Reason::refuses_token) => {
                let error = link.error(&Status::unauthenticated(&*reason), Outcome::NothingChanged);
                self.failed(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Closes the stream. Fails if another attempt is useless, and returns false otherwise.
    fn failed(&mut self, error: ClientError) -> Result<bool, ClientError> {
        if let Some(stream) = self.stream.take() {
            self.client.give_up(&stream.link);
            let heartbeat = self.client.recent_heartbeat().filter(|_| self.position.is_staggered());
            self.stagger.note_broken_stream(heartbeat.map_or(0, |heartbeat| heartbeat.stream_count));
        } else if matches!(error, ClientError::Connect { .. }) {
            self.stagger.note_outage();
        }
        let never_reached = matches!(error, ClientError::Connect { .. }) && !self.began_once;
        // Retry after broken connections, and after the codes that etcd's clients retry. If a watch has worked before, a response that is
        // not gRPC comes from a proxy, so retry that too.
        let is_transient = error.is_transient()
            || error.code() == Some(Code::Internal)
            || (matches!(error, ClientError::OtherCluster { .. })
                && !self.cluster.is_cluster_replaced(self.client.endpoints().count()))
            || (error.reason() == Some(Reason::NeedsVoter) && self.client.endpoints().count() > 1)
            || self.client.logs_in_again(&error)
            || (self.began_once && matches!(error, ClientError::NotGrpc { .. }));
        if never_reached || !is_transient {
            return Err(error);
        }
        if self.began_once {
            // A failure to reconnect can name the cause, such as a revoked certificate.
            let is_cause = matches!(error, ClientError::Connect { .. });
            self.outage.send_if_modified(|outage| {
                let why = error.to_string();
                let is_new = outage.as_ref().is_none_or(|old| is_cause && *old != why);
                if is_new {
                    *outage = Some(why);
                }
                is_new
            });
        }
        log!(debug, %error, "the watch continues on a new connection");
        self.last_error = Some(error);
        self.next_pause = self.retry_pause.take();
        Ok(false)
    }
}

impl<P: Position> Stream<P> {
    async fn open(
        client: &Client,
        link: &Link,
        request: P::Request,
        activity: &Arc<Activity>,
        accepted_by: &OnceLock<String>,
    ) -> Opened<P> {
        let (mut channel, pooled) = client.stream_channel(link).await?;
        channel.activity = Some(Arc::clone(activity));
        let opened = P::open(request, channel).await;
        let (requests, mut answers) =
            opened.map_err(|status| link.error(&status, Outcome::NothingChanged))?;
        link.answered();
        accepted_by.get_or_init(|| link.endpoint.clone());
        let first = receive(link, &mut answers).await?;
        let probe = client.probe(link);
        let activity = Arc::clone(activity);
        Ok((
            Box::new(Stream {
                link: link.clone(),
                _pooled: pooled,
                probe,
                requests,
                answers,
                activity,
                clock_sent_at: Instant::now(),
            }),
            first,
        ))
    }
}

async fn receive<A>(link: &Link, answers: &mut Streaming<A>) -> Result<A, ClientError> {
    let status = match answers.message().await {
        Ok(Some(answer)) => return Ok(answer),
        // A member that shuts down ends its streams without an error.
        Ok(None) => Status::unavailable("the server closed the watch"),
        Err(status) => status,
    };
    Err(link.error(&status, Outcome::NothingChanged))
}
