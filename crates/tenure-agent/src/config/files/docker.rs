//! The files of `docker run --env-file`. Everything after the `=` is the value, including quotes, spaces and `#`.

use tenure_text::TextError;
use tenure_text::is_blank;

use crate::config::document::Document;

/// The size of the buffer that Docker reads a line into.
const LINE_BYTES_MAX: usize = 64 * 1024;

pub fn read(text: &str) -> Result<Document, TextError> {
    let mut items = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim_start_matches(is_blank);
        if line.contains('\r') {
            return Err(TextError::at(
                number,
                "a carriage return without a line feed does not end a line for Docker",
            ));
        }
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = line.split_once('=').ok_or_else(|| TextError::at(number, "there is no `=`"))?;
        if name.is_empty() || name.contains(is_blank) {
            return Err(TextError::at(number, "the text before `=` is not a name"));
        }
        items.push((name.to_owned(), value.into()));
    }
    Ok(Document::of_pairs(items))
}

pub fn line(name: &str, value: &str) -> Result<String, &'static str> {
    if value.contains(['\n', '\r', '\0']) {
        return Err("Docker's format has no way to write line breaks and zero bytes");
    }
    let line = format!("{name}={value}\n");
    if line.len() > LINE_BYTES_MAX { Err("Docker reads only lines of up to 64 KiB") } else { Ok(line) }
}
