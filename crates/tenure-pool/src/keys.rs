//! The keys of a pool. `clients/spec/formats.md` has the same table for other languages.
//!
//! | key below `/pools/NAME/` | lease | value |
//! |---|---|---|
//! | `slots` | | the number of slots |
//! | `return-delay-ms` | | how long slots wait for a named worker |
//! | `shared` | | none; a worker has asked for a share, so all slots should be held |
//! | `slots/SLOT/LEASE` | worker | its address. This is the claim on the slot's lock. |
//! | `workers/LEASE/address`, `workers/LEASE/name` | worker | what it has joined with |
//! | `workers/LEASE/SLOT` | worker | an [`Order`]. This *assignment* is created with the claim, so both have the same create revision. |
//! | `ready-LEASE` | worker | `one` if it wants only one slot. A draining worker lacks this key. |
//! | `reserved/SLOT` | | the name of the worker that gets the slot back |

/// All pools are below it.
pub const PREFIX: &str = "/pools/";

const NAME_BYTES_MAX: usize = 120;

/// Returns what is wrong with the name of a pool.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    match name {
        "" => Err("the name of a pool must not be empty"),
        _ if name.contains('/') => Err("the name of a pool must not contain a slash; use a dot or a dash"),
        _ if name.contains(char::is_control) || name.trim() != name => {
            Err("the name of a pool must not contain control characters, or begin or end with a space")
        }
        _ if name.len() > NAME_BYTES_MAX => Err("the name of a pool must not be longer than 120 bytes"),
        _ => Ok(()),
    }
}

/// What a worker must do with a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    Work,
    /// End the work, and then release the slot.
    Stop,
    /// The same, but the claim is gone already, so another worker may have the slot.
    Lost,
}

impl Order {
    /// The value of the assignment.
    pub fn name(self) -> &'static str {
        match self {
            Order::Work => "work",
            Order::Stop => "stop",
            Order::Lost => "lost",
        }
    }

    /// An unknown order means to stop.
    pub fn of(value: &[u8]) -> Order {
        match value {
            b"work" => Order::Work,
            b"lost" => Order::Lost,
            _ => Order::Stop,
        }
    }
}

/// Builds the keys of one pool.
#[derive(Debug, Clone)]
pub struct Keys(String);

impl Keys {
    pub fn new(pool: &str) -> Keys {
        Keys(format!("{PREFIX}{pool}/"))
    }

    pub fn prefix(&self) -> String {
        self.0.clone()
    }

    /// As a prefix, it also covers all claims.
    pub fn slot_count(&self) -> String {
        format!("{}slots", self.0)
    }

    pub fn return_delay(&self) -> String {
        format!("{}return-delay-ms", self.0)
    }

    pub fn shared(&self) -> String {
        format!("{}shared", self.0)
    }

    /// The name of the slot's lock.
    pub fn lock(&self, slot: u32) -> String {
        format!("{}slots/{slot}", self.0)
    }

    /// The prefix of the slot's claims.
    pub fn queue(&self, slot: u32) -> String {
        self.lock(slot) + "/"
    }

    pub fn claim(&self, slot: u32, lease: i64) -> String {
        self.queue(slot) + &hex(lease)
    }

    /// The prefix of all [`Keys::worker`].
    pub fn workers(&self) -> String {
        format!("{}workers/", self.0)
    }

    /// The prefix that a worker follows.
    pub fn worker(&self, lease: i64) -> String {
        format!("{}{}/", self.workers(), hex(lease))
    }

    /// It exists for as long as the worker is in the pool.
    pub fn address(&self, lease: i64) -> String {
        self.worker(lease) + "address"
    }

    pub fn name(&self, lease: i64) -> String {
        self.worker(lease) + "name"
    }

    pub fn assignment(&self, lease: i64, slot: u32) -> String {
        format!("{}{slot}", self.worker(lease))
    }

    /// The prefix of all [`Keys::ready`]. With a slash, these keys would be claims.
    pub fn all_ready(&self) -> String {
        format!("{}ready-", self.0)
    }

    pub fn ready(&self, lease: i64) -> String {
        self.all_ready() + &hex(lease)
    }

    pub fn reservation(&self, slot: u32) -> String {
        format!("{}reserved/{slot}", self.0)
    }
}

/// The meaning of a key. [`Keys`] has a method for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key<'a> {
    SlotCount,
    ReturnDelay,
    Shared,
    /// Any key in the queue of a slot, with the part after the queue's prefix.
    Claim {
        slot: u32,
        name: &'a str,
    },
    Address {
        lease: i64,
    },
    Name {
        lease: i64,
    },
    Assignment {
        lease: i64,
        slot: u32,
    },
    Ready {
        lease: i64,
    },
    Reservation {
        slot: u32,
    },
}

impl Key<'_> {
    /// Returns the name of the pool too. `None` for all other keys.
    pub fn parse(key: &[u8]) -> Option<(&str, Key<'_>)> {
        let (pool, rest) = str::from_utf8(key).ok()?.strip_prefix(PREFIX)?.split_once('/')?;
        let mut parts = rest.splitn(3, '/');
        let key = match (parts.next()?, parts.next(), parts.next()) {
            ("slots", None, _) => Key::SlotCount,
            ("return-delay-ms", None, _) => Key::ReturnDelay,
            ("shared", None, _) => Key::Shared,
            ("slots", Some(slot), Some(name)) => Key::Claim { slot: number(slot)?, name },
            ("workers", Some(lease), Some("address")) => Key::Address { lease: unhex(lease)? },
            ("workers", Some(lease), Some("name")) => Key::Name { lease: unhex(lease)? },
            ("workers", Some(lease), Some(slot)) => {
                Key::Assignment { lease: unhex(lease)?, slot: number(slot)? }
            }
            ("reserved", Some(slot), None) => Key::Reservation { slot: number(slot)? },
            (ready, None, _) => Key::Ready { lease: unhex(ready.strip_prefix("ready-")?)? },
            _ => return None,
        };
        Some((pool, key))
    }
}

/// As in all claims.
pub(crate) fn hex(lease: i64) -> String {
    format!("{}{:x}", if lease < 0 { "-" } else { "" }, lease.unsigned_abs())
}

/// Like `number`, it accepts only one spelling, so that two keys never have the same meaning.
fn unhex(text: &str) -> Option<i64> {
    i64::from_str_radix(text, 16).ok().filter(|lease| *lease != 0 && hex(*lease) == text)
}

pub(crate) fn number(text: &str) -> Option<u32> {
    text.parse().ok().filter(|_| text == "0" || !text.starts_with(['0', '+']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_is_read_as_it_was_built() {
        let keys = Keys::new("a");
        for lease in [42, -42, i64::MIN] {
            for (text, key) in [
                (keys.slot_count(), Key::SlotCount),
                (keys.return_delay(), Key::ReturnDelay),
                (keys.shared(), Key::Shared),
                (keys.claim(7, lease), Key::Claim { slot: 7, name: &hex(lease) }),
                (keys.address(lease), Key::Address { lease }),
                (keys.name(lease), Key::Name { lease }),
                (keys.assignment(lease, 0), Key::Assignment { lease, slot: 0 }),
                (keys.ready(lease), Key::Ready { lease }),
                (keys.reservation(7), Key::Reservation { slot: 7 }),
            ] {
                assert_eq!(Key::parse(text.as_bytes()), Some(("a", key)));
            }
        }
    }

    #[test]
    fn other_spellings_have_no_meaning() {
        for rest in
            ["", "slots/7", "slots/07/2a", "slots/+7/2a", "ready-2A", "ready-02a", "ready-0", "workers/2a/7/"]
        {
            assert_eq!(Key::parse(format!("/pools/a/{rest}").as_bytes()), None, "{rest}");
        }
    }
}
