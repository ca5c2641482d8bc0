//! Defines the arguments and help texts of `console`.

use std::net::SocketAddr;

use clap::Args;
use tenure_daemon::Listen;

/// Serve the web console for a Tenure or etcd cluster
///
/// Prints the URL of the console, and runs until you stop it. The console shows leases, locks, services, configuration, jobs, web
/// sessions, keys and members as they change. On etcd, it says which details need Tenure.
///
/// Only this machine can connect. The console acts with the permissions of --user or --cert; the URL then contains a token, which works
/// until the command ends. To share a console with other machines, run `tenure agent` with --tls-cert, and open its path /ui/.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  tenure console
  tenure console --endpoints db-1:2379,db-2:2379,db-3:2379 --read-only
  tenure console --endpoints https://db-1:2379 --cacert ca.pem --user ann")]
pub struct Console {
    /// Port or loopback address to listen on [default: 127.0.0.1:8580, or a free port if that is taken]
    #[arg(long, value_name = "ADDRESS", value_parser = loopback)]
    pub listen: Option<SocketAddr>,
    /// Refuse all actions, backups and web sessions
    #[arg(long)]
    pub read_only: bool,
}

fn loopback(text: &str) -> Result<SocketAddr, String> {
    let address = Listen::address(text)?;
    if !address.ip().to_canonical().is_loopback() {
        return Err("use a loopback address; `tenure agent` serves the console to other machines".to_owned());
    }
    Ok(address)
}
