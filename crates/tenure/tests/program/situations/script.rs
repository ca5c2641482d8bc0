//! A supervised command that is hard to stop: it survives signals, and has a child in another session.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::harness::{Signal, is_alive, send_signal, wait_for};

pub const EXIT_CODE: i32 = 7;

const RECORDED: [Signal; 7] =
    [Signal::TERM, Signal::INT, Signal::QUIT, Signal::HUP, Signal::USR1, Signal::USR2, Signal::WINCH];

/// Runs as `sh script` in its directory.
pub struct Script {
    dir: PathBuf,
}

impl Script {
    pub fn write(dir: &Path) -> Script {
        let recorded = RECORDED.map(|signal| signal.as_raw().to_string()).join(" ");
        // Only Linux can track a process that leaves the group. Elsewhere, it ignores the group's signals instead.
        let apart =
            if cfg!(feature = "portable") { "env --ignore-signal --default-signal=TERM" } else { "setsid" };
        let text = format!(
            r#"exec > /dev/null 2>&1
            for number in {recorded}; do trap "echo $number >> signals" $number; done
            trap 'exit {EXIT_CODE}' ALRM
            {apart} sh -c 'echo $PPID $$ >> processes; exec sleep 600' &
            while kill -0 $!; do wait; done
            trap "" TERM
            exec sleep 600"#
        );
        fs::write(dir.join("script"), text).expect("a file");
        Script { dir: dir.to_owned() }
    }

    pub fn has_started(&self) -> bool {
        !self.processes().is_empty()
    }

    /// Whether none of its processes runs.
    pub fn has_ended(&self) -> bool {
        !self.processes().into_iter().any(is_alive)
    }

    /// Waits for its start. It must not have been signalled, stopped or restarted.
    pub fn runs_undisturbed(&self) {
        wait_for("the command starts", || self.has_started());
        let alive: Vec<bool> = self.processes().into_iter().map(is_alive).collect();
        assert_eq!(alive, [true, true], "the command and its child were stopped or restarted");
        self.receives(&[]);
    }

    /// Waits for the last of these signals. It must have received no others.
    pub fn receives(&self, signals: &[Signal]) {
        let expected: Vec<u32> = signals.iter().map(|signal| signal.as_raw().cast_unsigned()).collect();
        wait_for(&format!("the command receives {signals:?}"), || {
            self.numbers("signals").len() >= expected.len()
        });
        assert_eq!(self.numbers("signals"), expected, "the command has received other signals");
    }

    pub fn forget_signals(&self) {
        fs::remove_file(self.dir.join("signals")).expect("it has received some");
    }

    /// Makes the shell exit and leave its child behind.
    pub fn exit(&self) {
        send_signal(self.processes()[0], Signal::ALARM);
    }

    /// The shell and its child, for each start.
    fn processes(&self) -> Vec<u32> {
        self.numbers("processes")
    }

    fn numbers(&self, file: &str) -> Vec<u32> {
        let text = fs::read_to_string(self.dir.join(file)).unwrap_or_default();
        text.split_whitespace().map(|number| number.parse().expect("a number")).collect()
    }
}
