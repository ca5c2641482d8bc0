//! What all reads of Consul's API have in common: the parameters for blocking queries, and the headers of the response.

use std::time::Duration;

use hyper::{
    StatusCode,
    header::{HeaderName, HeaderValue},
};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::{
    context::Context,
    copies::{
        catalog::{OUTDATED_AFTER, Scope, check_age},
        index::is_shared,
    },
    fields::Fields,
    http::call::{Builder, Call, Response, invalid_parameter},
    problem::{Problem, Result},
};

/// Consul's default and limit. A longer wait is shortened, as there.
const WAIT: Duration = Duration::from_secs(5 * 60);
const WAIT_MAX: Duration = Duration::from_secs(10 * 60);

/// During an outage, a query has this long to find that the cluster is back. The holder of a lock repeats its query up to five times, 2 s
/// apart, and must give up within the lock delay of 15 s.
const OUTAGE_WAIT: Duration = Duration::from_millis(250);

/// A query from an agent that may be ahead waits at least this long. So a client cannot spin between agents whose indexes differ.
const CATCH_UP_WAIT: Duration = Duration::from_secs(2);

const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
const KNOWN_LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
const LAST_CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");

pub(super) struct Read {
    /// The index of the client's last response.
    seen: Option<u64>,
    deadline: Instant,
    /// The data must come from the cluster, and not from the copy.
    pub(super) is_consistent: bool,
    /// The data may come from a member that has no leader.
    pub(super) is_stale: bool,
    /// The oldest copy of services and nodes that the client accepts.
    max_stale: Option<Duration>,
}

impl Read {
    pub(super) fn of(call: &Call) -> Result<Read> {
        refuse_selection(call)?;
        Read::with_selection(call)
    }

    /// For the routes that have `filter`.
    pub(super) fn with_selection(call: &Call) -> Result<Read> {
        check_datacenter(call)?;
        let wait = call.query.text("wait").map(|text| tenure_text::duration(text, None));
        let wait = wait.transpose().map_err(|why| invalid_parameter("wait", why))?;
        let max_stale = max_stale(call)?;
        let accepts_any_age = call.query.mark("stale") || call.query.mark("cached");
        Ok(Read {
            max_stale: max_stale.or(call.agent.settings.max_stale.filter(|_| !accepts_any_age)),
            seen: call.query.parsed("index")?,
            deadline: Instant::now() + wait.filter(|wait| !wait.is_zero()).unwrap_or(WAIT).min(WAIT_MAX),
            is_consistent: call.query.mark("consistent"),
            is_stale: (call.query.mark("stale") || max_stale.is_some()) && !call.query.mark("consistent"),
        })
    }

    /// Fails if a copy of this age must not answer.
    pub(super) fn check_age(&self, age: Duration) -> Result<()> {
        check_age(age, self.max_stale).map_err(retryable)
    }

    /// The index of an answer from the copy of the services.
    pub(super) fn index(&self, agent: &Context, scope: &Scope) -> u64 {
        agent.catalog.list().index_for(scope, self.seen)
    }

    /// Waits until the copy of the services has something new for the client, or the time is over.
    pub(super) async fn until_newer(
        &self,
        agent: &Context,
        scope: &Scope,
        service: Option<&str>,
    ) -> Result<()> {
        let Some(seen) = self.seen else { return Ok(()) };
        let current = || self.index(agent, scope);
        let mut subscription = agent.catalog.subscribe(scope.clone());
        let index = current();
        if index > seen || index < seen && !agent.catalog.list().is_plausible(seen) {
            return Ok(());
        }
        let asked_at = Instant::now();
        let newer = async {
            // The client comes from another agent. An answer from a copy that lags behind would take it back in time.
            while current() < seen {
                let has_changed = timeout(CATCH_UP_WAIT, subscription.index.changed()).await.is_ok();
                let age = Box::pin(agent.catalog.age(service)).await;
                let is_unconfirmed = age.is_ok_and(|age| age >= asked_at.elapsed());
                let may_lag = is_unconfirmed && (is_shared(seen) || !has_changed);
                if !is_shared(current()) || !may_lag && current() != seen {
                    return;
                }
            }
            if current() == seen {
                let _ = subscription.index.changed().await;
            }
        };
        self.until(agent, newer).await.map(drop)
    }

    /// For routes whose indexes are revisions of the cluster: the one after which the client waits for a change.
    pub(super) fn revision(&self) -> Option<i64> {
        self.seen.filter(|seen| *seen > 0).map(|seen| seen.try_into().unwrap_or(i64::MAX))
    }

    /// Returns `None` if the time is over first, or the agent stops.
    pub(super) async fn until<T>(
        &self,
        agent: &Context,
        event: impl Future<Output = T>,
    ) -> Result<Option<T>> {
        let _waiting = agent.start_waiting()?;
        tokio::select! {
            biased;
            event = timeout_at(self.deadline, event) => Ok(event.ok()),
            () = agent.until_stopping() => Ok(None),
        }
    }

    /// Waits for a change in the cluster, and returns whether there was one.
    pub(super) async fn until_change(
        &self,
        agent: &Context,
        change: impl Future<Output = Result<bool>>,
    ) -> Result<bool> {
        self.until(agent, change).await?.unwrap_or(Ok(false))
    }

    /// Ends a query to the cluster with an error if the agent has lost the cluster. The holder of a lock learns of its loss this way.
    pub(super) async fn unless_cut_off<T>(
        &self,
        agent: &Context,
        query: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let outage = || async {
            tokio::select! {
                problem = agent.leader_poll.until_failure() => problem,
                problem = agent.nodes.until_lost() => problem,
            }
        };
        let cut_off = async {
            let started_at = Instant::now();
            // The timer starts only during an outage, because a short timer costs system calls.
            outage().await;
            sleep_until(started_at + OUTAGE_WAIT).await;
            outage().await
        };
        tokio::select! {
            biased;
            answer = query => answer,
            problem = cut_off, if !self.is_stale => Err(problem),
        }
    }
}

/// Zero means that it is not set.
fn max_stale(Call { query, .. }: &Call) -> Result<Option<Duration>> {
    let text = query.text("max_stale").filter(|text| *text != "0");
    let max = text.map(|text| tenure_text::duration(text, None)).transpose();
    match max.map_err(|why| invalid_parameter("max_stale", why))?.filter(|max| !max.is_zero()) {
        Some(_) if query.mark("consistent") => {
            Err(invalid_parameter("max_stale", "conflicts with `consistent`"))
        }
        max => Ok(max),
    }
}

/// Refuses the parameters that would select other data in Consul.
pub(super) fn check_parameters(call: &Call) -> Result<()> {
    refuse_selection(call)?;
    check_datacenter(call)
}

fn refuse_selection(call: &Call) -> Result<()> {
    match ["filter", "node-meta"].into_iter().find(|name| call.query.text(name).is_some()) {
        Some(name) => Err(invalid_parameter(name, "is not supported on this route")),
        None => Ok(()),
    }
}

/// Refuses other datacenters, peers, namespaces and partitions.
pub(super) fn check_datacenter(Call { query, agent, .. }: &Call) -> Result<()> {
    if let Some(name) = ["peer", "sameness-group"].into_iter().find(|name| query.text(name).is_some()) {
        return Err(invalid_parameter(name, "is not supported; select instances with `tag` and `passing`"));
    }
    let datacenter = &*agent.settings.datacenter;
    for (name, only) in
        [("dc", datacenter), ("datacenter", datacenter), ("ns", "default"), ("partition", "default")]
    {
        if query.all(name).any(|value| !value.eq_ignore_ascii_case(only)) {
            return Err(invalid_parameter(name, format!("only {only} exists")));
        }
    }
    Ok(())
}

/// `age` is that of the copy. While the cluster confirms the copy, changes arrive at once, so it counts as 0.
pub(super) fn with_index(response: Response, index: u64, age: Duration) -> Response {
    let is_current = age < OUTDATED_AFTER;
    let last_contact_ms =
        if is_current { HeaderValue::from_static("0") } else { (age.as_millis() as u64).into() };
    response
        .with(INDEX, index)
        .with(KNOWN_LEADER, HeaderValue::from_static(if is_current { "true" } else { "false" }))
        .with(LAST_CONTACT, last_contact_ms)
}

/// Consul's clients repeat a request for keys or sessions only after status 500.
pub(super) fn retryable(problem: Problem) -> Problem {
    match problem.status {
        StatusCode::SERVICE_UNAVAILABLE => Problem { status: StatusCode::INTERNAL_SERVER_ERROR, ..problem },
        _ => problem,
    }
}

/// Refuses the fields of a body that would select other data in Consul.
pub(super) fn check_tenancy(fields: &mut Fields) -> Result<()> {
    for name in ["Namespace", "Partition"] {
        if fields.text(name)?.is_some_and(|value| value != "default") {
            return Err(fields.invalid(name, "only `default` is supported"));
        }
    }
    Ok(())
}
