//! The parameters `filter` and `node-meta`, which select rows of a list. Lists with a filter are built on another thread, because the
//! agent's own thread also renews leases.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use serde::{Serialize, Serializer};
use serde_json::json;
use tokio::{sync::oneshot, task::spawn_blocking, time::timeout};

use super::{
    filter::{Filter, shape::Shape},
    view::{Node, View},
};
use crate::{
    context::Context,
    http::{
        access::Need,
        call::{Call, invalid_parameter},
    },
    problem::{Problem, Result},
};

/// How long a filter may occupy one of the few threads.
const FILTER_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) struct Selection {
    filter: Option<Filter>,
    node_meta: BTreeMap<String, String>,
    /// It is closed when the request no longer waits for the other thread.
    request: Option<oneshot::Sender<()>>,
    /// Set at the first row on which the filter could take too long. The request then fails.
    is_too_costly: AtomicBool,
}

impl Selection {
    /// Refuses to select by data that the caller may not see.
    pub(super) fn of(call: &Call, row: &'static Shape) -> Result<Selection> {
        let mut filter = None;
        if let Some(text) = call.query.text("filter") {
            filter = Some(Filter::parse(text, row).map_err(|why| invalid_parameter("filter", why))?);
        }
        // As in Consul, the last value of a key counts.
        let pairs = call.query.all("node-meta").map(|pair| pair.split_once(':').unwrap_or((pair, "")));
        let node_meta = BTreeMap::from_iter(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
        if !node_meta.is_empty() || filter.as_ref().is_some_and(Filter::reads_details) {
            call.caller.require(Need::Find)?;
        }
        Ok(Selection { filter, node_meta, request: None, is_too_costly: AtomicBool::new(false) })
    }

    pub(super) fn accepts_all(&self) -> bool {
        self.filter.is_none() && self.node_meta.is_empty()
    }

    pub(super) fn reads_node_meta(&self) -> bool {
        !self.node_meta.is_empty() || self.filter.as_ref().is_some_and(Filter::reads_node_meta)
    }

    /// Applies `filter`.
    pub(super) fn accepts(&self, row: &impl Serialize) -> bool {
        let Some(filter) = &self.filter else { return true };
        let is_abandoned = self.request.as_ref().is_some_and(oneshot::Sender::is_closed);
        if is_abandoned || self.is_too_costly.load(Ordering::Relaxed) {
            return false;
        }
        let row = json!(row);
        let is_quick = filter.is_quick_on(&row);
        self.is_too_costly.store(!is_quick, Ordering::Relaxed);
        is_quick && filter.accepts(&row)
    }

    /// Encodes the rows that `filter` accepts, one at a time.
    pub(super) fn list(&self, rows: impl Iterator<Item: Serialize>) -> Bytes {
        let mut encoder = serde_json::Serializer::new(Vec::new());
        encoder.collect_seq(rows.filter(|row| self.accepts(row))).expect("all keys are texts");
        encoder.into_inner().into()
    }

    /// Applies `node-meta`.
    pub(super) fn accepts_node(&self, view: &View, name: &str) -> bool {
        if self.node_meta.is_empty() {
            return true;
        }
        let meta = Node::meta(view, view.member(name));
        self.node_meta.iter().all(|(key, value)| meta.get(key.as_str()) == Some(&value.as_str()))
    }

    /// Builds the body of a response. It calls `data` only when the filter can start, so that waiting requests need little memory.
    pub(super) async fn render<T: Send + 'static>(
        mut self,
        agent: &Context,
        data: impl FnOnce() -> T,
        render: impl FnOnce(&T, &Selection) -> Bytes + Send + 'static,
    ) -> Result<Bytes> {
        if self.filter.is_none() {
            return Ok(render(&data(), &self));
        }
        let thread = Arc::clone(&agent.filter_threads).acquire_owned().await.expect("it is never closed");
        let (request, _waiting) = oneshot::channel();
        self.request = Some(request);
        let data = data();
        let work = move || {
            let body = render(&data, &self);
            drop(thread);
            if self.is_too_costly.load(Ordering::Relaxed) {
                return Err(invalid_parameter(
                    "filter",
                    "its regular expressions are too large for the texts of a row; use `in`",
                ));
            }
            Ok(body)
        };
        let done = timeout(FILTER_TIME_MAX, spawn_blocking(work)).await.map_err(|_| {
            Problem::too_many(format!("the filter took longer than {FILTER_TIME_MAX:?}; use a simpler one"))
        })?;
        done.map_err(Problem::unavailable)?
    }
}
