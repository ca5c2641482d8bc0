//! Fills messages with missing, empty, extreme and plausible values. The name of a field suggests what is plausible.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost_types::{
    FieldDescriptorProto,
    field_descriptor_proto::{Label, Type},
};
use tenure_client::{LeaseId, mvccpb::KeyValue};
use tenure_proto::multiplex;

use super::{
    fixture::Known,
    message::{Message, Value},
    schema::SCHEMA,
};
use crate::harness::Random;

/// Limits the messages in a request, because some types contain themselves.
const MESSAGES_MAX: usize = 300;

/// Limits the bytes that lists add to a request by repeating a value.
const REPEATED_BYTES_MAX: usize = 256 << 10;

const KEYS: [&str; 9] = ["a", "b", "c", "l", "l/", "l/1", "l/2", "l/l", "z"];
const USERS_AND_ROLES: [&str; 5] = ["ann", "bob", "root", "staff", "guest"];

#[derive(Clone, Copy, PartialEq)]
pub enum Style {
    /// No field is set.
    Empty,
    /// Inner messages are present, but no other field is set.
    Hollow,
    Plausible,
    /// From one field in twenty to most fields are extreme.
    Mixed,
}

pub struct Generator<'a> {
    random: Random,
    style: Style,
    extreme_percent: u64,
    messages_left: usize,
    known: &'a Known,
    /// Fields that agree on an existing key pass more checks.
    subject: KeyValue,
    /// The method of the latest multiplexed call, which decides the type of its request.
    multiplexed_method: &'static str,
}

impl<'a> Generator<'a> {
    pub fn new(seed: u64, style: Style, known: &'a Known) -> Generator<'a> {
        let (random, subject) = (Random(seed), KeyValue::default());
        let mut new = Generator {
            random,
            style,
            extreme_percent: 0,
            messages_left: MESSAGES_MAX,
            known,
            subject,
            multiplexed_method: multiplex::METHODS[0],
        };
        new.subject = new.pick(&known.keys);
        if style == Style::Mixed {
            new.extreme_percent = new.pick(&[5, 15, 15, 40, 80]);
        }
        new
    }

    pub fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.random.below(values.len() as u64) as usize].clone()
    }

    pub fn chance(&mut self, percent: u64) -> bool {
        self.random.below(100) < percent
    }

    pub fn is_extreme(&mut self) -> bool {
        self.chance(self.extreme_percent)
    }

    pub fn message(&mut self, name: &str) -> Message {
        self.nested(name, 0)
    }

    fn nested(&mut self, name: &str, depth: usize) -> Message {
        if self.messages_left == 0 || self.style == Style::Empty {
            return Message::default();
        }
        self.messages_left -= 1;
        let all = &SCHEMA.messages[name].field;
        let alternatives: Vec<_> = all.iter().filter(|field| field.oneof_index.is_some()).collect();
        let chosen = (!alternatives.is_empty()).then(|| self.pick(&alternatives));
        let (style, mut fields) = (self.style, Vec::new());
        for field in all {
            let is_set = match style {
                _ if field.oneof_index.is_some() && chosen != Some(field) => {
                    self.is_extreme() && self.chance(10)
                }
                Style::Hollow => field.r#type() == Type::Message && depth < 3,
                _ if self.is_extreme() => self.chance(60),
                _ => self.chance(if chosen.is_some() || is_essential(field) { 95 } else { 25 }),
            };
            if is_set {
                fields.push((field, self.values(field, name, depth)));
            }
        }
        Message(fields)
    }

    fn values(&mut self, field: &FieldDescriptorProto, owner: &str, depth: usize) -> Vec<Value> {
        if field.label() != Label::Repeated {
            return vec![self.value(field, owner, depth)];
        }
        let count =
            if self.is_extreme() { self.pick(&[0, 0, 7, 128, 129, 10_001]) } else { self.pick(&[1, 1, 2]) };
        // Deep lists are short, or the first branch would use up all messages.
        let values: Vec<_> =
            (0..count.min(if depth < 2 { 7 } else { 1 })).map(|_| self.value(field, owner, depth)).collect();
        let bytes = values.iter().map(size).max().unwrap_or(0);
        let count = count.min(REPEATED_BYTES_MAX / (bytes + 1)).max(values.len());
        values.into_iter().cycle().take(count).collect()
    }

    fn value(&mut self, field: &FieldDescriptorProto, owner: &str, depth: usize) -> Value {
        let (name, is_extreme) = (field.name().to_lowercase(), self.is_extreme());
        match field.r#type() {
            Type::Message | Type::Group => Value::Message(self.nested(field.type_name(), depth + 1)),
            Type::Bool => Value::Number(self.chance(60).into()),
            Type::Enum if is_extreme => Value::Number(self.pick(&[-1, 6, i32::MIN, i32::MAX]).into()),
            Type::Enum => Value::Number(self.pick(&SCHEMA.enums[field.type_name()].value).number().into()),
            Type::String | Type::Bytes if name.contains("url") => Value::Bytes(self.url(is_extreme).into()),
            Type::String | Type::Bytes if is_extreme => Value::Bytes(self.extreme_bytes()),
            Type::String => Value::Bytes(self.text(&name).into()),
            Type::Bytes => Value::Bytes(self.bytes(&name, owner)),
            kind if is_extreme => Value::Number(self.extreme_number(kind)),
            _ => Value::Number(self.number(&name, owner)),
        }
    }

    /// Members dial these. So each has an address that belongs to this test, or none at all. No other value contains `://`.
    fn url(&mut self, is_extreme: bool) -> String {
        let address = self.pick(&self.known.peer_addresses);
        let forms = [
            "",
            "http://",
            "@",
            "https://@",
            "HTTP://@/",
            "http://@/path",
            "http://@?",
            "ftp://@",
            " http://@",
        ];
        (if is_extreme { self.pick(&forms) } else { "http://@" }).replace('@', &address)
    }

    fn extreme_bytes(&mut self) -> Vec<u8> {
        if self.chance(60) {
            let short: [&[u8]; 11] = [
                b"",
                b"",
                b"",
                b"\0",
                b"\0\0",
                b"\xff",
                b"\xff\xff",
                b"/",
                b"l/-8000000000000000",
                b"\n\x1b\"",
                b"$2a$",
            ];
            return self.pick(&short).to_vec();
        }
        // The limits of passwords, names, keys in LMDB and requests, and the lengths of page tokens.
        let len = match self.chance(3) {
            true => self.pick(&[1_572_800, 1_572_865, 2_200_000]),
            false => self.pick(&[8, 9, 16, 17, 24, 72, 73, 255, 256, 257, 511, 512, 4097, 65_536]),
        };
        let unit = self.pick(&[&b"a"[..], b"a", b"\0", b"\xff", b"/", "语".as_bytes()]);
        // The first byte shifts characters across the limits.
        [&b"l"[..self.pick(&[0, 1])], &unit.repeat(len / unit.len())].concat()
    }

    fn extreme_number(&mut self, kind: Type) -> i128 {
        let (min, max): (i128, i128) = match kind {
            Type::Uint32 | Type::Fixed32 => (0, u32::MAX.into()),
            Type::Int32 | Type::Sint32 | Type::Sfixed32 => (i32::MIN.into(), i32::MAX.into()),
            Type::Uint64 | Type::Fixed64 => (0, u64::MAX.into()),
            _ => (i64::MIN.into(), i64::MAX.into()),
        };
        // Times overflow when they are converted to smaller units. The longest TTL is 9,000,000,000 s.
        let limits =
            [0, 0, min, max, max, max / 2, max / 1000, max / 1_000_000, max / 1_000_000_000, 1 << 32];
        let limit =
            if self.chance(15) { self.pick(&[9_000_000_000, 9_000_000_000_000]) } else { self.pick(&limits) };
        (limit + self.pick(&[-1, 0, 0, 1])).clamp(min, max)
    }

    fn text(&mut self, name: &str) -> String {
        match name {
            "hashedpassword" => BASE64_STANDARD.encode(format!("$2a$04${}", ".".repeat(53))),
            "version" => self.pick(&["3.6", "3.6.0", "3.7.0-rc.1+a", "9223372036854775807.0.0"]).to_owned(),
            "service" | "file_containing_symbol" => self.pick(&["", "etcdserverpb.KV"]).to_owned(),
            _ => self.pick(&USERS_AND_ROLES).to_owned(),
        }
    }

    fn bytes(&mut self, name: &str, owner: &str) -> Vec<u8> {
        match name {
            "page" => {
                let mut page = self.pick(&self.known.pages).to_vec();
                if !page.is_empty() && self.chance(50) {
                    let at = self.random.below(page.len() as u64) as usize;
                    page[at] = self.pick(&[0, 0x7f, 0x80, 0xff]);
                }
                page
            }
            "method" => {
                self.multiplexed_method = self.pick(multiplex::METHODS);
                self.multiplexed_method.into()
            }
            "request" => self.nested(SCHEMA.request_of(self.multiplexed_method), 1).protobuf(),
            "name" if owner.ends_with(".CallMetadata") => self.pick(multiplex::METADATA).into(),
            "range_end" => self.pick(&["\0", "l0", "m", "b"]).into(),
            "name" | "resource" if self.chance(70) => b"l".to_vec(),
            "key" if self.chance(if owner.ends_with("LeaderKey") { 90 } else { 40 }) => {
                self.subject.key.to_vec()
            }
            _ => self.pick(&KEYS).into(),
        }
    }

    fn number(&mut self, name: &str, owner: &str) -> i128 {
        let KeyValue { create_revision, mod_revision, lease, .. } = self.subject;
        let revision = self.known.revision;
        match name {
            "id" if owner.ends_with(".Call") => (MESSAGES_MAX - self.messages_left) as i128,
            "id" if owner.contains("Member") => self.pick(&self.known.members).into(),
            "memberid" | "targetid" => self.pick(&self.known.members).into(),
            "lease" if self.chance(60) => lease.into(),
            "id" if owner.contains("Grant") || owner.contains("New") => self.pick(&[0, 1, 2, 3, 4, 5, 6, -1]),
            "id" | "ids" | "lease" | "parent" => {
                let LeaseId(id) = self.pick(&self.known.leases);
                id.into()
            }
            "rev" => create_revision.into(),
            _ if name.contains("revision") => {
                self.pick(&[1, create_revision, mod_revision, revision - 1, revision, revision + 1]).into()
            }
            _ if name.ends_with("_ms") => self.pick(&[100, 300, 5000, 600_000]),
            _ => self.pick(&[1, 1, 2, 3, 60]),
        }
    }
}

/// Most requests without such a field are refused at once, and most that set all others contradict themselves.
fn is_essential(field: &FieldDescriptorProto) -> bool {
    let names = "key name user role password id ids lease rev ttl ttl_ms action alarm memberid targetid peerurls version method request";
    field.r#type() == Type::Message || names.split(' ').any(|name| field.name().eq_ignore_ascii_case(name))
}

fn size(value: &Value) -> usize {
    match value {
        Value::Number(_) => 8,
        Value::Bytes(bytes) => bytes.len(),
        Value::Message(message) => {
            8 + message.0.iter().flat_map(|(_, values)| values).map(size).sum::<usize>()
        }
    }
}
