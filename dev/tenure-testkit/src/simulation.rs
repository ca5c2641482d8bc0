//! Starts a simulation. Each has a new process of the operating system, because the code under test has global state, such as the
//! counter from which tokio seeds its runtimes. An earlier simulation would change the next one.

use std::cell::Cell;
use std::process::{self, Command};
use std::{env, panic, thread};

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

use crate::{logs, os, scheduler};

/// Set in the child process: which simulation of its test it runs.
const NUMBER_VARIABLE: &str = "TENURE_SIMULATION";
const SEED_VARIABLE: &str = "TENURE_SEED";
/// Begins the last line of a simulation that has passed.
const PASSED: &str = "passed after";
/// Unoptimized futures are large.
const STACK_BYTES: usize = 64 << 20;

type Test = Box<dyn FnOnce() -> LocalBoxFuture<'static, ()> + Send>;

thread_local! {
    /// How many simulations the test of this thread has started.
    static STARTED_COUNT: Cell<u32> = const { Cell::new(0) };
}

/// Runs a test on simulated time, in an empty working directory. The seed is 1, or the value of `TENURE_SEED`. The test fails if any
/// task panics.
///
/// It starts the test program again for this test alone. So the code before this call runs twice.
pub fn simulate(test: impl AsyncFnOnce() + Send + 'static) {
    let seed = env::var(SEED_VARIABLE).map_or(Ok(1), |seed| seed.parse());
    simulate_seed(seed.expect("TENURE_SEED must be a number"), test);
}

/// Like [`simulate`], with this seed.
pub fn simulate_seed(seed: u64, test: impl AsyncFnOnce() + Send + 'static) {
    let number = STARTED_COUNT.replace(STARTED_COUNT.get() + 1).to_string();
    match env::var(NUMBER_VARIABLE) {
        Ok(wanted) if wanted == number => run_and_exit(seed, Box::new(|| test().boxed_local())),
        Ok(_) => {}
        Err(_) => run_test_in_child(&number),
    }
}

fn run_test_in_child(number: &str) {
    let test = thread::current();
    let mut command = this_program();
    command.args([test.name().expect("a test has a name"), "--exact", "--nocapture", "--include-ignored"]);
    match run_child(command.env(NUMBER_VARIABLE, number)) {
        Ok(output) => print!("{output}"),
        Err(output) => {
            print!("{output}");
            // Unlike `panic!`, this adds no second message and backtrace.
            panic::resume_unwind(Box::new(output))
        }
    }
}

pub(crate) fn this_program() -> Command {
    Command::new(env::current_exe().expect("this program has a path"))
}

/// Runs a program that calls [`run_and_exit`]. Returns its output, as an error if the simulation has failed.
pub(crate) fn run_child(command: &mut Command) -> Result<String, String> {
    let dir = tempfile::tempdir().expect("there is a temporary directory");
    let output = command.current_dir(&dir).output().expect("this program starts again");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() && text.contains(PASSED) { Ok(text) } else { Err(text) }
}

/// Runs a simulation in this process, with sockets and files in the working directory.
pub(crate) fn run_and_exit(seed: u64, test: Test) -> ! {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        eprint!("seed {seed} failed at {:.3?}, in the process {}:", os::now(), scheduler::current());
        report(panic);
        process::exit(101);
    }));
    logs::start();
    tenure_server::raise_descriptor_limit();
    let run = move || {
        os::take_over(seed);
        let trace = scheduler::run(test());
        eprintln!("{PASSED} {:.3?} of simulated time, with the trace {trace:016x}", os::now());
        process::exit(0)
    };
    let thread = thread::Builder::new().name("simulation".into()).stack_size(STACK_BYTES).spawn(run);
    thread.expect("a thread starts").join().expect("a panic ends the process")
}
