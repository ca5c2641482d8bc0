//! Reads a value, a transaction or a new password from standard input.

use std::io::{self, Read};

use anyhow::{Context, Result};

use crate::{cli::Asking, exit::Failure, prompt};

/// Reads all of standard input. If it is a file that was partly read already, it belongs to a script or a loop that is still reading it.
/// Then nothing is read, and the error says which argument is missing.
pub fn read_all(missing: &str) -> Result<Vec<u8>> {
    is_free(missing)?;
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes).context("cannot read standard input")?;
    Ok(bytes)
}

/// Asks twice for the new password of a user, or reads it from the first line of standard input.
pub fn new_password(user: &str, asking: &Asking) -> Result<String> {
    if asking.interactive {
        let otherwise = "add --interactive=false to read it from standard input";
        let password = prompt::ask(&format!("New password of {user}: "), otherwise)?;
        let again = prompt::ask("The same again: ", otherwise)?;
        return if password == again { Ok(password) } else { Err(usage("the two passwords differ")) };
    }
    is_free("the password is missing")?;
    let mut line = String::new();
    io::stdin().read_line(&mut line).context("cannot read the password from standard input")?;
    match line.trim_end_matches(['\r', '\n']) {
        "" => Err(usage("the password is missing: standard input is empty")),
        password => Ok(password.to_owned()),
    }
}

fn usage(text: &str) -> anyhow::Error {
    Failure::Usage(text.to_owned()).into()
}

fn is_free(missing: &str) -> Result<()> {
    // Pipes have no position.
    if rustix::fs::tell(io::stdin()).is_ok_and(|position| position > 0) {
        let text = format!(
            "{missing}. Standard input is not used, because another program is reading it, as in a `while read` loop"
        );
        return Err(usage(&text));
    }
    Ok(())
}
