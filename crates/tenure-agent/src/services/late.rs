//! Tracks which service instances have a *late* lease: its TTL has run out, but its grace period has not. Their keys do not show this,
//! so the module watches the leases. etcd has no late leases.

use std::{collections::BTreeSet, mem, pin::pin, time::Duration};

use futures_util::{Stream, StreamExt, stream};
use tenure_client::{
    Cache, Client, ClientError, RetryPause,
    leases::{LEASES_PER_REQUEST_MAX, Lease, ListRequest, State},
};
use tokio::{sync::watch, time::sleep};

use super::{
    late_watch::{Notice, Subscription},
    lease::rows,
};

const RETRY_PAUSE: RetryPause = RetryPause::new(Duration::from_secs(1), Duration::from_secs(4));
const FORGET_EVERY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct Late {
    ids: BTreeSet<i64>,
    /// How `ids` differs from its state at the last [`Late::take_changed`].
    changed: BTreeSet<i64>,
    /// The part of `ids` that has ended. The deletion of their keys may arrive later, and until then the instances must not look healthy.
    ended: BTreeSet<i64>,
}

impl Late {
    pub(super) fn contains(&self, id: i64) -> bool {
        self.ids.contains(&id)
    }

    /// The leases that have become late, or are no longer late.
    pub(super) fn take_changed(&mut self) -> BTreeSet<i64> {
        mem::take(&mut self.changed)
    }

    /// Marks a lease as late or not. Returns whether this is a change.
    fn set(&mut self, id: i64, is_late: bool) -> bool {
        let is_change = if is_late { self.ids.insert(id) } else { self.ids.remove(&id) };
        if is_change && !self.changed.remove(&id) {
            self.changed.insert(id);
        }
        is_change
    }

    /// Takes in the new state of a lease. Returns whether this is a change.
    fn update(&mut self, lease: &Lease) -> bool {
        if matches!(lease.state(), State::Expired | State::Revoked) {
            self.ended.extend(self.ids.get(&lease.id));
            return false;
        }
        self.ended.remove(&lease.id);
        self.set(lease.id, is_late(lease))
    }

    fn replace(&mut self, live: &[Lease]) {
        self.ended.clone_from(&self.ids);
        for lease in live {
            self.update(lease);
        }
    }

    /// Forgets all leases. Returns whether this is a change.
    fn clear(&mut self) -> bool {
        let had_any = !self.ids.is_empty();
        self.replace(&[]);
        self.forget_ended(&BTreeSet::new());
        had_any
    }

    fn forget_ended(&mut self, with_keys: &BTreeSet<i64>) {
        for id in &self.ended - with_keys {
            self.ended.remove(&id);
            self.set(id, false);
        }
    }
}

/// The late leases that have a key with this prefix.
pub async fn list(client: &Client, prefix: &str) -> Result<Late, ClientError> {
    let key_prefix = prefix.to_owned().into();
    let late =
        rows(client, ListRequest { key_prefix, state: State::Late.into(), ..ListRequest::default() }).await?;
    Ok(Late { ids: late.iter().map(|lease| lease.id).collect(), ..Late::default() })
}

/// Whether this lease is late.
pub async fn includes(client: &Client, id: i64) -> Result<bool, ClientError> {
    Ok(rows(client, ListRequest { ids: vec![id], ..ListRequest::default() }).await?.iter().any(is_late))
}

/// A result of the watch on leases.
pub(super) enum Update {
    /// All leases that are late, or were late before and still exist.
    All(Vec<Lease>),
    Changed(Vec<Lease>),
}

/// The changes of the subscription's leases. `known` has the late ones so far.
pub(super) fn updates(
    client: Client,
    subscription: Subscription,
    known: watch::Receiver<Late>,
) -> impl Stream<Item = Result<Update, ClientError>> {
    stream::unfold(
        (client, subscription, known, None),
        async |(client, mut subscription, known, mut unfinished)| {
            let notice = match unfinished.take() {
                Some(late) => Notice::Started(late),
                None => subscription.next().await?,
            };
            let update = match notice {
                Notice::Changed(leases) => Ok(Update::Changed(leases)),
                Notice::Unsupported(error) => Err(error),
                Notice::Started(late) => {
                    let known = known.borrow().ids.clone();
                    let all = Box::pin(with_recovered(&client, late.clone(), known)).await;
                    unfinished = all.is_err().then_some(late);
                    all.map(Update::All)
                }
            };
            Some((update, (client, subscription, known, unfinished)))
        },
    )
}

/// See [`Update::All`].
async fn with_recovered(
    client: &Client,
    mut leases: Vec<Lease>,
    mut known: BTreeSet<i64>,
) -> Result<Vec<Lease>, ClientError> {
    leases.iter().for_each(|lease| _ = known.remove(&lease.id));
    for ids in Vec::from_iter(known).chunks(LEASES_PER_REQUEST_MAX) {
        leases.extend(rows(client, ListRequest { ids: ids.to_vec(), ..ListRequest::default() }).await?);
    }
    Ok(leases)
}

/// Keeps the late leases up to date.
pub(super) async fn follow(
    updates: impl Stream<Item = Result<Update, ClientError>>,
    late: watch::Sender<Late>,
) {
    let mut updates = pin!(updates);
    let mut pause = RETRY_PAUSE;
    while let Some(update) = updates.next().await {
        match update {
            Ok(Update::All(leases)) => {
                pause.reset();
                late.send_modify(|late| late.replace(&leases));
            }
            Ok(Update::Changed(leases)) => {
                for lease in &leases {
                    late.send_if_modified(|late| late.update(lease));
                }
            }
            Err(error) if error.needs_upgrade() => {
                // After a move to etcd, nothing would report that a late lease is renewed again.
                late.send_if_modified(Late::clear);
            }
            Err(error) => {
                tracing::debug!(%error, "the late leases are listed again");
                pause.wait().await;
            }
        }
    }
}

/// The leases of the keys with this prefix.
pub(super) async fn attached(instances: Cache, prefix: String) -> Result<BTreeSet<i64>, ClientError> {
    Ok(instances.list(&prefix).await?.value.iter().map(|key| key.lease).collect())
}

/// Removes leases that have ended, once they are not [`attached`] to any key in the copy of the instances. `news` changes with each
/// [`Update`].
pub(super) async fn keep_forgetting<F>(
    attached: impl Fn() -> F,
    late: watch::Sender<Late>,
    mut news: watch::Receiver<()>,
) where
    F: Future<Output = Result<BTreeSet<i64>, ClientError>>,
{
    while !late.borrow().ended.is_empty() || news.changed().await.is_ok() {
        sleep(FORGET_EVERY).await;
        if !late.borrow().ended.is_empty()
            && let Ok(with_keys) = attached().await
        {
            // No instance changes, so nobody is woken.
            late.send_if_modified(|late| {
                late.forget_ended(&with_keys);
                false
            });
        }
    }
}

fn is_late(lease: &Lease) -> bool {
    lease.state() == State::Late
}

#[cfg(test)]
mod tests {
    use super::*;
    use tenure_testenv::timeline::Timeline;

    fn lease(id: i64, state: State) -> Lease {
        Lease { id, state: state.into(), ..Lease::default() }
    }

    #[test]
    fn changes_that_cancel_each_other_are_not_kept() {
        let mut late = Late::default();
        late.replace(&[lease(1, State::Late), lease(2, State::Late)]);
        assert_eq!(late.take_changed(), [1, 2].into());
        late.set(3, true);
        late.replace(&[
            lease(1, State::Active),
            lease(2, State::Late),
            lease(3, State::Active),
            lease(4, State::Late),
        ]);
        assert_eq!(late.take_changed(), [1, 4].into());
    }

    #[test]
    fn a_lease_that_has_ended_stays_late_until_its_keys_are_gone() {
        let mut late = Late::default();
        late.replace(&[1, 2, 3].map(|id| lease(id, State::Late)));
        late.update(&lease(1, State::Expired));
        late.update(&lease(4, State::Revoked));
        assert_eq!(late.ids, [1, 2, 3].into());
        // After a reconnection, the end of lease 2 shows only in its absence.
        late.replace(&[lease(3, State::Late)]);
        assert_eq!(late.ids, [1, 2, 3].into());
        late.forget_ended(&[2].into());
        assert_eq!(late.ids, [2, 3].into());
        // The ID is granted again.
        late.update(&lease(2, State::Active));
        assert_eq!((late.ids, late.ended), ([3].into(), [].into()));
    }

    fn etcd() -> Result<Update, ClientError> {
        Err(ClientError::Unsupported { endpoint: "etcd".into() })
    }

    /// Follows a cluster that gives these answers. Returns when it was asked, and the late leases.
    fn follow_answers(answers: Vec<Result<Update, ClientError>>) -> (Timeline, watch::Receiver<Late>) {
        let timeline = Timeline::new();
        let (sender, late) = watch::channel(Late::default());
        let requests = timeline.clone();
        tokio::spawn(follow(stream::iter(answers).inspect(move |_| _ = requests.mark()), sender));
        (timeline, late)
    }

    #[tokio::test(start_paused = true)]
    async fn late_leases_are_followed_after_a_move_from_etcd() {
        let (requests, late) = follow_answers(vec![
            etcd(),
            etcd(),
            Err(ClientError::Connect { tried: Vec::new() }),
            Ok(Update::All(vec![lease(1, State::Late), lease(2, State::Active)])),
            Ok(Update::Changed(vec![lease(3, State::Late)])),
        ]);
        requests.advance_to(60_000).await;
        assert_eq!(late.borrow().ids, [1, 3].into());
        assert!(matches!(requests.marks_ms()[..], [0, 0, 0, 500..=1000, 500..=1000]));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_stays_late_during_an_outage_but_not_after_a_move_to_etcd() {
        let outage = Err(ClientError::Connect { tried: Vec::new() });
        let (requests, late) =
            follow_answers(vec![Ok(Update::All(vec![lease(1, State::Late)])), outage, etcd()]);
        requests.advance_to(499).await;
        assert!(late.borrow().contains(1));
        requests.advance_to(1001).await;
        assert!(!late.borrow().contains(1));
    }

    #[tokio::test(start_paused = true)]
    async fn the_keys_are_read_only_while_an_ended_lease_waits_for_their_deletion() {
        let timeline = Timeline::new();
        let late = watch::Sender::new(Late::default());
        let reads = timeline.clone();
        let attached = move || std::future::ready(Ok(if reads.mark() == 0 { [1].into() } else { [].into() }));
        let news = watch::Sender::new(());
        tokio::spawn(keep_forgetting(attached, late.clone(), news.subscribe()));
        let replace = |live: &[Lease]| {
            news.send_replace(());
            late.send_modify(|late| late.replace(live));
        };
        replace(&[lease(1, State::Late)]);
        timeline.advance_to(15_000).await;
        replace(&[]);
        timeline.advance_to(30_000).await;
        assert!(late.borrow().contains(1));
        timeline.advance_to(100_000).await;
        assert_eq!((late.borrow().contains(1), timeline.marks_ms()), (false, vec![25_000, 35_000]));
    }
}
