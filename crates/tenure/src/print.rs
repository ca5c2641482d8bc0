//! All output of the client commands: tables for people, JSON and YAML for programs, plain names for shells. Colours are used on terminals
//! only. Control characters are escaped here, so that no command can forget it.

mod json;
pub mod notes;
pub mod progress;
pub mod shell;

use std::{
    env,
    fmt::Write as _,
    fs::File,
    io::{self, BufWriter, IsTerminal, Write},
    iter,
};

use clap::ValueEnum;
use serde::Serialize;
use tenure_text::escape;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

pub use shell::quoted;
pub use tenure_text::{escape::shown, show::date};

/// The output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// A table, for people
    Table,
    /// One JSON document; for watches and renewals, one per line
    Json,
    /// The same data as YAML
    Yaml,
    /// Only the keys or IDs, one per line
    Name,
}

/// The colours of the output.
#[derive(Debug, Clone, Copy)]
pub enum Colour {
    Heading,
    Good,
    Bad,
}

impl Colour {
    fn code(self) -> &'static str {
        match self {
            Colour::Heading => "1",
            Colour::Good => "32",
            Colour::Bad => "31",
        }
    }
}

/// In tables on a terminal, wider values are cut.
const CELL_WIDTH_MAX: usize = 80;

/// A wider cell does not widen its column. Otherwise, one long value would add its length to every line.
const COLUMN_WIDTH_MAX: usize = 256;

/// Standard output. Write errors are returned and do not panic, because a closed pipe is not a reason to crash.
pub struct Out {
    format: Format,
    terminal: bool,
    colour: bool,
    writer: BufWriter<Box<dyn Write + Send + Sync>>,
}

impl Out {
    pub fn new(format: Format) -> Out {
        let terminal = io::stdout().is_terminal();
        Out {
            format,
            terminal,
            colour: terminal && colour_wanted(),
            writer: BufWriter::new(Box::new(io::stdout())),
        }
    }

    /// The same output for another thread. It does not use the lock of standard output, so the program can exit while this thread is blocked.
    pub fn for_thread(&self) -> io::Result<Out> {
        let file = File::from(rustix::io::dup(io::stdout())?);
        Ok(Out { writer: BufWriter::new(Box::new(file)), ..*self })
    }

    pub fn format(&self) -> Format {
        self.format
    }

    pub fn is_terminal(&self) -> bool {
        self.terminal
    }

    pub fn line(&mut self, text: &str) -> io::Result<()> {
        writeln!(self.writer, "{}", escape::line(text))
    }

    /// A part of a line. [`Out::line`] prints the last part.
    pub fn part(&mut self, colour: impl Into<Option<Colour>>, text: &str) -> io::Result<()> {
        let colour = colour.into().filter(|_| self.colour);
        write!(self.writer, "{}", paint(colour, &escape::line(text)))
    }

    pub fn coloured_line(&mut self, colour: Colour, text: &str) -> io::Result<()> {
        self.part(colour, text)?;
        self.line("")
    }

    /// Data for programs. A pipe or a file gets it unchanged.
    pub fn raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.terminal {
            return write!(self.writer, "{}", escape::lines(&String::from_utf8_lossy(bytes)));
        }
        self.writer.write_all(bytes)
    }

    /// A value for programs, followed by a line break.
    pub fn raw_line(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.raw(bytes)?;
        self.line("")
    }

    /// One JSON document over several lines, or one YAML document.
    pub fn document<T: Serialize>(&mut self, value: &T) -> anyhow::Result<()> {
        if self.format == Format::Yaml {
            self.raw(tenure_text::yaml::write(value)?.as_bytes())?;
        } else {
            serde_json::to_writer_pretty(json::Escaped(&mut self.writer), value).map_err(io::Error::from)?;
            self.line("")?;
        }
        Ok(())
    }

    /// One of many events: a JSON line, or a YAML document. It is flushed at once, because a program may be waiting for it.
    pub fn event<T: Serialize>(&mut self, value: &T) -> anyhow::Result<()> {
        if self.format == Format::Yaml {
            self.line("---")?;
            self.raw(tenure_text::yaml::write(value)?.as_bytes())?;
        } else {
            serde_json::to_writer(json::Escaped(&mut self.writer), value).map_err(io::Error::from)?;
            self.line("")?;
        }
        Ok(self.flush()?)
    }

    pub fn table(&mut self, heading: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
        let text = self.lay_out(heading, rows);
        let first = text.lines().next().unwrap_or_default();
        self.coloured_line(Colour::Heading, first)?;
        self.writer.write_all(&text.as_bytes()[first.len() + 1..])
    }

    /// Prints more rows of a table that was printed before.
    pub fn more_rows(&mut self, heading: &[&str], rows: &[Vec<String>]) -> io::Result<()> {
        let text = self.lay_out(heading, rows);
        let rows = text.find('\n').map_or(0, |end| end + 1);
        self.writer.write_all(&text.as_bytes()[rows..])
    }

    fn lay_out(&self, heading: &[&str], rows: &[Vec<String>]) -> String {
        lay_out(heading, rows, if self.terminal { CELL_WIDTH_MAX } else { usize::MAX })
    }

    /// The height of the terminal in lines. `None` if the output goes elsewhere.
    pub fn height(&self) -> Option<usize> {
        let size = if self.terminal { rustix::termios::tcgetwinsize(io::stdout()).ok() } else { None };
        size.map(|size| usize::from(size.ws_row))
    }

    /// Replaces the last lines on a terminal with what `print` prints. Long lines are cut, because otherwise they would take two.
    pub fn replace(
        &mut self,
        line_count: usize,
        print: impl FnOnce(&mut Out) -> io::Result<()>,
    ) -> io::Result<()> {
        if line_count > 0 {
            write!(self.writer, "\x1b[{line_count}F\x1b[J")?;
        }
        write!(self.writer, "\x1b[?7l")?;
        let printed = print(self);
        write!(self.writer, "\x1b[?7h")?;
        printed.and_then(|()| self.flush())
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

fn paint(colour: Option<Colour>, text: &str) -> String {
    colour.map_or_else(|| text.to_owned(), |colour| format!("\x1b[{}m{text}\x1b[0m", colour.code()))
}

/// As defined by no-color.org: a non-empty NO_COLOR turns colours off.
fn colour_wanted() -> bool {
    env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Prints a note on standard error that is not part of the answer.
pub fn note(text: &str) {
    notes::write(&escape::lines(text));
}

/// Prints a warning on standard error. The command continues.
pub fn warn(text: &str) {
    notes::write(&paint_error(&escape::lines(text)));
}

pub fn error(error: &anyhow::Error) {
    notes::write(&format!("{} {}", paint_error("error:"), escape::lines(&format!("{error:#}"))));
}

fn paint_error(text: &str) -> String {
    paint((io::stderr().is_terminal() && colour_wanted()).then_some(Colour::Bad), text)
}

/// Columns as wide as their widest cell, two spaces apart, and nothing after the last one. Widths are those of a terminal, where most
/// Chinese, Japanese and Korean characters and emoji take two columns, and combining characters none.
fn lay_out(heading: &[&str], rows: &[Vec<String>], limit: usize) -> String {
    let cut = |cell: &str| -> String {
        if cell.width() <= limit {
            return cell.to_owned();
        }
        let mut width = 1;
        let is_too_wide = |one: char| {
            width += one.width().unwrap_or(0);
            width > limit
        };
        let end = cell.find(is_too_wide).unwrap_or(cell.len());
        format!("{}…", &cell[..end])
    };
    let mut lines: Vec<Vec<String>> = vec![heading.iter().map(|&cell| cell.to_owned()).collect()];
    lines.extend(rows.iter().map(|row| row.iter().map(|cell| cut(&escape::line(cell))).collect()));
    let mut widths = vec![0; heading.len()];
    for line in &lines {
        for (width, cell) in widths.iter_mut().zip(line) {
            *width = (*width).max(Some(cell.width()).filter(|own| *own <= COLUMN_WIDTH_MAX).unwrap_or(0));
        }
    }
    let mut text = String::new();
    for line in &lines {
        let mut padded = String::new();
        for (width, cell) in widths.iter().zip(line) {
            padded.push_str(cell);
            padded.extend(iter::repeat_n(' ', width.saturating_sub(cell.width()) + 2));
        }
        let _ = writeln!(text, "{}", padded.trim_end());
    }
    text
}

/// A size in KiB, MiB, GiB or TiB.
pub fn size(bytes: i64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut unit = "B";
    for next in UNITS {
        if value < 1024.0 {
            break;
        }
        value /= 1024.0;
        unit = next;
    }
    if unit == "B" { format!("{bytes} B") } else { format!("{value:.1} {unit}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = vec![vec!["a".into(), "long value".into()], vec!["longer".into(), "v".into()]];
        assert_eq!(lay_out(&["KEY", "VALUE"], &rows, 80), "KEY     VALUE\na       long value\nlonger  v\n");
        assert_eq!(lay_out(&["KEY", "VALUE"], &rows, 5), "KEY    VALUE\na      long…\nlong…  v\n");
    }

    #[test]
    fn a_very_wide_cell_does_not_widen_other_lines() {
        let wide = "x".repeat(COLUMN_WIDTH_MAX + 1);
        let rows = vec![vec![wide.clone(), "1".into()], vec!["a".into(), "2".into()]];
        assert_eq!(lay_out(&["KEY", "N"], &rows, usize::MAX), format!("KEY  N\n{wide}  1\na    2\n"));
    }

    #[test]
    fn columns_stay_aligned_after_text_of_any_width() {
        let cells = ["日本語", "한국어", "🦀🚀", "❤️", "👩‍🚀", "e\u{301}te\u{301}", "ｆｕｌｌ", "plain"];
        let rows: Vec<_> = cells.iter().map(|cell| vec![(*cell).into(), "v".into()]).collect();
        for limit in [80, 4] {
            let text = lay_out(&["KEY", "VALUE"], &rows, limit);
            let starts: Vec<_> =
                text.lines().map(|line| line[..line.find(['v', 'V']).expect("a value")].width()).collect();
            assert!(starts.iter().all(|start| *start == starts[0]), "{limit}: {starts:?}\n{text}");
        }
        let rows = vec![vec!["日本語".into()]];
        assert_eq!(lay_out(&["KEY"], &rows, 4), "KEY\n日…\n");
    }

    #[test]
    fn colours_are_left_out_where_they_are_not_wanted() {
        assert_eq!(paint(None, "x"), "x");
        assert_eq!(paint(Some(Colour::Bad), "x"), "\x1b[31mx\x1b[0m");
    }

    #[test]
    fn yaml_shows_what_json_shows_in_the_same_order() {
        #[derive(Serialize)]
        #[serde(rename_all = "lowercase")]
        enum Answer {
            Get { zebra: u64, ape: &'static str },
        }
        let answers = vec![Answer::Get { zebra: u64::MAX, ape: "x" }];
        let yaml = tenure_text::yaml::write(&answers).expect("plain data");
        assert_eq!(yaml, "- get:\n    zebra: 18446744073709551615\n    ape: x\n");
    }

    #[test]
    fn sizes_are_short() {
        assert_eq!(size(0), "0 B");
        assert_eq!(size(1023), "1023 B");
        assert_eq!(size(24576), "24.0 KiB");
        assert_eq!(size(2 << 30), "2.0 GiB");
    }
}
