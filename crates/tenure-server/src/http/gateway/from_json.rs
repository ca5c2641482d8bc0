//! Converts JSON to protobuf. It accepts what etcd accepts: both names of a field, numbers in strings and with exponents, and all forms of
//! base64. In etcd's API, unknown fields and unknown names of enum values are ignored.

use std::borrow::Cow;
use std::fmt;

use base64::Engine as _;
use base64::alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use tenure_state::ids::Revision;

use super::schema::{Field, Kind, MessageId};
use crate::compat::rounding::{self, DIGITS, Ties};

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::RequireNone)
    .with_decode_allow_trailing_bits(true);
const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, LENIENT);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, LENIENT);

/// Appends the encoded message to `out`. The parser refuses JSON with more than 127 levels. `compacted` is for watches that start at a
/// [rounded](rounding) revision.
pub(super) fn convert(
    json: &str,
    message: MessageId,
    compacted: Revision,
    out: &mut Vec<u8>,
) -> serde_json::Result<()> {
    serde_json::Deserializer::from_str(json).deserialize_map(Object { message, compacted, out })
}

/// Writes the fields of a message.
struct Object<'a> {
    message: MessageId,
    compacted: Revision,
    out: &'a mut Vec<u8>,
}

impl<'de> Visitor<'de> for Object<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let fields = self.message.fields();
        // A bit for each field and for each oneof.
        let mut seen = 0_u64;
        let mut oneofs = 0_u64;
        while let Some(Name(name)) = map.next_key()? {
            let Some(index) = fields.iter().position(|field| field.name == name || field.json_name == name)
            else {
                if self.message.is_strict() {
                    let known = Vec::from_iter(fields.iter().map(|field| field.name.as_str())).join(", ");
                    return Err(de::Error::custom(format_args!(
                        "unknown field \"{name:.64}\" (known: {known})"
                    )));
                }
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let field = &fields[index];
            if !is_first(&mut seen, index) {
                return Err(invalid(field, "appears twice"));
            }
            let before = self.out.len();
            map.next_value_seed(Value {
                field,
                is_element: false,
                compacted: self.compacted,
                out: self.out,
            })?;
            let oneof = field.oneof.filter(|_| self.out.len() > before);
            if oneof.is_some_and(|oneof| !is_first(&mut oneofs, oneof as usize)) {
                return Err(invalid(field, "cannot be combined with an earlier field"));
            }
        }
        Ok(())
    }
}

/// Sets a bit, and returns whether it was clear.
fn is_first(bits: &mut u64, index: usize) -> bool {
    let before = *bits;
    *bits |= 1 << index;
    *bits != before
}

#[derive(serde::Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// Writes the value of a field, or one element of it.
struct Value<'a> {
    field: &'static Field,
    is_element: bool,
    compacted: Revision,
    out: &'a mut Vec<u8>,
}

impl Value<'_> {
    fn is_list(&self) -> bool {
        self.field.is_repeated && !self.is_element
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        if self.is_list() || matches!(self.field.kind, Kind::Message(_)) {
            return json.deserialize_any(self);
        }
        // As text, because a number with a fraction or an exponent would lose digits in an f64.
        let json = <&RawValue as de::Deserialize>::deserialize(json)?.get();
        if json == "null" {
            return self.visit_unit();
        }
        let json = match rounded_revision(json, self.field) {
            Some((rounded, ties)) if self.field.name == "start_revision" => {
                Cow::Owned(rounding::watch_start(rounded, ties, self.compacted).0.to_string())
            }
            // No other revision would be right for a read or a comparison. Forms that cjson does not write count as exact, as on etcd.
            Some((_, Ties::ToEven)) if json.contains('e') => {
                let why = "was rounded to 14 digits by the client; send it as a string with all digits";
                return Err(invalid(self.field, why));
            }
            _ => Cow::Borrowed(json),
        };
        scalar(&json, self.field, self.out).ok_or_else(|| invalid(self.field, wanted(self.field)))
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {:?}", if self.is_list() { "a list" } else { "an object" }, self.field.name)
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        if self.is_element { Err(invalid(self.field, "must not contain null")) } else { Ok(()) }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if !self.is_list() {
            return Err(de::Error::invalid_type(de::Unexpected::Other("list"), &self));
        }
        let Value { field, compacted, out, .. } = self;
        while list.next_element_seed(Value { field, is_element: true, compacted, out })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        let (Kind::Message(message), false) = (&self.field.kind, self.is_list()) else {
            return Err(de::Error::invalid_type(de::Unexpected::Other("object"), &self));
        };
        delimited(self.field, self.out, |out| {
            Object { message: *message, compacted: self.compacted, out }.visit_map(map)
        })
    }
}

/// The message never has the value, which may be a password.
fn invalid<E: de::Error>(field: &Field, why: &str) -> E {
    E::custom(format_args!("{:?} {why}", field.name))
}

fn wanted(field: &Field) -> &'static str {
    match field.kind {
        Kind::Bool => "must be true or false",
        Kind::Uint32 => "must be a whole number from 0 to 2^32 - 1",
        Kind::Int64 => "must be a whole decimal number from -2^63 to 2^63 - 1",
        Kind::Uint64 => "must be a whole decimal number from 0 to 2^64 - 1",
        Kind::String => "must be a string",
        Kind::Bytes => "must be a string in base64",
        Kind::Enum(_) => "must be the name or the number of a value",
        Kind::Message(_) => "must be an object",
    }
}

/// A revision that has an exponent, and fewer digits than it needs. Lua's cjson writes such numbers, and `tostring` such strings.
fn rounded_revision(json: &str, field: &Field) -> Option<(Revision, Ties)> {
    if !field.name.ends_with("revision") {
        return None;
    }
    let (text, ties) = string(json).map_or((json.into(), Ties::ToEven), |text| (text, Ties::Up));
    let (mantissa, _) = text.split_once(['e', 'E'])?;
    let digit_count = mantissa.bytes().filter(u8::is_ascii_digit).count();
    let revision = i64::try_from(integer(&text)?).ok()?;
    (digit_count <= DIGITS as usize && revision >= 10_i64.pow(DIGITS)).then_some((Revision(revision), ties))
}

/// `None` if the JSON value does not fit the field.
fn scalar(json: &str, field: &Field, out: &mut Vec<u8>) -> Option<()> {
    let text = string(json);
    let number = || integer(text.as_deref().unwrap_or(json));
    let varint = match &field.kind {
        Kind::Bool => u64::from(json.parse::<bool>().ok()?),
        Kind::Uint32 => u32::try_from(number()?).ok()?.into(),
        Kind::Int64 => i64::try_from(number()?).ok()?.cast_unsigned(),
        Kind::Uint64 => u64::try_from(number()?).ok()?,
        Kind::Enum(values) => {
            let number = match &text {
                None => i32::try_from(number()?).ok()?,
                Some(text) => match values.iter().find(|(name, _)| name == text) {
                    Some((_, number)) => *number,
                    None => return Some(()),
                },
            };
            i64::from(number).cast_unsigned()
        }
        Kind::String => return text.map(|text| delimited(field, out, |out| out.extend(text.as_bytes()))),
        Kind::Bytes => return text.and_then(|text| delimited(field, out, |out| base64(&text, out))),
        Kind::Message(_) => return None,
    };
    encode_key(field.number, WireType::Varint, out);
    encode_varint(varint, out);
    Some(())
}

/// Writes a field with a length. The length is inserted when the content is complete.
fn delimited<T>(field: &Field, out: &mut Vec<u8>, content: impl FnOnce(&mut Vec<u8>) -> T) -> T {
    encode_key(field.number, WireType::LengthDelimited, out);
    let start = out.len();
    let result = content(out);
    let end = out.len();
    encode_varint((end - start) as u64, out);
    let length_bytes = out.len() - end;
    out[start..].rotate_right(length_bytes);
    result
}

/// `None` if the JSON value is not a string.
fn string(json: &str) -> Option<Cow<'_, str>> {
    let text = json.strip_prefix('"')?.strip_suffix('"')?;
    if text.contains('\\') {
        serde_json::from_str::<String>(json).ok().map(Cow::Owned)
    } else {
        Some(text.into())
    }
}

/// The exact value of `100`, `100.0` or `1e2`. `None` if it is not a whole number.
fn integer(text: &str) -> Option<i128> {
    if let Ok(plain) = text.parse() {
        return Some(plain);
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits: i128 = [whole, fraction].concat().parse().ok().filter(|_| !whole.is_empty())?;
    let shift = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let factor = 10_i128.checked_pow(shift.unsigned_abs())?;
    if shift >= 0 { digits.checked_mul(factor) } else { (digits % factor == 0).then(|| digits / factor) }
}

/// Padding is optional, but must be right. Line breaks are ignored, because the command `base64` wraps its output.
fn base64(text: &str, out: &mut Vec<u8>) -> Option<()> {
    let text: Cow<'_, str> =
        if text.contains('\n') { text.replace(['\r', '\n'], "").into() } else { text.into() };
    let bare = text.trim_end_matches('=');
    if bare.len() != text.len() && bare.len().next_multiple_of(4) != text.len() {
        return None;
    }
    let engine = if bare.contains('-') || bare.contains('_') { &URL_SAFE } else { &STANDARD };
    engine.decode_vec(bare, out).ok()
}
