//! Shares the replicated settings for authentication between the main loop and the threads that authenticate requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tenure_state::applied::AuthSettings;

/// Whether users must log in, and the number of the last change of users and roles. The loop updates it. Every request reads it, so it uses
/// no lock.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedAuthSettings(Arc<AtomicU64>);

impl SharedAuthSettings {
    /// Stores the settings. Returns true if they turn authentication on.
    pub(crate) fn tell(&self, settings: AuthSettings) -> bool {
        let packed = settings.revision << 1 | u64::from(settings.enabled);
        self.0.swap(packed, Ordering::Relaxed) & 1 == 0 && settings.enabled
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.get().enabled
    }

    pub(crate) fn get(&self) -> AuthSettings {
        let packed = self.0.load(Ordering::Relaxed);
        AuthSettings { enabled: packed & 1 == 1, revision: packed >> 1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_as_they_were_told() {
        let settings = SharedAuthSettings::default();
        for told in
            [AuthSettings { enabled: true, revision: 7 }, AuthSettings { enabled: false, revision: 8 }]
        {
            assert_eq!((settings.tell(told), settings.get()), (told.enabled, told));
        }
    }
}
