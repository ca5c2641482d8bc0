//! `auth recover`: proves with a file in the data directory of a member that the caller may administer it.

use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt, fchown},
    path::{Path, PathBuf},
};

use anyhow::{Context, Error, Result};
use tenure_client::{Client, ClientError, Login, Reason};
use tenure_storage::Layout;

use super::auth::changed;
use crate::{
    child::Signals,
    cli::AuthRecover,
    exit::Failure,
    global::Global,
    input::new_password,
    print::{self, Out},
};

/// The member accepts the content of this file as a token of the user root.
const FILE: &str = "root-token";

pub fn recover(args: &AuthRecover, global: &Global, out: &mut Out) -> Result<()> {
    let dir = &Layout::Tenure.locate(&args.data_dir);
    check(dir)?;
    let password = if args.disable { None } else { Some(new_password("root", &args.asking)?) };
    let time_limit = global.command_timeout().map_err(Failure::Usage)?;
    let client = global.client_without_login(&global.endpoints(), time_limit)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        // Before the file exists, so that a signal cannot leave it behind.
        let mut signals = Signals::catch()?;
        let proof = Proof::create(dir)?;
        let client = client.with_login(Login::token(&proof.token))?;
        tokio::select! {
            done = change(&client, password.as_deref(), out) => {
                done.map_err(|error| explained(error, &client, dir))
            }
            signal = signals.next() => {
                Err(Failure::Silent(128 + u8::try_from(signal.as_raw()).unwrap_or_default()).into())
            }
        }
    })
}

async fn change(client: &Client, password: Option<&str>, out: &mut Out) -> Result<()> {
    match password {
        Some(password) => {
            changed("Password updated", client.user_change_password("root", password).await?.header, out)
        }
        None => changed("Authentication Disabled", client.auth_disable().await?.header, out),
    }
}

/// Whether this is the data directory of a member. Each has the file `identity`.
fn check(dir: &Path) -> Result<()> {
    let why = match fs::metadata(dir.join("identity")) {
        Ok(_) => return Ok(()),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            return Err(Error::new(error).context(cannot_use(dir)));
        }
        Err(_) if dir.is_dir() => "is not the data directory of a member of Tenure",
        Err(_) => "is not a directory",
    };
    let text = format!("{} {why}; use the --data-dir of a running server", dir.display());
    Err(Failure::Usage(text).into())
}

fn cannot_use(dir: &Path) -> String {
    format!("cannot use {}; run this as the user of the server, or as root", dir.display())
}

/// The file, which is deleted when this is dropped.
struct Proof {
    path: PathBuf,
    token: String,
}

impl Proof {
    fn create(dir: &Path) -> Result<Proof> {
        let path = dir.join(FILE);
        let secret: [u8; 32] = rand::random();
        let digits = data_encoding::HEXLOWER.encode(&secret);
        let created = || {
            // A crash may have left one.
            match fs::remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)
        };
        let mut file = created().with_context(|| cannot_use(dir))?;
        let proof = Proof { path, token: format!("root.{digits}") };
        // The server must be able to read it, also if this process runs as root.
        let owner = fs::metadata(dir)?;
        if owner.uid() != file.metadata()?.uid() {
            fchown(&file, Some(owner.uid()), Some(owner.gid())).with_context(|| cannot_use(dir))?;
        }
        file.write_all(proof.token.as_bytes()).with_context(|| cannot_use(dir))?;
        Ok(proof)
    }
}

impl Drop for Proof {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.path) {
            let path = self.path.display();
            print::warn(&format!("delete {path} now, because it gives access to all data ({error})"));
        }
    }
}

fn explained(error: Error, client: &Client, dir: &Path) -> Error {
    match error.downcast_ref().and_then(ClientError::reason) {
        Some(Reason::InvalidToken) => {
            let endpoints: Vec<_> = client.endpoints().collect();
            let text = format!(
                "{} is not the member that uses {}; set --endpoints to that member on this machine",
                endpoints.join(","),
                dir.display()
            );
            Failure::Conflict(text).into()
        }
        _ => error,
    }
}
