//! Leader loops: they run a program's work whenever the process leads an election. A *term* is one period of leadership, and has its own
//! session.

use std::{future, time::Duration};

use bytes::Bytes;
use tokio::time;

use super::{
    Lock, LockError, RETRY_PAUSE, scope,
    session::{Session, SessionOptions},
};
use crate::{flag::Flag, panics::log, renew::loss::Loss};

impl SessionOptions {
    /// Runs `work` whenever this process leads the election, until `work` returns. `value` identifies the leader to observers.
    ///
    /// If the session is at risk or the lock is lost, the future of the work is dropped, and this campaigns again with a new session. It
    /// waits through outages, and fails only if a retry is useless, for example without a permission. If the program closes the session
    /// of the lock before the work returns, the result is [`LockError::Lost`].
    ///
    /// The lock is released only if the work returns. Otherwise, its tasks and threads may still run, so the lock expires after the TTL.
    /// Use [`SessionOptions::lead_until`] to resign at a shutdown, or if the work must finish a step before it stops.
    pub async fn lead<T>(
        self,
        election: impl Into<Bytes>,
        value: impl Into<Bytes>,
        mut work: impl AsyncFnMut(&Lock) -> T,
    ) -> Result<T, LockError> {
        let work = async move |lock: &Lock, _| work(lock).await;
        let led = self
            .close_timeout(Duration::ZERO)
            .lead_until(election, value, future::pending::<()>(), work)
            .await?;
        Ok(led.expect("there is no shutdown"))
    }

    /// Like [`SessionOptions::lead`], but it also ends after `shutdown` completes, and it gives the work time to stop.
    ///
    /// The work's [`StopSignal`] is set at the shutdown, and when the session is at risk. The loop then keeps renewing, and waits for the
    /// work for at most the [close timeout](SessionOptions::close_timeout). When the work returns, the loop releases the lock. After a
    /// risk, it discards the result, and campaigns again. The result is `None` if the process did not lead at the shutdown.
    ///
    /// The future of the work is dropped if the close timeout passes, the lock is lost, or this future is dropped. Its tasks and threads
    /// may still run then. So the lock is not released, but expires after the TTL. At a shutdown, the result is then [`LockError::Lost`].
    ///
    /// ```no_run
    /// # async fn send_next_mail(token: i64) {}
    /// # async fn demo(client: tenure_client::Client) -> Result<(), tenure_client::LockError> {
    /// let work = async |term: &tenure_client::Lock, stop: tenure_client::StopSignal| {
    ///     while !stop.is_set() {
    ///         send_next_mail(term.token()).await;
    ///     }
    /// };
    /// client.session("mailer").lead_until("leaders/mailer", "10.0.0.7", tokio::signal::ctrl_c(), work).await?;
    /// # Ok(()) }
    /// ```
    pub async fn lead_until<T>(
        self,
        election: impl Into<Bytes>,
        value: impl Into<Bytes>,
        shutdown: impl Future,
        work: impl AsyncFnMut(&Lock, StopSignal) -> T,
    ) -> Result<Option<T>, LockError> {
        let candidate = Candidate {
            options: self,
            election: election.into(),
            value: value.into(),
            shutdown: Flag::default(),
        };
        let report_shutdown = async {
            shutdown.await;
            candidate.shutdown.set();
            future::pending().await
        };
        tokio::select! {
            biased;
            never = report_shutdown => never,
            led = Box::pin(candidate.run(work)) => led,
        }
    }
}

/// Tells the work of [`SessionOptions::lead_until`], or on a [slot](crate::pool), to stop. Give clones to its tasks and threads.
#[derive(Debug, Clone)]
pub struct StopSignal {
    flag: Flag,
    session: Session,
}

impl StopSignal {
    pub(crate) fn new(flag: Flag, session: &Session) -> StopSignal {
        StopSignal { flag, session: session.clone() }
    }

    /// Whether the work must stop. This reads the clock, so it is correct right after a pause. Once it is true, it stays true.
    pub fn is_set(&self) -> bool {
        if !self.session.is_safe() {
            self.flag.set();
        }
        self.flag.is_set()
    }

    /// Waits until the work must stop.
    pub async fn wait(&self) {
        tokio::select! {
            () = self.flag.wait() => {}
            () = self.session.at_risk() => self.flag.set(),
        }
    }
}

/// The state of `lead_until`.
struct Candidate {
    options: SessionOptions,
    election: Bytes,
    value: Bytes,
    shutdown: Flag,
}

impl Candidate {
    async fn run<T>(
        &self,
        mut work: impl AsyncFnMut(&Lock, StopSignal) -> T,
    ) -> Result<Option<T>, LockError> {
        let mut logged = String::new();
        while let Some(opened) = self.shutdown.unless_set(self.options.clone().open()).await {
            let led = match opened {
                Ok(session) => {
                    logged.clear();
                    let led = self.campaign(&session, &mut work).await;
                    if session.is_closed() {
                        return led;
                    }
                    end_term(session, !self.shutdown.is_set()).await;
                    led
                }
                Err(error) => Err(error.into()),
            };
            match led {
                Err(error) if ends_only_term(&error) && !self.shutdown.is_set() => {
                    self.shutdown.unless_set(pause(&self.election, &error, &mut logged)).await;
                }
                led => return led,
            }
        }
        Ok(None)
    }

    /// Waits for the lock, and runs the work for one term.
    async fn campaign<T>(
        &self,
        session: &Session,
        work: &mut impl AsyncFnMut(&Lock, StopSignal) -> T,
    ) -> Result<Option<T>, LockError> {
        let request = session.lock(self.election.clone()).value(self.value.clone());
        let Some(lock) = self.shutdown.unless_set(request.acquire()).await.transpose()? else {
            return Ok(None);
        };
        let at_risk = LockError::Lost(Loss::Unanswered { id: session.id(), last_error: None });
        if !session.is_safe() {
            return Err(at_risk);
        }
        let stop = StopSignal::new(Flag::default(), session);
        // It is dropped before the lock.
        let mut term = Term { stop: &stop, has_work_returned: false };
        let done = tokio::select! {
            biased;
            loss = lock.lost() => return Err(LockError::Lost(loss)),
            () = self.stop_and_time_out(&stop) => return Err(LockError::Lost(Loss::Stopped { id: session.id() })),
            done = scope::under(&lock, || work(&lock, stop.clone())) => done.map_err(LockError::Lost)?,
        };
        term.has_work_returned = true;
        if stop.flag.is_set() && !self.shutdown.is_set() { Err(at_risk) } else { Ok(Some(done)) }
    }

    /// Sets the signal at a shutdown or a risk. Returns after the close timeout.
    async fn stop_and_time_out(&self, stop: &StopSignal) {
        self.shutdown.unless_set(stop.wait()).await;
        stop.flag.set();
        if !self.options.close_timeout.is_zero() {
            time::sleep(self.options.close_timeout).await;
        }
        log!(warn, election = ?self.election, "the work has not returned, so its lock will expire");
    }
}

/// Ends a term in all cases, also if the work panics or the loop is dropped.
struct Term<'a> {
    stop: &'a StopSignal,
    has_work_returned: bool,
}

impl Drop for Term<'_> {
    fn drop(&mut self) {
        if !self.has_work_returned {
            self.stop.session.abandon();
        }
        self.stop.flag.set();
    }
}

/// The program may exit after the loop, so this waits for the release, unless the session is lost.
pub(crate) async fn end_term(session: Session, has_next_term: bool) {
    let remaining = session.remaining();
    // Clones of the session must not keep renewing it if the release fails.
    session.abandon();
    if !remaining.is_zero() {
        let _ = time::timeout(remaining, session.close()).await;
    } else if has_next_term {
        // Leases gain time in an outage, so the next term would wait for this one. Work that still runs is covered for the whole TTL.
        tokio::spawn(async move {
            time::sleep(session.promised_until().remaining()).await;
            session.release().await
        });
    }
}

/// Whether a new campaign can succeed after this error.
pub(crate) fn ends_only_term(error: &LockError) -> bool {
    matches!(error, LockError::Lost(_)) || error.is_transient()
}

/// The pause between two campaigns. It logs the error, unless that was `logged` last.
async fn pause(election: &Bytes, error: &LockError, logged: &mut String) {
    let error = error.to_string();
    if error != *logged {
        log!(warn, ?election, error, "campaigning again");
        *logged = error;
    }
    time::sleep(RETRY_PAUSE).await;
}
