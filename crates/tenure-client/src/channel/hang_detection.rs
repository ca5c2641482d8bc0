//! Decides whether a member whose response is late hangs, or is only slow. The client asks the member for its status. The member hangs if
//! it does not answer that either, or has stopped applying committed entries. The client then moves to another member.

use std::{mem, pin::pin, sync::atomic::Ordering, time::Duration};

use tokio::{runtime, time};

use super::{Client, activity::Activity, link::Link};
use crate::panics::log;

/// How long a member may be silent during a request, and then during the check whether it still answers. Within these limits, it is
/// a fraction of the request timeout, so that enough time is left for the other members.
const SILENCE_MIN: Duration = Duration::from_millis(250);
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// A request without an answer. If it is dropped, its member is checked in the background. Otherwise, callers that give up early would stay
/// with a member that hangs.
pub(super) struct Unanswered<'a>(Option<(&'a Client, &'a Link)>);

impl Client {
    /// How long a member may be silent. `None` if there is no other one.
    pub(super) fn silence(&self) -> Option<Duration> {
        let count = u32::try_from(self.shared.endpoints.len()).unwrap_or(u32::MAX);
        let part = self.shared.options.request_timeout / count.saturating_mul(2);
        (count > 1).then(|| part.clamp(SILENCE_MIN, SILENCE_MAX) * self.backoff_factor())
    }

    /// Waits for an answer as long as the member does not hang. `None` means that it hangs and another one should be tried.
    pub(crate) async fn unless_hung<T>(&self, link: &Link, answer: impl Future<Output = T>) -> Option<T> {
        self.unless_hung_with(link, &Activity::default(), answer).await
    }

    /// Like [`Client::unless_hung`], but it also gives up a silent connection to the only endpoint, if a new one works.
    pub(super) async fn while_connected<T>(
        &self,
        link: &Link,
        activity: &Activity,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let answer = pin!(answer);
        tokio::select! {
            biased;
            answer = self.unless_hung_with(link, activity, answer) => answer,
            () = self.replace_if_silent(link, activity), if self.silence().is_none() => None,
        }
    }

    /// Like [`Client::unless_hung`]. It does not check the member while a large message is on its way, which would delay the check.
    pub(super) async fn unless_hung_with<T>(
        &self,
        link: &Link,
        activity: &Activity,
        answer: impl Future<Output = T>,
    ) -> Option<T> {
        let Some(mut silence) = self.silence() else { return Some(answer.await) };
        let unanswered = Unanswered::new(self, Some(link));
        let mut answer = pin!(answer);
        let mut behind = None;
        let answer = loop {
            let hangs = async {
                activity.silence(silence).await;
                let received_at = activity.received_at();
                // Boxed, because most calls do not need this large future.
                Box::pin(hangs(link, silence, &mut behind)).await && activity.received_at() == received_at
            };
            tokio::select! {
                biased;
                answer = &mut answer => break Some(answer),
                hangs = hangs => if hangs {
                    break None;
                }
            }
            if self.is_in_large_fleet() {
                silence *= 2;
            }
        };
        unanswered.settle();
        answer
    }

    /// Gives the member up if it answers no other request meanwhile, and hangs.
    async fn check(self, link: Link, silence: Duration) {
        let is_in_doubt = &link.connection.is_in_doubt;
        let mut behind = None;
        time::sleep(silence).await;
        if !is_in_doubt.load(Ordering::Relaxed) {
            return;
        }
        let mut has_failed = hangs(&link, silence, &mut behind).await;
        if behind.is_some() {
            time::sleep(silence).await;
            has_failed = hangs(&link, silence, &mut behind).await;
        }
        is_in_doubt.store(false, Ordering::Relaxed);
        if has_failed {
            self.give_up(&link);
        }
    }
}

/// A member also hangs if it does not apply what the cluster has committed, because its disk has stalled. `behind` is its applied index
/// at the last check, if it was behind.
async fn hangs(link: &Link, silence: Duration, behind: &mut Option<u64>) -> bool {
    let began = time::Instant::now();
    let told = time::timeout(silence, link.ping()).await;
    let before = mem::replace(behind, told.as_ref().ok().and_then(|told| *told.as_ref().ok()?));
    let hangs = (told.is_err() || (behind.is_some() && *behind == before)) && !link.has_worked_since(began);
    if hangs {
        log!(debug, endpoint = link.endpoint, "the member hangs");
    }
    hangs
}

impl<'a> Unanswered<'a> {
    pub(super) fn new(client: &'a Client, link: Option<&'a Link>) -> Unanswered<'a> {
        Unanswered(link.map(|link| (client, link)))
    }

    /// The caller has waited for the outcome.
    pub(super) fn settle(mut self) {
        self.0 = None;
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some((client, link)) = self.0
            && let Some(silence) = client.silence()
            && let Ok(runtime) = runtime::Handle::try_current()
            && !link.connection.is_in_doubt.swap(true, Ordering::Relaxed)
        {
            runtime.spawn(client.clone().check(link.clone(), silence));
        }
    }
}
