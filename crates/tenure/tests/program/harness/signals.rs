//! Keeps commands from inheriting ignored signals. The tests have some under `nohup`, or in the background of a script.

use std::{
    fs,
    sync::{Arc, Once},
};

use signal_hook::consts::{FORBIDDEN, SIGPIPE};

/// Gives each ignored signal a handler without an effect. `exec` resets such a signal to its default action.
pub fn reset_for_children() {
    static RESET: Once = Once::new();
    RESET.call_once(|| {
        // The standard library ignores SIGPIPE itself, and resets it for children.
        for signal in ignored().filter(|signal| *signal != SIGPIPE && !FORBIDDEN.contains(signal)) {
            signal_hook::flag::register(signal, Arc::default()).expect("the signal can be handled");
        }
    });
}

fn ignored() -> impl Iterator<Item = i32> {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:\t")).unwrap_or("0");
    let mask = u128::from_str_radix(mask, 16).expect("a hexadecimal mask");
    (1..32).filter(move |signal| mask & (1 << (signal - 1)) != 0)
}
