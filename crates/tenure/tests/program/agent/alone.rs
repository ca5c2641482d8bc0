//! Agents that start without their cluster. These tests need real addresses or the command line; `tenure-testkit` has the others.

use std::{fs, path::PathBuf, process::Command};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use serde_json::json;

use crate::harness::{Agent, Endpoints, Server, is_secured, program, skip, succeeds, wait_for};

/// Its commands reach the server by a name that only the file `hosts` in the folder can resolve.
struct Named {
    server: Server,
    folder: PathBuf,
}

impl Endpoints for Named {
    fn endpoints(&self) -> String {
        self.server.endpoints().replace("127.0.0.1", "member.test")
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let script = r#"for file in nsswitch.conf hosts; do mount --bind "$0/$file" /etc/$file || exit; done; exec "$@""#;
        let inner = self.endpoints().command(arguments);
        let mut command = program("unshare", &["-m", "sh", "-c", script]);
        command.arg(&self.folder).arg(inner.get_program()).args(inner.get_args());
        command
    }
}

#[test]
fn an_agent_that_starts_without_a_route_corrects_its_address() {
    // The server's certificate lacks the name.
    if is_secured() {
        return;
    }
    if !succeeds(&["unshare", "-m", "true"]) {
        return skip("mount namespaces are not available");
    }
    for flag in ["--like-consul", "--node-meta=rack:1"] {
        let dir = tempfile::tempdir().expect("a directory");
        let write = |file, text| fs::write(dir.path().join(file), text).expect("a file");
        write("nsswitch.conf", "hosts: files\n");
        write("hosts", "");
        let cluster = Named { server: Server::start(), folder: dir.path().to_owned() };
        let agent = Agent::launch(&cluster, &[flag]);
        agent.put("/v1/agent/service/register", json!({"Name": "web", "Port": 80})).ok();
        assert_ne!(agent.get("/v1/agent/self").json()["Member"]["Addr"], "127.0.0.1");
        write("hosts", "127.0.0.1 member.test\n");
        for key in ["/services/web/web@a", "/consul/nodes/a", "/consul/node-records/a"] {
            wait_for(key, || cluster.server.run(&["get", key]).1.contains("127.0.0.1"));
        }
    }
}

#[test]
fn the_copy_names_the_user_of_a_token_but_never_the_token() {
    // Only a cluster without authentication accepts these tokens.
    if is_secured() {
        return;
    }
    let server = Server::start();
    let jwt = format!("e30.{}.secret", BASE64_URL_SAFE_NO_PAD.encode(r#"{"username": "ann"}"#));
    for (token, user) in [(&*jwt, r#""user":"ann""#), ("secret.7", r#""user":"SHA256="#)] {
        let agent = Agent::start(&server, &["--auth-jwt-token", token]);
        let path = agent.state_file("copy/manifest");
        wait_for("the copy is saved", || path.exists());
        let manifest = fs::read_to_string(path).expect("text");
        assert!(manifest.contains(user) && !manifest.contains("secret"), "{manifest}");
    }
}
