//! Reads a page of the list of locks and other resources, each with the length of its queue and its holder. The cost is proportional to the
//! number of keys in these queues.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use tenure_state::State;
use tenure_state::claim::{queue_of, resource_of};
use tenure_state::refusal::Refusal;

use super::PAGE;
use crate::effect::{QueueInfo, QueuePage};
use crate::input::{QueuePlace, QueueQuery};

pub(super) struct QueuesRead {
    query: QueueQuery,
    user: Option<Arc<str>>,
    /// The queues from this position on have not been read yet.
    from: QueuePlace,
    /// A queue that is being read, and the key to continue with.
    open: Option<(QueueInfo, Option<Bytes>)>,
    /// The resources on the page. A contended queue that gets shorter is found again.
    listed: BTreeSet<Bytes>,
    /// The size of their names and holders.
    bytes: usize,
    page: QueuePage,
}

impl QueuesRead {
    pub(super) fn new(query: QueueQuery, user: Option<Arc<str>>, state: &State) -> QueuesRead {
        let first = QueuePlace { claim_count: usize::MAX, resource: Bytes::new() };
        QueuesRead {
            from: query.from.clone().unwrap_or(first),
            query,
            user,
            open: None,
            listed: BTreeSet::new(),
            bytes: 0,
            page: QueuePage { at: state.revision(), ..QueuePage::default() },
        }
    }

    /// Looks at some queues and keys. Returns the page once it is complete.
    pub(super) fn advance(&mut self, state: &State, looks: &mut usize) -> Option<QueuePage> {
        while *looks > 0 {
            if let Some((queue, next)) = self.open.take() {
                if self.read_keys(state, queue, next.as_ref(), looks).is_err() {
                    // The history that was needed is gone.
                    *self = QueuesRead::new(self.query.clone(), self.user.take(), state);
                }
                continue;
            }
            *looks -= 1;
            let Some(place) = self.next_place(state, looks) else {
                return Some(std::mem::take(&mut self.page));
            };
            let resource = place.resource.clone();
            self.from = QueuePlace { resource: [&resource[..], b"\0"].concat().into(), ..place };
            if !resource.starts_with(&self.query.prefix)
                || !self.query.part.is_in(&resource)
                || !state.sees_queue(self.user.as_deref(), &resource)
                || self.listed.contains(&resource)
            {
                continue;
            }
            if self.listed.len() == self.query.limit || self.bytes >= PAGE.bytes {
                return Some(QueuePage { next: Some(place), ..std::mem::take(&mut self.page) });
            }
            self.open = Some((QueueInfo { resource, ..QueueInfo::default() }, None));
        }
        None
    }

    /// Skips the resources that lack the part, as long as there are looks left.
    fn next_place(&self, state: &State, looks: &mut usize) -> Option<QueuePlace> {
        let mut stops_at = |resource: &Bytes| {
            *looks = looks.saturating_sub(self.query.part.looks(resource.len()));
            *looks == 0 || self.query.part.is_in(resource)
        };
        let QueuePlace { claim_count, resource } = self.from.clone();
        let (claim_count, resource) = if self.query.contended {
            state.resources().contended(claim_count, resource).find(|(_, resource)| stops_at(resource))?
        } else {
            let first = state
                .resources()
                .by_name(resource.max(self.query.prefix.clone()))
                .find(|resource| stops_at(resource));
            (0, first.filter(|resource| resource.starts_with(&self.query.prefix))?)
        };
        Some(QueuePlace { claim_count, resource: resource.clone() })
    }

    fn read_keys(
        &mut self,
        state: &State,
        mut queue: QueueInfo,
        next: Option<&Bytes>,
        looks: &mut usize,
    ) -> Result<(), Refusal> {
        let page = state.range_page(&queue_of(&queue.resource), next, self.page.at, PAGE.records)?;
        *looks = looks.saturating_sub(page.looks + 1);
        queue.key_count += page.records.len();
        for record in page.records.iter().filter(|record| !record.lease.is_none()) {
            if resource_of(&record.key, record.lease).as_ref() == Some(&queue.resource) {
                if queue.claim_count == 0 || record.create < queue.token {
                    queue.token = record.create;
                    queue.lease = record.lease;
                }
                queue.claim_count += 1;
            }
        }
        if page.next.is_some() {
            self.open = Some((queue, page.next));
        } else if queue.claim_count > usize::from(self.query.contended) {
            // Fewer claims are possible, because the index is newer than the revision of the page.
            let terms =
                state.lease_terms(queue.lease).filter(|_| state.sees(self.user.as_deref(), queue.lease));
            queue.holder = terms.map(|terms| terms.details().holder.clone()).unwrap_or_default();
            self.bytes += queue.resource.len() + queue.holder.len();
            self.listed.insert(queue.resource.clone());
            self.page.queues.push(queue);
        }
        Ok(())
    }
}
