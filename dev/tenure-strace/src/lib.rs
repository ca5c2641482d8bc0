//! Parses the output of strace, for the crash tests of the storage and of the program.

use std::collections::HashMap;

/// A system call. Calls that strace split, because another thread came between, are joined.
#[derive(Debug)]
pub struct Call {
    pub name: String,
    pub arguments: String,
    pub result: String,
    /// The lines of the trace in which it began and ended.
    pub began: usize,
    pub ended: usize,
}

impl Call {
    /// The first argument, which is a descriptor for most calls.
    pub fn first(&self) -> &str {
        self.arguments.split([',', '<', ' ']).next().unwrap_or_default()
    }

    pub fn failed(&self) -> bool {
        self.result.starts_with('-') || self.result.starts_with('?')
    }
}

/// Parses a trace of `strace -f -o`. Returns the calls in the order in which they ended. `close` counts from its beginning: another thread
/// can get its descriptor before it ends.
pub fn read(trace: &str) -> Vec<Call> {
    let mut begun: HashMap<&str, (usize, String)> = HashMap::new();
    let mut calls = Vec::new();
    for (number, line) in trace.lines().enumerate() {
        let Some((thread, rest)) = line.split_once(' ') else { continue };
        let rest = rest.trim_start();
        if rest.starts_with("+++") || rest.starts_with("---") {
            continue;
        }
        if let Some(beginning) = rest.strip_suffix("<unfinished ...>") {
            begun.insert(thread, (number, beginning.trim_end().to_owned()));
            continue;
        }
        let (began, text) = match rest.strip_prefix("<... ") {
            None => (number, rest.to_owned()),
            Some(resumed) => {
                let (_, end) = resumed.split_once(" resumed>").expect("a call that is resumed");
                let (began, beginning) = begun.remove(thread).expect("it began before");
                (began, beginning + end)
            }
        };
        let Some((name, text)) = text.split_once('(') else { continue };
        let Some((arguments, result)) = text.rsplit_once(" = ") else { continue };
        calls.push(Call {
            name: name.to_owned(),
            arguments: arguments.trim_end().trim_end_matches(')').to_owned(),
            result: result.to_owned(),
            began,
            ended: number,
        });
    }
    calls.sort_by_key(|call| if call.name == "close" { call.began } else { call.ended });
    calls
}

/// The bytes of a string that strace wrote with `-xx`.
pub fn bytes(quoted: &str) -> Vec<u8> {
    let digits = quoted.trim().trim_matches('"').split("\\x").skip(1);
    digits.map(|byte| u8::from_str_radix(byte, 16).expect("two digits")).collect()
}

/// The quoted strings of a call's arguments.
pub fn strings(arguments: &str) -> Vec<Vec<u8>> {
    arguments.split('"').skip(1).step_by(2).map(bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_lines_of_a_trace_are_joined() {
        let trace = "7 openat(AT_FDCWD, \"\\x2f\\x61\", O_RDWR|O_CREAT, 0600) = 3\n\
                 7 fdatasync(3 <unfinished ...>\n\
                 8 pwrite64(4, \"\\x00\\x0a\", 2, 512) = 2\n\
                 7 <... fdatasync resumed>)          = -1 EIO (Input/output error) (INJECTED)\n\
                 7 --- SIGABRT {si_signo=SIGABRT} ---\n\
                 7 +++ killed by SIGABRT +++\n";
        let calls = read(trace);
        assert_eq!(
            calls.iter().map(|call| call.name.as_str()).collect::<Vec<_>>(),
            ["openat", "pwrite64", "fdatasync"]
        );
        assert_eq!((calls[2].first(), calls[2].began, calls[2].ended, calls[2].failed()), ("3", 1, 3, true));
        assert_eq!(strings(&calls[0].arguments), [b"/a"]);
        assert_eq!((strings(&calls[1].arguments), calls[1].failed()), (vec![vec![0, 10]], false));
    }

    #[test]
    fn a_descriptor_belongs_to_the_thread_that_opened_it_last() {
        let trace = "7 close(12 <unfinished ...>\n\
                 8 openat(AT_FDCWD, \"\\x2f\", O_RDONLY) = 12\n\
                 7 <... close resumed>) = 0\n\
                 8 fsync(12) = 0\n";
        let names: Vec<_> = read(trace).into_iter().map(|call| call.name).collect();
        assert_eq!(names, ["close", "openat", "fsync"]);
    }
}
