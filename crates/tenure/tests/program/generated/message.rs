//! Messages of any type, as protobuf and as JSON. Unlike generated structs, they can be invalid.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::{
    FieldDescriptorProto,
    field_descriptor_proto::{Label, Type},
};
use serde_json::json;

/// The fields that are set. Only a repeated field has other than one value.
#[derive(Default, Clone)]
pub struct Message(pub Vec<(&'static FieldDescriptorProto, Vec<Value>)>);

#[derive(Clone)]
pub enum Value {
    /// A number, an enum or a boolean.
    Number(i128),
    /// Bytes or a string.
    Bytes(Vec<u8>),
    Message(Message),
}

impl Message {
    pub fn protobuf(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (field, values) in &self.0 {
            for value in values {
                let (kind, number, content) = match (value, field.r#type()) {
                    (Value::Number(number), Type::Fixed32 | Type::Sfixed32 | Type::Float) => {
                        (WireType::ThirtyTwoBit, None, number.to_le_bytes()[..4].to_vec())
                    }
                    (Value::Number(number), Type::Fixed64 | Type::Sfixed64 | Type::Double) => {
                        (WireType::SixtyFourBit, None, number.to_le_bytes()[..8].to_vec())
                    }
                    (Value::Number(number), _) => (WireType::Varint, Some(*number as u64), Vec::new()),
                    (Value::Bytes(bytes), _) => with_length(bytes.clone()),
                    (Value::Message(message), _) => with_length(message.protobuf()),
                };
                encode_key(field.number().cast_unsigned(), kind, &mut out);
                number.into_iter().for_each(|number| encode_varint(number, &mut out));
                out.extend(content);
            }
        }
        out
    }

    pub fn json(&self) -> String {
        let pair = |(field, values): &(&FieldDescriptorProto, Vec<Value>)| {
            let values = values.iter().map(|value| value.json(field.r#type())).collect::<Vec<_>>().join(",");
            match field.label() {
                Label::Repeated => format!("\"{}\":[{values}]", field.name()),
                _ => format!("\"{}\":{values}", field.name()),
            }
        };
        format!("{{{}}}", self.0.iter().map(pair).collect::<Vec<_>>().join(","))
    }
}

fn with_length(content: Vec<u8>) -> (WireType, Option<u64>, Vec<u8>) {
    (WireType::LengthDelimited, Some(content.len() as u64), content)
}

impl Value {
    fn json(&self, kind: Type) -> String {
        match (self, kind) {
            (Value::Number(number), Type::Bool) => (*number != 0).to_string(),
            // Numbers of 64 bits have two spellings.
            (Value::Number(number), Type::Int64 | Type::Uint64) if number % 2 != 0 => format!("\"{number}\""),
            (Value::Number(number), _) => number.to_string(),
            (Value::Bytes(bytes), Type::String) => json!(String::from_utf8_lossy(bytes)).to_string(),
            (Value::Bytes(bytes), _) => format!("\"{}\"", BASE64_STANDARD.encode(bytes)),
            (Value::Message(message), _) => message.json(),
        }
    }
}
