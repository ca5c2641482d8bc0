//! The state of one ADS stream. The agent passes each request to [`Stream::receive`], and sends what [`Stream::next_response`] returns.
//!
//! A client *answers* a response by repeating its nonce, to accept (ACK) or reject (NACK) it. Each type has at most one response without
//! an answer. Meanwhile, changes collect in the [`Source`], so a slow client skips states and needs no queue.

#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, mem, sync::Arc};

use bytes::Bytes;

use crate::{
    assignment::with_fallbacks_as_endpoints,
    error::RequestError,
    pool::{Pool, WILDCARD},
    proto::{DiscoveryRequest, DiscoveryResponse},
    resources::{self, Kind},
    routes::Routes,
};

/// For each type. Each answer repeats all names, so this also limits the work that an update causes.
pub const NAME_COUNT_MAX: usize = 10_000;

const JAVA_USER_AGENT: &str = "gRPC Java";

/// The services, as one stream sees them. A resource is *due* if the stream has to send it, because it is newly watched or has changed.
pub trait Source {
    /// Reports the version of the clusters or endpoints that the client has from an earlier stream. It is empty for a new client.
    fn resume_from(&mut self, version: &str);
    /// Makes the assignment of a service due, even if it is watched already.
    fn watch(&mut self, name: &str);
    fn unwatch(&mut self, name: &str);
    /// Starts or stops watching the names of all services.
    fn watch_clusters(&mut self, is_watched: bool);
    /// The sorted names of all services, if they are due and known.
    fn take_clusters(&mut self) -> Option<Arc<[String]>>;
    /// The assignments that are due and known.
    fn take_assignments(&mut self) -> Vec<Bytes>;
    /// The version of what was last taken. The stream appends `-` and a number.
    fn version(&self) -> String;
}

/// Something in a request that operators should know. Its text comes from the client.
#[derive(Debug, PartialEq, Eq)]
pub enum Notice {
    /// The client has rejected the last response of this type. The response is not repeated.
    Rejected { kind: Kind, reason: String },
    /// No resources of this type exist, so the request gets no response.
    UnknownType(String),
}

pub struct Stream {
    pool: Arc<Pool>,
    is_java: bool,
    routes: Routes,
    /// In the order of [`Kind::ALL`].
    subscriptions: [Subscription; 3],
    /// The services that were last sent for the wildcard of clusters.
    listed: Option<Arc<[String]>>,
    response_count: u64,
}

#[derive(Default)]
struct Subscription {
    names: BTreeSet<Arc<str>>,
    has_wildcard: bool,
    was_requested: bool,
    /// Until a request has had names, an empty list means the wildcard.
    has_had_names: bool,
    /// Whether the client has subscribed to more, or a route has changed, since the last response.
    is_due: bool,
    unanswered_nonce: Option<String>,
}

impl Stream {
    pub fn new(pool: Arc<Pool>) -> Stream {
        Stream {
            pool,
            is_java: false,
            routes: Routes::default(),
            subscriptions: Default::default(),
            listed: None,
            response_count: 0,
        }
    }

    pub fn receive(
        &mut self,
        request: DiscoveryRequest,
        source: &mut dyn Source,
    ) -> Result<Option<Notice>, RequestError> {
        let count = request.resource_names.len();
        if count > NAME_COUNT_MAX {
            return Err(RequestError::TooManyNames { count, count_max: NAME_COUNT_MAX });
        }
        if request.type_url.is_empty() {
            return Err(RequestError::NoType);
        }
        self.is_java |= request.node.is_some_and(|node| node.user_agent_name == JAVA_USER_AGENT);
        let Some(kind) = Kind::from_type_url(&request.type_url) else {
            return Ok(Some(Notice::UnknownType(request.type_url)));
        };
        let subscription = &mut self.subscriptions[kind as usize];
        let is_first = !mem::replace(&mut subscription.was_requested, true);
        if is_first && kind != Kind::Listeners {
            source.resume_from(&request.version_info);
        }
        let answered = subscription.unanswered_nonce.take_if(|nonce| *nonce == request.response_nonce);
        // Names count even with a stale nonce. Otherwise, we would miss that a client has dropped a resource and needs it again.
        self.subscribe(kind, request.resource_names, source)?;
        if is_first && kind == Kind::Clusters {
            let [clusters, _, listeners] = &mut self.subscriptions;
            // Of several aliases, the one with the latest version counts.
            for name in clusters.names.iter().rev() {
                listeners.is_due |= self.routes.resume(name) && !listeners.names.is_empty();
            }
        }
        let rejection = answered.and(request.error_detail);
        Ok(rejection
            .map(|status| Notice::Rejected { kind, reason: String::from_utf8_lossy(&status.message).into() }))
    }

    /// Call it after each request and each change of the source, until it returns `None`.
    pub fn next_response(&mut self, source: &mut dyn Source) -> Option<(Kind, DiscoveryResponse)> {
        let (kind, mut resources) =
            Kind::ALL.into_iter().find_map(|kind| Some((kind, self.take_due(kind, source)?)))?;
        self.response_count += 1;
        let nonce = self.response_count.to_string();
        let subscription = &mut self.subscriptions[kind as usize];
        subscription.is_due = false;
        subscription.unanswered_nonce = Some(nonce.clone());
        let version_info = format!("{}-{nonce}", source.version());
        if kind == Kind::Endpoints && self.is_java {
            let listeners = &mut self.subscriptions[Kind::Listeners as usize];
            for assignment in &mut resources {
                *assignment = with_fallbacks_as_endpoints(mem::take(assignment));
                listeners.is_due |=
                    self.routes.follow(assignment, &version_info) && !listeners.names.is_empty();
            }
        }
        let response = DiscoveryResponse {
            version_info,
            resources: resources.into_iter().map(|value| resources::any(kind.type_url(), value)).collect(),
            type_url: kind.type_url().to_owned(),
            nonce,
        };
        Some((kind, response))
    }

    pub fn awaits_answer(&self, kind: Kind) -> bool {
        self.subscriptions[kind as usize].unanswered_nonce.is_some()
    }

    fn subscribe(
        &mut self,
        kind: Kind,
        requested: Vec<String>,
        source: &mut dyn Source,
    ) -> Result<(), RequestError> {
        let has_had_names = self.subscriptions[kind as usize].has_had_names || !requested.is_empty();
        let has_wildcard =
            kind != Kind::Endpoints && (!has_had_names || requested.iter().any(|name| name == WILDCARD));
        self.set_names(kind, requested, source)?;
        let subscription = &mut self.subscriptions[kind as usize];
        if kind == Kind::Clusters && has_wildcard != subscription.has_wildcard {
            source.watch_clusters(has_wildcard);
            self.listed = None;
        }
        subscription.is_due |= has_wildcard && !subscription.has_wildcard;
        subscription.has_wildcard = has_wildcard;
        subscription.has_had_names = has_had_names;
        if subscription.names.is_empty() && !has_wildcard {
            // A client may ignore the response for a type that it no longer uses.
            subscription.unanswered_nonce = None;
            subscription.is_due = false;
        }
        Ok(())
    }

    /// Each answer repeats all names, so those that stay are only compared.
    fn set_names(
        &mut self,
        kind: Kind,
        mut requested: Vec<String>,
        source: &mut dyn Source,
    ) -> Result<(), RequestError> {
        let Subscription { names, is_due, .. } = &mut self.subscriptions[kind as usize];
        requested.sort_unstable();
        requested.dedup();
        let (removed, mut added) = differences(names.iter(), &requested);
        for name in removed {
            names.remove(&name);
            self.pool.unsubscribe(kind, &name);
            if kind == Kind::Endpoints {
                source.unwatch(&name);
                self.routes.forget(&name);
            }
        }
        added.retain(|name| self.pool.exists(kind, name));
        names.extend(self.pool.subscribe(kind, &added)?);
        *is_due |= !added.is_empty();
        if kind == Kind::Endpoints {
            added.iter().for_each(|name| source.watch(name));
        }
        Ok(())
    }

    /// Clusters and listeners are always sent in full, because clients delete those that a response lacks.
    fn take_due(&mut self, kind: Kind, source: &mut dyn Source) -> Option<Vec<Bytes>> {
        let Subscription { names, has_wildcard, is_due, .. } = &self.subscriptions[kind as usize];
        let named =
            |build: &dyn Fn(&str) -> Bytes| is_due.then(|| names.iter().map(|name| build(name)).collect());
        match kind {
            _ if self.awaits_answer(kind) => None,
            Kind::Clusters if *has_wildcard => self.take_all_clusters(source),
            Kind::Clusters => named(&resources::cluster),
            Kind::Endpoints => Some(source.take_assignments()).filter(|due| !due.is_empty()),
            Kind::Listeners => named(&|name| resources::listener(name, self.routes.cluster(name))),
        }
    }

    fn take_all_clusters(&mut self, source: &mut dyn Source) -> Option<Vec<Bytes>> {
        let [clusters, endpoints, _] = &self.subscriptions;
        let changed = source.take_clusters().filter(|listed| self.listed.as_ref() != Some(listed));
        let listed = changed.or_else(|| self.listed.clone().filter(|_| clusters.is_due))?;
        let (_, added) = differences(self.listed.as_deref().unwrap_or_default().iter(), &listed);
        // Envoy uses a new cluster only after an assignment has followed it, even if it has that assignment for another cluster.
        for name in added.into_iter().filter(|name| endpoints.names.contains(*name)) {
            source.watch(name);
        }
        let mut all = self.pool.clusters(&listed);
        let unlisted = clusters
            .names
            .iter()
            .filter(|name| listed.binary_search_by(|one| one.as_str().cmp(name)).is_err());
        all.extend(unlisted.map(|name| resources::cluster(name)));
        self.listed = Some(listed);
        Some(all)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        for (kind, subscription) in Kind::ALL.into_iter().zip(&self.subscriptions) {
            subscription.names.iter().for_each(|name| self.pool.unsubscribe(kind, name));
        }
    }
}

/// Returns the removed and the added names. Both lists must be sorted.
fn differences<'a, T: AsRef<str> + Clone + 'a>(
    old: impl Iterator<Item = &'a T>,
    mut new: &[String],
) -> (Vec<T>, Vec<&str>) {
    let mut removed = Vec::new();
    let mut added = Vec::new();
    for name in old {
        while let [first, rest @ ..] = new
            && first.as_str() < name.as_ref()
        {
            added.push(first.as_str());
            new = rest;
        }
        match new {
            [first, rest @ ..] if first.as_str() == name.as_ref() => new = rest,
            _ => removed.push(name.clone()),
        }
    }
    added.extend(new.iter().map(String::as_str));
    (removed, added)
}
