//! Caches the HTTP responses to the most common queries. Each scope has a few *slots*, one for each such query.
//!
//! The responses for all services would be a second copy of the list. So there is a limit for *cheap* responses: small ones for a service
//! on which no query is blocked. Frequent queries come first, and so tend to get the room.

use bytes::Bytes;

use super::{List, Scope};

const CHEAP_RESPONSE_BYTES_MAX: usize = 16 << 10;
const CHEAP_TOTAL_BYTES_MAX: usize = 2 << 20;

impl List {
    pub(in crate::serve) fn response(&self, scope: &Scope, slot: usize) -> Option<Bytes> {
        match scope {
            Scope::Service(name) => self.services.get(name)?.responses[slot].clone(),
            Scope::Members => self.responses[slot].clone(),
            _ => None,
        }
    }

    pub(in crate::serve) fn cache_response(&mut self, scope: &Scope, slot: usize, body: &[u8]) {
        let cached = match scope {
            Scope::Service(name) => {
                let Some(listing) = self.services.get_mut(name) else { return };
                if body.len() <= CHEAP_RESPONSE_BYTES_MAX && listing.subscription_count == 0 {
                    if self.cheap_response_bytes + body.len() > CHEAP_TOTAL_BYTES_MAX {
                        return;
                    }
                    self.cheap_response_bytes += body.len();
                }
                &mut listing.responses[slot]
            }
            Scope::Members => &mut self.responses[slot],
            _ => return,
        };
        // The copy has no spare capacity.
        *cached = Some(Bytes::copy_from_slice(body));
    }

    pub(in crate::serve::copies::catalog) fn drop_responses(&mut self) {
        self.services.values_mut().for_each(|listing| listing.responses = Default::default());
        self.cheap_response_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_cached(list: &mut List, name: &str, bytes: usize) -> bool {
        list.entry(name);
        list.cache_response(&Scope::service(name), 0, &vec![0; bytes]);
        list.response(&Scope::service(name), 0).is_some()
    }

    #[test]
    fn only_cheap_responses_are_limited() {
        let mut list = List::new();
        for number in 0..CHEAP_TOTAL_BYTES_MAX / CHEAP_RESPONSE_BYTES_MAX {
            assert!(is_cached(&mut list, &number.to_string(), CHEAP_RESPONSE_BYTES_MAX));
        }
        assert!(!is_cached(&mut list, "small", 1));
        assert!(is_cached(&mut list, "large", CHEAP_RESPONSE_BYTES_MAX + 1));
        list.subscribe(&Scope::service("awaited"));
        assert!(is_cached(&mut list, "awaited", 1));
        list.drop_responses();
        assert!(is_cached(&mut list, "small", 1));
    }
}
