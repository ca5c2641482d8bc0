//! The prefixes of the model that allow strict caches.

use bytes::Bytes;
use tenure_state::applied::EndCause;
use tenure_state::caches::CachePrefix;
use tenure_state::command::LeaseTerms;
use tenure_state::ids::{LeaseId, Revision};
use tenure_state::record::Event;
use tenure_state::refusal::Refusal;

use super::Model;

impl Model {
    pub(super) fn allow_caches(&mut self, prefix: &Bytes, is_allowed: bool) -> Result<(), Refusal> {
        if !is_allowed {
            self.check_allowed(prefix)?;
            let caches = self
                .leases
                .values()
                .map(|row| &row.terms)
                .filter(|terms| prefix_of(terms) == Some(&prefix[..]));
            let ids: Vec<LeaseId> = caches.map(|terms| terms.id).collect();
            self.revoke(&ids, &EndCause::Revoked { reason: "strict caches were disallowed".into() });
        }
        let new = CachePrefix::new(prefix.clone(), Revision(self.revision()));
        self.prefixes.entry(prefix.clone()).or_insert(new).is_allowed = is_allowed;
        Ok(())
    }

    pub(super) fn check_allowed(&self, prefix: &[u8]) -> Result<(), Refusal> {
        self.prefixes.get(prefix).filter(|known| known.is_allowed).map(drop).ok_or(Refusal::CachesNotAllowed)
    }

    pub(super) fn check_attach(&self, id: LeaseId) -> Result<(), Refusal> {
        match self.leases.get(&id) {
            Some(row) if row.terms.is_cache() => Err(Refusal::CacheLease),
            None if !id.is_none() => Err(Refusal::LeaseNotFound),
            _ => Ok(()),
        }
    }

    pub(super) fn note_changes(&mut self, events: &[Event]) {
        for known in self.prefixes.values_mut() {
            if let Some(event) = events.iter().find(|event| event.record.key.starts_with(&known.prefix)) {
                known.changed = event.record.at.main;
            }
        }
    }

    pub(super) fn note_revoked_caches(&mut self) {
        for lease in self.ended.iter().filter(|lease| matches!(lease.cause, EndCause::Revoked { .. })) {
            if let Some(known) = prefix_of(&lease.terms).and_then(|prefix| self.prefixes.get_mut(prefix)) {
                known.revoked_until = known.revoked_until.max(lease.deadline);
            }
        }
    }

    pub(super) fn forget_prefixes(&mut self) {
        self.prefixes.retain(|_, known| known.is_allowed || known.revoked_until > self.clock);
    }
}

pub(super) fn prefix_of(terms: &LeaseTerms) -> Option<&[u8]> {
    terms.details().cache_prefix.as_deref()
}
