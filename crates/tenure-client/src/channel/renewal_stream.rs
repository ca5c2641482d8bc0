//! The gRPC stream for lease renewals, with failover. It opens on first use, and has one renewal in flight at a time.
//!
//! After an error, the next renewal uses another member. If the current member does not answer within its *hedge delay*, the same renewal
//! also goes to the other members, and the stream moves to the one that answers first.
//!
//! A renewal says how long the server may delay it, so that it shares an fsync with others. Its retries and copies allow no delay.

use std::{fmt::Debug, future, ops::Range, time::Duration};

use tenure_proto::etcdserverpb::ResponseHeader;
use tokio::{sync::mpsc, task::JoinSet, time};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming, metadata::MetadataMap};

use super::{
    CallChannel, Client, Link, cluster_check::ClusterCheck, connection_pool::PooledChannel,
    hang_detection::Unanswered, require_leader,
};
use crate::{
    clock::Moment,
    error::{ClientError, Outcome, Reason},
    retry_pause::RetryPause,
};

/// The hedge delay is the timeout divided by this number, within the limits below. The rest of the timeout is for connecting to another
/// member and logging in. A shorter hedge delay would multiply the load on a cluster that is only slow.
const HEDGE_DELAYS_PER_TIMEOUT: u32 = 6;
const HEDGE_DELAY_MIN: Duration = Duration::from_millis(10);
const HEDGE_DELAY_MAX: Duration = Duration::from_secs(1);

/// A late hedge delay is a random part of its timeout, which counts at most this much.
const LATE_HEDGE_SHARES: Range<f64> = 0.55..0.75;
const LATE_HEDGE_TIMEOUT_MAX: Duration = Duration::from_secs(4);

/// The first pause after an error, while copies are open.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
const LATE_RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);

/// If nobody has answered this long after the hedge delay, the endpoints may be proxies that have sent all attempts to a failed member.
const PAIR_DELAY: Duration = Duration::from_secs(1);
const PAIR_DELAY_MIN: Duration = Duration::from_millis(300);

/// The server delays a renewal for at most this long. That does not show that a member or the network is slow.
const SERVER_DELAY_MAX: Duration = Duration::from_millis(200);

/// The longest that the server delays a renewal of a lease with this TTL. Background renewals allow this delay.
pub(crate) fn server_delay_max(ttl: Duration) -> Duration {
    (ttl / 50).min(SERVER_DELAY_MAX)
}

/// A delay for the wire, rounded down.
pub(crate) fn delay_ms(delay: Duration) -> u32 {
    u32::try_from(delay.as_millis()).unwrap_or(u32::MAX)
}

/// How long the first member has before the others are asked too.
fn hedge_delay(needed_within: Duration, server_delay: Duration) -> Duration {
    (needed_within / HEDGE_DELAYS_PER_TIMEOUT).clamp(HEDGE_DELAY_MIN, HEDGE_DELAY_MAX) + server_delay
}

/// A request that can be sent on such a stream: a renewal of either lease API, or the confirmation of a strict cache.
pub(crate) trait Renewal: Clone + Send + Sync + 'static {
    type Answer: Debug + Send;

    fn stream(
        channel: CallChannel,
        requests: Request<ReceiverStream<Self>>,
    ) -> impl Future<Output = Result<Response<Streaming<Self::Answer>>, Status>> + Send;

    fn header(answer: &Self::Answer) -> Option<&ResponseHeader>;

    /// How long it allows the server to delay it.
    fn delay(&self) -> Duration {
        Duration::ZERO
    }

    fn without_delay(self) -> Self {
        self
    }

    /// Adds to the metadata of a stream that begins with this request.
    fn add_metadata(&self, _metadata: &mut MetadataMap) {}
}

#[derive(Debug)]
pub(crate) struct RenewalStream<R: Renewal> {
    client: Client,
    cluster: ClusterCheck,
    open: Option<Open<R>>,
    /// How soon answers are needed, if that is less than the time for which the caller waits.
    pub(crate) needed_within: Duration,
    /// The first attempt of a renewal stays alone for most of its timeout. Thousands of agents would otherwise answer a short stall of their
    /// member with new connections to all others.
    pub(crate) hedges_late: bool,
    is_settled: bool,
    /// The last renewal failed, so the next one is a retry.
    has_failed: bool,
    /// It failed only after its hedge delay, so the lease has less time left.
    has_failed_late: bool,
}

/// A stream without a renewal on its way.
#[derive(Debug)]
struct Open<R: Renewal> {
    link: Link,
    _pooled: PooledChannel,
    requests: mpsc::Sender<R>,
    answers: Streaming<R::Answer>,
}

struct Answered<R: Renewal> {
    open: Open<R>,
    sent_at: Moment,
    answer: R::Answer,
}

impl<R: Renewal> RenewalStream<R> {
    pub(crate) fn new(client: &Client, cluster: ClusterCheck) -> RenewalStream<R> {
        let client = client.clone();
        RenewalStream {
            client,
            cluster,
            open: None,
            needed_within: Duration::MAX,
            hedges_late: false,
            is_settled: true,
            has_failed: false,
            has_failed_late: false,
        }
    }

    /// Sends a renewal and waits for the answer. Also returns when it was sent.
    pub(crate) async fn ask(
        &mut self,
        renewal: R,
        timeout: Duration,
    ) -> Result<(Moment, R::Answer), ClientError> {
        let mut renewal = if self.has_failed { renewal.without_delay() } else { renewal };
        let server_delay = renewal.delay();
        let is_single = self.client.endpoints().count() == 1;
        let hedge_delay = if self.hedges_late && !self.has_failed_late && !is_single {
            timeout.min(LATE_HEDGE_TIMEOUT_MAX).mul_f64(rand::random_range(LATE_HEDGE_SHARES))
        } else {
            hedge_delay(timeout.min(self.needed_within), server_delay)
        };
        let factor = if self.hedges_late && !is_single { self.client.backoff_factor() } else { 1 };
        let (hedge_delay, timeout) = (hedge_delay * factor, timeout * factor);
        // With a single endpoint, the pairs take the place of the copies for the other members.
        let pair_delay = if is_single { hedge_delay.max(PAIR_DELAY_MIN) } else { hedge_delay + PAIR_DELAY };
        let hedge_delay = self.client.hedge_delay(hedge_delay);
        // Taken out: if the caller stops waiting, the next renewal must not get the answer to this one.
        let mut open = self.open.take();
        open.take_if(|open| {
            self.client.has_better_login(&open.link) || self.client.has_moved_home_from(&open.link)
        });
        let first = open.as_ref().map(|open| open.link.clone()).or_else(|| self.client.current());
        let mut asked = first.clone();
        let began = Moment::now();
        let copy = {
            let client = self.client.clone();
            let cluster = self.cluster.clone();
            let renewal = renewal.clone().without_delay();
            move |link| ask_other(client.clone(), cluster.clone(), link, renewal.clone())
        };
        let unanswered = Unanswered::new(&self.client, first.as_ref());
        let mut last_error = None;
        // An error must not cancel the copies. On slow disks, new ones would need several more fsyncs.
        let own = async {
            let first_pause = if self.hedges_late { LATE_RETRY_PAUSE_MIN } else { RETRY_PAUSE_MIN };
            let mut pause = RetryPause::new(hedge_delay.min(first_pause), hedge_delay);
            loop {
                let error = match ask_first(&self.client, open.take(), &mut asked, renewal.clone()).await {
                    Err(error) if error.is_transient() => error,
                    answered => return answered,
                };
                // During an election, no member has a leader. If this one is cut off, the copies find another.
                let stays = self.hedges_late && !is_single && error.reason() == Some(Reason::NoLeader);
                if !stays && began.until(Moment::now()) < hedge_delay {
                    return Err(error);
                }
                last_error = Some(error);
                if let Some(link) = asked.take().filter(|_| !stays) {
                    self.client.give_up(&link);
                }
                renewal = renewal.without_delay();
                pause.wait().await;
            }
        };
        let answered = tokio::select! {
            biased;
            answered = own => answered,
            answered = self.client.ask_others(first.as_ref(), hedge_delay, copy.clone()) => Ok(answered),
            answered = ask_in_pairs(&self.client, pair_delay, copy) => Ok(answered),
            () = time::sleep(timeout) => Err(last_error.unwrap_or_else(|| timed_out(&self.client, asked.as_ref(), timeout))),
        };
        unanswered.settle();
        let answered = answered.and_then(|answered| answered.checked(&mut self.cluster));
        let may_be_copied = began.until(Moment::now()) >= hedge_delay;
        self.is_settled = answered.is_ok() && !may_be_copied;
        self.has_failed = answered.is_err();
        self.has_failed_late = self.has_failed && (self.has_failed_late || may_be_copied);
        if answered.is_err() && may_be_copied {
            self.client.note_outage();
        }
        if let (Err(_), Some(link)) = (&answered, &asked) {
            self.client.give_up(link);
        }
        let Answered { open, sent_at, answer } = answered?;
        self.client.note_answer();
        self.open = Some(open);
        Ok((sent_at, answer))
    }

    /// Whether the last renewal was sent once and answered. If not, a member may still apply it, even after later ones.
    pub(crate) fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Closes the stream. The next renewal opens a new one.
    pub(crate) fn close(&mut self) {
        self.open = None;
    }

    /// Closes the stream. The next renewal uses another member.
    pub(crate) fn leave(&mut self) {
        if let Some(open) = self.open.take() {
            self.client.give_up(&open.link);
        }
    }

    /// Whether all endpoints that answer belong to another cluster.
    pub(crate) fn is_cluster_replaced(&self) -> bool {
        self.cluster.is_cluster_replaced(self.client.endpoints().count())
    }
}

/// Uses the open stream, or else the client's connection, which it notes in `asked`.
async fn ask_first<R: Renewal>(
    client: &Client,
    open: Option<Open<R>>,
    asked: &mut Option<Link>,
    renewal: R,
) -> Result<Answered<R>, ClientError> {
    let link = if let Some(open) = open {
        let link = open.link.clone();
        match open.ask(renewal.clone()).await {
            Err(error) if client.logs_in_again(&error) => client.logged_in(link).await?,
            answered => return answered,
        }
    } else {
        asked.insert(client.link().await?).clone()
    };
    ask_with_login(client, link, renewal).await
}

/// Sends pairs of copies on the current connection, after pauses that grow; see `hedge`. Returns the first answer.
async fn ask_in_pairs<T, F>(client: &Client, mut pause: Duration, ask: impl Fn(Link) -> F) -> T
where
    T: Send + 'static,
    F: Future<Output = Option<T>> + Send + 'static,
{
    time::sleep(pause).await;
    let _permit = client.shared.hedged.acquire().await;
    let mut copies = JoinSet::new();
    loop {
        if let Some(link) = client.current().filter(|link| !link.is_direct()) {
            copies.spawn(ask(link.clone()));
            copies.spawn(ask(link));
        }
        pause += pause / 2;
        let answer = async {
            loop {
                match copies.join_next().await {
                    Some(Ok(Some(answer))) => return answer,
                    Some(_) => {}
                    None => future::pending().await,
                }
            }
        };
        if let Ok(answer) = time::timeout(pause, answer).await {
            return answer;
        }
    }
}

/// Errors do not count here, because the first member may still answer.
async fn ask_other<R: Renewal>(
    client: Client,
    mut cluster: ClusterCheck,
    link: Link,
    renewal: R,
) -> Option<Answered<R>> {
    let link = client.logged_in(link).await.ok()?;
    ask_with_login(&client, link, renewal).await.ok()?.checked(&mut cluster).ok()
}

/// Opens a stream, and logs in again if the token has expired.
async fn ask_with_login<R: Renewal>(
    client: &Client,
    link: Link,
    renewal: R,
) -> Result<Answered<R>, ClientError> {
    match Open::start(client, link.clone(), renewal.clone()).await {
        Err(error) if client.logs_in_again(&error) => {
            // This member answers, and the current one may hang.
            client.prefer(&link);
            Open::start(client, client.logged_in(link).await?, renewal).await
        }
        answered => answered,
    }
}

fn timed_out(client: &Client, asked: Option<&Link>, timeout: Duration) -> ClientError {
    let after = Duration::from_millis(timeout.as_millis() as u64);
    match asked {
        Some(link) => {
            ClientError::Timeout { endpoint: link.endpoint.clone(), after, of: Outcome::NothingChanged }
        }
        None => client.connect_timeout_error(after),
    }
}

impl<R: Renewal> Open<R> {
    async fn start(client: &Client, link: Link, renewal: R) -> Result<Answered<R>, ClientError> {
        let (channel, pooled) = client.stream_channel(&link).await?;
        let sent_at = Moment::now();
        // Queue the first request before opening the stream, because a server may send its headers only with the first response. A capacity
        // of one is enough, because only one renewal is in flight.
        let (requests, queue) = mpsc::channel(1);
        let mut request = Request::new(ReceiverStream::new(queue));
        require_leader(&mut request);
        renewal.add_metadata(request.metadata_mut());
        requests.try_send(renewal).expect("the queue is new and has one place");
        let opened = R::stream(channel, request).await;
        let response = opened.map_err(|status| link.error(&status, Outcome::NothingChanged))?;
        link.answered();
        Open { link, _pooled: pooled, requests, answers: response.into_inner() }.answer(sent_at).await
    }

    async fn ask(self, renewal: R) -> Result<Answered<R>, ClientError> {
        let sent_at = Moment::now();
        if self.requests.send(renewal).await.is_err() {
            return Err(ClientError::Protocol { what: "the keep-alive stream was closed" });
        }
        self.answer(sent_at).await
    }

    async fn answer(mut self, sent_at: Moment) -> Result<Answered<R>, ClientError> {
        match self.answers.message().await {
            Ok(Some(answer)) => Ok(Answered { open: self, sent_at, answer }),
            Ok(None) => Err(ClientError::Protocol { what: "the server closed the keep-alive stream" }),
            Err(status) => Err(self.link.error(&status, Outcome::NothingChanged).of_renewal()),
        }
    }
}

impl<R: Renewal> Answered<R> {
    fn checked(self, cluster: &mut ClusterCheck) -> Result<Answered<R>, ClientError> {
        cluster.check(R::header(&self.answer), &self.open.link.endpoint).map(|()| self)
    }
}
