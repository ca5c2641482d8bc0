//! One member of `tenure dev --members`. Its process is a child of `dev`, or one that the user has started after that child exited.

use std::{
    env,
    fs::{self, File},
    net::Ipv4Addr,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
};

use anyhow::{Context, Result};
use rustix::process::Signal;
use tenure_server::config::{Host, ListenUrl};
use tokio::process::{Child, Command};

use super::{ports::Ports, settings::Shared};
use crate::{child::processes::Process, os, print::shell};

pub struct Member {
    pub name: String,
    ports: Ports,
    data_dir: PathBuf,
    /// `None` while it is down.
    pub process: Option<Process>,
    /// Set if `dev` has started the process.
    child: Option<Child>,
}

/// `index` counts from 0.
pub fn name(index: usize) -> String {
    format!("n{}", index + 1)
}

impl Member {
    pub fn new(dir: &Path, name: String, ports: Ports) -> Member {
        Member { data_dir: dir.join(&name), name, ports, process: None, child: None }
    }

    pub fn client_url(&self) -> ListenUrl {
        url(self.ports.client)
    }

    /// Its entry in `--initial-cluster`.
    pub fn initial(&self) -> String {
        format!("{}={}", self.name, url(self.ports.peer))
    }

    fn config_file(&self) -> PathBuf {
        self.data_dir.with_extension("yaml")
    }

    fn log_file(&self) -> PathBuf {
        self.data_dir.with_extension("log")
    }

    /// Must be called on the main thread, because the child is killed when the calling thread ends.
    pub fn start(&mut self, shared: &Shared, initial_cluster: &str) -> Result<()> {
        let client = self.client_url().to_string();
        let peer = url(self.ports.peer).to_string();
        let file = shared.file(&[
            ("name", self.name.clone()),
            ("data-dir", self.data_dir.display().to_string()),
            ("listen-client-urls", client.clone()),
            ("advertise-client-urls", client),
            ("listen-peer-urls", peer.clone()),
            ("initial-advertise-peer-urls", peer),
            ("initial-cluster", initial_cluster.to_owned()),
        ]);
        let cannot_write = |path: PathBuf| format!("cannot write {}", path.display());
        fs::write(self.config_file(), file).with_context(|| cannot_write(self.config_file()))?;
        let log = File::create(self.log_file()).with_context(|| cannot_write(self.log_file()))?;

        let mut command = Command::new(env::current_exe().context("cannot find the file of this program")?);
        command.args(["serve", "--config-file"]).arg(self.config_file()).env_remove("NOTIFY_SOCKET");
        // The file has their values, but with absolute paths, so the member would refuse some of them.
        for (name, _) in
            env::vars_os().filter(|(name, _)| name.to_str().is_some_and(tenure_server::config::is_variable))
        {
            command.env_remove(name);
        }
        // Ctrl-C must reach only `dev`, which stops its clients before the members.
        command.stdin(Stdio::null()).stderr(log).process_group(0);
        os::die_with_parent(&mut command);
        let child = command.spawn().with_context(|| format!("cannot start the member {}", self.name))?;
        self.process = child.id().map(|id| Process::with_id(id.cast_signed()));
        self.child = Some(child);
        Ok(())
    }

    /// For a shell in any directory.
    pub fn restart_command(&self) -> String {
        let is_in_path = |name: &String| !name.contains('/');
        let name = env::args_os().next().and_then(|name| name.into_string().ok()).filter(is_in_path);
        let program = name.map(PathBuf::from).or_else(|| env::current_exe().ok());
        let program = program.unwrap_or_else(|| "tenure".into());
        let word = |path: &Path| shell::quoted(path.as_os_str().as_encoded_bytes());
        format!("{} serve --config-file {}", word(&program), word(&self.config_file()))
    }

    /// Notices if the member has exited or was restarted, and describes that.
    pub fn poll(&mut self) -> Option<String> {
        let Some(process) = &self.process else {
            let id = self.process.insert(server_in(&self.data_dir)?).id;
            return Some(format!("Member {} runs again. To kill it: kill -9 {id}", self.name));
        };
        let end = match &mut self.child {
            Some(child) => {
                let status = child.try_wait().ok()??;
                self.describe(status)
            }
            None => process.has_ended().then(|| "has exited".to_owned())?,
        };
        let report = format!("Member {} (process {}) {end}", self.name, process.id);
        self.process = None;
        self.child = None;
        Some(format!("{report}\n  To restart it: {}", self.restart_command()))
    }

    fn describe(&self, status: ExitStatus) -> String {
        match (status.signal(), status.code().unwrap_or_default()) {
            (Some(signal), _) => format!("was killed by signal {signal}"),
            (None, 0) => "has exited".to_owned(),
            (None, code) => {
                let log = fs::read_to_string(self.log_file()).unwrap_or_default();
                let error = log.lines().rfind(|line| line.to_lowercase().contains("error"));
                format!("has exited with code {code}: {}", error.unwrap_or("its log has no error"))
            }
        }
    }

    pub fn signal(&self, signal: Signal) {
        if let Some(process) = &self.process
            && let Err(error) = process.signal(signal)
        {
            tracing::warn!("cannot stop the member {} ({process}): {error}", self.name);
        }
    }
}

/// The `tenure serve` that uses a data directory. The ID in `LOCK` may be outdated, so the process must also have this file open.
pub fn server_in(data_dir: &Path) -> Option<Process> {
    let lock = data_dir.join("LOCK");
    let process = Process::read(fs::read_to_string(&lock).ok()?.trim().parse().ok()?)?;
    let has_lock = os::has_locked(process.id, &lock);
    // Commands such as `tenure check` take the lock too.
    let is_server = os::arguments(process.id).get(1).is_some_and(|word| word == b"serve");
    (has_lock && is_server).then_some(process)
}

fn url(port: u16) -> ListenUrl {
    ListenUrl::Tcp { host: Host::Ip(Ipv4Addr::LOCALHOST.into()), port, is_tls: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_no_member_just_because_the_lock_file_has_its_id() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("LOCK"), format!("{}\n", std::process::id())).unwrap();
        assert_eq!(server_in(dir.path()), None);
        let _open = File::open(dir.path().join("LOCK")).unwrap();
        assert_eq!(server_in(dir.path()), None, "it is not a server");
    }
}
