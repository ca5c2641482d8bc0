//! Lets the scenarios that test all client libraries drive this one. `clients/scenarios/README.md` has the protocol.

mod leaders;
mod pools;
mod recipes;

use std::{cell::RefCell, collections::HashMap, rc::Rc, time::Duration};

use serde_json::{Value, json};
use tenure_client::{
    Cache, Client, ClientError, Get, Grant, Lock, LockError, LockRequest, Login, Loss, Notice, Options, Pem,
    Put, Reason, Session, SessionOptions, Tls, Txn, Watch, Watcher,
    leases::{Cause, KeyValue, ListRequest, NewLease},
};
use tokio::{
    sync::mpsc,
    task::{JoinHandle, JoinSet, LocalSet, spawn_local},
    time::sleep,
};
use tonic::Code;

use self::{leaders::Leaders, pools::Pools, recipes::Recipes};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), ClientError> {
    let client = connect()?;
    let driver = Driver {
        recipes: Recipes::new(&client),
        client,
        session: None,
        locks: Locks::default(),
        leases: HashMap::new(),
        cache: None,
        leaders: Leaders::default(),
        pools: Pools::default(),
    };
    LocalSet::new().run_until(serve(driver)).await;
    Ok(())
}

async fn serve(mut driver: Driver) {
    // The scenarios send a command only after the reply to the last one.
    let (sender, mut commands) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lines().map_while(Result::ok) {
            let _ = sender.blocking_send(line);
        }
        std::process::exit(0);
    });
    while let Some(line) = commands.recv().await {
        match driver.run(&serde_json::from_str(&line).expect("commands are JSON")).await {
            Ok(reply) => print("ok", reply),
            Err(Failure(kind, message)) => print("error", json!({"kind": kind, "message": message})),
        }
    }
}

fn flag(name: &str) -> Option<String> {
    std::env::args().skip_while(|word| word != name).nth(1)
}

fn connect() -> Result<Client, ClientError> {
    let endpoints = flag("--endpoints").unwrap_or_default();
    let client = match flag("--cacert") {
        Some(ca) => {
            let mut tls = Tls::default().ca(Pem::file(ca));
            if let Some((cert, key)) = flag("--cert").zip(flag("--key")) {
                tls = tls.identity(Pem::file(cert), Pem::file(key));
            }
            Client::with_tls(endpoints.split(','), Options::default(), tls)?
        }
        None => Client::new(endpoints.split(','), Options::default())?,
    };
    let client = if flag("--release-on-exit").is_some() { client.release_on_exit() } else { client };
    match flag("--user").zip(flag("--password")) {
        Some((user, password)) => client.with_login(Login::password(user, password)),
        None => Ok(client),
    }
}

fn with_close_timeout(options: SessionOptions) -> SessionOptions {
    match flag("--close-timeout-ms") {
        Some(ms) => options.close_timeout(Duration::from_millis(ms.parse().expect("it is a number"))),
        None => options,
    }
}

/// A lock, and the task that reports its loss.
type WatchedLock = (Rc<Lock>, JoinHandle<()>);

/// A stack for each name.
#[derive(Clone, Default)]
struct Locks(Rc<RefCell<HashMap<String, Vec<WatchedLock>>>>);

impl Locks {
    fn push(&self, name: String, lock: Lock) -> Value {
        let (reply, lock) = (json!({"name": name, "token": lock.token()}), Rc::new(lock));
        let (watched, reported) = (Rc::clone(&lock), name.clone());
        let report = spawn_local(async move {
            watched.lost().await;
            print("lock_lost", json!({"name": reported, "at_ns": now_ns()}));
        });
        self.0.borrow_mut().entry(name).or_default().push((lock, report));
        reply
    }

    async fn pop(&self, name: &str) -> Lock {
        let (lock, report) = self.0.borrow_mut().get_mut(name).and_then(Vec::pop).expect("it was locked");
        report.abort();
        let _ = report.await;
        Rc::into_inner(lock).expect("the task has ended")
    }

    fn top(&self, name: &str) -> Rc<Lock> {
        Rc::clone(&self.0.borrow()[name].last().expect("it was locked").0)
    }

    fn is_held(&self, name: &str) -> bool {
        self.0.borrow()[name]
            .last()
            .is_some_and(|(lock, report)| !lock.deadline().has_passed() && !report.is_finished())
    }
}

struct Driver {
    client: Client,
    session: Option<Session>,
    locks: Locks,
    leases: HashMap<i64, Grant>,
    cache: Option<Cache>,
    leaders: Leaders,
    pools: Pools,
    recipes: Recipes,
}

impl Driver {
    async fn run(&mut self, command: &Value) -> Result<Value, Failure> {
        let text = |field: &str| command[field].as_str().unwrap_or_default().to_owned();
        let time = |field: &str| Duration::from_millis(command[field].as_u64().unwrap_or_default());
        let name = text("name");
        match text("op").as_str() {
            "session" => {
                let options = self.client.session(text("holder")).ttl(time("ttl_ms")).grace(time("grace_ms"));
                return Ok(self.replace_session(options.open().await?));
            }
            "recover" => return Ok(self.replace_session(self.session().recover().await?)),
            "close" => self.session().clone().close().await?,
            "lock" | "campaign" => return Ok(self.locks.push(name, self.request(command).acquire().await?)),
            "enqueue" => {
                let (locks, request) = (self.locks.clone(), self.request(command));
                spawn_local(async move {
                    match request.acquire().await {
                        Ok(lock) => print("locked", locks.push(name, lock)),
                        Err(error) => print("locked", json!({"name": name, "message": error.to_string()})),
                    }
                });
            }
            "readers" => {
                let read = |_| self.request(command).shared().acquire();
                let readers: JoinSet<_> =
                    (0..command["count"].as_u64().unwrap_or_default()).map(read).collect();
                for lock in readers.join_all().await {
                    self.locks.push(name.clone(), lock?);
                }
            }
            "resize" => {
                self.session().resize(name, command["permits"].as_u64().unwrap_or_default() as usize).await?
            }
            "lead" => {
                let options = with_close_timeout(self.client.session("driver").ttl(time("ttl_ms")));
                self.leaders.start(options, name, time("linger_ms"));
            }
            "shutdown" => self.shut_down().await,
            "reenter" => {
                let lock = self.request(command).reenter(&self.locks.top(&name)).await?;
                return Ok(self.locks.push(name, lock));
            }
            "unlock" | "resign" => self.locks.pop(&name).await.release().await?,
            "choose" => self.locks.top(&name).choose_next(text("value")).await?,
            "held" => return Ok(json!({"held": self.locks.is_held(&name)})),
            "put" => {
                let txn = Txn::new().held(&self.locks.top(&name)).then(Put::new(text("key"), text("value")));
                self.client.txn(txn).await?;
            }
            "observe" => {
                let mut observer = self.client.observe(name.clone());
                tokio::spawn(async move {
                    while let Ok(leader) = observer.next().await {
                        let value = leader.map(|kv| String::from_utf8_lossy(&kv.value).into_owned());
                        print("leader", json!({"name": name, "value": value}));
                    }
                });
            }
            "grant" => return self.grant(command).await,
            "revoke" => {
                let lease = &self.leases[&command["id"].as_i64().unwrap_or_default()];
                self.client.release_any(lease, "").await?;
            }
            "burst" => {
                let read = |_| {
                    let (client, get) = (self.client.clone(), Get::key(text("key")));
                    async move { client.get(get).await.is_ok() }
                };
                (0..command["count"].as_u64().unwrap_or_default())
                    .map(read)
                    .collect::<JoinSet<_>>()
                    .join_all()
                    .await;
            }
            "watch" => {
                tokio::spawn(report_changes(self.client.watch(Watch::prefix(text("prefix"))).await?));
            }
            "cache" => {
                let options = self.client.cache(text("prefix"));
                let options = if command["strict"] == true {
                    options.strict("driver")
                } else {
                    options.max_stale(time("max_age_ms"))
                };
                self.cache = Some(options.open().await?);
            }
            "cached" => {
                let found = self.cache.as_ref().expect("it was opened").get(text("key")).await?.value;
                return Ok(json!({"value": found.map(|kv| String::from_utf8_lossy(&kv.value).into_owned())}));
            }
            "work" => {
                tokio::spawn(work(self.client.clone(), name, text("key"), text("holder"), time("ttl_ms")));
            }
            "get" => {
                let found = self.client.get(Get::key(text("key"))).await?.kvs.pop();
                return Ok(json!({"value": found.map(|kv| String::from_utf8_lossy(&kv.value).into_owned())}));
            }
            "set" => drop(self.client.put(Put::new(text("key"), text("value"))).await?),
            "set_expiring" => {
                let keys = vec![KeyValue { key: text("key").into(), value: text("value").into() }];
                let ttl_ms = command["ttl_ms"].as_u64().unwrap_or_default();
                self.client.grant_lease(NewLease { ttl_ms, keys, ..NewLease::default() }).await?;
            }
            "fill" => {
                let cache = self.cache.as_ref().expect("it was opened");
                let fill = || async { Ok::<_, ClientError>(text("value")) };
                let filled = cache.get_or_fill(text("key"), time("ttl_ms"), fill).await?;
                return Ok(json!({"value": String::from_utf8_lossy(&filled.value)}));
            }
            "pool_work" | "slot_finish" | "slot_put" | "pool_set" | "pool_holders" => {
                return self.pools.run(&self.client, command).await;
            }
            _ => return self.recipes.run(command).await,
        }
        Ok(json!({}))
    }

    /// What closing a client does in the other libraries. Leases that cannot be released expire.
    async fn shut_down(&mut self) {
        self.leaders.shut_down().await;
        self.pools.shut_down().await;
        let _ = self.recipes.flush().await;
        if let Some(cache) = self.cache.clone() {
            let _ = cache.close().await;
        }
        if let Some(session) = self.session.clone() {
            let _ = session.close().await;
        }
    }

    fn session(&self) -> &Session {
        self.session.as_ref().expect("it was opened")
    }

    fn replace_session(&mut self, session: Session) -> Value {
        session.on_risk(|| print("risk", json!({})));
        tokio::spawn(report_loss(self.client.clone(), session.clone()));
        json!({"id": self.session.insert(session).id().0})
    }

    fn request(&self, command: &Value) -> LockRequest {
        let text = |field: &str| command[field].as_str().unwrap_or_default().to_owned();
        let mut request = self.session().lock(text("name")).value(text("value"));
        if let Some(timeout_ms) = command["timeout_ms"].as_u64() {
            request = request.wait(Duration::from_millis(timeout_ms));
        }
        if let Some(permits) = command["permits"].as_u64() {
            request = request.permits(permits as usize);
        }
        if command["ephemeral"] == true {
            request = request.ephemeral();
        }
        if command["shared"] == true { request.shared() } else { request }
    }

    async fn grant(&mut self, command: &Value) -> Result<Value, Failure> {
        let number = |field: &str| command[field].as_i64().unwrap_or_default();
        let resource = command["resource"].as_str().unwrap_or_default().to_owned();
        let lease = NewLease {
            ttl_ms: number("ttl_ms").unsigned_abs(),
            parent: number("parent"),
            only_if_free: !resource.is_empty(),
            resource: resource.into(),
            ..NewLease::default()
        };
        let (group, mut ids) = (self.client.lease_group(), Vec::new());
        for result in self.client.grant_all(vec![lease; number("count") as usize]).await? {
            let granted = result.map_err(|refusal| match &*refusal.reason {
                "RESOURCE_HELD" => Failure("timeout", refusal.message),
                _ => ClientError::of_refusal(refusal).into(),
            })?;
            let id = granted.id.0;
            let report = move || print("lease_lost", json!({"id": id}));
            if granted.lease.claims.is_empty() {
                let kept = group.keep(&granted);
                tokio::spawn(async move {
                    kept.gone().await;
                    report();
                });
            } else {
                let alive = self.client.hold(&granted, None);
                tokio::spawn(async move {
                    alive.lost().await;
                    report();
                });
            }
            ids.push(id);
            self.leases.insert(id, granted);
        }
        Ok(json!({"ids": ids}))
    }
}

async fn report_changes(mut watcher: Watcher) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    loop {
        match watcher.next().await {
            Ok(Notice::Events { events, .. }) => {
                for kv in events.into_iter().filter_map(|event| event.kv) {
                    print("change", json!({"key": text(&kv.key), "value": text(&kv.value)}));
                }
            }
            Ok(_) => {}
            Err(error) => return print("change", json!({"message": error.to_string()})),
        }
    }
}

async fn report_loss(client: Client, session: Session) {
    if matches!(session.lost().await, Loss::Unanswered { .. }) {
        return print("lost", json!({"cause": "deadline", "reason": ""}));
    }
    let ended =
        client.list_leases(ListRequest { ids: vec![session.id().0], ended: true, ..ListRequest::default() });
    let end = ended.await.ok().and_then(|mut page| page.leases.pop()?.end).unwrap_or_default();
    let cause = match end.cause() {
        Cause::NotRenewed => "expired",
        Cause::RevokedByClient => "revoked",
        Cause::ParentEnded => "parent",
        Cause::LifetimeOver => "lifetime",
        Cause::Unspecified => "unknown",
    };
    print("lost", json!({"cause": cause, "reason": end.reason}));
}

async fn work(client: Client, name: String, key: String, holder: String, ttl: Duration) {
    loop {
        if let Ok(session) = client.session(&holder).ttl(ttl).open().await {
            while let Ok(lock) = session.lock(name.clone()).acquire().await {
                let _ = increment(&client, &lock, &key).await;
                print("released", json!({"token": lock.token(), "at_ns": now_ns()}));
                let _ = lock.release().await;
            }
        }
        sleep(Duration::from_millis(50)).await;
    }
}

async fn increment(client: &Client, lock: &Lock, key: &str) -> Result<(), ClientError> {
    let (token, from_ns) = (lock.token(), now_ns());
    for _ in 0..3 {
        let (at_ns, left) = (now_ns(), lock.remaining());
        if left.is_zero() {
            break;
        }
        let until_ns = at_ns + left.as_nanos() as u64;
        print("held", json!({"token": token, "from_ns": from_ns, "at_ns": at_ns, "until_ns": until_ns}));
        let stored = client.get(Get::key(key.to_owned())).await?.kvs.pop();
        let value =
            1 + stored.map_or(0, |kv| serde_json::from_slice::<u64>(&kv.value).expect("it is a number"));
        sleep(Duration::from_millis(10)).await;
        let outcome =
            match client.txn(Txn::new().held(lock).then(Put::new(key.to_owned(), value.to_string()))).await {
                Ok(_) => "applied",
                Err(ClientError::LockLost { .. } | ClientError::TooLate { .. }) => "refused",
                Err(_) => "unknown",
            };
        print("increment", json!({"token": token, "value": value, "outcome": outcome}));
    }
    Ok(())
}

/// The kind of an error, and its message.
struct Failure(&'static str, String);

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Failure {
        let message = error.to_string();
        let kind = match error {
            ClientError::TooLate { .. } | ClientError::LockLost { .. } => "lost",
            ClientError::Invalid { .. } => "invalid",
            _ if error.is_lease_not_found() => "lost",
            _ if error.is_permission_denied() || error.reason() == Some(Reason::LoginFailed) => "permission",
            _ if error.reason() == Some(Reason::LocksWait) => "timeout",
            _ if error.is_transient() => "unavailable",
            _ if error.code() == Some(Code::InvalidArgument) => "invalid",
            _ => "other",
        };
        Failure(kind, message)
    }
}

impl From<LockError> for Failure {
    fn from(error: LockError) -> Failure {
        match error {
            LockError::Client(error) => error.into(),
            LockError::TimedOut(_) => Failure("timeout", error.to_string()),
            LockError::EphemeralWithoutPermits => Failure("invalid", error.to_string()),
            LockError::Lost(_) => Failure("lost", error.to_string()),
            _ => Failure("other", error.to_string()),
        }
    }
}

fn print(event: &str, mut fields: Value) {
    fields["event"] = event.into();
    println!("{fields}");
}

#[cfg(target_os = "linux")]
fn now_ns() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

#[cfg(not(target_os = "linux"))]
fn now_ns() -> u64 {
    panic!("the scenarios need CLOCK_BOOTTIME, which only Linux has")
}
