//! The members of the cluster, as last reported by the loop. Used to list them, and to check whether this member is a learner.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tenure_state::ids::MemberId;
use tenure_state::members::Member;
use tokio::sync::watch;

/// The reading half. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Members {
    me: MemberId,
    all: watch::Receiver<Vec<Member>>,
    /// Every request checks this, so it does not use a lock.
    is_learner: Arc<AtomicBool>,
}

/// The half that the loop updates.
pub(crate) struct MembersSender {
    me: MemberId,
    all: watch::Sender<Vec<Member>>,
    is_learner: Arc<AtomicBool>,
}

/// Creates both halves for member `me`.
pub(crate) fn channel(me: MemberId) -> (MembersSender, Members) {
    let (all, told) = watch::channel(Vec::new());
    let is_learner = Arc::new(AtomicBool::new(false));
    (MembersSender { me, all, is_learner: Arc::clone(&is_learner) }, Members { me, all: told, is_learner })
}

impl MembersSender {
    pub(crate) fn tell(&self, members: Vec<Member>) {
        let learns = members.iter().any(|member| member.id == self.me && member.is_learner);
        self.is_learner.store(learns, Ordering::Relaxed);
        self.all.send_replace(members);
    }
}

impl Members {
    /// Sorted by ID. Empty until this member knows its cluster.
    pub(crate) fn all(&self) -> Vec<Member> {
        self.all.borrow().clone()
    }

    pub(crate) fn me(&self) -> Option<Member> {
        self.all.borrow().iter().find(|member| member.id == self.me).cloned()
    }

    pub(crate) fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_halves_have_the_same_members() {
        let (tell, members) = channel(MemberId(2));
        assert!(members.all().is_empty() && members.me().is_none() && !members.is_learner());
        let member = |id, is_learner| Member {
            id: MemberId(id),
            name: String::new(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            is_learner,
        };
        tell.tell(vec![member(1, false), member(2, true)]);
        assert_eq!(members.me(), Some(member(2, true)));
        assert!(members.is_learner());
        tell.tell(vec![member(1, true), member(2, false)]);
        assert!(!members.is_learner());
        assert_eq!(members.all().len(), 2);
    }
}
