//! Describes an entry of the timeline in one line of English.

use std::fmt::Display;

use tenure_client::leases::Lease;
use tenure_text::{escape, show::rough};

use super::{Entry, FailedRun, NamedLease, Shared};

/// A longer value is cut. The field `value` has all of it.
const VALUE_CHARS_MAX: usize = 200;

impl Entry {
    /// `first` is the server's record of its first lease.
    pub(super) fn words(&self, first: Option<&Lease>) -> String {
        let text = match self.only_lease().zip(first) {
            Some((lease, record)) => self.about_lease(lease, record),
            None if self.count > 1 => self.about_group(),
            None => self.about_other(),
        };
        escape::line(&text).into_owned()
    }

    fn about_lease(&self, lease: &NamedLease, record: &Lease) -> String {
        let what = match (self.kind.as_str(), &lease.cause) {
            ("late", _) => format!("became late, with a grace period of {}", rough(lease.grace_ms)),
            ("recovered", _) => format!("recovered{}", self.duration(" after it was late for ")),
            (_, Some(cause)) => cause.words(record),
            (kind, None) => kind.to_owned(),
        };
        format!("{} {what}", subject(lease))
    }

    fn about_group(&self) -> String {
        let what = match self.kind.as_str() {
            "late" => "became late",
            "revoked" => "were revoked",
            "released" => "were released",
            kind => kind,
        };
        let span_ms = self.last_at_unix_ms.abs_diff(self.at_unix_ms);
        let when = if span_ms < 1000 { "together".to_owned() } else { format!("over {}", rough(span_ms)) };
        let mut details: Vec<_> = self.shared.iter().map(|fact| shared(fact, self.count)).collect();
        if details.is_empty() {
            details.extend(self.leases.iter().map(|lease| lease.name.to_string()));
            let rest = self.count.saturating_sub(details.len() as u64);
            details.extend((rest > 0).then(|| format!("and {rest} more")));
        }
        format!("{} leases {what} {when}: {}", self.count, details.join(", "))
    }

    fn about_other(&self) -> String {
        let name = part("", self.name.as_ref());
        let by = part(" by user ", self.user.as_ref());
        let reason = self.reason.as_deref().unwrap_or_default();
        let member = part(" for member ", self.name.as_ref());
        match self.kind.as_str() {
            "lock_broken" => {
                let holder = self.leases.first().map_or("its holder".to_owned(), subject);
                format!("lock {name} was taken from {holder}{by}{}", part(": ", self.reason.as_ref()))
            }
            "job_failed" => format!("job {name} {}", failure(&self.run.clone().unwrap_or_default())),
            "override_set" => {
                // The holder of an override's lease has the author and the note.
                let author = part("; author ", self.leases.first().and_then(|lease| lease.holder.as_ref()));
                format!(
                    "override {} was set in {name}{}{by}{author}",
                    self.assignment(),
                    self.duration(" for ")
                )
            }
            "override_ended" => {
                let how = match reason {
                    "expired" => "expired",
                    "ended_early" => "was ended early",
                    "replaced" => "was replaced",
                    _ => "ended",
                };
                format!("override {} in {name} {how}{by}", self.assignment())
            }
            "leader_changed" if self.previous.as_ref() == Some(&name) => {
                format!("member {name} became the leader again")
            }
            "leader_changed" => {
                format!("member {name} became the leader{}", part(" after ", self.previous.as_ref()))
            }
            "quorum_lost" => match reason {
                "at_most" => format!("the quorum is back{}", self.duration(" after at most ")),
                _ => format!("the quorum is back{}", self.duration(" after ")),
            },
            "alarm_raised" => format!("alarm {reason} was raised{member}{by}"),
            "alarm_cleared" => format!("alarm {reason} was cleared{member}{by}"),
            kind => format!("{kind}{}", part(": ", self.name.as_ref())),
        }
    }

    fn duration(&self, before: &str) -> String {
        part(before, self.duration_ms.map(rough))
    }

    fn assignment(&self) -> String {
        let item = self.item.as_deref().unwrap_or_default();
        let Some(value) = &self.value else { return format!("{item} (value not kept)") };
        let value = value.to_string();
        let more = if value.chars().nth(VALUE_CHARS_MAX).is_some() { "…" } else { "" };
        format!("{item} = {value:.VALUE_CHARS_MAX$}{more}")
    }
}

fn subject(lease: &NamedLease) -> String {
    match &lease.holder {
        Some(_) => format!("lease {} of {}", lease.id, lease.name),
        None => format!("lease {}{}", lease.id, part(" with key ", lease.first_key.as_ref())),
    }
}

fn shared(Shared { kind, value, count }: &Shared, total: u64) -> String {
    let what = match (kind.as_str(), &value.0[..]) {
        ("machine", _) => format!("on machine {value}"),
        ("prefix", _) => format!("with keys under {value}"),
        ("holder", _) => format!("held by {value}"),
        ("reason", _) => format!("with the reason \"{value}\""),
        ("outage", b"quorum_lost") => "after the quorum was lost".to_owned(),
        ("outage", b"leader_changed") => "after the leader changed".to_owned(),
        _ => format!("with the {kind} {value}"),
    };
    if *count == total { format!("all {what}") } else { format!("{count} {what}") }
}

fn failure(run: &FailedRun) -> String {
    let what = match run {
        FailedRun { timed_out: true, .. } => "exceeded its time limit".to_owned(),
        FailedRun { lost: true, .. } => "lost its runner".to_owned(),
        FailedRun { exit_code, .. } => format!("failed{}", part(" with exit code ", *exit_code)),
    };
    what + &part(" on ", Some(&run.host).filter(|host| !host.is_empty()))
}

/// An optional part of a sentence.
fn part(before: &str, value: Option<impl Display>) -> String {
    value.map(|value| format!("{before}{value}")).unwrap_or_default()
}
