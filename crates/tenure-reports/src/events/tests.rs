//! Tests the filters of the timeline, and the texts of its entries.

use std::time::Duration;

use tenure_client::{
    events::{SharedFact, TimelineEntry, TimelineGap},
    leases::Lease,
};
use tenure_text::show::date;

use super::{
    Entry, Gap, Masking,
    filter::{Moment, kinds},
};

fn moment(text: &str) -> Option<Moment> {
    Moment::parse(text, "2026-03-02T10:00Z".parse().expect("a date"))
}

fn event(kind: &str, name: &'static str) -> TimelineEntry {
    TimelineEntry { kind: kind.into(), name: name.into(), count: 1, ..TimelineEntry::default() }
}

fn text(event: TimelineEntry) -> String {
    Entry::of(event, Masking::On).text
}

#[test]
fn times_have_many_spellings() {
    for text in ["2h", "-2h", "2 hours ago", "7200", " 1h60m "] {
        assert_eq!(moment(text), Some(Moment::Ago(Duration::from_secs(7200))), "{text}");
    }
    for text in [
        "2026-03-01T00:00:00.000Z",
        "2026-03-01 08:00+08:00",
        "2026-03-01T08:00[Asia/Shanghai]",
        "1772323200",
        "1772323200000",
    ] {
        assert_eq!(moment(text), Some(Moment::At(1_772_323_200_000)), "{text}");
    }
    for (text, expected) in [
        ("Today", "02T00:00:00"),
        ("yesterday", "01T00:00:00"),
        ("2026-03-01", "01T00:00:00"),
        ("2026-03-01 14:30", "01T14:30:00"),
        ("9:30", "02T09:30:00"),
        ("23:59:01", "01T23:59:01"),
    ] {
        let Some(Moment::AssumedUtc(unix_ms)) = moment(text) else { panic!("{text}") };
        assert_eq!(date(unix_ms), format!("2026-03-{expected}.000Z"));
    }
    for text in ["", "soon", "20260301", "2026-02-30", "25:00", "14:30+08:00", "2026-03-01T08:00[Nowhere]"] {
        assert_eq!(moment(text), None, "{text}");
    }
}

#[test]
fn kinds_have_short_forms_and_hints() {
    assert_eq!(
        kinds("Job-Failed, alarm,job").expect("kinds"),
        ["job_failed", "alarm_raised", "alarm_cleared"]
    );
    assert!(kinds("all").expect("kinds").contains(&"released".to_owned()));
    assert!(kinds("late,expried").expect_err("a typo").ends_with("did you mean expired?"));
    assert!(kinds("vanished").expect_err("no kind").contains("use late, recovered"));
}

#[test]
fn a_group_says_what_it_shares_or_names_its_leases() {
    let lease = Lease { id: 1, keys: vec!["a\n".into()], ..Lease::default() };
    let group = TimelineEntry { count: 20, leases: vec![lease], ..event("expired", "") };
    assert_eq!(text(group.clone()), r"20 leases expired together: a\n, and 19 more");
    let shared = [("machine", "node-7", 20), ("outage", "quorum_lost", 19)]
        .map(|(kind, value, count)| SharedFact { kind: kind.into(), value: value.into(), count });
    assert_eq!(
        text(TimelineEntry { shared: shared.into(), last_at_unix_ms: 3000, ..group }),
        "20 leases expired over 3s: all on machine node-7, 19 after the quorum was lost"
    );
}

#[test]
fn a_failed_run_says_how_it_failed() {
    for (value, expected) in [
        (r#"{"host":"a","exit_code":3}"#, "job j failed with exit code 3 on a"),
        (r#"{"host":"a","exit_code":124,"timed_out":true}"#, "job j exceeded its time limit on a"),
        (r#"{"host":"\u001b","lost":true}"#, r"job j lost its runner on \u{1b}"),
        ("damaged", "job j failed"),
    ] {
        assert_eq!(text(TimelineEntry { value: value.into(), ..event("job_failed", "j") }), expected);
    }
}

#[test]
fn no_secret_is_shown_even_if_it_is_not_json_or_the_kind_is_unknown() {
    for kind in ["override_set", "override_ended", "of_a_later_version"] {
        let key = "/config-overrides/shop/db.password".into();
        let entry =
            Entry::of(TimelineEntry { key, value: "hunter2".into(), ..event(kind, "shop") }, Masking::On);
        assert!(entry.text.contains("shop") && !format!("{entry:?}").contains("hunter2"), "{entry:?}");
    }
}

#[test]
fn a_gap_is_new_only_if_more_events_were_dropped() {
    let gap = |cause: &str, until_unix_ms| {
        Gap::from(TimelineGap { cause: cause.into(), until_unix_ms, ..TimelineGap::default() })
    };
    let known = [gap("dropped", 1), gap("not_recorded", 1)];
    assert!(gap("dropped", 1).is_among(&known) && gap("not_recorded", 2).is_among(&known));
    assert!(!gap("dropped", 2).is_among(&known));
}
