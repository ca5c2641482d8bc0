//! Instances and configuration sets as the files of the saved copy store them.

use std::{io, sync::Arc};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tenure_agent::{
    config::{Complete, Created, Document, Expiry, Latest, Layer, Override, items::Items},
    services::{Change, CheckState, Instance, Record, Revisions, State},
};
use tenure_client::LeaseId;
use tokio::time::Instant;

use super::clock::Clock;
use crate::copies::{catalog::KeptAbsence, instance::CheckedInstance, sets::Snapshot};

#[derive(Serialize, Deserialize)]
pub(super) struct SavedInstance {
    service: String,
    id: String,
    is_late: bool,
    maintenance: Option<String>,
    record: Record,
    checks: Vec<CheckState>,
    revisions: Revisions,
}

/// See [`KeptAbsence`].
#[derive(Serialize, Deserialize)]
pub(super) struct SavedAbsence {
    healthy: SavedInstance,
    since_ms: i64,
    is_shown: bool,
    is_cut_off: bool,
    began_in_recovery: bool,
    has_expired: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct SavedSet {
    /// The items that apply, in the form of a set's key, which keeps their order.
    document: String,
    mod_revision: i64,
    index: i64,
    has_keys: bool,
    /// These three are empty unless an override can end.
    layers: Vec<SavedLayer>,
    created: Created,
    ends: Vec<(i64, i64)>,
}

#[derive(Serialize, Deserialize)]
struct SavedLayer {
    set: String,
    items: Items,
    /// The item, the value and the lease of each.
    overrides: Vec<(String, Value, i64)>,
    mod_revision: i64,
}

impl SavedInstance {
    pub(super) fn of(one: &CheckedInstance) -> SavedInstance {
        let Instance { service, id, state, maintenance, record } = one.instance.clone();
        let is_late = state == State::Late;
        let checks = one.states.to_vec();
        SavedInstance { service, id, is_late, maintenance, record, checks, revisions: one.revisions }
    }

    pub(super) fn into_change(self) -> Change {
        let SavedInstance { service, id, is_late, maintenance, record, checks, revisions } = self;
        let state = State::of(record.health, maintenance.is_some(), is_late);
        let instance = Instance { service, id, state, maintenance, record };
        Change { instance, is_removed: false, checks: Some(checks), revisions }
    }
}

impl SavedAbsence {
    pub(super) fn of(kept: KeptAbsence, clock: Clock) -> SavedAbsence {
        let KeptAbsence { healthy, since, is_shown, is_cut_off, began_in_recovery, has_expired } = kept;
        let healthy =
            SavedInstance::of(&CheckedInstance::stored(healthy.instance, healthy.checks, healthy.revisions));
        SavedAbsence {
            healthy,
            since_ms: clock.ms(since),
            is_shown,
            is_cut_off,
            began_in_recovery,
            has_expired,
        }
    }

    pub(super) fn into_kept(self, clock: Clock) -> KeptAbsence {
        let SavedAbsence { healthy, since_ms, is_shown, is_cut_off, began_in_recovery, has_expired } = self;
        let since = clock.instant(since_ms);
        KeptAbsence {
            healthy: healthy.into_change(),
            since,
            is_shown,
            is_cut_off,
            began_in_recovery,
            has_expired,
        }
    }
}

impl SavedSet {
    pub(super) fn of(Snapshot { latest, index, has_keys }: Snapshot, clock: Clock) -> SavedSet {
        let document = Document::new(Items::clone(&latest.items), latest.order.clone()).encode();
        let expiry = latest.expiry.as_deref();
        let layers = expiry.into_iter().flat_map(|expiry| &expiry.complete.layers);
        let ends = expiry.into_iter().flat_map(|expiry| &expiry.ends);
        SavedSet {
            document: String::from_utf8(document).expect("JSON is UTF-8"),
            mod_revision: latest.mod_revision,
            index,
            has_keys,
            layers: layers.cloned().map(SavedLayer::of).collect(),
            created: expiry.map(|expiry| expiry.created.clone()).unwrap_or_default(),
            ends: ends.map(|(lease, end)| (lease.0, clock.ms(*end))).collect(),
        }
    }

    pub(super) fn into_snapshot(self, confirmed_at: Instant, clock: Clock) -> io::Result<Snapshot> {
        let SavedSet { document, mod_revision, index, has_keys, layers, created, ends } = self;
        let mut latest = Latest::saved(Document::decode(document.as_bytes())?, mod_revision, confirmed_at);
        if !ends.is_empty() {
            let layers = layers.into_iter().map(SavedLayer::into_layer).collect();
            let ends = ends.into_iter().map(|(lease, end)| (LeaseId(lease), clock.instant(end))).collect();
            latest.expiry =
                Some(Arc::new(Expiry { complete: Complete { revision: 0, layers }, created, ends }));
        }
        Ok(Snapshot { latest, index, has_keys })
    }
}

impl SavedLayer {
    fn of(Layer { set, items, overrides, mod_revision }: Layer) -> SavedLayer {
        let overrides = overrides.into_iter().map(|one| (one.item, one.value, one.lease.0)).collect();
        SavedLayer { set, items, overrides, mod_revision }
    }

    fn into_layer(self) -> Layer {
        let SavedLayer { set, items, overrides, mod_revision } = self;
        let restore = |(item, value, lease)| Override { item, value, lease: LeaseId(lease) };
        Layer { set, items, overrides: overrides.into_iter().map(restore).collect(), mod_revision }
    }
}
