//! The commands for pools, and their part of `shutdown`.

use std::{cell::RefCell, collections::HashMap, rc::Rc, time::Duration};

use serde_json::{Value, json};
use tenure_client::{
    Client, Put, StopSignal, Txn,
    pool::{PoolMap, Slot},
};
use tokio::{sync::watch, task::JoinSet};

use super::{Failure, now_ns, print, with_close_timeout};

#[derive(Default)]
pub struct Pools {
    worker: JoinSet<()>,
    is_shut_down: watch::Sender<bool>,
    may_finish: watch::Sender<bool>,
    slots: Rc<RefCell<HashMap<u32, Slot>>>,
    map: Option<PoolMap>,
}

impl Pools {
    pub async fn run(&mut self, client: &Client, command: &Value) -> Result<Value, Failure> {
        let text = |field: &str| command[field].as_str().unwrap_or_default().to_owned();
        let number = |field: &str| command[field].as_u64().map(|number| number as u32);
        match text("op").as_str() {
            "pool_work" => self.start(client, command),
            "slot_finish" => _ = self.may_finish.send_replace(true),
            "slot_put" => {
                let slot = self.slots.borrow()[&number("slot").unwrap_or_default()].clone();
                client.txn(Txn::new().held(slot.lock()).then(Put::new(text("key"), text("value")))).await?;
            }
            "pool_set" => client.set_pool(&text("pool"), number("slots"), None).await?,
            _ => {
                let map = match &self.map {
                    Some(map) => map,
                    None => self.map.insert(client.follow_pool(&text("pool")).await?),
                };
                let mut addresses = Vec::new();
                for slot in 0..map.slot_count().await? {
                    addresses.push(map.holder(slot).await?.map(|holder| holder.address));
                }
                return Ok(json!({"addresses": addresses}));
            }
        }
        Ok(json!({}))
    }

    fn start(&mut self, client: &Client, command: &Value) {
        let text = |field: &str| command[field].as_str().unwrap_or_default().to_owned();
        let ttl = Duration::from_millis(command["ttl_ms"].as_u64().unwrap_or_default());
        let session = with_close_timeout(client.session("driver").ttl(ttl));
        let mut worker = session.pool(text("pool")).name(text("name")).address(text("address"));
        if let Some(count) = command["slots"].as_u64() {
            worker = worker.slots(count as u32);
        }
        if command["one"] == true {
            worker = worker.one();
        }
        self.may_finish.send_replace(command["hangs"] != true);
        let may_finish = self.may_finish.subscribe();
        let mut is_shut_down = self.is_shut_down.subscribe();
        let slots = Rc::clone(&self.slots);
        self.worker.spawn_local(async move {
            // A task continues even if the worker drops its work.
            let work = async |slot: Slot, stop| {
                slots.borrow_mut().insert(slot.number(), slot.clone());
                let _ = tokio::spawn(work(slot, stop, may_finish.clone())).await;
            };
            if let Err(error) = worker.run_until(is_shut_down.wait_for(|is_set| *is_set), work).await {
                print("pool_failed", json!({"message": error.to_string()}));
            }
        });
    }

    pub async fn shut_down(&mut self) {
        self.is_shut_down.send_replace(true);
        self.worker.join_next().await;
    }
}

async fn work(slot: Slot, stop: StopSignal, mut may_finish: watch::Receiver<bool>) {
    let report =
        |event| print(event, json!({"slot": slot.number(), "token": slot.token(), "at_ns": now_ns()}));
    report("slot_started");
    stop.wait().await;
    report("slot_stopping");
    let _ = may_finish.wait_for(|may_finish| *may_finish).await;
    report("slot_ended");
}
