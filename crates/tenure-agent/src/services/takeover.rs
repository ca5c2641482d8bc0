//! Decides which process is listed if several register the same instance: a healthy one before a failing one, and then the newer one.
//! A process is *listed* while the key of the service instance is attached to its lease.

/// The position of this process among those that register the same instance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Role {
    /// It has not been listed yet, so it is newer than the process that is.
    #[default]
    Newcomer,
    /// It has been listed, and knows of no newer process.
    Owner,
    /// A newer process has been listed. This one is listed only while that one is missing or not healthy.
    StandIn,
}

/// Another process, which is listed now.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rival {
    pub(super) is_healthy: bool,
    pub(super) is_stand_in: bool,
}

impl Role {
    /// The role after this process has found the rival in the list.
    pub(super) fn beside(self, rival: Rival) -> Role {
        if self == Role::Owner && !rival.is_stand_in { Role::StandIn } else { self }
    }

    /// The role after this process has been listed.
    pub(super) fn listed(self) -> Role {
        if self == Role::Newcomer { Role::Owner } else { self }
    }

    pub(super) fn displaces(self, is_healthy: bool, rival: Rival) -> bool {
        if is_healthy == rival.is_healthy { self.beside(rival) != Role::StandIn } else { is_healthy }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_processes_never_keep_displacing_each_other() {
        let all = [Role::Newcomer, Role::Owner, Role::StandIn].map(|role| [(role, false), (role, true)]);
        let rival = |role, is_healthy| Rival { is_healthy, is_stand_in: role == Role::StandIn };
        for &(first, first_is_healthy) in all.as_flattened() {
            for &(second, second_is_healthy) in all.as_flattened() {
                let listed = rival(first, first_is_healthy);
                if second.displaces(second_is_healthy, listed) {
                    assert!(second_is_healthy || !first_is_healthy);
                    let listed = rival(second.beside(listed), second_is_healthy);
                    assert!(!first.listed().displaces(first_is_healthy, listed), "{first:?}, {second:?}");
                }
            }
        }
    }
}
