//! Checks mutual exclusion and fencing tokens. A holder counts for as long as its own client says that its deadline has not passed.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use tenure_client::{Lock, Session};

use super::world::Host;

#[derive(Default)]
pub(super) struct Holders {
    all: RefCell<Vec<Weak<Holder>>>,
    last_exclusive_token: Cell<i64>,
}

/// Drop it before the lock.
pub(super) struct Holder {
    host: Host,
    session: Session,
    token: i64,
    is_shared: bool,
}

impl Holders {
    /// `None` if the deadline has passed already, for example after a pause.
    pub(super) fn enter(&self, host: Host, lock: &Lock, is_shared: bool) -> Option<Rc<Holder>> {
        if lock.remaining().is_zero() {
            return None;
        }
        let token = lock.token();
        tracing::info!(token, is_shared, "holds the lock");
        let mut all = self.all.borrow_mut();
        all.retain(|holder| holder.strong_count() > 0);
        for other in all.iter().filter_map(Weak::upgrade) {
            let is_allowed = (is_shared && other.is_shared) || other.session.remaining().is_zero();
            assert!(is_allowed, "{host} and {} both hold the lock", other.host);
        }
        let last = self.last_exclusive_token.get();
        assert!(token > last, "{host} holds the lock with the token {token}, after {last}");
        if !is_shared {
            self.last_exclusive_token.set(token);
        }
        let holder = Rc::new(Holder { host, session: lock.session().clone(), token, is_shared });
        all.push(Rc::downgrade(&holder));
        Some(holder)
    }

    /// A host that holds the lock now, with a lower token than this one.
    pub(super) fn older_than(&self, token: i64) -> Option<Host> {
        let is_older = |holder: &Rc<Holder>| holder.token < token && !holder.session.remaining().is_zero();
        self.all.borrow().iter().filter_map(Weak::upgrade).find(is_older).map(|holder| holder.host)
    }

    pub(super) fn last_exclusive_token(&self) -> i64 {
        self.last_exclusive_token.get()
    }
}
