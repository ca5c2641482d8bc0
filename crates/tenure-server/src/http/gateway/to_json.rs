//! Converts protobuf to JSON as etcd does: fields have the names of the proto files, bytes are base64, and 64-bit numbers are strings.
//! Fields with zero values are left out, because clients test whether a field is present.

mod in_pieces;

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint};

pub(super) use self::in_pieces::Converter;
use super::schema::{Field, Kind, MessageId};

const OUR_OWN: &str = "this server encoded the message";
const IN_MEMORY: &str = "writing to memory cannot fail";

/// Appends the JSON object to `out`.
pub(super) fn convert(wire: &[u8], message: MessageId, out: &mut Vec<u8>) {
    out.push(b'{');
    for field in message.fields() {
        let mut values = values(wire, field);
        let Some(first) = values.next() else { continue };
        if field.is_repeated {
            name(field, out);
            out.push(b'[');
            value(first, field, out);
            for next in values {
                out.push(b',');
                value(next, field, out);
            }
            out.push(b']');
        } else if !first.is_zero() || field.oneof.is_some() || matches!(field.kind, Kind::Message(_)) {
            name(field, out);
            value(first, field, out);
        }
    }
    out.push(b'}');
}

/// A value on the wire. The API uses no other wire types.
#[derive(Clone, Copy)]
enum Value<'a> {
    Varint(u64),
    Delimited(&'a [u8]),
}

impl Value<'_> {
    fn is_zero(self) -> bool {
        matches!(self, Value::Varint(0) | Value::Delimited([]))
    }
}

/// The values of one field in an encoded message.
fn values<'a>(mut wire: &'a [u8], field: &Field) -> impl Iterator<Item = Value<'a>> {
    let has_length = matches!(field.kind, Kind::String | Kind::Bytes | Kind::Message(_));
    // The rest of a packed list of numbers.
    let mut packed: &[u8] = &[];
    std::iter::from_fn(move || {
        while packed.is_empty() && !wire.is_empty() {
            let (number, wire_type) = decode_key(&mut wire).expect(OUR_OWN);
            let varint = decode_varint(&mut wire).expect(OUR_OWN);
            let value = match wire_type {
                WireType::LengthDelimited => {
                    Value::Delimited(wire.split_off(..varint as usize).expect(OUR_OWN))
                }
                _ => Value::Varint(varint),
            };
            match value {
                _ if number != field.number => {}
                Value::Delimited(numbers) if !has_length => packed = numbers,
                _ => return Some(value),
            }
        }
        (!packed.is_empty()).then(|| Value::Varint(decode_varint(&mut packed).expect(OUR_OWN)))
    })
}

fn name(field: &Field, out: &mut Vec<u8>) {
    if out.last() != Some(&b'{') {
        out.push(b',');
    }
    out.push(b'"');
    out.extend(field.name.as_bytes());
    out.extend(b"\":");
}

fn value(value: Value<'_>, field: &Field, out: &mut Vec<u8>) {
    match (value, &field.kind) {
        (Value::Delimited(wire), Kind::Message(message)) => convert(wire, *message, out),
        (Value::Delimited(text), Kind::String) => {
            serde_json::to_writer(out, &String::from_utf8_lossy(text)).expect(IN_MEMORY);
        }
        (Value::Delimited(bytes), _) => {
            out.push(b'"');
            base64(bytes, out);
            out.push(b'"');
        }
        (Value::Varint(varint), kind) => number(varint, kind, out).expect(IN_MEMORY),
    }
}

fn number(varint: u64, kind: &Kind, out: &mut Vec<u8>) -> std::io::Result<()> {
    match kind {
        Kind::Bool => write!(out, "{}", varint != 0),
        Kind::Uint32 => write!(out, "{varint}"),
        Kind::Int64 => write!(out, "\"{}\"", varint.cast_signed()),
        Kind::Enum(values) => match values.iter().find(|(_, number)| *number == varint as i32) {
            Some((name, _)) => write!(out, "\"{name}\""),
            None => write!(out, "{}", varint as i32),
        },
        _ => write!(out, "\"{varint}\""),
    }
}

fn base64(bytes: &[u8], out: &mut Vec<u8>) {
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    STANDARD.encode_slice(bytes, &mut out[start..]).expect("it has room for the padding too");
}
