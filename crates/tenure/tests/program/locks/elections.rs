//! Elections, with Tenure and with etcd.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use tenure_client::{Delete, Lock, LockError, Loss, claim_key};
use tokio::{sync::mpsc, time::timeout};

use super::{open, queued};
use crate::harness::{Endpoints, Server, WAIT_TIMEOUT, block_on, in_time};

#[test]
fn the_value_of_a_lock_says_who_leads() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (one, two) = (open(&client).await, open(&client).await);
        let mut leaders = client.observe("a");
        assert_eq!(leaders.next().await.expect("an answer"), None);
        let first = one.lock("a").value("one").acquire().await.expect("nobody else");
        let mut next = async || leaders.next().await.expect("an answer").map(|leader| leader.value);
        assert_eq!(next().await, Some("one".into()));
        let second = tokio::spawn(two.lock("a").value("two").acquire());
        queued(&client, 2).await;
        first.set_value("one again").await.expect("it leads");
        assert_eq!(next().await, Some("one again".into()));
        first.release().await.expect("released");
        assert_eq!(next().await, Some("two".into()));
        second.await.expect("no panic").expect("it leads").release().await.expect("released");
        assert_eq!(next().await, None);
    });
}

/// Tells when it is dropped.
struct Stopped<'a>(&'a AtomicBool);

impl Drop for Stopped<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn the_work_of_a_leader_stops_before_the_next_one_leads() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let (one, two) = (open(&client).await, open(&client).await);
        let is_stopped = AtomicBool::new(false);
        let done = one.lock("a").run(async |term| term.token()).await.expect("it leads");
        assert!(done > 0);

        let healthy = std::sync::Arc::new(AtomicBool::new(true));
        let check = std::sync::Arc::clone(&healthy);
        let hangs = client.session("tester").ttl(Duration::from_secs(2));
        let hangs = hangs.while_healthy(move || check.load(Ordering::Relaxed)).open().await;
        let hangs = hangs.expect("a session");
        let leads = hangs.lock("a").run(async |_| {
            let _stopped = Stopped(&is_stopped);
            healthy.store(false, Ordering::Relaxed);
            std::future::pending::<()>().await;
        });
        let next = async {
            queued(&client, 1).await;
            two.lock("a").run(async |_| assert!(is_stopped.load(Ordering::Relaxed))).await
        };
        let (led, next) = timeout(WAIT_TIMEOUT, async { tokio::join!(leads, next) }).await.expect("in time");
        assert!(matches!(led, Err(LockError::Lost(Loss::Unanswered { .. }))), "{led:?}");
        next.expect("it leads");

        let key = format!("a/{:x}", one.id().0);
        let led = one.lock("a").run(async |_| {
            client.delete(Delete::key(key)).await.expect("deleted");
            std::future::pending::<()>().await;
        });
        let led = timeout(WAIT_TIMEOUT, led).await.expect("it is told");
        assert!(matches!(led, Err(LockError::Lost(Loss::Unclaimed { .. }))), "{led:?}");
    });
}

#[test]
fn work_whose_lock_was_broken_just_before_its_end_is_no_success() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let session = open(&client).await;
        for _ in 0..10 {
            let work = async |lock: &Lock| client.delete(Delete::key(claim_key(b"a", lock.lease()))).await;
            let led = session.lock("a").run(work).await;
            assert!(matches!(led, Err(LockError::Lost(Loss::Unclaimed { .. }))), "{led:?}");
        }
    });
}

#[test]
fn a_leader_loop_leads_again_with_a_new_session() {
    let server = Server::start_any();
    block_on(async {
        let (client, (sender, mut terms)) = (server.client(), mpsc::channel(1));
        let mut count = 0;
        let leader = tokio::spawn(client.session("tester").lead("a", "me", async move |term: &Lock| {
            count += 1;
            sender.send(term.session().id()).await.expect("the test waits");
            if count == 1 {
                std::future::pending::<()>().await;
            }
            count
        }));
        let first = in_time("it leads", terms.recv()).await.expect("a term");
        client.revoke(first).await.expect("it lived");
        assert_ne!(in_time("it leads again", terms.recv()).await.expect("a term"), first);
        assert_eq!(in_time("it ends", leader).await.expect("no panic").expect("its result"), 2);
        queued(&client, 0).await;
    });
}

#[test]
fn a_leader_can_choose_the_next_one() {
    let server = Server::start_any();
    block_on(async {
        let client = server.client();
        let mut sessions = Vec::new();
        for _ in 0..5 {
            sessions.push(open(&client).await);
        }
        let leader = sessions[0].lock("a").value("0").acquire().await.expect("nobody else");
        let mut waiting = Vec::new();
        for (number, session) in sessions.iter().enumerate().skip(1) {
            let candidate = session.lock("a").value(number.to_string());
            waiting.push(tokio::spawn(async move {
                candidate.run(async |term| (term.token(), number)).await.expect("it leads")
            }));
            queued(&client, number + 1).await;
        }
        let mut leaders = client.observe("a");
        assert_eq!(leaders.next().await.expect("an answer").expect("a leader").value, "0");
        let nobody = leader.choose_next("9").await;
        assert!(matches!(nobody, Err(LockError::NoCandidate)), "{nobody:?}");
        timeout(WAIT_TIMEOUT, leader.choose_next("3")).await.expect("in time").expect("it waits");
        let unchanged = timeout(Duration::from_millis(100), leaders.next()).await;
        assert!(unchanged.is_err(), "{unchanged:?}");
        leader.release().await.expect("released");
        let mut terms = Vec::new();
        for candidate in waiting {
            terms.push(candidate.await.expect("no panic"));
        }
        terms.sort_unstable();
        assert_eq!(terms[0].1, 3, "{terms:?}");
    });
}

#[test]
fn a_leader_that_closes_its_session_does_not_campaign_again() {
    let server = Server::start_any();
    block_on(async {
        let mut term_count = 0;
        let led = server.client().session("tester").lead("a", "me", async |term: &Lock| {
            term_count += 1;
            assert_eq!(term_count, 1);
            term.session().clone().close().await.expect("closed");
            std::future::pending::<()>().await;
        });
        assert!(matches!(in_time("it ends", led).await, Err(LockError::Lost(_))));
    });
}
