//! A fingerprint of the replicated state. Members compare theirs to detect differences.
//!
//! Each entry updates it, so it costs almost nothing to read. It is a sum over all rows: a new row is added, a removed one is
//! subtracted, and the order does not matter. So it depends only on the state. A state that was loaded from a checkpoint has a wrong
//! fingerprint if a row was damaged.
//!
//! It detects accidents, not malicious members.

use crate::State;
use crate::applied::{AuthSettings, LeaseRow};
use crate::caches::CachePrefix;
use crate::command::{Alarm, Broken, LEASES_FORMAT, LeaseDetails, LeaseTerms};
use crate::members::Member;
use crate::record::Record;
use crate::value::Value;

/// The version of the fingerprint. Increase it when equal states get another fingerprint. Otherwise members of two versions would
/// take each other for diverged.
pub const FINGERPRINT_FORM: u32 = 1;

/// 2^64 divided by the golden ratio: an odd number with about as many ones as zeros and without a pattern.
const FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;

/// Hashes a sequence of words. Two sequences that differ in only one word always have different hashes.
#[derive(Clone, Copy)]
pub(crate) struct Mix(u64);

impl Mix {
    pub(crate) fn new() -> Mix {
        Mix(FACTOR)
    }

    pub(crate) fn word(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_mul(FACTOR);
        self.0 = mixed ^ (mixed >> 32);
    }

    /// Does not include the length. If it varies, the caller adds it first.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        let (words, rest) = bytes.as_chunks::<8>();
        for word in words {
            self.word(u64::from_le_bytes(*word));
        }
        if !rest.is_empty() {
            let mut last = [0; 8];
            last[..rest.len()].copy_from_slice(rest);
            self.word(u64::from_le_bytes(last));
        }
    }

    /// Spreads each input bit over all bits of the result, as SplitMix64 does at its end. So sums over similar rows do not cancel out.
    pub(crate) fn finish(self) -> u64 {
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// The fingerprint of many rows in any order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sum(pub(crate) u64);

impl Sum {
    pub(crate) fn add(&mut self, row: u64) {
        self.0 = self.0.wrapping_add(row);
    }

    pub(crate) fn remove(&mut self, row: u64) {
        self.0 = self.0.wrapping_sub(row);
    }
}

pub(crate) fn of_record(record: &Record) -> u64 {
    let Record { key, value, create, at, version, lease } = record;
    let value = match value {
        Value::Inline(bytes) => bytes,
        Value::Evictable { fingerprint, .. } => return *fingerprint,
    };
    let mut mix = Mix::new();
    for number in [at.main.0, i64::from(at.sub), create.0, *version, lease.0] {
        mix.word(number.cast_unsigned());
    }
    for bytes in [key, value] {
        mix.word(bytes.len() as u64);
        mix.bytes(bytes);
    }
    mix.finish()
}

/// Hashes what [`feed_lease`] passes. Inlined, because a renewal needs it for two rows that begin with the same numbers.
#[inline]
pub(crate) fn of_lease(row: &LeaseRow) -> u64 {
    let mut mix = Mix::new();
    numbers_of_lease(row).into_iter().for_each(|number| mix.word(number));
    match &row.terms.details {
        None => mix.finish(),
        Some(details) => with_details(mix, details).finish(),
    }
}

fn with_details(mut mix: Mix, details: &LeaseDetails) -> Mix {
    feed_details(details, &mut |bytes| mix.bytes(bytes));
    mix
}

/// Passes all fields of a lease to a hash.
pub(crate) fn feed_lease(row: &LeaseRow, feed: &mut dyn FnMut(&[u8])) {
    numbers_of_lease(row).into_iter().for_each(|number| feed(&number.to_le_bytes()));
    // Leases without details have the same hash as in versions that know none.
    if let Some(details) = &row.terms.details {
        feed_details(details, feed);
    }
}

fn numbers_of_lease(row: &LeaseRow) -> [u64; 7] {
    let LeaseRow { terms, deadline, base, granted_at, depth } = row;
    let LeaseTerms { id, ttl, parent, details: _ } = terms;
    let id = id.0.cast_unsigned();
    let parent = parent.0.cast_unsigned();
    [id, parent, u64::from(*depth), ttl.0, granted_at.0, base.0, deadline.0]
}

/// Passes what a lease was granted with to a hash.
pub(crate) fn feed_terms(terms: &LeaseTerms, feed: &mut impl FnMut(&[u8])) {
    let LeaseTerms { id, ttl, parent, details: _ } = terms;
    for number in [id.0.cast_unsigned(), ttl.0, parent.0.cast_unsigned()] {
        feed(&number.to_le_bytes());
    }
    feed_details(terms.details(), feed);
}

fn feed_details(details: &LeaseDetails, feed: &mut dyn FnMut(&[u8])) {
    let LeaseDetails {
        holder,
        user,
        resource,
        grace,
        lifetime,
        forget,
        reserved,
        renewal_id,
        cache_prefix,
        release_hash,
        broken,
    } = details;
    for number in [grace.0, lifetime.0, u64::from(*forget) | (u64::from(*reserved) << 1)] {
        feed(&number.to_le_bytes());
    }
    feed_texts([holder.as_bytes(), user.as_bytes(), resource], feed);
    if details.needs_strict_format() {
        feed(&renewal_id.0.to_le_bytes());
        feed_texts([cache_prefix.as_deref().unwrap_or_default()], feed);
    }
    if let Some(hash) = release_hash {
        feed(&hash.0);
    }
    if let Some(Broken { resource, token, reason, by, at }) = broken.as_deref() {
        feed(&token.0.to_le_bytes());
        feed(&at.0.to_le_bytes());
        feed_texts([&resource[..], reason.as_bytes(), by.as_bytes()], feed);
    }
}

pub(crate) fn feed_texts<'a>(texts: impl IntoIterator<Item = &'a [u8]>, feed: &mut dyn FnMut(&[u8])) {
    for text in texts {
        feed(&(text.len() as u64).to_le_bytes());
        feed(text);
    }
}

impl State {
    /// Equal for equal states. Different states have the same fingerprint with a probability of 2^-64. Takes time proportional to the
    /// number of members and alarms, which is small.
    pub fn fingerprint(&self) -> u64 {
        assert!(self.job.is_none(), "there is no state to speak of in the middle of an entry");
        let mut mix = Mix::new();
        self.feed_small(&mut |bytes| mix.bytes(bytes));
        mix.word(self.leases.len() as u64);
        mix.word(self.leases.fingerprint().0);
        mix.word(self.mvcc.record_count() as u64);
        mix.word(self.mvcc.fingerprint().0);
        if self.format >= LEASES_FORMAT {
            mix.word(self.ended.fingerprint().0);
        }
        if self.auth.settings().is_used() {
            mix.word(self.auth.fingerprint().0);
        }
        mix.finish()
    }

    /// Passes everything except records and leases to a hash. Numbers and lengths come first, so that different states never pass
    /// the same bytes.
    pub(crate) fn feed_small(&self, feed: &mut dyn FnMut(&[u8])) {
        let meta = self.meta();
        let mut number = |number: u64| feed(&number.to_le_bytes());
        number(meta.clock.0);
        number(meta.revision.0.cast_unsigned());
        number(meta.compacted.0.cast_unsigned());
        number(meta.scrubbed.main.0.cast_unsigned());
        number(u64::from(meta.scrubbed.sub));
        number(meta.alarms.len() as u64);
        for (member, alarm) in &meta.alarms {
            number(member.0);
            number(match alarm {
                Alarm::NoSpace => 1,
                Alarm::Corrupt => 2,
                Alarm::DiskFull => 3,
                Alarm::Diverged => 4,
                Alarm::Quota => 5,
            });
        }
        number(self.members.gone().count() as u64);
        self.members.gone().for_each(|id| number(id.0));
        number(self.members.iter().count() as u64);
        for member in self.members.iter() {
            feed_member(member, feed);
        }
        // Until this format is in use, the hash is the same as in versions that do not know it.
        if meta.format >= LEASES_FORMAT {
            for number in [meta.format.into(), meta.led_since.0, self.ended.last()] {
                feed(&number.to_le_bytes());
            }
        }
        self.receipts.feed(feed);
        if self.has_timeline() {
            self.timeline.feed(feed);
        }
        if let Some(id) = meta.history_id {
            feed(&id.0.to_le_bytes());
        }
        if let Some(jump) = meta.pending_jump {
            feed(&u64::from(jump.compact).to_le_bytes());
        }
        if let Some(until) = meta.locks_wait_until {
            feed(&until.0.to_le_bytes());
        }
        for CachePrefix { prefix, is_allowed, changed, revoked_until } in &*meta.cache_prefixes {
            for number in [u64::from(*is_allowed), changed.0.cast_unsigned(), revoked_until.0] {
                feed(&number.to_le_bytes());
            }
            feed_texts([&prefix[..]], feed);
        }
        if meta.auth.is_used() {
            let AuthSettings { enabled, revision } = meta.auth;
            for number in [u64::from(enabled), revision] {
                feed(&number.to_le_bytes());
            }
        }
    }
}

fn feed_member(member: &Member, feed: &mut dyn FnMut(&[u8])) {
    let Member { id, name, peer_urls, client_urls, is_learner } = member;
    feed(&id.0.to_le_bytes());
    feed(&u64::from(*is_learner).to_le_bytes());
    for texts in [core::slice::from_ref(name), peer_urls, client_urls] {
        feed(&(texts.len() as u64).to_le_bytes());
        feed_texts(texts.iter().map(|text| text.as_bytes()), feed);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::applied::Progress;
    use crate::command::{Command, Entry, LeaseStep, Put, PutLease, Stamp, Write};
    use crate::ids::{LeaseId, Nanos, Revision, RevisionAt};

    fn record() -> Record {
        Record {
            key: Bytes::from_static(b"key"),
            value: "a value of more than one word".into(),
            create: Revision(3),
            at: RevisionAt { main: Revision(5), sub: 1 },
            version: 2,
            lease: LeaseId(7),
        }
    }

    fn lease() -> LeaseRow {
        let terms = LeaseTerms { parent: LeaseId(6), ..LeaseTerms::new(LeaseId(7), Nanos(10)) };
        LeaseRow { deadline: Nanos(30), depth: 1, ..LeaseRow::root(terms, Nanos(15)) }
    }

    /// Members of different versions compare these. If one of them changes, increase the form.
    #[test]
    fn the_form_has_these_fingerprints() {
        assert_eq!(FINGERPRINT_FORM, 1);
        assert_eq!(of_record(&record()), 17_510_252_747_224_797_006);
        assert_eq!(of_lease(&lease()), 13_359_628_640_893_157_366);
        assert_eq!(State::new().fingerprint(), 369_779_364_975_364_868);
    }

    /// The number comes from the last version that knew only these entries.
    #[test]
    fn the_entries_of_older_versions_have_the_fingerprint_of_older_versions() {
        let put = |key: &'static str, lease| {
            let key = key.into();
            let value = Some("v".into());
            let lease = PutLease::Set(LeaseId(lease));
            Write::put(Put { key, value, lease, prev: false })
        };
        let log: [Command; 7] = [
            Write::grant(LeaseId(7), Nanos::from_secs(5)).into(),
            Write::grant(LeaseId(8), Nanos::from_secs(9)).into(),
            put("a", 7).into(),
            put("b", 8).into(),
            Command::LeaseStep(LeaseStep { renew: [LeaseId(8)].into(), limit: 9, may_expire: true }),
            Command::TakeOver { grace: Nanos::from_secs(20) },
            Write::Revoke { id: LeaseId(8) }.into(),
        ];
        let mut state = State::new();
        for (second, command) in (1..).zip(log) {
            let stamp = Some(Stamp { term: 1, clock: Nanos::from_secs(second) });
            let progress = state.apply(&Entry { stamp, ..Entry::new(second, 1, command) });
            assert!(matches!(progress, Progress::Done(applied) if applied.reply.is_ok()));
        }
        assert_eq!(state.fingerprint(), 16_861_218_425_692_443_328);
    }

    #[test]
    fn any_change_of_a_record_shows() {
        let same = of_record(&record());
        let at = |main, sub| RevisionAt { main: Revision(main), sub };
        let long = |len: usize| Bytes::from(alloc::vec![0; len]);
        let others = [
            Record { key: Bytes::from_static(b"kez"), ..record() },
            // The same bytes in another place.
            Record {
                key: Bytes::from_static(b"keya"),
                value: " value of more than one word".into(),
                ..record()
            },
            Record { value: "a value of more than one wore".into(), ..record() },
            Record { create: Revision(4), ..record() },
            Record { at: at(6, 1), ..record() },
            Record { at: at(5, 0), ..record() },
            Record { version: 3, ..record() },
            Record { lease: LeaseId(-7), ..record() },
            Record { lease: LeaseId::NONE, ..record() },
            Record { value: long(0).into(), ..record() },
            Record { value: long(1).into(), ..record() },
            Record { value: long(8).into(), ..record() },
            Record { value: long(9).into(), ..record() },
        ];
        for (place, other) in others.iter().enumerate() {
            assert_ne!(of_record(other), same, "{other:?}");
            assert!(others[..place].iter().all(|before| of_record(before) != of_record(other)), "{other:?}");
        }
        for bit in 0..record().value.len() * 8 {
            let mut value = record().value.inline().to_vec();
            value[bit / 8] ^= 1 << (bit % 8);
            assert_ne!(of_record(&Record { value: value.into(), ..record() }), same);
        }
    }

    #[test]
    fn any_change_of_a_lease_shows() {
        let same = of_lease(&lease());
        let terms = |change: fn(&mut LeaseTerms)| {
            let mut row = lease();
            change(&mut row.terms);
            row
        };
        let with = |change: fn(&mut LeaseDetails)| {
            let mut details = LeaseDetails::default();
            change(&mut details);
            LeaseRow { terms: lease().terms.with(details), ..lease() }
        };
        let others = [
            terms(|terms| terms.id = LeaseId(8)),
            terms(|terms| terms.ttl = Nanos(11)),
            terms(|terms| terms.parent = LeaseId(5)),
            LeaseRow { deadline: Nanos(31), ..lease() },
            LeaseRow { base: Nanos(24), ..lease() },
            LeaseRow { granted_at: Nanos(14), ..lease() },
            LeaseRow { depth: 2, ..lease() },
            with(|details| details.holder = "me".into()),
            with(|details| details.user = "me".into()),
            with(|details| details.resource = "me".into()),
            with(|details| details.grace = Nanos(1)),
            with(|details| details.lifetime = Nanos(1)),
            with(|details| details.forget = true),
            // Two that change places.
            LeaseRow { deadline: Nanos(25), base: Nanos(30), ..lease() },
            terms(|terms| (terms.id, terms.parent) = (terms.parent, terms.id)),
        ];
        for (place, other) in others.iter().enumerate() {
            assert_ne!(of_lease(other), same, "{other:?}");
            assert!(others[..place].iter().all(|before| of_lease(before) != of_lease(other)), "{other:?}");
        }
    }
}
