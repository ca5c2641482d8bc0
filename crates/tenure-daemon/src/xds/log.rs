//! Logs the warnings that xDS clients cause. Clients choose their text and how often they occur, so both are limited.

use std::{mem, net::SocketAddr, sync::Mutex, time::Duration};

use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(60);
const LINES_PER_INTERVAL_MAX: usize = 10;
const TEXT_CHARS_MAX: usize = 500;

/// Identifies a client in the log.
pub(super) struct Peer {
    address: SocketAddr,
    /// The ID from its bootstrap file. It is empty before the first request.
    pub(super) node: String,
}

impl Peer {
    pub(super) fn new(address: SocketAddr) -> Peer {
        Peer { address, node: String::new() }
    }
}

#[derive(Default)]
pub(super) struct ClientLog(Mutex<Interval>);

#[derive(Default)]
struct Interval {
    began: Option<Instant>,
    line_count: usize,
    /// Since the last line.
    left_out: u64,
}

impl ClientLog {
    pub(super) fn warn(&self, what: &'static str, peer: &Peer, detail: &str) {
        let mut interval = self.0.lock().expect("nothing panics while it is locked");
        if interval.began.is_none_or(|began| began.elapsed() >= INTERVAL) {
            interval.began = Some(Instant::now());
            interval.line_count = 0;
        }
        if interval.line_count == LINES_PER_INTERVAL_MAX {
            interval.left_out += 1;
            return;
        }
        interval.line_count += 1;
        let left_out = Some(mem::take(&mut interval.left_out)).filter(|count| *count > 0);
        tracing::warn!(client = %peer.address, node = peer.node, detail = shorten(detail), left_out, "{what}");
    }
}

pub(super) fn shorten(text: &str) -> String {
    match text.char_indices().nth(TEXT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
