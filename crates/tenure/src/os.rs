//! The functions that differ between Linux and other systems. Most of them inspect or signal processes. `linux` and `portable` have the
//! same functions, and `linux` documents them.

#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod linux;
#[cfg(any(test, feature = "portable", not(target_os = "linux")))]
#[cfg_attr(test, allow(dead_code, reason = "on Linux, only its own tests call it"))]
mod portable;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use self::linux::*;
#[cfg(any(feature = "portable", not(target_os = "linux")))]
pub use self::portable::*;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Process {
    pub id: i32,
    pub parent: i32,
    pub group: i32,
    pub session: i32,
    /// All its threads have ended, but its parent has not asked for its status yet.
    pub is_zombie: bool,
    /// A signal has paused it.
    pub is_stopped: bool,
    /// Its group gets the signals of its terminal.
    pub is_in_foreground: bool,
    pub name: Vec<u8>,
    /// In a unit of the system. `None` if the process cannot be read.
    pub started: Option<u64>,
}

#[cfg(test)]
mod tests {
    use std::{
        os::unix::process::CommandExt,
        process::{Command, Stdio},
    };

    use super::*;

    #[test]
    fn all_systems_describe_a_process_in_the_same_way() {
        let mut child =
            Command::new("cat").arg("-u").process_group(0).stdin(Stdio::piped()).spawn().expect("it runs");
        let id = child.id().cast_signed();
        // It is 0 if the session's leader is outside this PID namespace.
        let session = process(std::process::id().cast_signed()).expect("it is running").session;
        let in_table = portable::processes().into_iter().find(|process| process.id == id);
        for found in [process(id), portable::process(id), in_table] {
            let found = found.expect("it is running");
            assert_eq!((found.parent.cast_unsigned(), found.group), (std::process::id(), id));
            assert_eq!(found.session, session);
            assert!(!found.is_zombie && !found.is_stopped && !found.is_in_foreground);
        }
        let own = std::process::id();
        assert_eq!(portable::arguments(own.cast_signed())[0], arguments(own.cast_signed())[0]);
        child.wait().expect("it ends with its input");
        assert_eq!((process(id), portable::process(id)), (None, None));
    }

    #[test]
    fn all_systems_tell_whether_a_file_is_locked() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let own = std::process::id().cast_signed();
        let other = tempfile::NamedTempFile::new().expect("a file").into_temp_path();
        file.as_file().lock().expect("nobody else has it");
        for has_locked in [has_locked, portable::has_locked] {
            assert!(has_locked(own, file.path()) && !has_locked(own, &other));
        }
    }
}
