//! The settings of the members of `tenure dev --members`, and their configuration files.

use std::path::{self, Path};

use anyhow::{Context, Result};
use tenure_server::config::Given;

use crate::exit::Failure;

/// These differ between members, or would break up the cluster.
const REFUSED: [&str; 11] = [
    "name",
    "listen-client-urls",
    "advertise-client-urls",
    "listen-client-http-urls",
    "listen-metrics-urls",
    "listen-peer-urls",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "discovery-srv",
    "force-new-cluster",
];

/// These apply to `dev` itself. Each member has its own directory and its own log.
const NOT_PASSED_ON: [&str; 3] = ["config-file", "data-dir", "log-outputs"];

/// The settings that all members have in common.
#[derive(Debug, Default)]
pub struct Shared(Vec<(&'static str, String)>);

impl Shared {
    pub fn new(given: Vec<Given>) -> Result<Shared> {
        let mut shared = Vec::new();
        for Given { name, text, origin } in given {
            if REFUSED.contains(&name) {
                return Err(Failure::Usage(format!(
                    "{origin} cannot be used with --members, which chooses the names and URLs of all members. \
                     --port sets the first port"
                ))
                .into());
            }
            if !NOT_PASSED_ON.contains(&name) {
                shared.push((name, with_absolute_paths(name, text)?));
            }
        }
        Ok(Shared(shared))
    }

    pub fn add_defaults(&mut self, defaults: Vec<(&'static str, String)>) {
        for (name, text) in defaults {
            if self.0.iter().all(|(set, _)| *set != name) {
                self.0.push((name, text));
            }
        }
    }

    /// The configuration file of a member with these settings of its own.
    pub fn file(&self, own: &[(&'static str, String)]) -> String {
        let lines = own.iter().chain(&self.0).map(|(name, text)| format!("{name}: {}\n", yaml_string(text)));
        format!("# `tenure dev --members` writes this file at each start.\n{}", lines.collect::<String>())
    }
}

/// A user may restart a member in another directory.
fn with_absolute_paths(name: &str, text: String) -> Result<String> {
    match name {
        "auth-token" => {
            let options = text.split(',').map(|option| match option.trim().split_once('=') {
                Some((key @ ("priv-key" | "pub-key"), path)) => {
                    Ok(format!("{key}={}", absolute(path.as_ref())?))
                }
                _ => Ok(option.to_owned()),
            });
            Ok(options.collect::<Result<Vec<_>>>()?.join(","))
        }
        _ if name.ends_with("-file") && !text.is_empty() => absolute(text.as_ref()),
        _ => Ok(text),
    }
}

pub fn absolute(path: &Path) -> Result<String> {
    let path = path::absolute(path).with_context(|| format!("cannot find {}", path.display()))?;
    Ok(path.to_str().with_context(|| format!("{} is not valid UTF-8", path.display()))?.to_owned())
}

/// The server replaces special spaces in its file, unless they are escaped.
fn yaml_string(text: &str) -> String {
    let escaped = text.chars().map(|letter| match letter {
        '"' | '\\' => format!("\\{letter}"),
        ' ' => letter.to_string(),
        _ if letter.is_control() || tenure_text::is_blank(letter) => format!("\\U{:08x}", u32::from(letter)),
        _ => letter.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

#[cfg(test)]
mod tests {
    use tenure_server::{
        Config,
        config::{Asked, given},
    };

    use super::*;

    fn shared(args: &[&str]) -> Shared {
        Shared::new(given(args.iter().map(|arg| (*arg).to_owned()), [])).expect("no conflict")
    }

    #[test]
    fn a_server_reads_the_file_as_it_was_meant() {
        let mut shared = shared(&["--max-txn-ops", "7", "--unsafe-no-fsync", "--cors=http://a,http://b"]);
        shared.add_defaults(vec![("max-txn-ops", "9".to_owned()), ("ballast-bytes", "0".to_owned())]);
        let data_dir = "/a \"b\" #c\\d\u{3000}数据\ne";
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, shared.file(&[("data-dir", data_dir.to_owned())])).unwrap();
        let read = Config::read([format!("--config-file={}", file.path().display())], []);
        let Ok(Asked::Serve(config, _)) = read else { panic!("{read:?}") };
        assert_eq!(config.data_dir, Path::new(data_dir));
        assert_eq!((config.max_txn_ops, config.no_fsync, config.ballast_bytes), (7, true, 0));
        assert_eq!(config.cors, ["http://a", "http://b"]);
    }

    #[test]
    fn paths_do_not_depend_on_the_working_directory() {
        let file = shared(&["--cert-file=a.pem", "--auth-token=jwt,priv-key=b.pem,ttl=1m"]).file(&[]);
        let here = std::env::current_dir().unwrap().display().to_string();
        assert!(file.contains(&format!("cert-file: \"{here}/a.pem\"\n")), "{file}");
        assert!(file.contains(&format!("auth-token: \"jwt,priv-key={here}/b.pem,ttl=1m\"\n")), "{file}");
    }
}
