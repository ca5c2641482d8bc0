//! Converts a large protobuf message to JSON incrementally, as its bytes arrive. It buffers at most one small, incomplete field.

use prost::encoding::{WireType, decode_key, decode_varint};

use super::{OUR_OWN, base64, value, values};
use crate::http::gateway::schema::{Field, Kind, MessageId};

/// Fields up to this size are converted at once.
const WHOLE_BYTES_MAX: usize = 4096;

pub(in crate::http::gateway) struct Converter {
    /// The bytes of the message that have not arrived.
    pub(in crate::http::gateway) missing: usize,
    /// Those that have arrived, and are not converted.
    pending: Vec<u8>,
    /// The objects that have begun, outermost first.
    open: Vec<Object>,
    /// The rest of a long field of bytes that has begun.
    bytes_left: usize,
}

struct Object {
    message: MessageId,
    /// The length of its fields that have not begun.
    left: usize,
    last: Option<&'static Field>,
}

impl Converter {
    pub(in crate::http::gateway) fn begin(message: MessageId, len: usize, out: &mut Vec<u8>) -> Converter {
        out.push(b'{');
        Converter {
            missing: len,
            pending: Vec::new(),
            open: vec![Object { message, left: len, last: None }],
            bytes_left: 0,
        }
    }

    /// Converts the next bytes of the message.
    pub(in crate::http::gateway) fn add(&mut self, wire: &[u8], out: &mut Vec<u8>) {
        self.missing -= wire.len();
        let pending = [&self.pending, wire].concat();
        let mut rest = &pending[..];
        while let Some(len) = self.step(rest, out) {
            rest = &rest[len..];
        }
        self.pending = rest.to_vec();
    }

    /// Returns how many bytes it has used, or `None` if it needs more.
    fn step(&mut self, wire: &[u8], out: &mut Vec<u8>) -> Option<usize> {
        if self.bytes_left > 0 {
            return self.continue_bytes(wire, out);
        }
        let object = self.open.last_mut()?;
        if object.left == 0 {
            object.end_list(out);
            out.push(b'}');
            self.open.pop();
            return Some(0);
        }
        let mut content = wire;
        let (number, wire_type) = decode_key(&mut content).ok()?;
        let varint = decode_varint(&mut content).ok()?;
        let head_len = wire.len() - content.len();
        let len = if wire_type == WireType::LengthDelimited { varint as usize } else { 0 };
        let field = object.message.fields().iter().find(|field| field.number == number).expect(OUR_OWN);
        if len <= WHOLE_BYTES_MAX || !matches!(field.kind, Kind::Message(_) | Kind::Bytes) {
            for one in values(wire.get(..head_len + len)?, field) {
                object.begin(field, out);
                value(one, field, out);
            }
            object.left -= head_len + len;
            return Some(head_len + len);
        }
        object.begin(field, out);
        object.left -= head_len + len;
        if let Kind::Message(message) = field.kind {
            out.push(b'{');
            self.open.push(Object { message, left: len, last: None });
        } else {
            out.push(b'"');
            self.bytes_left = len;
        }
        Some(head_len)
    }

    fn continue_bytes(&mut self, wire: &[u8], out: &mut Vec<u8>) -> Option<usize> {
        // Base64 pads all but groups of three bytes.
        let len = if wire.len() >= self.bytes_left { self.bytes_left } else { wire.len() / 3 * 3 };
        base64(&wire[..len], out);
        self.bytes_left -= len;
        out.extend((self.bytes_left == 0).then_some(b'"'));
        (len > 0).then_some(len)
    }
}

impl Object {
    /// Writes what precedes a value. The values of a repeated field follow each other.
    fn begin(&mut self, field: &'static Field, out: &mut Vec<u8>) {
        if self.last.is_some_and(|last| last.number == field.number) {
            return out.push(b',');
        }
        self.end_list(out);
        out.extend(self.last.replace(field).map(|_| b','));
        out.extend([b"\"", field.name.as_bytes(), b"\":"].into_iter().flatten());
        out.extend(field.is_repeated.then_some(b'['));
    }

    fn end_list(&self, out: &mut Vec<u8>) {
        out.extend(self.last.filter(|last| last.is_repeated).map(|_| b']'));
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use tenure_proto::etcdserverpb::{self as pb, response_op::Response};
    use tenure_proto::mvccpb::KeyValue;

    use super::*;
    use crate::http::gateway::schema::SCHEMA;

    #[test]
    fn the_result_does_not_depend_on_the_pieces() {
        let kv = |len| KeyValue {
            key: "k".into(),
            value: vec![0xfe; len].into(),
            lease: -1,
            ..Default::default()
        };
        let kvs = [0, 5000, 5001, 2, 5002].map(kv).to_vec();
        let range = pb::RangeResponse { header: Some(Default::default()), kvs, more: true, count: 7 };
        let ops = [range.clone(), Default::default(), range]
            .map(|range| pb::ResponseOp { response: Some(Response::ResponseRange(range)) });
        let wire = pb::TxnResponse { header: None, succeeded: true, responses: ops.to_vec() }.encode_to_vec();
        let message = SCHEMA.id(".etcdserverpb.TxnResponse");
        let mut whole = Vec::new();
        super::super::convert(&wire, message, &mut whole);
        for piece_len in [1, 2, 7, 4099, wire.len()] {
            let mut json = Vec::new();
            let mut converter = Converter::begin(message, wire.len(), &mut json);
            wire.chunks(piece_len).for_each(|piece| converter.add(piece, &mut json));
            assert!(json == whole && converter.missing == 0, "{piece_len}");
        }
    }
}
