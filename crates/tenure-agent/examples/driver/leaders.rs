//! The leader loops of the command `lead`, and their part of `shutdown`.

use std::time::Duration;

use serde_json::json;
use tenure_client::{Lock, SessionOptions, StopSignal};
use tokio::{sync::watch, task::JoinSet, time::sleep};

use super::{now_ns, print};

#[derive(Default)]
pub struct Leaders {
    loops: JoinSet<()>,
    is_shut_down: watch::Sender<bool>,
}

impl Leaders {
    pub fn start(&mut self, options: SessionOptions, name: String, linger: Duration) {
        let mut is_shut_down = self.is_shut_down.subscribe();
        self.loops.spawn_local(async move {
            let shutdown = is_shut_down.wait_for(|is_shut_down| *is_shut_down);
            // A task continues even if the loop drops its work.
            let work = async |_: &Lock, stop| tokio::spawn(work(name.clone(), stop, linger)).await;
            if let Err(error) = options.lead_until(name.clone(), "driver", shutdown, work).await {
                eprintln!("the leader loop of {name} has ended: {error}");
            }
        });
    }

    pub async fn shut_down(&mut self) {
        self.is_shut_down.send_replace(true);
        while self.loops.join_next().await.is_some() {}
    }
}

async fn work(name: String, stop: StopSignal, linger: Duration) {
    let report = |event| print(event, json!({"name": name, "at_ns": now_ns()}));
    report("leading");
    stop.wait().await;
    report("stopping");
    sleep(linger).await;
    report("stopped");
}
