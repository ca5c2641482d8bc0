//! The format of log lines: text for people, or JSON like etcd's logger, which log collectors support.

use std::fmt::{self, Write};
use std::time::SystemTime;

use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

/// The length at which messages and values are truncated. Truncating the line instead would drop its other fields, and make it invalid
/// JSON.
pub(super) const TEXT_BYTES_MAX: usize = 4 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Text { colours: bool },
    Json,
}

impl<S, N> FormatEvent<S, N> for Style
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let metadata = event.metadata();
        let mut fields = Fields { style: *self, message: String::new(), others: String::new() };
        event.record(&mut fields);
        let caller = metadata.file().zip(metadata.line());
        let level = if metadata.target() == super::ETCD_FATAL { "FATAL" } else { metadata.level().as_str() };
        let line = self.line(SystemTime::now(), level, caller, &fields.message, &fields.others);
        writer.write_str(&line)
    }
}

impl Style {
    /// Reports dropped lines, at the place where they are missing.
    pub(super) fn missing(self, line_count: u64) -> String {
        let message =
            format!("{line_count} log lines were dropped here, because the log output was too slow");
        self.line(SystemTime::now(), "WARN", None, &message, "")
    }

    fn line(
        self,
        now: SystemTime,
        level: &str,
        caller: Option<(&str, u32)>,
        message: &str,
        others: &str,
    ) -> String {
        let time = humantime::format_rfc3339_micros(now);
        let mut line = String::with_capacity(128);
        let _ = match self {
            Style::Text { colours } => {
                let message = escaped(message, &[]);
                if colours {
                    let colour = match level {
                        "FATAL" | "ERROR" => 31,
                        "WARN" => 33,
                        "INFO" => 32,
                        _ => 34,
                    };
                    writeln!(line, "\x1b[2m{time}\x1b[0m \x1b[{colour}m{level:>5}\x1b[0m {message}{others}")
                } else {
                    writeln!(line, "{time} {level:>5} {message}{others}")
                }
            }
            Style::Json => {
                let level = level.to_ascii_lowercase();
                let _ = write!(line, "{{\"level\":\"{level}\",\"ts\":\"{time}\"");
                if let Some((file, number)) = caller {
                    // As in etcd, the folder and the file.
                    let start = file.rmatch_indices('/').nth(1).map_or(0, |(slash, _)| slash + 1);
                    let caller = json(&format!("{}:{number}", &file[start..]));
                    let _ = write!(line, ",\"caller\":{caller}");
                }
                writeln!(line, ",\"msg\":{}{others}}}", json(message))
            }
        };
        line
    }
}

/// Collects the fields of one event.
struct Fields {
    style: Style,
    message: String,
    others: String,
}

impl Fields {
    /// `value` must be valid JSON.
    fn push(&mut self, field: &Field, value: &str) {
        let name = field.name();
        let _ = match self.style {
            Style::Json => write!(self.others, ",{}:{value}", json(name)),
            Style::Text { colours: true } => write!(self.others, " \x1b[2m{name}=\x1b[0m{value}"),
            Style::Text { colours: false } => write!(self.others, " {name}={value}"),
        };
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.message.push_str(value);
            return;
        }
        let plain = |c: char| c.is_ascii_graphic() && !matches!(c, '"' | '\\' | '=');
        match self.style {
            Style::Text { .. } if !value.is_empty() && value.chars().all(plain) => {
                self.push(field, &escaped(value, &[]))
            }
            _ => self.push(field, &json(value)),
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.push(field, &value.to_string());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.push(field, &value.to_string());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.push(field, if value { "true" } else { "false" });
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        if value.is_finite() {
            self.push(field, &value.to_string());
        } else {
            self.record_str(field, &value.to_string());
        }
    }
}

fn json(text: &str) -> String {
    format!("\"{}\"", escaped(text, &['"', '\\']))
}

/// Escapes control characters and those in `special`, as in JSON. All text in the log passes through here, so that data from clients
/// cannot imitate log lines or control a terminal.
fn escaped(text: &str, special: &[char]) -> String {
    let mut shown = String::with_capacity(text.len().min(TEXT_BYTES_MAX));
    for c in text.chars() {
        if shown.len() >= TEXT_BYTES_MAX {
            shown.push('…');
            break;
        }
        if matches!(c, '\n' | '\r' | '\t') || special.contains(&c) {
            shown.extend(c.escape_default());
        } else if c.is_control() || changes_layout(c) {
            let _ = write!(shown, "\\u{:04x}", u32::from(c));
        } else {
            shown.push(c);
        }
    }
    shown
}

/// Unicode's separators of lines and paragraphs, and its controls for the direction of text.
fn changes_layout(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn line(style: Style, message: &str, others: &str) -> String {
        let time = SystemTime::UNIX_EPOCH + Duration::from_micros(1_796_000_000_000_001);
        style.line(time, "WARN", Some(("crates/tenure-server/src/listen.rs", 7)), message, others)
    }

    #[test]
    fn lines_for_people_and_for_machines() {
        let plain = Style::Text { colours: false };
        assert_eq!(
            line(plain, "it is full", " used=7"),
            "2026-11-30T00:53:20.000001Z  WARN it is full used=7\n"
        );
        assert_eq!(
            line(Style::Text { colours: true }, "x", ""),
            "\x1b[2m2026-11-30T00:53:20.000001Z\x1b[0m \x1b[33m WARN\x1b[0m x\n"
        );
        assert_eq!(
            line(Style::Json, "say \"hi\"\n", ",\"used\":7"),
            "{\"level\":\"warn\",\"ts\":\"2026-11-30T00:53:20.000001Z\",\"caller\":\"src/listen.rs:7\",\
             \"msg\":\"say \\\"hi\\\"\\n\",\"used\":7}\n"
        );
    }

    #[test]
    fn what_a_client_sent_cannot_make_a_line_of_its_own() {
        let plain = Style::Text { colours: false };
        let forged = line(plain, "key a\n2026-01-01 INFO all is well\x1b[2J", "");
        assert_eq!(forged.matches('\n').count(), 1, "{forged:?}");
        assert!(!forged.contains('\x1b'), "{forged:?}");
    }
}
