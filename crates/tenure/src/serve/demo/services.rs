//! The services of the demo. Each instance listens on a port of its own, and is checked there.

use std::{
    future::pending,
    net::Ipv4Addr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Result, bail, ensure};
use tenure_agent::services::{Check, Record, Registration, Service, Services, Status};
use tenure_client::{Client, Get};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    pause,
    program::{Crash, ProgramRun, Programs, RESTART_PAUSE},
};

/// This metadata distinguishes the instances of the demo from those of the user.
const MARK: (&str, &str) = ("env", "demo");

/// An instance serves one request at a time, so it limits the time and size of each.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(1);
const REQUEST_BYTES_MAX: u64 = 16 * 1024;

#[derive(Clone, Copy)]
struct Instance {
    service: &'static str,
    node: u8,
    version: &'static str,
    /// The first is the protocol, which is also that of the check.
    tags: &'static [&'static str],
    behaviour: Behaviour,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Behaviour {
    Healthy,
    /// Its check fails from time to time.
    Flaky,
    Maintenance,
    /// The instance crashes, is late for a while, and returns.
    Crashing,
}

const INSTANCES: [Instance; 10] = [
    instance("storefront", 1, "4.12.0", &["http", "public"], Behaviour::Healthy),
    instance("storefront", 2, "4.12.0", &["http", "public"], Behaviour::Healthy),
    instance("storefront", 3, "4.13.0-rc.1", &["http", "public", "canary"], Behaviour::Healthy),
    instance("orders", 1, "2.8.3", &["http", "v2"], Behaviour::Healthy),
    instance("orders", 2, "2.8.3", &["http", "v2"], Behaviour::Healthy),
    instance("orders", 3, "2.8.1", &["http", "v2"], Behaviour::Maintenance),
    instance("payments", 1, "1.19.2", &["http", "pci"], Behaviour::Healthy),
    instance("payments", 2, "1.19.2", &["http", "pci"], Behaviour::Flaky),
    instance("search", 2, "8.4.0", &["tcp", "primary"], Behaviour::Healthy),
    instance("search", 3, "8.4.0", &["tcp", "replica"], Behaviour::Crashing),
];

const fn instance(
    service: &'static str,
    node: u8,
    version: &'static str,
    tags: &'static [&'static str],
    behaviour: Behaviour,
) -> Instance {
    Instance { service, node, version, tags, behaviour }
}

pub fn start(programs: &mut Programs) -> Result<()> {
    programs.start("services", run_together)?;
    for instance in INSTANCES.into_iter().filter(|instance| instance.behaviour == Behaviour::Crashing) {
        programs.start(instance.service, async move |ProgramRun { client, is_first }| {
            instance.run(&client, &Services::new(client.clone()), is_first).await
        })?;
    }
    Ok(())
}

/// The instances that never crash share their requests, as they do behind an agent. That saves most of their CPU time.
async fn run_together(ProgramRun { client, is_first }: ProgramRun) -> Result<Crash> {
    let services = Services::new(client.clone());
    let mut tasks = JoinSet::new();
    for instance in INSTANCES.into_iter().filter(|instance| instance.behaviour != Behaviour::Crashing) {
        let client = client.clone();
        let services = services.clone();
        tasks.spawn(async move {
            while instance.run(&client, &services, is_first).await.is_err() {
                sleep(RESTART_PAUSE).await;
            }
        });
    }
    pending().await
}

impl Instance {
    fn id(&self) -> String {
        format!("{}-{}", self.service, self.node)
    }

    async fn run(&self, client: &Client, services: &Services, is_first: bool) -> Result<Crash> {
        self.check_that_the_id_is_free(client).await?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let registration = services.register(self.describe(listener.local_addr()?.port(), is_first)?)?;
        let is_failing = AtomicBool::new(self.behaviour == Behaviour::Flaky);
        let behaviour = async {
            registration.status().wait_for(|status| matches!(status, Status::Registered { .. })).await?;
            match self.behaviour {
                Behaviour::Healthy => pending().await,
                Behaviour::Flaky => loop {
                    pause(if is_failing.load(Relaxed) { 15.0..25.0 } else { 30.0..60.0 }).await;
                    is_failing.fetch_not(Relaxed);
                },
                Behaviour::Maintenance => {
                    let key = format!("/maintenance/{}/{}", self.service, self.id());
                    if client.get(Get::key(key)).await?.kvs.is_empty() {
                        services.start_maintenance(self.service, &self.id(), "kernel upgrade").await?;
                    }
                    pending().await
                }
                Behaviour::Crashing => {
                    pause(if is_first { 0.2..0.3 } else { 20.0..40.0 }).await;
                    Ok(Crash { downtime: Duration::from_secs(40) })
                }
            }
        };
        tokio::select! {
            end = behaviour => end,
            end = serve(&listener, &is_failing) => end,
            end = deregistered(&registration) => end,
        }
    }

    async fn check_that_the_id_is_free(&self, client: &Client) -> Result<()> {
        let key = format!("/services/{}/{}", self.service, self.id());
        let Some(found) = client.get(Get::key(key.clone())).await?.kvs.pop() else { return Ok(()) };
        let record = serde_json::from_slice::<Record>(&found.value);
        let is_own = record.is_ok_and(|record| record.meta.get(MARK.0).is_some_and(|value| value == MARK.1));
        ensure!(is_own, "the key {key} belongs to another program");
        Ok(())
    }

    fn describe(&self, port: u16, is_first: bool) -> Result<Service> {
        let check = if self.tags[0] == "http" { Check::http("/health")? } else { Check::tcp("")? };
        let node = format!("node-{}", self.node);
        let zone = format!("zone-{}", char::from(b'a' + self.node - 1));
        let meta = [MARK, ("version", self.version), ("node", &node), ("zone", &zone)];
        let every_s = if self.behaviour == Behaviour::Flaky { 4 } else { 20 };
        let ttl_s = match self.behaviour {
            Behaviour::Crashing if is_first => 1,
            Behaviour::Crashing => 10,
            _ => 30,
        };
        Ok(Service {
            id: Some(self.id()),
            port: Some(port),
            tags: self.tags.iter().map(|tag| (*tag).to_owned()).collect(),
            meta: meta.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            checks: vec![check.every(Duration::from_secs(every_s)).fail(1)],
            ttl: Duration::from_secs(ttl_s),
            grace: Duration::from_secs(60),
            ..Service::new(self.service, Ipv4Addr::LOCALHOST.to_string())
        })
    }
}

/// A deregistration is final, so the instance restarts. It waits first, so that the user sees the effect.
async fn deregistered(registration: &Registration) -> Result<Crash> {
    registration.status().wait_for(|status| *status == Status::Deregistered).await?;
    pause(8.0..12.0).await;
    bail!("it was deregistered")
}

async fn serve(listener: &TcpListener, is_failing: &AtomicBool) -> Result<Crash> {
    loop {
        let (stream, _) = listener.accept().await?;
        // A failed request concerns only its client.
        let _ = timeout(REQUEST_TIME_MAX, answer(stream, is_failing.load(Relaxed))).await;
    }
}

async fn answer(mut stream: TcpStream, is_failing: bool) -> Result<()> {
    let mut head = BufReader::new((&mut stream).take(REQUEST_BYTES_MAX)).lines();
    while head.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    let (status, body) = match is_failing {
        true => ("503 Service Unavailable", "the card processor does not respond\n"),
        false => ("200 OK", "ok\n"),
    };
    let length = body.len();
    let response =
        format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}");
    Ok(stream.write_all(response.as_bytes()).await?)
}
