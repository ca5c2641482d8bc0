//! A health check as Consul's JSON. It has the indexes of the instance or the node whose key stores it.

use std::{borrow::Cow, sync::LazyLock};

use serde::Serialize;
use serde_json::{Value, json};
use tenure_agent::services::{CheckStatus, Revisions};

use super::{Indexes, View};
use crate::copies::instance::{self, CheckedInstance};

static NO_DEFINITION: LazyLock<Value> = LazyLock::new(|| json!({}));

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(in crate::consul) struct Check<'a> {
    pub(in crate::consul) node: &'a str,
    #[serde(rename = "CheckID")]
    pub(in crate::consul) id: Cow<'a, str>,
    name: Cow<'a, str>,
    pub(in crate::consul) status: &'static str,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: Cow<'a, str>,
    service_name: &'a str,
    service_tags: &'a [String],
    #[serde(rename = "Type")]
    kind: &'a str,
    definition: &'a Value,
    #[serde(flatten)]
    settings: Option<&'a Value>,
    #[serde(flatten)]
    indexes: Option<Indexes>,
}

impl Check<'_> {
    pub(super) fn unconfirmed_if(self, is_unconfirmed: bool) -> Self {
        let output = "Unconfirmed: the instance has lost the cluster, but may still serve";
        if is_unconfirmed { Check { output, ..self } } else { self }
    }

    pub(in crate::consul) fn is_of_node(&self) -> bool {
        self.service_name.is_empty()
    }
}

impl View {
    /// The checks that belong to the service.
    pub(in crate::consul) fn checks<'a>(
        &self,
        instance: &'a CheckedInstance,
    ) -> impl Iterator<Item = Check<'a>> {
        self.all_checks(instance).filter(|check| !check.is_of_node())
    }

    /// Those of the node too.
    pub(in crate::consul) fn all_checks<'a>(
        &self,
        instance: &'a CheckedInstance,
    ) -> impl Iterator<Item = Check<'a>> {
        let node = super::node(instance);
        instance.checks().map(move |check| match check.is_of_node {
            true => {
                self.node_check(node, check, self.member(node).map_or(instance.revisions, super::revisions))
            }
            false => Check {
                service_id: instance::id(instance),
                service_name: &instance.service,
                service_tags: &instance.record.tags,
                ..self.node_check(node, check, instance.revisions)
            },
        })
    }

    pub(in crate::consul) fn node_check<'a>(
        &self,
        node: &'a str,
        check: instance::Check<'a>,
        revisions: Revisions,
    ) -> Check<'a> {
        Check {
            node,
            id: check.id,
            name: check.name,
            status: check.status.name(),
            notes: check.notes,
            output: check.output,
            service_id: Cow::Borrowed(""),
            service_name: "",
            service_tags: &[],
            kind: check.kind,
            definition: check.definition.unwrap_or(&NO_DEFINITION),
            settings: check.settings,
            indexes: self.indexes(revisions),
        }
    }

    pub(in crate::consul) fn lease_check<'a>(
        &self,
        node: &'a str,
        is_renewed: bool,
        revisions: Revisions,
    ) -> Check<'a> {
        let output = if is_renewed { "Agent alive and reachable" } else { "Agent not live or unreachable" };
        let check = instance::Check {
            id: "serfHealth".into(),
            name: "Serf Health Status".into(),
            kind: "",
            notes: "",
            status: if is_renewed { CheckStatus::Passing } else { CheckStatus::Critical },
            output,
            is_of_node: true,
            definition: None,
            settings: None,
        };
        self.node_check(node, check, revisions)
    }
}
