//! Reads numbers and byte strings from the fuzzer's input. After its end, all bytes are zero.

pub(crate) struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    pub(crate) fn new(data: &'a [u8]) -> Cursor<'a> {
        Cursor(data)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the remaining input. Nothing is left afterwards.
    pub(crate) fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }

    /// At most `len` bytes.
    pub(crate) fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// A byte string that starts with its length, which is up to 255 or 65,535 bytes.
    pub(crate) fn short(&mut self) -> &'a [u8] {
        let len = self.u8();
        self.take(len.into())
    }

    pub(crate) fn long(&mut self) -> &'a [u8] {
        let len = self.u16();
        self.take(len.into())
    }

    pub(crate) fn u8(&mut self) -> u8 {
        self.number::<1>()[0]
    }

    pub(crate) fn u16(&mut self) -> u16 {
        u16::from_le_bytes(self.number())
    }

    pub(crate) fn u32(&mut self) -> u32 {
        u32::from_le_bytes(self.number())
    }

    /// Usually a small number, sometimes one near the maximum. Other numbers rarely find bugs.
    pub(crate) fn u64(&mut self) -> u64 {
        match self.u8() {
            small @ 0..=199 => small.into(),
            medium @ 200..=239 => u64::from(medium - 200) << 8 | u64::from(self.u8()),
            near_end @ 240..=247 => u64::MAX - u64::from(near_end - 240),
            near_sign @ 248..=251 => (1 << 63) - 1 + u64::from(near_sign - 248),
            _ => u64::from_le_bytes(self.number()),
        }
    }

    pub(crate) fn i64(&mut self) -> i64 {
        self.u64().cast_signed()
    }

    fn number<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        let taken = self.take(N);
        bytes[..taken.len()].copy_from_slice(taken);
        bytes
    }
}
