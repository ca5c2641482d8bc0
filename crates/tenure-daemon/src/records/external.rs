//! The stored form of an *external* instance, which a caller has written to Consul's catalog. It is an ordinary instance without a lease.
//! Nothing runs its checks, so they keep the status that was written.

use tenure_agent::services::{
    check_state::{CheckState, pack, unpack_checks},
    health::Verdict,
    instance::{InstanceName, Record},
    outcome::{Level, Outcome},
    value::Value,
};
use tenure_client::mvccpb::KeyValue;

#[derive(Debug, Clone)]
pub(crate) struct ExternalInstance {
    pub(crate) service: String,
    pub(crate) record: Record,
    /// Without the checks of its node.
    pub(crate) checks: Vec<CheckState>,
}

/// The keys of an instance.
pub(crate) struct InstanceKeys {
    pub(crate) value: String,
    pub(crate) maintenance: String,
}

impl InstanceKeys {
    pub(crate) fn of(service: &str, id: &str) -> InstanceKeys {
        let name = InstanceName { service: service.to_owned(), id: id.to_owned() };
        InstanceKeys { value: name.instance_key(), maintenance: name.maintenance_key() }
    }
}

impl ExternalInstance {
    /// `None` if a process has registered the instance.
    pub(crate) fn decode(service: String, stored: &KeyValue) -> Option<ExternalInstance> {
        let Value { record, checks, .. } = Value::decode(&stored.value, "");
        let mut checks = unpack_checks(checks, &record);
        checks.retain(|check| !check.is_of_node);
        (stored.lease == 0).then_some(ExternalInstance { service, record, checks })
    }

    /// Its health includes the checks of its node, because libraries read only this value.
    pub(crate) fn encode(&self, node_checks: &[CheckState]) -> Vec<u8> {
        let verdict = |check: &CheckState| Verdict::of(Outcome::new(check.status.into(), &check.output));
        let verdicts: Vec<_> = self.checks.iter().map(verdict).collect();
        let all = verdicts.iter().cloned().chain(node_checks.iter().filter_map(CheckState::verdict));
        let worst = all.rev().max_by_key(|verdict| verdict.phase);
        let (health, output) = worst.map_or(Outcome::new(Level::Passing, ""), Verdict::into_outcome).encode();
        let checks = Some(pack(self.checks.clone(), &verdicts, node_checks));
        Value { checks, ..Value::of(Record { health, output, ..self.record.clone() }) }.encode()
    }
}
