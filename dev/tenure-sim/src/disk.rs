//! A simulated disk with segment files, a checkpoint, and the effects of a crash.
//!
//! Each file has durable bytes, and on top of them the writes since the last sync. If the process is killed, both remain. A power loss
//! keeps a random part of the unsynced sectors and may damage one of them.

use std::collections::BTreeMap;

use tenure_replica::disk::wal::{HEADER_BYTES, Origin, Restart, WalOp};
use tenure_replica::recover::{
    FileOffset, LogReader, RecoverError, Recovered, RowReader, Segment, SegmentFile, plan,
};
use tenure_state::bugs::Bugs;

use crate::rng::Rng;

const SECTOR: usize = 512;

/// The rows of a checkpoint by key.
pub type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

#[derive(Clone, Debug, Default)]
pub struct File {
    durable: Vec<u8>,
    /// Unsynced writes, in order.
    overlay: Vec<(usize, Vec<u8>)>,
    /// The end of the synced bytes.
    synced_end: usize,
    /// A later durable record says that the file was durable up to here. So recovery must detect damage before this offset.
    vouched: usize,
}

impl File {
    fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.overlay.push((offset, bytes.to_vec()));
    }

    fn sync(&mut self) {
        // Records of one sync do not prove that the others are durable.
        let synced_end = self.synced_end;
        for (offset, bytes) in std::mem::take(&mut self.overlay) {
            self.durable[offset..offset + bytes.len()].copy_from_slice(&bytes);
            self.vouched = self.vouched.max(synced_end.min(offset));
            self.synced_end = self.synced_end.max(offset + bytes.len());
        }
    }

    /// What a reader sees as long as the machine has power.
    fn read(&self) -> Vec<u8> {
        let mut bytes = self.durable.clone();
        for (offset, written) in &self.overlay {
            bytes[*offset..*offset + written.len()].copy_from_slice(written);
        }
        bytes
    }

    fn lose_power(&mut self, rng: &mut Rng) {
        let overlay = std::mem::take(&mut self.overlay);
        // Keeps nothing, everything, the first part, or random sectors.
        let mode = rng.below(4);
        let mut cut = false;
        for (offset, bytes) in overlay {
            let mut at = offset;
            let end = offset + bytes.len();
            while at < end {
                let sector_end = ((at / SECTOR + 1) * SECTOR).min(end);
                let kept = match mode {
                    0 => false,
                    1 => true,
                    2 => {
                        cut |= rng.chance(300);
                        !cut
                    }
                    _ => rng.chance(500),
                };
                if kept {
                    self.durable[at..sector_end].copy_from_slice(&bytes[at - offset..sector_end - offset]);
                    if mode == 3 && rng.chance(100) {
                        let flipped = rng.between(at as u64, sector_end as u64 - 1) as usize;
                        self.durable[flipped] ^= 1 << rng.below(8);
                    }
                }
                at = sector_end;
            }
        }
    }
}

/// All data that a member stores.
#[derive(Clone, Debug)]
pub struct Disk {
    pub origin: Origin,
    pub segments: BTreeMap<u64, File>,
    pub spares: Vec<File>,
    pub spare_count: usize,
    pub segment_bytes: u64,
    pub rows: Rows,
    /// The content of the identity file: the number of starts, and the first segment that may be needed.
    pub boot: u64,
    floor: u64,
    /// No new files can be created.
    pub full: bool,
}

impl Disk {
    pub fn new(origin: Origin, segment_bytes: u64, spare_count: usize) -> Disk {
        Disk {
            origin,
            segments: BTreeMap::new(),
            spares: Vec::new(),
            spare_count,
            segment_bytes,
            rows: BTreeMap::new(),
            boot: 0,
            floor: 0,
            full: false,
        }
    }

    /// Executes an operation of the log. Returns false if the disk is full. Then the caller retries later.
    pub fn execute(&mut self, op: &WalOp) -> bool {
        match op {
            WalOp::Write { segment, offset, bytes } => {
                self.file(*segment).write(*offset as usize, bytes);
            }
            WalOp::Sync { segment } => self.file(*segment).sync(),
            WalOp::NewSegment { segment, capacity, head } => {
                let Some(file) = self.unnamed(*capacity) else { return false };
                self.name(*segment, file, head);
                self.reached(*segment);
            }
        }
        true
    }

    /// A crash during this operation. It may or may not have been executed.
    pub fn interrupt(&mut self, op: &WalOp, rng: &mut Rng) {
        // An interrupted sync may have written any part. A power loss does the same to the unsynced writes.
        if !matches!(op, WalOp::Sync { .. }) && rng.chance(500) {
            let floor = self.floor;
            self.execute(op);
            // A new segment is renamed before the identity file names it.
            self.floor = floor;
        }
    }

    fn file(&mut self, segment: u64) -> &mut File {
        self.segments.get_mut(&segment).expect("the log writes only to segments that it made")
    }

    fn unnamed(&mut self, capacity: u64) -> Option<File> {
        let spare = self.spares.iter().position(|spare| spare.durable.len() as u64 >= capacity);
        if let Some(at) = spare {
            return Some(self.spares.remove(at));
        }
        if self.full {
            return None;
        }
        Some(File { durable: vec![0; capacity as usize], ..File::default() })
    }

    fn name(&mut self, segment: u64, mut file: File, head: &[u8]) {
        file.durable = file.read();
        file.durable[..head.len()].copy_from_slice(head);
        file.overlay.clear();
        file.synced_end = head.len();
        // A head ends with an empty record, which proves that everything before it was durable.
        file.vouched = head.len() - 40;
        let before = self.segments.insert(segment, file);
        assert!(before.is_none(), "a segment is made once");
        if let Some(closed) = self.segments.get_mut(&(segment - 1)) {
            closed.vouched = closed.synced_end;
        }
    }

    /// Removes segments that the log does not need any more, and reuses them as spare files.
    pub fn recycle(&mut self, segments: impl IntoIterator<Item = u64>) {
        for segment in segments {
            let Some(file) = self.segments.remove(&segment) else { continue };
            if file.durable.len() as u64 == self.segment_bytes && self.spares.len() < 2 * self.spare_count {
                self.spares.push(file);
            }
        }
    }

    /// Creates missing spare files. Returns false if the disk is full.
    pub fn make_spares(&mut self) -> bool {
        while self.spares.len() < self.spare_count {
            if self.full {
                return false;
            }
            let durable = vec![0; self.segment_bytes as usize];
            self.spares.push(File { durable, ..File::default() });
        }
        true
    }

    pub fn lose_power(&mut self, rng: &mut Rng) {
        for file in self.segments.values_mut().chain(&mut self.spares) {
            file.lose_power(rng);
        }
    }

    /// Recovers the state and the log, as a server does at its start.
    pub fn recover(&self, bugs: Bugs) -> Result<Recovered, RecoverError> {
        self.recover_within(None, bugs)
    }

    /// The same with a budget for the memory of the state.
    pub fn recover_within(&self, budget: Option<u64>, bugs: Bugs) -> Result<Recovered, RecoverError> {
        let mut rows = RowReader::new(self.origin, 0).with_budget(budget);
        for (key, value) in &self.rows {
            rows.row(FileOffset { file: "checkpoint", offset: 0 }, key, value)?;
        }
        let loaded = rows.finish("checkpoint")?;
        let files = self.segments.iter().map(|(number, file)| SegmentFile {
            file: format!("log/{number}"),
            number: *number,
            head: file.read()[..HEADER_BYTES as usize].to_vec(),
        });
        let segments: Vec<Segment> = plan(self.origin, self.floor, files.collect())?;
        let mut log = LogReader::behind(&loaded);
        log.set_bugs(bugs);
        for segment in &segments {
            log.segment(segment, &self.segments[&segment.header.number].read())?;
        }
        let last = segments.last().map_or("log", |segment| segment.file.as_str());
        Ok(loaded.with(log.finish(last)?))
    }

    /// Creates the first segment of a start. Returns the older ones, which are not needed any more. `None` if the disk is full.
    pub fn begin(&mut self, restart: &Restart) -> Option<Vec<u64>> {
        let left: Vec<u64> = self.segments.keys().copied().collect();
        let file = self.unnamed(restart.capacity)?;
        self.name(restart.segment, file, &restart.image);
        Some(left)
    }

    /// Records a start in the identity file.
    pub fn started(&mut self, segment: u64) {
        self.boot += 1;
        self.reached(segment);
    }

    /// Records in the identity file that the log continues in this segment.
    pub fn reached(&mut self, segment: u64) {
        self.floor = segment;
    }

    /// Flips a bit in data whose damage must be detected. Returns its place, or `None` if there is no such data.
    pub fn damage(&mut self, rng: &mut Rng) -> Option<String> {
        if !self.rows.is_empty() && rng.chance(400) {
            let at = rng.below(self.rows.len() as u64) as usize;
            let (mut key, mut value) = {
                let (key, value) = self.rows.iter().nth(at).expect("it is one of them");
                (key.clone(), value.clone())
            };
            self.rows.remove(&key);
            let place = rng.below((key.len() + value.len()) as u64) as usize;
            let bit = 1 << rng.below(8);
            match place.checked_sub(key.len()) {
                None => key[place] ^= bit,
                Some(place) => value[place] ^= bit,
            }
            self.rows.insert(key, value);
            return Some(format!("row {at}, byte {place}"));
        }
        let numbers: Vec<u64> = self.segments.keys().copied().collect();
        let number = *numbers.last().filter(|_| rng.chance(700)).or_else(|| numbers.first())?;
        let file = self.file(number);
        let place = rng.below(file.vouched as u64) as usize;
        file.durable[place] ^= 1 << rng.below(8);
        Some(format!("segment {number}, byte {place} of {} that are vouched for", file.vouched))
    }
}
