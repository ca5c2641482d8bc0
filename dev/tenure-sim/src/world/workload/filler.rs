//! A client that fills the store with history, and compacts it from time to time. Its last compaction comes after all faults. Then the
//! probers find out whether the alarm NOSPACE ends by itself (S6).

use tenure_state::command::{Put, PutLease, Write};
use tenure_state::ids::{LeaseId, Revision};

use super::{Cx, RETRY};
use crate::clock::MS;
use crate::history::Ask;

#[derive(Default)]
pub struct Filler {
    /// The last request, and whether it came after the faults.
    waiting: Option<(usize, bool)>,
}

impl Filler {
    pub fn wake(&mut self, cx: &mut Cx<'_>) {
        let is_last = cx.is_over();
        let write = if is_last || cx.rng().chance(15) {
            Write::Compact { revision: Revision(cx.world.last_header.max(1)), physical: false }
        } else {
            let mut value = cx.value().to_vec();
            value.resize(cx.rng().between(1000, 6000) as usize, b'.');
            let key = format!("filler{}", cx.rng().below(2)).into();
            Write::put(Put {
                key,
                value: Some(value.into()),
                lease: PutLease::Set(LeaseId::NONE),
                prev: false,
            })
        };
        self.waiting = cx.ask(Ask::Write(write)).map(|op| (op, is_last));
        if self.waiting.is_none() {
            cx.sleep(RETRY);
        }
    }

    pub fn answered(&mut self, cx: &mut Cx<'_>, op: usize) {
        let Some((_, is_last)) = self.waiting.take_if(|(waiting, _)| *waiting == op) else { return };
        if !is_last || cx.op(op).ok().is_none() {
            cx.sleep(50 * MS);
        }
    }
}
