//! Each host campaigns for short terms, and observes who leads.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use tenure_client::{Client, KeyRange, Lock, lock_key_ranges};

use super::holders::{Holders, Mode};
use super::world::{Goal, Host, Recipe, World, retry, sleep_ms};

const ELECTION: &str = "leaders/mailer";

#[derive(Clone, Default)]
pub(super) struct Elections {
    leaders: Rc<Holders>,
    led: Rc<Goal>,
    /// Observers must see a later term than the one with this token.
    old_token: Rc<Cell<i64>>,
    observed: Rc<Goal>,
}

impl Recipe for Elections {
    fn keys() -> Vec<KeyRange> {
        lock_key_ranges(ELECTION.as_bytes()).into_iter().collect()
    }

    async fn start(world: &World) -> Elections {
        let elections = Elections::default();
        let ttl = world.ttl;
        for &host in world.hosts {
            let candidate = elections.clone();
            world.run(host, move |client| candidate.clone().campaign(host, client, ttl));
            let observer = elections.clone();
            world.run(host, move |client| observer.clone().observe(host, client));
        }
        elections
    }

    async fn check_progress(&self, world: &World, healthy: &[Host]) {
        self.old_token.set(self.leaders.last_exclusive_token());
        tokio::join!(
            self.led.expect(world, healthy, "each candidate leads"),
            self.observed.expect(world, healthy, "each observer sees a new leader"),
        );
    }
}

impl Elections {
    async fn campaign(self, host: Host, client: Client, ttl: Duration) {
        loop {
            let work = async |term: &Lock| {
                let _leader = self.leaders.enter(host, term, Mode::Exclusive);
                self.led.reach(host);
                sleep_ms(500..2000).await;
            };
            client.session(host).ttl(ttl).lead(ELECTION, host, work).await.expect("it waits through outages");
        }
    }

    async fn observe(self, host: Host, client: Client) {
        let mut observer = client.observe(ELECTION);
        retry(async || observer.next().await).await;
        let mut last_token = 0;
        loop {
            let Some(leader) = observer.next().await.expect("it waits through outages") else { continue };
            let token = leader.create_revision;
            assert!(token > last_token, "{host} sees the term {token} after {last_token}");
            if let Some(leader) = self.leaders.older_than(token) {
                panic!("{host} sees the term {token} while {leader} still leads");
            }
            last_token = token;
            if token > self.old_token.get() {
                self.observed.reach(host);
            }
        }
    }
}
