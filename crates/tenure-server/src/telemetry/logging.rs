//! Log output. `tracing` formats the lines, and a separate thread writes them.
//!
//! Logging never blocks the server. Lines wait in a queue with a limit. If the output is too slow (a full pipe or a slow disk), lines are
//! dropped and counted. When there is space again, a line reports how many were dropped.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use crossbeam_channel::{Receiver, Sender, TrySendError};
use tracing::{Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry};

use crate::config::{LogConfig, LogFormat, LogOutput};

mod format;

use format::Style;

/// Maximum number of lines that wait for one output. Lines of the usual length take half a megabyte. Each field of a line is limited
/// to [`format::TEXT_BYTES_MAX`].
const QUEUE_LINES_MAX: usize = 4096;
/// Size of a write. It joins lines, so that a burst does not need a system call for each.
const WRITE_BYTES: usize = 64 * 1024;
/// Maximum time to write the last lines when the program ends.
const FLUSH_WAIT: Duration = Duration::from_millis(500);
/// Libraries that log every frame of every connection at the debug level.
const VERBOSE_TARGETS: [&str; 4] = ["h2", "hyper", "hyper_util", "tower"];

/// The target of lines with etcd's words and fields, for which start scripts and tests wait. They appear only under the name `etcd`.
pub const ETCD: &str = "etcd";
/// The same for the error that ends the process. It has etcd's level `fatal`.
pub const ETCD_FATAL: &str = "etcd::fatal";

/// The target of lines about administrative calls. They appear at any level.
pub(crate) const ADMIN: &str = "admin";

static LINES_DROPPED: AtomicU64 = AtomicU64::new(0);

/// Number of dropped lines since the process started.
pub(crate) fn lines_dropped() -> u64 {
    LINES_DROPPED.load(Ordering::Relaxed)
}

/// Must be kept as long as the process logs. Dropping it writes the last lines.
pub struct Logs {
    sinks: Vec<Sink>,
}

/// Sends all log lines of this process to the configured outputs. Must be called only once.
pub fn start(config: &LogConfig) -> anyhow::Result<Logs> {
    let mut sinks = Vec::new();
    let mut layers = Vec::new();
    for output in &config.outputs {
        let (file, terminal) = open(output)?;
        let style = match config.format {
            LogFormat::Json => Style::Json,
            LogFormat::Text => Style::Text { colours: terminal && wants_colours() },
        };
        let sink = Sink::start(file, style)?;
        layers.push(layer(sink.writer.clone(), style));
        sinks.push(sink);
    }
    subscriber(layers, config.level, config.has_etcd_lines)
        .try_init()
        .context("logging has already been started")?;
    Ok(Logs { sinks })
}

/// Duplicates the descriptor, so that a blocked write does not hold a lock of the standard library.
fn open(output: &LogOutput) -> anyhow::Result<(File, bool)> {
    let own = |fd: &dyn AsFd| fd.as_fd().try_clone_to_owned().map(File::from);
    match output {
        LogOutput::Stderr => Ok((own(&io::stderr())?, io::stderr().is_terminal())),
        LogOutput::Stdout => Ok((own(&io::stdout())?, io::stdout().is_terminal())),
        LogOutput::File(path) => {
            let file = OpenOptions::new().create(true).append(true).open(path);
            let file = file.with_context(|| format!("cannot open the log file {}", path.display()))?;
            Ok((file, false))
        }
    }
}

/// <https://no-color.org>: any non-empty value turns colours off.
fn wants_colours() -> bool {
    std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
        && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

type BoxedLayer = Box<dyn Layer<Registry> + Send + Sync>;

fn layer(writer: LineWriter, style: Style) -> BoxedLayer {
    tracing_subscriber::fmt::layer().with_writer(writer).event_format(style).boxed()
}

fn subscriber(layers: Vec<BoxedLayer>, level: Level, has_etcd_lines: bool) -> impl Subscriber + Send + Sync {
    let quiet = VERBOSE_TARGETS.map(|target| (target, LevelFilter::WARN.min(level.into())));
    let of_etcd = if has_etcd_lines { level.into() } else { LevelFilter::OFF };
    let filter = Targets::new()
        .with_default(level)
        .with_targets(quiet)
        .with_target(ETCD, of_etcd)
        .with_target(ADMIN, Level::INFO);
    tracing_subscriber::registry().with(layers.with_filter(filter))
}

/// An output, and the thread that writes to it.
struct Sink {
    writer: LineWriter,
    finished: Receiver<()>,
}

impl Sink {
    fn start(output: impl Write + Send + 'static, style: Style) -> anyhow::Result<Sink> {
        let (lines, queue) = crossbeam_channel::bounded(QUEUE_LINES_MAX);
        let (finish, finished) = crossbeam_channel::bounded(1);
        let missing = Arc::new(AtomicU64::new(0));
        let writer = LineWriter { lines, missing: missing.clone() };
        std::thread::Builder::new()
            .name("logging".to_owned())
            .spawn(move || {
                write_lines(output, style, &queue, &missing);
                let _ = finish.send(());
            })
            .context("cannot start the thread that writes the log")?;
        Ok(Sink { writer, finished })
    }
}

impl Drop for Logs {
    fn drop(&mut self) {
        for sink in self.sinks.drain(..) {
            // An empty line ends the thread. Closing the channel is not possible, because the subscriber keeps a sender as long as the
            // process runs.
            if sink.writer.lines.send_timeout(Vec::new(), FLUSH_WAIT).is_ok() {
                let _ = sink.finished.recv_timeout(FLUSH_WAIT);
            }
        }
    }
}

fn write_lines(mut output: impl Write, style: Style, queue: &Receiver<Vec<u8>>, missing: &AtomicU64) {
    let mut buffer = Vec::with_capacity(WRITE_BYTES);
    let mut end = false;
    while !end {
        let Ok(first) = queue.recv() else { return };
        let mut line_count = 0;
        for line in std::iter::once(first).chain(queue.try_iter()) {
            if line.is_empty() {
                end = true;
                break;
            }
            buffer.extend_from_slice(&line);
            line_count += 1;
            if buffer.len() >= WRITE_BYTES {
                break;
            }
        }
        match missing.swap(0, Ordering::Relaxed) {
            0 => {}
            lines => buffer.extend_from_slice(style.missing(lines).as_bytes()),
        }
        // The server continues if the log cannot be written. The metrics count the lost lines.
        if output.write_all(&buffer).is_err() {
            LINES_DROPPED.fetch_add(line_count, Ordering::Relaxed);
        }
        buffer.clear();
    }
}

/// The writer that `tracing` uses.
#[derive(Clone)]
struct LineWriter {
    lines: Sender<Vec<u8>>,
    missing: Arc<AtomicU64>,
}

impl MakeWriter<'_> for LineWriter {
    type Writer = LineWriter;

    fn make_writer(&self) -> LineWriter {
        self.clone()
    }
}

impl Write for LineWriter {
    /// Gets one whole line per call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Err(TrySendError::Full(_)) = self.lines.try_send(line.to_vec()) {
            self.missing.fetch_add(1, Ordering::Relaxed);
            LINES_DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
