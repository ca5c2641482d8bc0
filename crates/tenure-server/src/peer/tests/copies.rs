//! Tests what happens if several processes claim to be the same member.

use super::lives::knowing;
use super::*;

/// A hello from process `life` of member 2, at start `incarnation` of its directory.
fn of(incarnation: u64, life: u64, epoch: u64) -> pb::Hello {
    pb::Hello { incarnation, life, ..hello(2, 1, epoch) }
}

#[test]
fn a_restarted_member_replaces_its_earlier_process_once_that_has_ended() {
    let mut a = knowing(1);
    let (first, answer) = Raw::call(&a, &of(1, 11, 5));
    assert!(is_hello(&answer));
    drop(first);
    let began = Instant::now();
    let mut second = loop {
        match Raw::call(&a, &of(2, 12, 1)) {
            (second, answer) if is_hello(&answer) => break second,
            // This member may notice a moment later that the first connection has closed.
            (_, answer) => {
                let refusal = refusal(answer);
                assert!(refusal.why.contains("is still connected") && !refusal.for_good, "{refusal:?}");
            }
        }
        assert!(began.elapsed() < TEST_TIMEOUT);
    };
    second.send(named(1));
    a.expect(Heard::From(2, named(1)));
    // A process from the same start or an earlier one must use another copy of the directory, and has to stop for good. This also holds
    // after the newer process has disconnected.
    for gone in [false, true] {
        if gone {
            second.stream.shutdown(std::net::Shutdown::Both).unwrap();
        }
        for old in [of(1, 11, 9), of(1, 13, 1), of(2, 13, 9)] {
            let refusal = refusal(Raw::call(&a, &old).1);
            let is =
                format!("(start {} of its directory) is out of date: another one (start 2)", old.incarnation);
            assert!(refusal.why.contains(&is) && refusal.for_good, "{refusal:?}");
            // The most likely cause comes first.
            assert!(refusal.why.contains("The directory was lost and began empty"), "{refusal:?}");
        }
    }
}

#[test]
fn a_connected_member_stays_and_a_process_on_a_copy_must_stop() {
    let mut a = knowing(1);
    let (mut original, answer) = Raw::call(&a, &of(1, 11, 1));
    assert!(is_hello(&answer));
    let mut refusals = Vec::new();
    let began = Instant::now();
    for epoch in 1.. {
        let refusal = refusal(Raw::call(&a, &of(2, 12, epoch)).1);
        let is_last = refusal.for_good;
        refusals.push(refusal);
        if is_last {
            break;
        }
        assert!(began.elapsed() < TEST_TIMEOUT, "{:?}", refusals.last());
        original.send(named(epoch));
        a.expect(Heard::From(2, named(epoch)));
        thread::sleep(Duration::from_millis(50));
    }
    // The final refusal comes only after a crash of the first process would have been noticed.
    assert!(refusals.len() > 1 && began.elapsed() >= socket::seems_alive_max(Duration::from_secs(1)));
    let last = refusals.pop().unwrap();
    assert!(last.why.contains("was started on a copy") && !last.unless_led, "{last:?}");
    assert!(refusals.iter().all(|refusal| refusal.why.contains("is still connected")), "{refusals:?}");
    // The refused process has no effect: the original can reconnect and restart.
    let (mut original, answer) = Raw::call(&a, &of(1, 11, 2));
    assert!(is_hello(&answer));
    original.send(named(1));
    a.expect(Heard::From(2, named(1)));
    drop(original);
    while !is_hello(&Raw::call(&a, &of(2, 13, 1)).1) {
        assert!(began.elapsed() < TEST_TIMEOUT);
    }
}
