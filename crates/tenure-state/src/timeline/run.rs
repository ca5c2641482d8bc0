//! Recognizes a failed run of a scheduled job by its key and its JSON value.
//!
//! Members of all versions must agree on the result for any bytes. So this uses no JSON library, and does not validate the value.

use crate::known_keys::CRON_RUNS;

/// The job of a key such as `/cron/JOB/TIME`.
pub(super) fn job_of(key: &[u8]) -> Option<&[u8]> {
    let rest = key.strip_prefix(CRON_RUNS)?;
    let (job, time) = rest.split_at(rest.iter().position(|byte| *byte == b'/')?);
    (!job.is_empty() && is_number(&time[1..])).then_some(job)
}

/// Only the fields of the outermost object count.
pub(super) fn has_failed(value: &[u8]) -> bool {
    let [b'{', fields @ .., b'}'] = value.trim_ascii() else { return false };
    let mut depth = 0_usize;
    let mut is_in_text = false;
    let mut is_escaped = false;
    let ends_field = |byte: &u8| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_text = !is_in_text,
            _ if is_in_text => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => return *byte == b',' && depth == 0,
        }
        false
    };
    fields.split(ends_field).any(is_failure)
}

fn is_failure(field: &[u8]) -> bool {
    let mut parts = field.splitn(2, |byte| *byte == b':').map(<[u8]>::trim_ascii);
    match (parts.next(), parts.next()) {
        (Some(br#""lost""# | br#""timed_out""#), Some(b"true")) => true,
        (Some(br#""exit_code""#), Some([b'-', digits @ ..] | digits)) => is_number(digits) && digits != b"0",
        _ => false,
    }
}

fn is_number(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(u8::is_ascii_digit)
}
