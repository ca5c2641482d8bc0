//! Programs compete for one lock through their agents, while programs, agents and members fail.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc, time::Duration};

use serde_json::{Value, json};
use tenure_testkit::{Request, TestAgent, TestCluster, eventually, simulate};
use tokio::time::{Instant, sleep};

use super::{path, request};

const PROGRAMS: [(&str, &str); 3] = [("program-a", "a"), ("program-b", "b"), ("program-c", "a")];
const TTL: Duration = Duration::from_secs(3);

#[derive(Default)]
struct World {
    /// Until when each program relies on the lock.
    deadlines: BTreeMap<&'static str, Instant>,
    last_token: i64,
}

impl World {
    fn note(&mut self, program: &'static str, hold: &Value, deadline: Instant) {
        let now = Instant::now();
        self.deadlines.retain(|other, deadline| *other != program && *deadline > now);
        assert!(self.deadlines.is_empty(), "{program} has the lock of {:?}", self.deadlines);
        let token = hold["token"].as_i64().expect("a number");
        assert!(token >= std::mem::replace(&mut self.last_token, token));
        self.deadlines.insert(program, deadline);
    }
}

/// The response and its deadline, unless that has passed.
async fn send(request: Request) -> Option<(Value, Instant)> {
    let sent_at = Instant::now();
    let body = request.try_send().await.ok().filter(|reply| reply.status < 300)?.json();
    let deadline = sent_at + Duration::from_millis(body["valid_ms"].as_u64().expect("a number"));
    (deadline > Instant::now()).then_some((body, deadline))
}

async fn compete(program: &'static str, agent: TestAgent, world: Rc<RefCell<World>>) {
    loop {
        let body = json!({"lock": "a", "ttl_ms": TTL.as_millis() as u64});
        if let Some((hold, deadline)) = send(request(&agent, body)).await {
            world.borrow_mut().note(program, &hold, deadline);
            for _ in 0..rand::random_range(0..3) {
                sleep(TTL / 6).await;
                let Some((_, deadline)) = send(agent.request("PUT", &path(&hold))).await else { break };
                world.borrow_mut().note(program, &hold, deadline);
            }
            world.borrow_mut().deadlines.remove(program);
            let _ = agent.request("DELETE", &path(&hold)).try_send().await;
        }
        sleep(TTL / 30).await;
    }
}

#[test]
fn holders_never_overlap() {
    simulate(async || {
        let cluster = TestCluster::start(3).await;
        let agents = BTreeMap::from([("a", cluster.agent("a").await), ("b", cluster.agent("b").await)]);
        let world = Rc::<RefCell<World>>::default();
        for (program, agent) in PROGRAMS {
            cluster.spawn(program, compete(program, agents[agent].clone(), Rc::clone(&world)));
        }
        for round in 0..48 {
            let (program, agent) = PROGRAMS[rand::random_range(0..PROGRAMS.len())];
            let host = [program, agent, cluster.leader().await][round % 3];
            let length = TTL.mul_f64(rand::random_range(0.0..2.0));
            match rand::random_range(0..3) {
                0 if host != program => {
                    cluster.kill(host);
                    sleep(length).await;
                    cluster.restart(host);
                }
                1 if host != program => {
                    cluster.partition(host);
                    sleep(length).await;
                    cluster.heal(host);
                }
                _ => {
                    cluster.pause(host);
                    sleep(length).await;
                    cluster.resume(host);
                }
            }
            let token = world.borrow().last_token;
            eventually("the lock passes on", async || world.borrow().last_token > token).await;
        }
    });
}
