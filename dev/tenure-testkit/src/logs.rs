//! Prints the log of all processes with the simulated time, and keeps it for tests. `TENURE_LOG` chooses what is logged, for example
//! `info,tenure_client=debug`. The choice does not change the run.

use std::collections::BTreeMap;
use std::env;
use std::sync::{Mutex, MutexGuard};

use tracing::{Event, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use crate::{os, scheduler};

static LOGS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

pub(crate) fn start() {
    let filter = env::var("TENURE_LOG").unwrap_or_else(|_| "info".to_owned());
    let filter: Targets = filter.parse().expect("TENURE_LOG must look like info,tenure_client=debug");
    let subscriber = tracing_subscriber::registry().with(filter).with(Recorder);
    tracing::subscriber::set_global_default(subscriber).expect("a process runs one simulation");
}

/// What the processes with this name have logged.
pub(crate) fn of(process: &str) -> String {
    logs().get(process).cloned().unwrap_or_default()
}

fn logs() -> MutexGuard<'static, BTreeMap<String, String>> {
    LOGS.lock().expect("a panic ends the process")
}

struct Recorder;

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let process = scheduler::current();
        let mut line = format!("{:8.3} {process:7} {:5} ", os::now().as_secs_f64(), event.metadata().level());
        DefaultFields::new().format_fields(Writer::new(&mut line), event).expect("a string takes any text");
        line.push('\n');
        eprint!("{line}");
        logs().entry(process.to_string()).or_default().push_str(&line);
    }
}
