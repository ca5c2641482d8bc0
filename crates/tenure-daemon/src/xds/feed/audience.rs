//! The streams that subscribe to one assignment, or to the list of clusters. A stream is *held* until the agent's copy may replace what its
//! client has. From then on, it gets every change.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};

use tokio::{sync::Notify, time::Instant};

use crate::copies::catalog::Catalog;

#[derive(Default)]
pub(super) struct Audience {
    /// `None` for the list of clusters.
    name: Option<Arc<str>>,
    admitted: BTreeMap<u64, Arc<Inbox>>,
    /// Each with the date of what its client has.
    held: BTreeMap<u64, (Arc<Inbox>, Option<Instant>)>,
}

/// What one stream must send. It has only names, so a slow stream skips versions and needs no more memory.
#[derive(Default)]
pub(super) struct Inbox {
    pub(super) id: u64,
    pub(super) filled: Notify,
    due: Mutex<Due>,
}

#[derive(Default)]
pub(super) struct Due {
    pub(super) has_clusters: bool,
    pub(super) assignments: BTreeSet<Arc<str>>,
}

/// How recent the agent's copy is.
#[derive(Clone, Copy)]
pub(super) struct Dates {
    /// The copy has no change that the cluster made later. This becomes the version.
    pub(super) changed_at: Instant,
    /// The copy has the changes up to this time.
    current_at: Instant,
}

impl Dates {
    /// `None` if the agent has no copy of the service, or of all.
    pub(super) fn of(catalog: &Catalog, service: Option<&str>) -> Option<Dates> {
        let confirmed_at = catalog.copy_date(service)?;
        let received_at = catalog.list().received_at();
        let changed_at = received_at.filter(|_| catalog.has_read(service)).unwrap_or(confirmed_at);
        Some(Dates { changed_at, current_at: confirmed_at.max(changed_at) })
    }
}

impl Audience {
    pub(super) fn of_assignment(name: Arc<str>) -> Audience {
        Audience { name: Some(name), ..Audience::default() }
    }

    pub(super) fn join(&mut self, inbox: &Arc<Inbox>, client_date: Option<Instant>) {
        if self.admitted.contains_key(&inbox.id) {
            inbox.add(self.name.as_ref());
        } else {
            self.held.entry(inbox.id).or_insert((Arc::clone(inbox), client_date));
        }
    }

    pub(super) fn leave(&mut self, inbox: &Inbox) {
        self.admitted.remove(&inbox.id);
        self.held.remove(&inbox.id);
    }

    /// Admits new clients, and those whose data is not newer than the copy. Clients with data from before `spared_until` keep it.
    pub(super) fn admit(&mut self, copy: Dates, spared_until: Option<Instant>) {
        self.held.retain(|id, (inbox, date)| {
            let stays = date.is_some_and(|date| date > copy.current_at || Some(date) <= spared_until);
            if !stays {
                inbox.add(self.name.as_ref());
                self.admitted.insert(*id, Arc::clone(inbox));
            }
            stays
        });
    }

    pub(super) fn notify(&self) {
        self.admitted.values().for_each(|inbox| inbox.add(self.name.as_ref()));
    }

    pub(super) fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.admitted.is_empty() && self.held.is_empty()
    }
}

impl Inbox {
    pub(super) fn new(id: u64) -> Inbox {
        Inbox { id, ..Inbox::default() }
    }

    pub(super) fn due(&self) -> MutexGuard<'_, Due> {
        self.due.lock().expect("nothing panics while it is locked")
    }

    fn add(&self, name: Option<&Arc<str>>) {
        match name {
            Some(name) => _ = self.due().assignments.insert(Arc::clone(name)),
            None => self.due().has_clusters = true,
        }
        self.filled.notify_one();
    }
}
