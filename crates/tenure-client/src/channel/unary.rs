//! The retry loop of unary gRPC calls. It sends a request until it has a response, a final error or a timeout. Each *round* of the loop
//! uses one connection, and may send several copies of the request on it (see `hedge.rs`).

use std::{
    mem,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use prost::Message;
use tenure_proto::{etcdserverpb::maintenance_client::MaintenanceClient, leases::CallWait};
use tokio::time::{self, Instant};
use tonic::{Code, Response, Status, metadata::MetadataMap};

use super::{
    Client,
    activity::Activity,
    call_channel::{CallChannel, Multiplexer, STREAM_SILENCE_MAX},
    link::Link,
    retries::{Repeat, RetryDecision, Rules, is_limited},
    write_id::{KnownSupport, Support, WriteId},
};
use crate::{
    error::{ClientError, Outcome, Reason, reason::is_misplaced_write_id},
    retry_pause::RetryPause,
};

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_millis(25), Duration::from_millis(400));

/// A firewall may have forgotten a connection that was idle for this long. It is checked before a call that is not hedged.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// Sends a request once, keeps its response, and returns the headers.
type Attempt<'a> = dyn Fn(CallChannel) -> Boxed<'a, Result<MetadataMap, Status>> + Sync + 'a;

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

impl Client {
    /// Sends a request until the request timeout. It is retried if the rules allow that, or if it was certainly not executed.
    pub(crate) async fn unary<T: Send, F>(
        &self,
        rules: impl Into<Rules>,
        call: impl Fn(CallChannel) -> F + Sync,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send,
    {
        let response = Mutex::new(None);
        let attempt = |channel| -> Boxed<'_, Result<MetadataMap, Status>> {
            let answer = call(channel);
            let response = &response;
            Box::pin(async move {
                let (headers, answer, _) = answer.await?.into_parts();
                *response.lock().unwrap_or_else(PoisonError::into_inner) = Some(answer);
                Ok(headers)
            })
        };
        self.send(rules.into(), &attempt).await?;
        let response = response.lock().unwrap_or_else(PoisonError::into_inner).take();
        Ok(response.expect("an attempt has succeeded"))
    }

    /// Sends a read that the member delays until a key changes. It makes one attempt, and only on a stream. `None` for any failure.
    pub(crate) async fn read_after<R: Message + Default>(
        &self,
        wait: CallWait,
        method: &'static str,
        request: &impl Message,
    ) -> Option<R> {
        // By then, a silent stream is closed, and does not get the next read of the caller.
        let timeout = Duration::from_millis(wait.timeout_ms.into()) + STREAM_SILENCE_MAX;
        let read = async {
            let mut link = self.logged_in(self.current()?).await.ok()?;
            link.channel.multiplexer = self.multiplexer(&link);
            link.channel.fails_over = self.shared.endpoints.len() > 1;
            link.channel.multiplexed(method, request, Some(wait)).await?.ok()
        };
        time::timeout(timeout, read).await.ok()?.map(Response::into_inner)
    }

    fn multiplexer(&self, link: &Link) -> Option<Arc<Multiplexer>> {
        self.multiplexes.then(|| Arc::clone(&link.connection.multiplexer))
    }

    /// Neither generic nor `async`, so that the retries are compiled once, not for each method in each crate that calls it.
    fn send<'a>(&'a self, rules: Rules, attempt: &'a Attempt<'a>) -> Boxed<'a, Result<(), ClientError>> {
        let mut call = Call {
            client: self,
            rules,
            attempt,
            until: Instant::now() + self.timeout(rules),
            failovers_left: self.shared.endpoints.len() - 1,
            id: None,
            sent_count: 0,
            lost_at: None,
        };
        Box::pin(async move {
            let result = match call.run().await {
                Err(error) if self.logs_in_again(&error) => call.run().await,
                result => result,
            };
            result.map_err(|error| call.overall(error))
        })
    }

    fn timeout(&self, rules: Rules) -> Duration {
        self.request_timeout() + Duration::from_millis(rules.wait_ms.into())
    }
}

struct Call<'a> {
    client: &'a Client,
    rules: Rules,
    attempt: &'a Attempt<'a>,
    until: Instant,
    /// How many more times a member with a slow disk may refuse the call. At 0, the call waits for such a member.
    failovers_left: usize,
    id: Option<Arc<WriteId>>,
    /// The attempts of the current round.
    sent_count: usize,
    /// The endpoint of an attempt whose outcome is unknown. From then on, the ID is fixed.
    lost_at: Option<String>,
}

/// Why a round has no response.
enum RoundError {
    Failed(Status),
    Silent,
    /// The endpoint does not support write IDs, so it could apply the write twice.
    IgnoresId,
}

impl Call<'_> {
    async fn run(&mut self) -> Result<(), ClientError> {
        let client = self.client;
        let timeout = client.timeout(self.rules);
        let mut retry_pause = RETRY_PAUSE;
        let mut last: Option<ClientError> = None;
        loop {
            let began = Instant::now();
            let (error, again) = match time::timeout_at(self.until, client.link()).await {
                Err(_) => return Err(last.unwrap_or_else(|| client.connect_timeout_error(timeout))),
                // Only the cluster can tell the outcome, and it may be back in time.
                Ok(Err(error)) if self.has_lost_id() && error.is_transient() => (error, true),
                Ok(Err(error)) => return Err(error),
                Ok(Ok(link)) => {
                    let asked_at = Instant::now();
                    let round = time::timeout_at(self.until, self.round(&link)).await;
                    let Err(failure) = round.unwrap_or(Err(RoundError::Silent)) else { return Ok(()) };
                    // Another member would get this call too, and the client a new connection.
                    let is_only_slow = matches!(failure, RoundError::Silent)
                        && (link.has_worked_since(asked_at)
                            || client.silence().is_some() && client.backoff_factor() > 1);
                    let used_whole_timeout = last.is_none() && Instant::now() >= self.until;
                    self.classify_failure(
                        &link,
                        failure,
                        if used_whole_timeout { timeout } else { in_ms(asked_at.elapsed()) },
                        is_only_slow,
                    )
                }
            };
            // The only endpoint is a port for something else, and will remain one.
            let is_wrong = matches!(error, ClientError::NotGrpc { .. }) && client.shared.endpoints.len() == 1;
            if is_wrong || !again {
                return Err(error);
            }
            // The previous error is more useful than a timeout.
            if Instant::now() >= self.until {
                return Err(last.unwrap_or(error));
            }
            let pause = retry_pause.take();
            // A stuck member refuses slowly. If the timeout cut the next attempt short, its outcome would be unknown.
            let is_stuck = |error: &ClientError| error.reason() == Some(Reason::LeftBehind);
            if is_stuck(&error)
                && last.as_ref().is_some_and(is_stuck)
                && Instant::now() + pause + 2 * began.elapsed() >= self.until
            {
                return Err(error);
            }
            last = last.filter(|last| self.has_lost_id() && last.is_unknown()).or(Some(error));
            time::sleep_until(self.until.min(Instant::now() + pause)).await;
        }
    }

    async fn round(&mut self, link: &Link) -> Result<(), RoundError> {
        self.prepare(link).await?;
        let client = self.client;
        let activity = Arc::new(Activity::default());
        // Reads are retried instead.
        let waits =
            if self.rules.repeat == Repeat::Harmless { Duration::ZERO } else { self.until - Instant::now() };
        let mut channel = link.channel.clone().waiting_for(waits);
        channel.fails_over = self.failovers_left > 0;
        channel.is_release = client.is_for_releases;
        channel.write_id.clone_from(&self.id);
        channel.activity = Some(Arc::clone(&activity));
        let mut attempt = || {
            let mut channel = channel.clone();
            channel.is_repeat = self.lost_at.is_some() || self.sent_count > 0;
            // The stream may be the reason for a repeat.
            channel.multiplexer = client.multiplexer(link).filter(|_| !channel.is_repeat);
            self.sent_count += 1;
            (self.attempt)(channel)
        };
        let answer = if self.rules.is_hedged || self.id.is_some() {
            client.hedged(link, &activity, attempt, is_overloaded, self.rules.is_bulk).await
        } else {
            let mut answer = attempt();
            match client.unless_hung_with(link, &activity, answer.as_mut()).await {
                // Other calls leave the member. But only this one can tell whether the write was applied, if it comes back.
                None if self.rules.repeat == Repeat::Never => {
                    client.give_up(link);
                    Some(answer.await)
                }
                answer => answer,
            }
        };
        let headers = match answer.ok_or(RoundError::Silent)? {
            Ok(headers) => headers,
            Err(status) if self.id.is_none() || !is_misplaced_write_id(&status) => {
                return Err(RoundError::Failed(status));
            }
            Err(_) if self.lost_at.is_some() || self.sent_count > 1 => return Err(RoundError::IgnoresId),
            // The only attempt had no effect, so the write can go without an ID.
            Err(_) => {
                self.sent_count = 0;
                self.rules.wants_id = false;
                return Box::pin(self.round(link)).await;
            }
        };
        link.answered();
        client.note_answer();
        if self.id.is_some() {
            self.known(link).set(Support::of(&headers));
        }
        Ok(())
    }

    /// Chooses the ID, and checks an idle connection.
    async fn prepare(&mut self, link: &Link) -> Result<(), RoundError> {
        let support = match self.support_if_ready(link) {
            Some(support) => support,
            None => {
                let activity = Activity::default();
                // Boxed, because most calls do not need this large future.
                let asked = Box::pin(self.client.while_connected(link, &activity, self.ask_status(link)));
                asked.await.ok_or(RoundError::Silent)??
            }
        };
        match (support, &self.lost_at) {
            (Support::Yes { count }, None) if self.rules.wants_id => {
                self.id = Some(Arc::new(WriteId::new(count)))
            }
            (_, None) => self.id = None,
            (Support::No, Some(_)) if self.id.is_some() => return Err(RoundError::IgnoresId),
            (_, Some(_)) => {}
        }
        Ok(())
    }

    /// `None` if the endpoint must first be asked for its status.
    fn support_if_ready(&self, link: &Link) -> Option<Support> {
        if !self.rules.is_hedged && link.channel.idle() >= IDLE_MAX {
            return None;
        }
        if self.rules.wants_id { self.known(link).get(self.lost_at.is_none()) } else { Some(Support::No) }
    }

    /// Concurrent calls share one request.
    async fn ask_status(&self, link: &Link) -> Result<Support, RoundError> {
        let _guard = link.connection.asking.lock().await;
        if let Some(support) = self.support_if_ready(link) {
            return Ok(support);
        }
        let ask = || {
            let mut maintenance = MaintenanceClient::new(link.channel.clone());
            async move { maintenance.status(Support::request()).await }
        };
        let support =
            match self.client.with_copies(link, &Activity::default(), ask, is_overloaded, false).await {
                Ok(response) => Support::of(response.metadata()),
                Err(status) => {
                    let error = ClientError::from_status(&link.endpoint, &status, Outcome::NothingChanged);
                    let is_wrong = matches!(error, ClientError::NotGrpc { .. });
                    if error.is_transient() || self.client.logs_in_again(&error) {
                        return Err(RoundError::Failed(status));
                    } else if is_wrong || error.refuses_token() {
                        // This says nothing about the cluster, or about clones with a valid login.
                        return Ok(Support::No);
                    }
                    Support::No
                }
            };
        link.answered();
        self.known(link).set(support);
        Ok(support)
    }

    /// Returns the error of a round that has taken this long, and whether another round may follow.
    fn classify_failure(
        &mut self,
        link: &Link,
        failure: RoundError,
        after: Duration,
        is_only_slow: bool,
    ) -> (ClientError, bool) {
        let client = self.client;
        let endpoint = link.endpoint.clone();
        let sent_count = mem::take(&mut self.sent_count);
        let is_harmless = sent_count == 0 || self.rules.repeat == Repeat::Harmless;
        let of = if is_harmless { Outcome::NothingChanged } else { Outcome::Unknown };
        let may_repeat = is_harmless || self.id.is_some() || self.rules.repeat == Repeat::Idempotent;
        let leave = RetryDecision { leaves_member: true, is_untouched: false };
        let (error, decision) = match &failure {
            RoundError::Failed(status) => {
                (link.error(status, of), RetryDecision::of(status, client.shared.endpoints.len() > 1))
            }
            // Also with a single endpoint: a new connection may work, for example through a load balancer.
            RoundError::Silent => (ClientError::Timeout { endpoint, after, of }, leave),
            RoundError::IgnoresId => (ClientError::Unsupported { endpoint }, leave),
        };
        if decision.leaves_member && !is_only_slow {
            client.give_up(link);
        }
        if error.reason() == Some(Reason::LeftBehind) {
            self.failovers_left = self.failovers_left.saturating_sub(1);
        }
        let is_lost = !decision.is_untouched && (decision.leaves_member || error.is_unknown());
        if sent_count > 1 || (sent_count == 1 && is_lost) {
            self.lost_at = Some(link.endpoint.clone());
        }
        if error.reason() == Some(Reason::WriteIdOutdated) {
            self.known(link).forget();
            return (error, self.lost_at.is_none());
        }
        let should_retry = decision.leaves_member || (is_lost && self.id.is_some());
        (error, decision.is_untouched || (may_repeat && should_retry))
    }

    /// The error of the whole call. If a member has refused a repeat before its log, another attempt may still have been applied.
    fn overall(&self, error: ClientError) -> ClientError {
        let Some(endpoint) = self.lost_at.clone().filter(|_| self.id.is_some()) else { return error };
        let holds_for_all_attempts = error.reason() == Some(Reason::LeaseExists)
            || (matches!(error.code(), Some(Code::NotFound | Code::InvalidArgument | Code::OutOfRange))
                && !error.refuses_token()
                && error.reason() != Some(Reason::LoginFailed));
        match error {
            error if error.is_unknown() || holds_for_all_attempts => error,
            ClientError::Server { code, message } => ClientError::Unsure { endpoint, code, message },
            error => ClientError::Broken { endpoint, why: error.to_string().into(), of: Outcome::Unknown },
        }
    }

    /// Whether an attempt with the ID has an unknown outcome.
    fn has_lost_id(&self) -> bool {
        self.id.is_some() && self.lost_at.is_some()
    }

    fn known(&self, link: &Link) -> &KnownSupport {
        &self.client.shared.write_id_support[link.connection.index]
    }
}

fn is_overloaded<T>(result: &Result<T, Status>) -> bool {
    result.as_ref().is_err_and(is_limited)
}

/// Rounded to milliseconds, for messages.
fn in_ms(took: Duration) -> Duration {
    Duration::from_millis(u64::try_from(took.as_millis()).unwrap_or(u64::MAX))
}
