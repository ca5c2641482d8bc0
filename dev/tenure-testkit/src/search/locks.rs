//! Two tasks on each host share a session and compete for a lock. One waits as long as necessary, and the other often gives up. The
//! second one also asks for several shared locks or ephemeral permits at once, and upgrades shared locks.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join_all;
use tenure_client::{Client, KeyRange, Lock, LockError, Session, lock_key_ranges};
use tokio::time::timeout;

use super::holders::{Holders, Mode};
use super::world::{Goal, Host, Recipe, World, pick, random_ms, retry, sleep_ms};

const LOCK: &str = "locks/db";

#[derive(Clone, Default)]
pub(super) struct Locks {
    holders: Rc<Holders>,
    acquired: Rc<Goal>,
    extra_permits: usize,
}

impl Recipe for Locks {
    const TOLERATES_PROXY: bool = true;

    fn keys() -> Vec<KeyRange> {
        lock_key_ranges(LOCK.as_bytes()).into_iter().collect()
    }

    async fn start(world: &World) -> Locks {
        let locks = Locks { extra_permits: world.extra_permits, ..Locks::default() };
        let ttl = world.ttl;
        for &host in world.hosts {
            let locks = locks.clone();
            world.run(host, move |client| locks.clone().run(host, client, ttl));
        }
        locks
    }

    async fn check_progress(&self, world: &World, healthy: &[Host]) {
        self.acquired.expect(world, healthy, "each waiter gets the lock").await;
    }
}

impl Locks {
    async fn run(self, host: Host, client: Client, ttl: Duration) {
        loop {
            let session = retry(async || client.session(host).ttl(ttl).open().await).await;
            tokio::select! {
                loss = session.lost() => tracing::info!(%loss, "lost the session"),
                () = self.keep_waiting(host, &session) => {}
                () = self.keep_trying(host, &session) => {}
            }
        }
    }

    async fn keep_waiting(&self, host: Host, session: &Session) {
        loop {
            let acquired = session.lock(LOCK).acquire().await;
            if acquired.is_ok() {
                self.acquired.reach(host);
            }
            self.hold(host, acquired, Mode::Exclusive).await;
            sleep_ms(0..1500).await;
        }
    }

    async fn keep_trying(&self, host: Host, session: &Session) {
        loop {
            sleep_ms(0..6000).await;
            let mode = pick(&[Mode::Exclusive, Mode::Shared, Mode::Ephemeral(pick(&[2, 2, 3]))]);
            let count = if mode == Mode::Exclusive { 1 } else { rand::random_range(1..=4) };
            join_all((0..count).map(|_| self.try_once(host, session, mode))).await;
        }
    }

    async fn try_once(&self, host: Host, session: &Session, mode: Mode) {
        let request = match mode {
            Mode::Exclusive => session.lock(LOCK),
            Mode::Shared | Mode::Upgraded => session.lock(LOCK).shared(),
            Mode::Ephemeral(permits) => session.lock(LOCK).permits(permits + self.extra_permits).ephemeral(),
        };
        let acquired = match rand::random_range(0..3) {
            0 => request.try_acquire().await,
            // It gives up while a request is on its way.
            1 => request.wait(random_ms(1..30)).acquire().await,
            _ => request.wait(random_ms(30..3000)).acquire().await,
        };
        self.hold(host, acquired, mode).await;
    }

    async fn hold(&self, host: Host, acquired: Result<Lock, LockError>, mut mode: Mode) {
        let mut lock = match acquired {
            Ok(lock) => lock,
            Err(LockError::Held | LockError::TimedOut(_) | LockError::Lost(_)) => return,
            Err(LockError::Client(error)) if error.is_transient() || error.is_lease_not_found() => return,
            Err(error) => panic!("{host} cannot wait for the lock: {error}"),
        };
        if mode == Mode::Shared && rand::random() && lock.upgrade().await.is_ok() {
            mode = Mode::Upgraded;
        }
        let holder = self.holders.enter(host, &lock, mode);
        let _ = timeout(random_ms(0..1000), lock.lost()).await;
        drop(holder);
        // A lock that is dropped, or whose release fails, is released in the background.
        if rand::random() {
            let _ = lock.release().await;
        }
    }
}
