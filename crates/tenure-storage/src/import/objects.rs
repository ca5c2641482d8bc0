//! Splits an export into its JSON objects, also after jq, PowerShell or an editor has saved it. Only one object is in memory at a time.

use std::io::{BufRead, BufReader, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use serde_json::error::Category;
use tenure_replica::disk::snapshot::VALUE_BYTES_MAX;

use super::ImportError;
use crate::export_format::Line;

/// The largest row that members can send each other, in base64.
const OBJECT_BYTES_MAX: usize = VALUE_BYTES_MAX / 3 * 4;

/// Calls `take` with each object and the number of its first line. An object is on one line, or indented between the lines `{` and `}`.
pub(super) fn for_each(
    input: &mut dyn BufRead,
    mut take: impl FnMut(u64, Line) -> Result<(), ImportError>,
) -> Result<(), ImportError> {
    let mut object = |line, text: &str| take(line, parse(line, text)?);
    let mut indented: Option<(u64, String)> = None;
    for_each_line(input, |number, line| {
        match &mut indented {
            None if line.is_empty() => {}
            None if line == "{" => indented = Some((number, line.to_owned())),
            None => object(number, line)?,
            Some((first, text)) => {
                text.extend(["\n", line]);
                check_size(*first, text.len())?;
                if line == "}" {
                    object(*first, text)?;
                    indented = None;
                }
            }
        }
        Ok(())
    })?;
    indented.map_or(Ok(()), |(first, text)| object(first, &text))
}

fn parse(first: u64, text: &str) -> Result<Line, ImportError> {
    match text.trim_start().chars().next() {
        Some('{') => {}
        Some('[') => {
            return Err(invalid(first, "expected an object, not an array; convert it with jq -c '.[]'"));
        }
        _ => return Err(invalid(first, "expected a JSON object, as `tenure export` writes them")),
    }
    serde_json::from_str(text).map_err(|error| {
        // The position in the message counts from the start of the object.
        let message = error.to_string();
        let message =
            message.trim_end_matches(&format!(" at line {} column {}", error.line(), error.column()));
        match error.classify() {
            Category::Eof => {
                invalid(first, "the object is cut off. Use a complete export, or remove the object")
            }
            Category::Syntax | Category::Io => {
                let line = first + error.line().saturating_sub(1) as u64;
                invalid(line, format!("invalid JSON in column {}: {message}", error.column()))
            }
            Category::Data if message.starts_with("unknown") => {
                invalid(first, format!("{message}. If a newer version wrote the export, use that version"))
            }
            Category::Data => invalid(first, message),
        }
    })
}

/// Calls `take` with the number and the text of each line, without white space at its end.
fn for_each_line(
    input: &mut dyn BufRead,
    mut take: impl FnMut(u64, &str) -> Result<(), ImportError>,
) -> Result<(), ImportError> {
    let utf8 = DecodeReaderBytesBuilder::new().utf8_passthru(true).build(input);
    let mut input = BufReader::new(utf8);
    let mut number = 1;
    loop {
        let mut bytes = Vec::new();
        let mut limited = (&mut input).take(OBJECT_BYTES_MAX as u64 + 1);
        limited.read_until(b'\n', &mut bytes).map_err(ImportError::Io)?;
        if bytes.is_empty() {
            return Ok(());
        }
        check_size(number, bytes.len())?;
        let text = tenure_text::decode(&bytes).map_err(|_| match number {
            1 => invalid(1, "it is not text. Unpack a compressed export, or save it as UTF-8. For a backup, use `tenure snapshot restore`"),
            _ => invalid(number, "it is cut off, or its encoding is invalid; save the whole export as UTF-8"),
        })?;
        for line in text.lines() {
            take(number, line.trim_end())?;
            number += 1;
        }
    }
}

fn check_size(line: u64, bytes: usize) -> Result<(), ImportError> {
    if bytes > OBJECT_BYTES_MAX {
        return Err(invalid(line, format!("the object has more than {OBJECT_BYTES_MAX} bytes")));
    }
    Ok(())
}

pub(super) fn invalid(line: u64, cause: impl Into<String>) -> ImportError {
    ImportError::Invalid { line, cause: cause.into() }
}
