//! The type of lease IDs, and how they are printed and parsed.

use std::{fmt, num::ParseIntError, str::FromStr};

/// The ID of a lease. It is always shown as 16 hex digits, so that it can be searched for.
///
/// It is parsed from hex digits, from a decimal number, or from the key of a claim, such as `locks/a/694d77aa9e38260f`. Up to 15 digits
/// without a letter are decimal, unless they follow `0x` or a slash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub i64);

impl LeaseId {
    const HEX_DIGITS: usize = 16;
    /// The keys of claims have no leading zeros. Servers choose no shorter IDs, and the name `locks/db` must not stand for a lease.
    const CLAIM_DIGITS_MIN: usize = 5;
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for LeaseId {
    type Err = String;

    fn from_str(text: &str) -> Result<LeaseId, String> {
        // IDs are signed on the wire, but shown as unsigned: 8000… and above are negative.
        let hex = |digits: &str| u64::from_str_radix(digits, 16).map(|bits| LeaseId(bits as i64));
        let refuse = |_: ParseIntError| {
            "use 16 hex digits, or 0x and hex digits, or a decimal number, or the key of a claim".to_owned()
        };
        if let Some(digits) = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"))
            && !digits.contains('/')
        {
            // from_str_radix accepts a sign, as in 0x+1.
            return if digits.starts_with('+') {
                Err("there must be no sign after 0x".into())
            } else {
                hex(digits).map_err(refuse)
            };
        }
        let is_hex = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        if let Some((_, last)) = text.rsplit_once('/') {
            let (digits, sign) = last.strip_prefix('-').map_or((last, 1), |digits| (digits, -1));
            if digits.len() >= LeaseId::CLAIM_DIGITS_MIN && is_hex(digits) {
                return hex(digits).map(|id| LeaseId(id.0.wrapping_mul(sign))).map_err(refuse);
            }
        }
        if is_hex(text) && (text.len() == LeaseId::HEX_DIGITS || text.contains(char::is_alphabetic)) {
            return hex(text).map_err(refuse);
        }
        text.parse().map(LeaseId).map_err(refuse)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_shown_as_16_hex_digits_and_read_back() {
        for id in [1, 0x2d82_5707_9fa1_bc0c, i64::MAX, i64::MIN, -9] {
            let id = LeaseId(id);
            assert_eq!(id.to_string().len(), 16);
            assert_eq!(id.to_string().parse(), Ok(id));
        }
    }

    #[test]
    fn keys_of_claims_and_short_ids_with_a_letter_are_hex() {
        for text in ["1f", "1F", "locks/a/0001f", "0x/0001f", "/000000000000001f"] {
            assert_eq!(text.parse(), Ok(LeaseId(31)), "{text}");
        }
        assert_eq!("locks/a/20000".parse(), Ok(LeaseId(0x20000)));
        assert_eq!("locks/a/-2000f".parse(), Ok(LeaseId(-0x2000f)));
    }

    #[test]
    fn ids_are_read_as_hex_with_0x_or_16_digits_and_else_as_decimal() {
        assert_eq!("0x1f".parse(), Ok(LeaseId(31)));
        assert_eq!("1234".parse(), Ok(LeaseId(1234)));
        assert_eq!("-9".parse(), Ok(LeaseId(-9)));
        assert_eq!("0000000000001234".parse(), Ok(LeaseId(0x1234)));
        assert_eq!("3273695759585762316".parse(), Ok(LeaseId(3_273_695_759_585_762_316)));
        for bad in [
            "",
            "0x",
            "0x+1",
            "abg",
            "0x12345678901234567",
            "99999999999999999999",
            "1 ",
            "a/",
            "a/+1",
            "locks/db",
        ] {
            assert!(bad.parse::<LeaseId>().is_err(), "{bad:?}");
        }
    }
}
