//! `tenure cert`, and the secure cluster that its files start.

mod revocation;
mod rotation;

use std::{collections::BTreeMap, ffi::OsString, fs, os::unix::fs::PermissionsExt, process::Command};

use tempfile::TempDir;

use crate::harness::{Process, Weight, done, free_port, reserve, run, tenure};

/// A working directory, and the variables that were exported in it.
struct Shell {
    dir: TempDir,
    exported: Vec<(String, String)>,
}

impl Shell {
    fn new() -> Shell {
        Shell { dir: TempDir::new().expect("a directory"), exported: Vec::new() }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = tenure(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(self.dir.path()).envs(self.exported.clone());
        command.env("TENURE_COMMAND_TIMEOUT", "60s").env("TENURE_DIAL_TIMEOUT", "60s");
        command
    }

    fn files(&self) -> BTreeMap<OsString, Vec<u8>> {
        let entries = fs::read_dir(self.dir.path().join("certs")).into_iter().flatten().flatten();
        entries.map(|entry| (entry.file_name(), fs::read(entry.path()).expect("a file"))).collect()
    }

    #[track_caller]
    fn refuses(&self, line: &str, code: i32, why: &str) {
        let before = self.files();
        let (found, _, said) = run(self.command(line));
        assert!(found == Some(code) && said.contains(why), "{line}: {found:?}: {said}");
        assert!(before == self.files(), "{line} changed files");
    }
}

/// The commands are those of docs/operations/security.md.
#[test]
fn ten_commands_start_a_secure_cluster_of_three() {
    reserve(Weight::Medium);
    let mut shell = Shell::new();
    let (client_port, peer_port) = (free_port(), free_port());
    let (_, _, steps) = run(shell.command(&format!(
        "cert init n1=127.0.0.1 n2=127.0.0.2 n3=127.0.0.3 --client shop --client-port {client_port} --peer-port {peer_port}"
    )));
    let starts = steps.lines().filter_map(|line| line.strip_prefix("  tenure "));
    let members: Vec<_> = starts.map(|line| Process::start(shell.command(line))).collect();
    assert_eq!(members.len(), 3, "{steps}");
    let file = fs::read_to_string(shell.dir.path().join("certs/n1.yaml")).expect("a file");
    assert!(file.contains("\nauto-compaction-retention: 1h\n"), "{file}");
    let variables = steps.split_once("export ").expect("variables").1.split_whitespace();
    shell.exported =
        variables.filter_map(|pair| pair.split_once('=')).map(|(a, b)| (a.into(), b.into())).collect();
    for member in &members {
        member.stderr.wait_for("ready to serve client requests");
    }
    for line in [
        "role allow shop --lock locks/orders",
        "user add shop --no-password --role shop",
        "user add root --no-password",
        "auth enable",
    ] {
        done(shell.command(line));
    }

    done(shell.command("cert client shop --renew"));
    let as_shop = "--cert certs/shop.pem --key certs/shop.key";
    assert_eq!(done(shell.command(&format!("{as_shop} lock run locks/orders -- echo held"))), "held\n");
    shell.refuses(&format!("{as_shop} put other x"), 1, "permission denied");

    // A client cannot act as a member.
    let _client =
        Process::start(shell.command(&format!("{as_shop} get k --endpoints 127.0.0.1:{peer_port}")));
    let refusal = members[0].stderr.wait_for("refused a certificate");
    assert!(refusal.contains("CN=shop"), "{refusal}");

    // The same files restore the cluster.
    done(shell.command("snapshot save backup"));
    drop(members);
    let members = ["n1", "n2", "n3"].map(|name| {
        fs::remove_dir_all(shell.dir.path().join(format!("{name}.tenure"))).expect(name);
        done(shell.command(&format!("snapshot restore backup --config-file certs/{name}.yaml")));
        Process::start(shell.command(&format!("serve --config-file certs/{name}.yaml")))
    });
    for member in &members {
        member.stderr.wait_for("ready to serve client requests");
    }
    assert_eq!(done(shell.command(&format!("{as_shop} member list -o name"))).lines().count(), 3);
}

#[test]
fn only_the_owner_can_read_keys() {
    let shell = Shell::new();
    done(shell.command("cert init n1=localhost"));
    for (file, mode) in [("ca.key", 0o600), ("n1.key", 0o600), ("root.key", 0o600), ("ca.pem", 0o644)] {
        let found = fs::metadata(shell.dir.path().join("certs").join(file)).expect(file);
        assert_eq!(found.permissions().mode() & 0o777, mode, "{file}");
    }
}

#[test]
fn a_renewal_changes_only_the_certificate_and_ends_with_the_ca() {
    let shell = Shell::new();
    let expiry = |line| {
        let created: serde_json::Value = serde_json::from_str(&done(shell.command(line))).expect("JSON");
        created[0]["expires"].as_str().expect("a date").to_owned()
    };
    let of_ca = expiry("cert init n1=db-0,10.0.0.1 -o json");
    let before = shell.files();
    assert_eq!(expiry("cert member n1=db-1 --renew --valid-for 100y -o json"), of_ca);
    let changed = shell.files().into_iter().filter(|(name, bytes)| before.get(name) != Some(bytes));
    assert_eq!(changed.map(|(name, _)| name).collect::<Vec<_>>(), ["n1.pem"]);

    done(shell.command("cert member n1 --renew"));
    let read = |name: &str| shell.files().remove(&OsString::from(name)).expect(name);
    let der = tenure_text::pem::certificates(&read("n1.pem")).expect("PEM").remove(0);
    let hosts = tenure_x509::Certificate::parse(&der).expect("a certificate").host_names();
    assert!(["db-0", "db-1", "10.0.0.1"].iter().all(|host| hosts.contains(&host.to_string())), "{hosts:?}");
    let key = rcgen::KeyPair::from_pem(&String::from_utf8_lossy(&read("n1.key"))).expect("a key");
    assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
}

#[test]
fn a_refused_command_changes_no_file() {
    let shell = Shell::new();
    shell.refuses("cert client ann", 3, "tenure cert init");
    shell.refuses("cert init n1=a --client n1", 2, "given twice");
    shell.refuses("cert init n1=a n2=a --peer-port 2479", 2, "n2 needs two ports");
    done(shell.command("cert init n1=localhost"));
    shell.refuses("cert init", 4, "ca.pem exists");
    shell.refuses("cert client ann root", 4, "--renew");
    shell.refuses("cert client root ann --renew", 3, "omit --renew");
    shell.refuses("cert client n1 --renew", 4, "not the certificate of a client");
    let certs = shell.dir.path().join("certs");
    shell.refuses("cert member n2", 2, "n2=HOST");
    fs::copy(certs.join("root.pem"), certs.join("bob.pem")).expect("a copy");
    shell.refuses("cert client bob --renew", 4, "named bob");

    let key = rcgen::KeyPair::generate().expect("a key");
    let mut only_servers = rcgen::CertificateParams::default();
    only_servers.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    only_servers.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    fs::write(certs.join("ca.pem"), only_servers.self_signed(&key).expect("a CA").pem()).expect("a file");
    fs::write(certs.join("ca.key"), key.serialize_pem()).expect("a file");
    shell.refuses("cert client ann", 1, "cannot sign a usable certificate");

    fs::copy(certs.join("n1.key"), certs.join("ca.key")).expect("a copy");
    shell.refuses("cert client ann", 2, "ca.key is not its key");
    fs::remove_file(certs.join("ca.key")).expect("a file");
    shell.refuses("cert client ann", 2, "cannot read certs/ca.key");
}
