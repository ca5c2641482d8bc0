//! CRC32C, the checksum of log records and checkpoint rows. It covers everything that a start reads, and processors have an instruction for
//! it.

pub fn crc32c(parts: &[&[u8]]) -> u32 {
    parts.iter().fold(0, |crc, part| crc32c::crc32c_append(crc, part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_the_castagnoli_checksum_however_its_bytes_are_parted() {
        assert_eq!(crc32c(&[b"123456789"]), 0xe306_9283);
        let bytes: Vec<u8> = (0..10_000_u32).map(|n| ((n * n) >> 3) as u8).collect();
        let whole = crc32c(&[&bytes]);
        for at in [0, 1, 7, 8, 1_023, 4_096, 9_999, 10_000] {
            let (one, other) = bytes.split_at(at);
            assert_eq!(crc32c(&[one, &[], other]), whole);
        }
        assert_eq!(crc32c(&[]), 0);
    }
}
