//! Asks for a password on the terminal, without showing it.

use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::{Context, Result};
use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr};

use crate::exit::Failure;

/// The exit code after Ctrl-C, as shells report it.
const INTERRUPTED: u8 = 130;

/// Asks for a password. If standard input is not a terminal, the error says what else to do.
pub fn ask(question: &str, otherwise: &str) -> Result<String> {
    if !io::stdin().is_terminal() {
        let text = format!("the password is missing, and there is no terminal to ask for it: {otherwise}");
        return Err(Failure::Usage(text).into());
    }
    let line = read_quietly(question).context("cannot read the password")?;
    let line = line.ok_or(Failure::Silent(INTERRUPTED))?;
    let password = String::from_utf8(line).map_err(|_| Failure::Usage("the password is not UTF-8".into()))?;
    if password.is_empty() {
        Err(Failure::Usage("the password is empty".into()).into())
    } else {
        Ok(password)
    }
}

/// A line without its end. `None` after Ctrl-C.
fn read_quietly(question: &str) -> io::Result<Option<Vec<u8>>> {
    let before = tcgetattr(io::stdin())?;
    let mut quiet = before.clone();
    // Ctrl-C ends the line instead of the process, so that the terminal is restored.
    let interrupt = before.special_codes[SpecialCodeIndex::VINTR];
    quiet.special_codes[SpecialCodeIndex::VEOL] = interrupt;
    quiet.local_modes &= !(LocalModes::ECHO | LocalModes::ISIG);
    let _restored = TerminalGuard(before);
    tcsetattr(io::stdin(), OptionalActions::Now, &quiet)?;
    write!(io::stderr(), "{question}")?;
    let mut stdin = io::stdin().lock();
    // A terminal returns whole lines.
    let mut line = stdin.fill_buf()?.to_vec();
    stdin.consume(line.len());
    let end = line.pop_if(|last| [b'\n', interrupt].contains(last));
    Ok((end != Some(interrupt)).then_some(line))
}

/// Restores the settings of the terminal when it is dropped.
struct TerminalGuard(Termios);

impl Drop for TerminalGuard {
    fn drop(&mut self) {
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.0);
        // The line break that was typed was not shown.
        let _ = writeln!(io::stderr());
    }
}
