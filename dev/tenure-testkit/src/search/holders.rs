//! Checks mutual exclusion, permits and fencing tokens. A holder counts for as long as its own client says that its deadline has not
//! passed.

use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};

use tenure_client::{Lock, Session};

use super::world::Host;

/// How a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Exclusive,
    Shared,
    /// Exclusive, with the token of a shared lock.
    Upgraded,
    /// An ephemeral semaphore with this number of permits.
    Ephemeral(usize),
}

#[derive(Default)]
pub(super) struct Holders {
    all: RefCell<Vec<Weak<Holder>>>,
    last_exclusive_token: Cell<i64>,
    token_max: Cell<i64>,
}

/// Drop it before the lock.
pub(super) struct Holder {
    host: Host,
    session: Session,
    token: i64,
    mode: Mode,
}

impl Holders {
    /// `None` if the deadline has passed already, for example after a pause.
    pub(super) fn enter(&self, host: Host, lock: &Lock, mode: Mode) -> Option<Rc<Holder>> {
        if lock.remaining().is_zero() {
            return None;
        }
        let token = lock.token();
        tracing::info!(token, ?mode, "holds the lock");
        let mut all = self.all.borrow_mut();
        all.retain(|holder| holder.strong_count() > 0);
        let is_exclusive = matches!(mode, Mode::Exclusive | Mode::Upgraded);
        let others =
            all.iter().filter_map(Weak::upgrade).filter(|other| !other.session.remaining().is_zero());
        for other in others.clone() {
            assert!(!is_exclusive && mode == other.mode, "{host} and {} both hold the lock", other.host);
        }
        if let Mode::Ephemeral(permits) = mode {
            assert!(others.count() < permits, "with {host}, the semaphore has more holders than permits");
        }
        // No later claim may have overtaken an exclusive one.
        let last =
            if mode == Mode::Exclusive { self.token_max.get() } else { self.last_exclusive_token.get() };
        assert!(token > last, "{host} holds the lock with the token {token}, after {last}");
        self.token_max.set(self.token_max.get().max(token));
        if is_exclusive {
            self.last_exclusive_token.set(token);
        }
        let holder = Rc::new(Holder { host, session: lock.session().clone(), token, mode });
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
