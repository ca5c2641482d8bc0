//! The fields that a filter can select in each kind of row, with their types.
//!
//! The tables include fields of Consul that the agent never sets, such as `Kind`. Programs use them to leave out proxies.

use self::Shape::{Bool, Detail, List, Map, NodeMeta, Number, Object, Text};

pub(in crate::consul) enum Shape {
    Text,
    Number,
    Bool,
    List(&'static Shape),
    Map(&'static Shape),
    Object(&'static [(&'static str, Shape)]),
    /// A field that callers without a token do not see.
    Detail(&'static Shape),
    /// A detail that the agent knows only if it may read the records of nodes.
    NodeMeta(&'static Shape),
}

/// A row of `health/service`.
pub(in crate::consul) const ENTRY: Shape =
    Object(&[("Node", NODE), ("Service", SERVICE), ("Checks", List(&CHECK))]);

pub(in crate::consul) const NODE: Shape = Object(&[
    ("ID", Text),
    ("Node", Text),
    ("Address", Text),
    ("Datacenter", Text),
    ("Partition", Text),
    ("PeerName", Text),
    ("TaggedAddresses", Map(&Text)),
    ("Meta", NODE_META),
]);

pub(in crate::consul) const SERVICE: Shape = Object(&[
    ("Kind", Text),
    ("ID", Text),
    ("Service", Text),
    ("Tags", List(&Text)),
    ("Address", Text),
    ("TaggedAddresses", Map(&ADDRESS)),
    ("Meta", META),
    ("Port", Number),
    ("SocketPath", Text),
    ("Weights", WEIGHTS),
    ("EnableTagOverride", Bool),
    ("Proxy", PROXY),
    ("Connect", CONNECT),
    ("PeerName", Text),
]);

pub(in crate::consul) const CHECK: Shape = Object(&[
    ("Node", Text),
    ("CheckID", Text),
    ("Name", Text),
    ("Status", Text),
    ("Notes", Detail(&Text)),
    ("Output", Detail(&Text)),
    ("ServiceID", Text),
    ("ServiceName", Text),
    ("ServiceTags", List(&Text)),
    ("Type", Text),
    ("PeerName", Text),
]);

/// A row of `catalog/service`.
pub(in crate::consul) const LISTED: Shape = Object(&[
    ("ID", Text),
    ("Node", Text),
    ("Address", Text),
    ("Datacenter", Text),
    ("TaggedAddresses", Map(&Text)),
    ("NodeMeta", NODE_META),
    ("ServiceKind", Text),
    ("ServiceID", Text),
    ("ServiceName", Text),
    ("ServiceTags", List(&Text)),
    ("ServiceAddress", Text),
    ("ServiceTaggedAddresses", Map(&ADDRESS)),
    ("ServiceMeta", META),
    ("ServicePort", Number),
    ("ServiceSocketPath", Text),
    ("ServiceWeights", WEIGHTS),
    ("ServiceEnableTagOverride", Bool),
    ("ServiceProxy", PROXY),
    ("ServiceConnect", CONNECT),
    ("PeerName", Text),
]);

/// A row of `agent/members`.
pub(in crate::consul) const MEMBER: Shape = Object(&[
    ("Name", Text),
    ("Port", Number),
    ("Tags", Map(&Text)),
    ("Status", Number),
    ("ProtocolMin", Number),
    ("ProtocolMax", Number),
    ("ProtocolCur", Number),
    ("DelegateMin", Number),
    ("DelegateMax", Number),
    ("DelegateCur", Number),
]);

const META: Shape = Detail(&Map(&Text));
const NODE_META: Shape = NodeMeta(&Map(&Text));
const ADDRESS: Shape = Object(&[("Address", Text), ("Port", Number)]);
const WEIGHTS: Shape = Object(&[("Passing", Number), ("Warning", Number)]);
const CONNECT: Shape = Object(&[("Native", Bool)]);
const MESH_GATEWAY: Shape = Object(&[("Mode", Text)]);

const PROXY: Shape = Object(&[
    ("DestinationServiceName", Text),
    ("DestinationServiceID", Text),
    ("LocalServiceAddress", Text),
    ("LocalServicePort", Number),
    ("Mode", Text),
    ("MeshGateway", MESH_GATEWAY),
    ("Upstreams", List(&UPSTREAM)),
]);

const UPSTREAM: Shape = Object(&[
    ("DestinationType", Text),
    ("DestinationNamespace", Text),
    ("DestinationName", Text),
    ("Datacenter", Text),
    ("LocalBindAddress", Text),
    ("LocalBindPort", Number),
    ("MeshGateway", MESH_GATEWAY),
]);
