//! Registers services, checks their health, and lists them.
//!
//! An instance is the key `/services/<name>/<id>`, attached to its own lease. Instances in maintenance also have the key
//! `/maintenance/<name>/<id>`, without a lease.
//!
//! The value of an instance is a [`Record`] as JSON, in which only `address` is required. Its `health` reflects only the checks, so it
//! still says `healthy` if the instance is late or in maintenance. The value of the other key is the reason for the maintenance.
//!
//! Values in the following formats count as healthy instances too. Other JSON objects, malformed objects and binary data are critical.
//!
//! | value | address |
//! |---|---|
//! | `10.0.0.9:5432` | the value |
//! | other text, such as `up`, if the ID has the form `HOST:PORT` | the ID |
//! | one word, such as `db.internal`, with any other ID | the value |
//! | several words or nothing, with any other ID | none |
//! | `{"Addr":"10.0.0.9:5432"}`, as the package `naming` of etcd's Go client writes it | `Addr` |
//!
//! ```no_run
//! # async fn demo() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//! use tenure_agent::services::{Check, Service, Services};
//! use tenure_client::{Client, Options};
//!
//! let services = Services::new(Client::new(["127.0.0.1:2379"], Options::default())?);
//! let reports = Check::reports(Duration::from_secs(30));
//! let web = Service { port: Some(8080), checks: vec![reports], ..Service::new("web", "10.0.0.7") };
//! let registration = services.register(web)?;
//! registration.report(Ok("warm"));
//!
//! let orders = services.follow(Some("orders")).await?;
//! let healthy = orders.healthy().await;
//! for instance in healthy.value {
//!     println!("{} (as of {:?} ago)", instance.record.endpoint(), healthy.age);
//! }
//! registration.deregister().await;
//! # Ok(()) }
//! ```

mod address;
#[doc(hidden)]
pub mod changes;
mod check;
#[doc(hidden)]
pub mod check_state;
mod gate;
#[doc(hidden)]
pub mod health;
#[doc(hidden)]
pub mod instance;
mod instance_key;
mod key_poll;
#[doc(hidden)]
pub mod late;
mod late_watch;
#[doc(hidden)]
pub mod lease;
mod listing;
#[doc(hidden)]
pub mod node;
mod notation;
#[doc(hidden)]
pub mod outcome;
mod plan;
mod probe;
mod reach;
mod reconcile;
mod registration;
#[doc(hidden)]
pub mod remote;
mod removal;
mod rounds;
mod status;
mod status_cell;
mod takeover;
#[doc(hidden)]
pub mod value;

use std::{collections::BTreeMap, ffi::OsString, sync::Arc, time::Duration};

use tenure_client::{
    Client, ClientError, Compare, Delete, Get, LeaseGroup, LeaseId, Put, SharedStream, Tls, Txn,
    leases::random_secret,
};
use tokio::sync::{Semaphore, oneshot, watch};

#[doc(hidden)]
pub use self::{
    changes::{Causes, KeyChanges, Order, Revisions},
    check::{Action, HttpRequest, Redirects},
    check_state::{CheckState, unpack_checks},
    health::STOPPING,
    instance::{CUT_OFF_MAX, NAME_BYTES_MAX},
    outcome::Outcome,
    registration::Outcomes,
    removal::Why,
    status_cell::{StatusCell, StatusQueue},
};
use self::{
    check::Schedule,
    gate::RenewalGate,
    health::Checks,
    instance::InstanceName,
    key_poll::KeyPoll,
    late_watch::LateWatch,
    lease::{DEREGISTERED, Protection, revoke},
    plan::RoundState,
    probe::{Defaults, Probe},
    reconcile::Registrar,
    value::Value,
};
#[doc(hidden)]
pub use self::{
    check_state::CheckStatus,
    listing::list as list_instances,
    reach::Reach,
    reconcile::{Start, StatusSink},
    registration::Handle,
    removal::Removal,
};

pub use address::local_address;
pub use changes::Change;
pub use check::{Check, CheckError, CheckSpec};
pub use instance::{Health, Instance, NameError, Record, State, check_name, endpoint};
#[doc(hidden)]
pub use instance::{INSTANCES, WHOLE_COPY_MAX, is_cut_off};
pub use listing::{Follower, key_ranges};
pub use node::node_key_ranges;
pub use outcome::Level;
pub use registration::Registration;
pub use status::Status;

/// How many instances read and repair their keys at once. The requests of thousands would time out together, and delay renewals.
const ROUNDS_MAX: usize = 128;

/// After the process was suspended, the checks that are due get this time to fail before late instances are renewed.
const STALL_WAIT: Duration = Duration::from_millis(500);

/// The services of a cluster. Use one value per process, so that its instances share renewals, and its lists share streams.
#[derive(Clone)]
pub struct Services {
    #[doc(hidden)]
    pub client: Arc<Client>,
    #[doc(hidden)]
    pub group: Arc<LeaseGroup>,
    /// All watches of keys share it.
    #[doc(hidden)]
    pub stream: SharedStream,
    late_watch: LateWatch,
    key_poll: Arc<KeyPoll>,
    rounds: Arc<Semaphore>,
    supervisor: Vec<OsString>,
    tls: Tls,
    protection: Protection,
}

/// An instance to register.
#[derive(Debug, Clone)]
pub struct Service {
    /// The name of the service, which all its instances share.
    pub name: String,
    /// The ID of the instance. The default is `<host>-<port>`, so an instance that restarts replaces the earlier one.
    pub id: Option<String>,
    /// Where clients and checks reach it: a host name or an IP address.
    pub address: String,
    pub port: Option<u16>,
    /// Labels by which clients can select instances.
    pub tags: Vec<String>,
    /// Free-form metadata for clients.
    pub meta: BTreeMap<String, String>,
    /// All must pass. An instance without checks is healthy while its lease is renewed.
    pub checks: Vec<Check>,
    /// How long after a crash the instance counts as healthy. With etcd, it is rounded up to whole seconds.
    pub ttl: Duration,
    /// How long it is listed as late after that. etcd does not have this state.
    pub grace: Duration,
}

/// A valid instance that is not registered yet.
#[doc(hidden)]
pub struct Prepared {
    name: InstanceName,
    service: Service,
    probes: Vec<(Schedule, Option<Probe>)>,
}

/// The error of an operation on services.
#[derive(Debug, thiserror::Error)]
pub enum ServiceError {
    /// The name of the service or the ID of the instance is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A health check is invalid.
    #[error(transparent)]
    Check(#[from] CheckError),
    /// The instance is not registered.
    #[error("{service} has no instance {id}")]
    NotFound { service: String, id: String },
    #[error("{service}/{id} is not in maintenance")]
    NotInMaintenance { service: String, id: String },
    /// A request to the cluster failed.
    #[error(transparent)]
    Client(#[from] ClientError),
}

impl Service {
    /// Describes an instance without a port or checks, with a TTL of 10 s and a grace period of 30 s.
    pub fn new(name: impl Into<String>, address: impl Into<String>) -> Service {
        Service {
            name: name.into(),
            id: None,
            address: address.into(),
            port: None,
            tags: Vec::new(),
            meta: BTreeMap::new(),
            checks: Vec::new(),
            ttl: Duration::from_secs(10),
            grace: Duration::from_secs(30),
        }
    }

    #[doc(hidden)]
    pub fn id(&self) -> String {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        match (&self.id, self.port) {
            (Some(id), _) => id.clone(),
            (None, Some(port)) => format!("{host}-{port}"),
            (None, None) => host,
        }
    }
}

impl Services {
    /// Creates a handle for the services of the client's cluster.
    pub fn new(client: Client) -> Services {
        let group = client.lease_group();
        Services::with_group(client, group)
    }

    /// Like [`Services::new`]. The group can belong to another client, so that renewals have their own connection.
    #[doc(hidden)]
    pub fn with_group(client: Client, group: LeaseGroup) -> Services {
        let group = Arc::new(group.wait_after_stall(STALL_WAIT));
        let stream = client.shared_stream();
        let key_poll = Arc::new(KeyPoll::new(client.clone(), stream.clone()));
        let rounds = Arc::new(Semaphore::new(ROUNDS_MAX));
        Services {
            late_watch: LateWatch::new(client.clone()),
            client: Arc::new(client),
            stream,
            group,
            key_poll,
            rounds,
            supervisor: Vec::new(),
            tls: Tls::default(),
            protection: Protection::default(),
        }
    }

    /// Runs the commands of checks under a supervisor: this command line is put in front of `sh -c COMMAND`. It is empty by default.
    #[must_use]
    pub fn supervise_checks(self, supervisor: Vec<OsString>) -> Self {
        Services { supervisor, ..self }
    }

    /// The settings for checks with `https://`. By default, they trust the CAs of this machine. Use clones for different settings.
    #[must_use]
    pub fn check_tls(self, tls: Tls) -> Self {
        Services { tls, ..self }
    }

    /// Lets only this process renew the leases of its instances, also without authentication. Registrations fail with etcd and with older
    /// versions of Tenure.
    #[must_use]
    pub fn holder_only(mut self) -> Self {
        // With one secret, the instances share messages.
        self.client = Arc::new(self.client.with_lease_secret(&random_secret()));
        self.protection.is_holder_only = true;
        self
    }

    /// Lets only this user and the role `root` renew or revoke the leases of its instances. Registrations fail while authentication is
    /// disabled.
    #[must_use]
    pub fn reserved(mut self) -> Self {
        self.protection.is_reserved = true;
        self
    }

    /// Registers an instance in the background, even if the cluster is unreachable now. An error means that the arguments are invalid.
    pub fn register(&self, mut service: Service) -> Result<Registration, ServiceError> {
        let checks = std::mem::take(&mut service.checks);
        let reported = checks.iter().position(Check::waits_for_reports);
        let has_two_reports = reported != checks.iter().rposition(Check::waits_for_reports);
        // The result of an only check is that of the instance.
        let labels = (checks.len() > 1).then(|| check_state::labels(&service.id(), &checks));
        let prepared = self.prepare(service, checks.into_iter().map(|check| (check, None)))?;
        if has_two_reports {
            return Err(CheckError::TwoReports.into());
        }
        let is_stopping = watch::Sender::new(false);
        let start = Start { labels, ..Start::new(is_stopping.subscribe()) };
        let (sender, status) = watch::channel(Status::Registering { error: None });
        let handle = self.start(prepared, start, StatusSink::Library(sender));
        Ok(Registration { handle, reported, is_stopping, status })
    }

    /// Validates an instance with these checks, which replace those of `service`. A [`Reach`] limits where its check connects.
    #[doc(hidden)]
    pub fn prepare<'a>(
        &self,
        service: Service,
        checks: impl Iterator<Item = (Check, Option<&'a Arc<Reach>>)>,
    ) -> Result<Prepared, ServiceError> {
        let name = InstanceName::new(&service.name, &service.id())?;
        let supervisor = &self.supervisor;
        let tls = &self.tls;
        let mut probes = Vec::new();
        for (spec, reach) in checks {
            let defaults = Defaults { address: &service.address, port: service.port, supervisor, tls, reach };
            spec.schedule.validate()?;
            probes.push((spec.schedule, Probe::new(spec, &defaults)?));
        }
        Ok(Prepared { name, service, probes })
    }

    #[doc(hidden)]
    pub fn start(&self, prepared: Prepared, start: Start, status_sink: StatusSink) -> Handle {
        let Prepared { name, service: Service { address, port, tags, meta, ttl, grace, .. }, probes } =
            prepared;
        let reports: Box<[_]> = probes.iter().map(|_| watch::Sender::new(None)).collect();
        let record = Record { address, port, tags, meta, health: Health::Critical, output: String::new() };
        let checks = Checks::start(probes, &start.outcomes, &start.kept, &reports, start.is_stopping);
        let name = Arc::new(name);
        let registrar = Box::new(Registrar {
            client: Arc::clone(&self.client),
            group: Arc::clone(&self.group),
            key_poll: Arc::clone(&self.key_poll),
            name: Arc::clone(&name),
            value: Value { checks: start.labels, ..Value::of(record) }.encode().into(),
            ttl,
            grace,
            protection: self.protection,
            gate: Arc::new(RenewalGate::new(&checks, start.node_checks.clone())),
            checks,
            node_checks: start.node_checks,
            status_sink,
            lease: None,
            earlier: start.lease,
            is_restart: start.is_restart,
            round_state: RoundState::default(),
        });
        let (stop, stopped) = oneshot::channel();
        Handle {
            name,
            reports,
            outcomes: Outcomes(registrar.checks.verdicts.clone()),
            checks: registrar.checks.tasks.iter().map(Arc::downgrade).collect(),
            stop,
            task: tokio::spawn(registrar.run(Arc::clone(&self.rounds), stopped)),
        }
    }

    /// Keeps all registrations from sending requests until the result is dropped. Call it before the first one starts.
    #[doc(hidden)]
    pub fn pause(&self) -> tokio::sync::OwnedSemaphorePermit {
        Arc::clone(&self.rounds)
            .try_acquire_many_owned(ROUNDS_MAX as u32)
            .expect("no registration has started")
    }

    /// Runs the checks of a node, and registers nothing. `states` gets the labels with their results, followed by those without a check.
    #[doc(hidden)]
    pub fn monitor(prepared: Prepared, start: Start, states: watch::Sender<Vec<CheckState>>) -> Handle {
        let Prepared { name, probes, .. } = prepared;
        let reports: Box<[_]> = probes.iter().map(|_| watch::Sender::new(None)).collect();
        let mut checks = Checks::start(probes, &start.outcomes, &start.kept, &reports, start.is_stopping);
        let labels = start.labels.unwrap_or_default();
        let publish = move |checks: &Checks| {
            let verdicts = checks.verdicts.borrow();
            let fixed = labels[verdicts.len()..].iter().cloned();
            let new: Vec<_> = check_state::judged(labels.clone(), &verdicts).chain(fixed).collect();
            states.send_if_modified(|old| std::mem::replace(old, new) != *old);
        };
        publish(&checks);
        let tasks = checks.tasks.iter().map(Arc::downgrade).collect();
        let outcomes = Outcomes(checks.verdicts.clone());
        let (stop, mut stopped) = oneshot::channel();
        let task = tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = &mut stopped => return None,
                    () = checks.changed() => publish(&checks),
                }
            }
        });
        Handle { name: Arc::new(name), reports, outcomes, checks: tasks, stop, task }
    }

    /// Removes an instance that was detached, and its maintenance. Unlike [`Services::deregister`], it spares a successor.
    ///
    /// If the instance continues in `new_service`, the maintenance moves there.
    #[doc(hidden)]
    pub async fn retire(
        &self,
        service: &str,
        id: &str,
        lease: Option<LeaseId>,
        new_service: Option<&str>,
    ) -> Result<(), ServiceError> {
        let name = InstanceName::new(service, id)?;
        if let Some(new_service) = new_service
            && let Some(reason) = self.client.get(Get::key(name.maintenance_key())).await?.kvs.pop()
        {
            let put = Put::new(InstanceName::new(new_service, id)?.maintenance_key(), reason.value);
            // A full store must not keep the old instance in the list.
            match self.client.put(put).await {
                Err(error) if error.is_transient() => return Err(error.into()),
                Err(error) => {
                    tracing::warn!(instance = %name, %error, "its maintenance ends with its old name")
                }
                Ok(_) => {}
            }
        }
        if let Some(lease) = lease {
            revoke(&self.client, lease, DEREGISTERED).await?;
        }
        let is_gone = Compare::create_revision(name.instance_key()).equal(0);
        self.client.txn(Txn::new().when(is_gone).then(Delete::key(name.maintenance_key()))).await?;
        Ok(())
    }

    /// The instances of a service, or of all, sorted by service and ID.
    pub async fn list(&self, service: Option<&str>) -> Result<Vec<Instance>, ServiceError> {
        Ok(self.list_with_checks(service).await?.into_iter().map(|one| one.instance).collect())
    }

    #[doc(hidden)]
    pub async fn list_with_checks(&self, service: Option<&str>) -> Result<Vec<Change>, ServiceError> {
        service.map(check_name).transpose()?;
        Ok(listing::list(&self.client, service).await?)
    }

    /// Keeps a list up to date. The cluster must be reachable at the start. Later, the last copy remains available without it.
    pub async fn follow(&self, service: Option<&str>) -> Result<Follower, ServiceError> {
        service.map(check_name).transpose()?;
        Ok(Follower::start(self, service).await?)
    }

    /// Takes an instance out of service until [`end_maintenance`](Services::end_maintenance), also if it restarts.
    pub async fn start_maintenance(&self, service: &str, id: &str, reason: &str) -> Result<(), ServiceError> {
        let name = InstanceName::new(service, id)?;
        let exists = Compare::create_revision(name.instance_key()).greater(0);
        let put = Put::new(name.maintenance_key(), reason.to_owned());
        if self.client.txn(Txn::new().when(exists).then(put)).await?.succeeded {
            return Ok(());
        }
        self.put_if_just_expired(&name, name.maintenance_key(), reason).await
    }

    /// Agents can list an instance after its lease has expired, so operators can still give orders for it.
    async fn put_if_just_expired(
        &self,
        name: &InstanceName,
        key: String,
        value: &str,
    ) -> Result<(), ServiceError> {
        if !lease::has_just_expired(&self.client, name).await? {
            return Err(not_found(name.clone()));
        }
        self.client.put(Put::new(key, value.to_owned())).await?;
        Ok(())
    }

    /// Returns an instance to service. Fails if it is not in maintenance.
    pub async fn end_maintenance(&self, service: &str, id: &str) -> Result<(), ServiceError> {
        let name = InstanceName::new(service, id)?;
        let deleted = self.client.delete(Delete::key(name.maintenance_key())).await?.deleted;
        let InstanceName { service, id } = name;
        if deleted > 0 { Ok(()) } else { Err(ServiceError::NotInMaintenance { service, id }) }
    }

    /// The lease of the process that has registered an instance.
    pub async fn lease_of(&self, service: &str, id: &str) -> Result<LeaseId, ServiceError> {
        let name = InstanceName::new(service, id)?;
        let found = self.client.get(Get::key(name.instance_key())).await?.kvs.pop();
        found.map(|found| LeaseId(found.lease)).ok_or_else(|| not_found(name))
    }

    /// Removes an instance and its maintenance. Its process keeps running, and does not register it again.
    ///
    /// If the instance's lease has just expired, this only stops agents from listing it as unconfirmed. Its process cannot learn of that.
    pub async fn deregister(&self, service: &str, id: &str) -> Result<(), ServiceError> {
        let name = InstanceName::new(service, id)?;
        let key = name.instance_key();
        let found = self.client.get(Get::key(key.clone())).await?.kvs.pop();
        let of_key = found.as_ref().map(|found| LeaseId(found.lease)).filter(|lease| lease.0 != 0);
        let leases = lease::of_instance(&self.client, &name, of_key).await?;
        if found.is_none() && leases.is_empty() {
            // The watches of agents report this key.
            self.put_if_just_expired(&name, name.deregistration_key(), "").await?;
            self.client.delete(Delete::key(name.deregistration_key())).await?;
        }
        for lease in leases {
            revoke(&self.client, lease, DEREGISTERED).await?;
        }
        self.client.delete(Delete::key(key)).await?;
        self.client.delete(Delete::key(name.maintenance_key())).await?;
        Ok(())
    }
}

fn not_found(InstanceName { service, id }: InstanceName) -> ServiceError {
    ServiceError::NotFound { service, id }
}
