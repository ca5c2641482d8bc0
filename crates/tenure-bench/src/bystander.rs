//! A *bystander* is a client that sends small requests at a constant rate, to show how a workload delays other clients. Each request is
//! sent when it is due, even if earlier ones were not answered yet. So all requests during a stall show it, not only the first one.
//!
//! A bystander has its own thread and connection. Otherwise, its latency would include the time that the workload needs to read events.

use std::{
    io,
    rc::Rc,
    thread::{self, JoinHandle},
};

use anyhow::Result;
use bytes::Bytes;
use tenure_proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use tokio::{
    sync::oneshot,
    task::{JoinSet, LocalSet},
};

use crate::{
    clock,
    report::{Figures, ms},
    rounds::Tally,
    target::Target,
};

/// Dropping it stops the requests.
pub struct Bystander {
    running: oneshot::Receiver<()>,
    thread: JoinHandle<Result<Tally>>,
}

impl Bystander {
    /// `connect` runs on the new thread, and returns a function that sends the request with a given number. The first request is sent
    /// at `begin_ns`.
    pub fn start<Request: AsyncFn(usize) -> Result<()> + 'static>(
        per_s: u32,
        begin_ns: u64,
        connect: impl AsyncFnOnce() -> Result<Request> + Send + 'static,
    ) -> io::Result<Bystander> {
        let (owner, running) = oneshot::channel();
        let thread = thread::Builder::new().name("bystander".to_owned()).spawn(move || {
            if per_s == 0 {
                return Ok(Tally::new());
            }
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            LocalSet::new().block_on(&runtime, async {
                send_steadily(connect().await?, 1_000_000_000 / u64::from(per_s), begin_ns, &owner).await
            })
        })?;
        Ok(Bystander { running, thread })
    }

    /// Sends puts of etcd's API to the first endpoint.
    pub fn start_puts(target: &Target, per_s: u32, begin_ns: u64) -> io::Result<Bystander> {
        let keys: Vec<Bytes> = (0..100).map(|number| target.key("other", number)).collect();
        let client = target.client();
        Bystander::start(per_s, begin_ns, async move || {
            let kv = KvClient::new(client.open_channel_with_login().await?);
            Ok(async move |number: usize| {
                let key = keys[number % keys.len()].clone();
                kv.clone()
                    .put(PutRequest { key, value: Bytes::from_static(b"x"), ..PutRequest::default() })
                    .await?;
                Ok(())
            })
        })
    }

    /// Returns when all requests were answered.
    pub async fn stop(self) -> Result<Tally> {
        let Bystander { running, thread } = self;
        drop(running);
        tokio::task::spawn_blocking(|| thread.join())
            .await?
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

async fn send_steadily(
    request: impl AsyncFn(usize) -> Result<()> + 'static,
    interval_ns: u64,
    begin_ns: u64,
    owner: &oneshot::Sender<()>,
) -> Result<Tally> {
    let request = Rc::new(request);
    let mut tally = Tally::new();
    let mut record = |answered: Result<u64>| match answered {
        Ok(took_ns) => tally.done(took_ns),
        Err(error) => tally.failed(error),
    };
    let mut requests = JoinSet::new();
    for number in 0.. {
        let due_ns = begin_ns + number as u64 * interval_ns;
        clock::sleep_until(due_ns).await;
        if owner.is_closed() {
            break;
        }
        let request = Rc::clone(&request);
        requests.spawn_local(async move { request(number).await.map(|()| clock::now_ns() - due_ns) });
        while let Some(answered) = requests.try_join_next() {
            record(answered?);
        }
    }
    while let Some(answered) = requests.join_next().await {
        record(answered?);
    }
    Ok(tally)
}

/// Sets the figures for the result of [`Bystander::start_puts`].
pub fn set_puts(figures: &mut Figures, puts: &Tally) {
    figures.set("puts", puts.ops as f64);
    figures.set("errors", puts.errors as f64);
    set_latency(figures, "put", puts);
}

/// Sets the figures `NAME_p99_ms` and `NAME_max_ms`.
pub fn set_latency(figures: &mut Figures, name: &str, tally: &Tally) {
    figures.set(&format!("{name}_p99_ms"), ms(tally.latency.percentile(0.99)));
    figures.set(&format!("{name}_max_ms"), ms(tally.latency.max()));
}
