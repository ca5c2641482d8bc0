//! The state of one ADS stream. The agent passes each request to [`Stream::receive`], and sends what [`Stream::next_response`] returns.
//!
//! A client *answers* a response by repeating its nonce, to accept (ACK) or reject (NACK) it. Each type has at most one response without
//! an answer. Meanwhile, changes collect in the [`Source`], so a slow client skips states and needs no queue.

#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;

use crate::{
    error::RequestError,
    proto::{DiscoveryRequest, DiscoveryResponse},
    resources::{self, Kind},
};

/// For each type. Each answer repeats all names, so this also limits the work that an update causes.
pub const NAME_COUNT_MAX: usize = 20_000;

const WILDCARD: &str = "*";

/// The services, as one stream sees them. A resource is *due* if the stream has to send it, because it is newly watched or has changed.
pub trait Source {
    /// Reports the version of the clusters or endpoints that the client has from an earlier stream. It is empty for a new client.
    fn resume_from(&mut self, version: &str);
    /// Makes the assignment of a service due, even if it is watched already.
    fn watch(&mut self, name: &str);
    fn unwatch(&mut self, name: &str);
    /// Starts or stops watching the names of all services.
    fn watch_clusters(&mut self, is_watched: bool);
    /// The names of all services, if they are due and known.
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
    is_service_name: fn(&str) -> bool,
    /// In the order of [`Kind::ALL`].
    subscriptions: [Subscription; 3],
    /// The services that were last sent for the wildcard of clusters.
    listed: Option<Arc<[String]>>,
    response_count: u64,
}

#[derive(Default)]
struct Subscription {
    names: BTreeSet<String>,
    has_wildcard: bool,
    was_requested: bool,
    /// Until a request has had names, an empty list means the wildcard.
    has_had_names: bool,
    /// Whether the client has subscribed to more since the last response.
    has_grown: bool,
    unanswered_nonce: Option<String>,
}

impl Stream {
    /// Resources exist for all names that a service can have, except those that have a special meaning in xDS.
    pub fn new(is_service_name: fn(&str) -> bool) -> Stream {
        Stream { is_service_name, subscriptions: Default::default(), listed: None, response_count: 0 }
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
        let Some(kind) = Kind::from_type_url(&request.type_url) else {
            return Ok(Some(Notice::UnknownType(request.type_url)));
        };
        let subscription = &mut self.subscriptions[kind as usize];
        if !subscription.was_requested && kind != Kind::Listeners {
            source.resume_from(&request.version_info);
        }
        subscription.was_requested = true;
        let answered = subscription.unanswered_nonce.take_if(|nonce| *nonce == request.response_nonce);
        // Names count even with a stale nonce. Otherwise, we would miss that a client has dropped a resource and needs it again.
        self.subscribe(kind, request.resource_names, source);
        let rejection = answered.and(request.error_detail);
        Ok(rejection
            .map(|status| Notice::Rejected { kind, reason: String::from_utf8_lossy(&status.message).into() }))
    }

    /// Call it after each request and each change of the source, until it returns `None`.
    pub fn next_response(&mut self, source: &mut dyn Source) -> Option<(Kind, DiscoveryResponse)> {
        let (kind, resources) =
            Kind::ALL.into_iter().find_map(|kind| Some((kind, self.take_due(kind, source)?)))?;
        self.response_count += 1;
        let nonce = self.response_count.to_string();
        let subscription = &mut self.subscriptions[kind as usize];
        subscription.has_grown = false;
        subscription.unanswered_nonce = Some(nonce.clone());
        let response = DiscoveryResponse {
            version_info: format!("{}-{nonce}", source.version()),
            resources: resources.into_iter().map(|value| resources::any(kind.type_url(), value)).collect(),
            type_url: kind.type_url().to_owned(),
            nonce,
        };
        Some((kind, response))
    }

    pub fn awaits_answer(&self, kind: Kind) -> bool {
        self.subscriptions[kind as usize].unanswered_nonce.is_some()
    }

    fn subscribe(&mut self, kind: Kind, requested: Vec<String>, source: &mut dyn Source) {
        let has_had_names = self.subscriptions[kind as usize].has_had_names || !requested.is_empty();
        let has_wildcard =
            kind != Kind::Endpoints && (!has_had_names || requested.iter().any(|name| name == WILDCARD));
        let names: BTreeSet<_> = requested.into_iter().filter(|name| self.exists(name)).collect();
        let subscription = &mut self.subscriptions[kind as usize];
        if kind == Kind::Clusters && has_wildcard != subscription.has_wildcard {
            source.watch_clusters(has_wildcard);
            self.listed = None;
        }
        subscription.has_grown |= has_wildcard && !subscription.has_wildcard;
        subscription.has_wildcard = has_wildcard;
        subscription.has_had_names = has_had_names;
        if names != subscription.names {
            if kind == Kind::Endpoints {
                subscription.names.difference(&names).for_each(|name| source.unwatch(name));
                names.difference(&subscription.names).for_each(|name| source.watch(name));
            }
            subscription.has_grown |= !names.is_subset(&subscription.names);
            subscription.names = names;
        }
        if subscription.names.is_empty() && !has_wildcard {
            // A client may ignore the response for a type that it no longer uses.
            subscription.unanswered_nonce = None;
            subscription.has_grown = false;
        }
    }

    /// Clients parse a name with the prefix `xdstp:` as a URL.
    fn exists(&self, name: &str) -> bool {
        (self.is_service_name)(name) && name != WILDCARD && !name.starts_with("xdstp:")
    }

    /// Clusters and listeners are always sent in full, because clients delete those that a response lacks.
    fn take_due(&mut self, kind: Kind, source: &mut dyn Source) -> Option<Vec<Bytes>> {
        let Subscription { names, has_wildcard, has_grown, .. } = &self.subscriptions[kind as usize];
        let named =
            |build: fn(&str) -> Bytes| has_grown.then(|| names.iter().map(|name| build(name)).collect());
        match kind {
            _ if self.awaits_answer(kind) => None,
            Kind::Clusters if *has_wildcard => self.take_all_clusters(source),
            Kind::Clusters => named(resources::cluster),
            Kind::Endpoints => Some(source.take_assignments()).filter(|due| !due.is_empty()),
            Kind::Listeners => named(resources::listener),
        }
    }

    fn take_all_clusters(&mut self, source: &mut dyn Source) -> Option<Vec<Bytes>> {
        let [clusters, endpoints, _] = &self.subscriptions;
        let changed = source.take_clusters().filter(|listed| self.listed.as_ref() != Some(listed));
        let listed = changed.or_else(|| self.listed.clone().filter(|_| clusters.has_grown))?;
        let before: BTreeSet<_> = self.listed.as_deref().unwrap_or_default().iter().collect();
        // Envoy uses a new cluster only after an assignment has followed it, even if it has that assignment for another cluster.
        for name in listed.iter().filter(|name| !before.contains(name) && endpoints.names.contains(*name)) {
            source.watch(name);
        }
        let unnamed = listed.iter().filter(|name| self.exists(name) && !clusters.names.contains(*name));
        let all = unnamed.chain(&clusters.names).map(|name| resources::cluster(name)).collect();
        self.listed = Some(listed);
        Some(all)
    }
}
