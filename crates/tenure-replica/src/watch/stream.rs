//! The state of a watch stream that does not belong to a single watch.

#[derive(Default)]
pub(super) struct Stream {
    next_id: i64,
    pub watchers: u32,
    /// The number of watchers that are behind or wait for credit.
    pub unsynced: u32,
    /// The client asked for progress and has no response yet. Several requests get one response.
    pub progress_asked: bool,
    pub has_heartbeats: bool,
    /// Unread bytes of cancelled watches.
    pub orphaned: u64,
}

impl Stream {
    /// Returns the next ID that the client does not use. Never returns an ID twice.
    pub(super) fn draw_id(&mut self, used: impl Fn(i64) -> bool) -> i64 {
        while used(self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }
}
