//! Reads what the cluster lists about an instance from the fields of its registration: addresses, ports, tags, metadata and weights.

use std::{collections::BTreeMap, net::IpAddr, ops::Not};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tenure_agent::services::{Health, Record, node::Locality};

use crate::{
    fields::{Fields, is_empty},
    problem::Result,
};

/// The entry of an instance's metadata that contains its [`Details`]. Consul reserves this prefix too.
pub(crate) const DETAILS: &str = "consul-details";

/// What a record depends on, besides the fields.
#[derive(Clone, Copy)]
pub(crate) struct RecordContext<'a> {
    pub(crate) node_address: &'a str,
    /// Set if the ID in the cluster differs from it.
    pub(crate) id: Option<&'a str>,
    pub(crate) is_from_file: bool,
}

/// What Consul knows about an instance, and Tenure does not.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Details {
    /// Set if the ID in the cluster differs from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) addresses: BTreeMap<String, TaggedAddress>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) weights: Option<Weights>,
    /// It was registered without an address. Its record has that of its node, for libraries and older agents.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) uses_node_address: bool,
    /// Nomad registers an instance again and again unless this is listed as it was sent.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) enables_tag_override: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) socket_path: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) ports: Vec<NamedPort>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) locality: Option<Locality>,
}

/// One of several ports of an instance. Its record has the default one.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NamedPort {
    name: String,
    port: u16,
    default: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct TaggedAddress {
    pub(crate) address: String,
    pub(crate) port: u16,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Weights {
    pub(crate) passing: u16,
    pub(crate) warning: u16,
}

pub(crate) fn read_record(fields: &mut Fields, context: RecordContext) -> Result<Record> {
    let address = fields.text("Address")?;
    let has_address = address.is_some();
    let address = address.unwrap_or_else(|| context.node_address.to_owned());
    check_free_address(&address).map_err(|why| fields.invalid("Address", why))?;
    let port =
        fields.optional("Port").map_err(|_| fields.invalid("Port", "must be a number from 0 to 65535"))?;
    // As in Consul, `null` is an empty text in metadata and tags.
    let mut meta = BTreeMap::<String, Option<String>>::new();
    // Tools that convert HCL to JSON write a block as a list.
    for (name, block) in fields.items("Meta") {
        let entries = serde_json::from_value::<Option<BTreeMap<_, _>>>(block);
        meta.extend(entries.map_err(|error| fields.invalid(&name, error))?.unwrap_or_default());
    }
    let mut meta: BTreeMap<_, _> =
        meta.into_iter().map(|(key, text)| (key, text.unwrap_or_default())).collect();
    let tags: Vec<Option<String>> = fields.or_default("Tags")?;
    if meta.contains_key(DETAILS) {
        return Err(fields.invalid("Meta", format!("the key {DETAILS} is reserved")));
    }
    let details = Details {
        id: context.id.map(str::to_owned),
        uses_node_address: !has_address,
        enables_tag_override: fields.is_set("EnableTagOverride"),
        socket_path: fields.text("SocketPath")?,
        ports: ports(fields)?,
        locality: read_locality(fields)?,
        ..addresses_and_weights(fields, context.is_from_file)?
    };
    let encoded = serde_json::to_string(&details).expect("all keys are texts");
    if encoded != "{}" {
        meta.insert(DETAILS.to_owned(), encoded);
    }
    let default_port = details.ports.iter().find(|port| port.default).map(|port| port.port);
    let port = port.into_iter().chain(default_port).find(|port| *port != 0);
    let tags = tags.into_iter().map(Option::unwrap_or_default).collect();
    Ok(Record { address, port, tags, meta, health: Health::Critical, output: String::new() })
}

/// Accepts a host name or an IP address.
pub(crate) fn check_address(address: &str) -> Result<(), &'static str> {
    let is_foreign = |one: char| one.is_whitespace() || ":/[]".contains(one);
    if ip(address).is_none() && address.contains(is_foreign) {
        return Err("must be a host name or an IP address, without a port");
    }
    check_free_address(address)
}

/// Also accepts a path or a URL, as Consul does.
fn check_free_address(address: &str) -> Result<(), &'static str> {
    if ip(address).is_some_and(|address| address.is_unspecified()) {
        return Err("clients cannot connect to it; leave it out to use the agent's address");
    }
    if address.len() > 255 || address.contains(char::is_control) {
        return Err("must have at most 255 bytes, and no control characters");
    }
    Ok(())
}

fn ip(address: &str) -> Option<IpAddr> {
    address.trim_matches(['[', ']']).parse().ok()
}

pub(crate) fn read_locality(fields: &mut Fields) -> Result<Option<Locality>> {
    let Some(value) = fields.take("Locality").filter(|value| !is_empty(value)) else { return Ok(None) };
    let mut inner = fields.inner("Locality", value)?;
    let locality = Locality { region: inner.or_default("Region")?, zone: inner.or_default("Zone")? };
    inner.finish().map(|()| Some(locality))
}

fn ports(fields: &mut Fields) -> Result<Vec<NamedPort>> {
    let mut ports = Vec::new();
    for (name, value) in fields.items("Ports").into_iter().filter(|(_, value)| !is_empty(value)) {
        let mut inner = fields.inner(&name, value)?;
        ports.push(NamedPort {
            name: inner.required("Name")?,
            port: inner.required("Port")?,
            default: inner.or_default("Default")?,
        });
        inner.finish()?;
    }
    if !ports.is_empty() && ports.iter().filter(|port| port.default).count() != 1 {
        return Err(fields.invalid("Ports", "exactly one must have Default set to true"));
    }
    Ok(ports)
}

fn addresses_and_weights(fields: &mut Fields, is_from_file: bool) -> Result<Details> {
    let mut details = Details::default();
    for (tag, value) in fields.or_default::<Map<String, Value>>("TaggedAddresses")? {
        let mut inner = fields.inner(&format!("TaggedAddresses.{}", tag.escape_debug()), value)?;
        let address =
            TaggedAddress { address: inner.or_default("Address")?, port: inner.or_default("Port")? };
        details.addresses.insert(tag, address);
        inner.finish()?;
    }
    // In Consul, only files have defaults.
    if let Some(value) =
        fields.take("Weights").filter(|value| !is_empty(value) || is_from_file && value.is_object())
    {
        let mut inner = fields.inner("Weights", value)?;
        let passing =
            if is_from_file { inner.optional("Passing")?.unwrap_or(1) } else { inner.required("Passing")? };
        let warning = inner.optional("Warning")?.unwrap_or(is_from_file.into());
        details.weights = (passing > 0 || warning > 0).then_some(Weights { passing, warning });
        inner.finish()?;
    }
    Ok(details)
}
