//! Services and configuration while the quorum is lost: readers continue with their last copy, and nothing acknowledged is lost.

use std::time::Duration;

use serde_json::json;
use tenure_agent::{
    config::{Author, ConfigSet, Reader},
    services::{Check, Follower, Registration, Service, Services, State},
};
use tokio::time::sleep;

use super::in_full;
use crate::harness::{Cluster, Endpoints, QUICK, block_on, eventually};

#[test]
fn services_and_readers_outlive_a_lost_quorum() {
    let outage = Duration::from_secs(if in_full() { 60 } else { 3 });
    let mut cluster = Cluster::start_durable(3, &QUICK);
    block_on(async {
        let shop = Shop::open(&cluster).await;
        let (one, two) = (cluster.leader(), cluster.follower());
        cluster.kill(one);
        cluster.kill(two);
        shop.continues_for(outage).await;
        cluster.restart(one);
        cluster.restart(two);
        shop.recovers().await;
    });
}

/// An instance of a service, and programs that read the list of services and a configuration set.
struct Shop {
    set: ConfigSet,
    config: Reader,
    services: Services,
    registration: Registration,
    followed: Follower,
}

impl Shop {
    async fn open(cluster: &Cluster) -> Shop {
        let client = cluster.client();
        let set = ConfigSet::new(&client, "shop").expect("a name");
        set.put(&author(), "color", json!("red")).await.expect("it is published");
        let config = set.follow(None).await.expect("a reader");

        let services = Services::new(client.clone());
        // Its lease ends during a long outage.
        let ttl = Duration::from_secs(2);
        let checks = vec![Check::reports(Duration::from_secs(3600))];
        let web = Service { port: Some(8080), checks, ttl, grace: ttl, ..Service::new("web", "10.0.0.7") };
        let registration = services.register(web).expect("it is valid");
        registration.report(Ok("warm"));
        let followed = services.follow(Some("web")).await.expect("a list");
        eventually("it is healthy", async || !followed.healthy().await.value.is_empty()).await;
        Shop { set, config, services, registration, followed }
    }

    async fn continues_for(&self, outage: Duration) {
        sleep(outage).await;
        assert_eq!(color(&self.config), "red");
        assert_eq!(self.followed.instances().await.value.len(), 1, "the last copy is gone");
    }

    async fn recovers(self) {
        self.set.put(&author(), "color", json!("blue")).await.expect("it is published");
        eventually("the reader has the change", async || color(&self.config) == "blue").await;
        eventually("it is registered again", async || {
            let instances = self.services.list(Some("web")).await.expect("a list");
            instances.iter().any(|web| web.state == State::Healthy)
        })
        .await;
        assert_eq!(self.set.history().await.expect("the history").len(), 2);
        self.registration.deregister().await;
    }
}

fn author() -> Author {
    Author { author: "tester".into(), note: String::new() }
}

fn color(config: &Reader) -> String {
    config.latest().get("color").expect("a text").expect("it exists")
}
