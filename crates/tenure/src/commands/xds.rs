//! `xds bootstrap`: prints the file that tells Envoy or a gRPC client how to reach an agent's xDS port. It connects to nothing.

mod envoy;

use std::{fs, path::Path};

use anyhow::Result;
use serde_json::{Value, json};
use tenure_daemon::read_token;

use crate::{
    cli::{AgentAddress, Bootstrap, XdsClient},
    exit::Failure,
    print::{Format, Out, warn},
};

/// The name of the agent's token, as a header and in the metadata of a node.
const TOKEN_KEY: &str = "tenure-token";

/// How a client connects to the agent.
struct Connection {
    agent: AgentAddress,
    id: String,
    token: Option<String>,
    /// An absolute path, because the client can run in another directory. `None` without TLS.
    ca_file: Option<String>,
}

pub fn bootstrap(command: &Bootstrap, out: &mut Out) -> Result<()> {
    out.document(&file(command, out.format()).map_err(Failure::Usage)?)
}

fn file(command: &Bootstrap, format: Format) -> Result<Value, String> {
    match command {
        Bootstrap::Envoy(args) => envoy::bootstrap(&Connection::read(&args.client)?, args),
        Bootstrap::Grpc(_) if format == Format::Yaml => Err("gRPC reads only JSON; omit -o yaml".to_owned()),
        Bootstrap::Grpc(args) => Ok(grpc(&Connection::read(args)?)),
    }
}

impl Connection {
    fn read(args: &XdsClient) -> Result<Connection, String> {
        let token =
            |path: &Path| read_token(path).map_err(|why| format!("--token-file {}: {why}", path.display()));
        let connection = Connection {
            agent: args.xds.clone(),
            id: args.id.clone().unwrap_or_else(super::host_name),
            token: args.token_file.as_deref().map(token).transpose()?,
            ca_file: args.ca_file.as_ref().map(|path| ca_file(path.as_ref())).transpose()?,
        };
        let is_localhost = args.xds.host.trim_end_matches('.').eq_ignore_ascii_case("localhost");
        let is_local = args.xds.ip().map_or(is_localhost, |ip| ip.is_loopback());
        if !is_local && connection.token.is_none() {
            warn("an agent that other machines can reach requires a token; add --token-file");
        } else if !is_local && connection.ca_file.is_none() && !args.allow_plain_http {
            return Err("the client would send its token without TLS; add --ca-file, or --allow-plain-http"
                .to_owned());
        }
        Ok(connection)
    }
}

fn ca_file(path: &Path) -> Result<String, String> {
    let flag = format!("--ca-file {}", path.display());
    let content = fs::read(path).map_err(|error| format!("{flag}: {error}"))?;
    tenure_text::pem::certificates(&content).map_err(|error| error.about(&flag))?;
    // Links stay unresolved: Kubernetes replaces their targets when a secret changes.
    let path = std::path::absolute(path).map_err(|error| format!("{flag}: {error}"))?;
    path.into_os_string().into_string().map_err(|_| format!("{flag}: the path is not UTF-8"))
}

/// The format is in gRPC's proposals A27 and A65.
fn grpc(connection: &Connection) -> Value {
    let Connection { agent, id, token, ca_file } = connection;
    // gRPC would take a host name such as `xds` for a scheme.
    let uri = if agent.ip().is_some() { agent.to_string() } else { format!("dns:///{agent}") };
    let credentials = match ca_file {
        Some(path) => json!({"type": "tls", "config": {"ca_certificate_file": path}}),
        None => json!({"type": "insecure"}),
    };
    let mut file = json!({
        // grpc-js requires a locality.
        "node": {"id": id, "locality": {}},
        "xds_servers": [{"server_uri": uri, "channel_creds": [credentials], "server_features": ["xds_v3"]}],
    });
    if let Some(token) = token {
        file["node"]["metadata"] = json!({TOKEN_KEY: token});
    }
    file
}
