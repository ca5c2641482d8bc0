//! Runs the commands of "Rotate the CA" in docs/operations/security.md on a cluster with an agent, a writer and a holder of a lock.

use std::{
    collections::BTreeSet,
    fs,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use super::Shell;
use crate::harness::{
    Process, TENURE, Weight, done, free_port, program, require_programs, reserve, run, wait_for,
};

const PAGE: &str = include_str!("../../../../../docs/operations/security.md");

impl Shell {
    /// Returns whether the script succeeded, and its output.
    fn bash(&self, script: &str) -> (bool, String) {
        let script = format!("tenure() {{ '{TENURE}' \"$@\"; }}\n{script}");
        let mut bash = program("bash", &["-euo", "pipefail", "-c", &script]);
        bash.current_dir(self.dir.path()).envs(self.exported.clone()).env("TENURE_DIAL_TIMEOUT", "60s");
        let (code, out, said) = run(bash);
        (code == Some(0), out + &said)
    }

    fn curl(&self, url: &str, more: &str) -> (bool, String) {
        let token = "Tenure-Token: $(cat agent.tenure/tokens/admin)";
        self.bash(&format!(
            "curl -fsS --cacert certs/ca.pem --cert certs/root.pem --key certs/root.key -H \"{token}\" {url} {more}"
        ))
    }

    /// The flag and the issuer of each certificate in the metrics.
    fn certificates(&self, url: &str) -> BTreeSet<(String, String)> {
        let (_, page) = self.curl(&format!("{url}/metrics"), "");
        let samples = page.lines().filter(|line| line.contains("certificate_expiry_timestamp_seconds{"));
        let label = |line: &str, name: &str| Some(line.split_once(name)?.1.split('"').nth(1)?.to_owned());
        let year_2026 = 1_767_225_600.0;
        let has_date =
            |line: &&str| line.rsplit(' ').next().and_then(|date| date.parse().ok()) > Some(year_2026);
        samples.filter(has_date).filter_map(|line| label(line, "flag=").zip(label(line, "issuer="))).collect()
    }

    fn name_of_ca(&self, file: &str) -> String {
        let text = fs::read(self.dir.path().join(file)).expect(file);
        let der = tenure_text::pem::certificates(&text).expect("a certificate").remove(0);
        format!("CN={}", tenure_x509::Certificate::parse(&der).expect(file).common_name().expect("a name"))
    }
}

/// Ends the writer, even if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn the_ca_is_rotated_without_an_outage() {
    require_programs!("bash", "curl");
    reserve(Weight::Medium);
    let mut shell = Shell::new();
    let (port, peer_port, agent_port) = (free_port(), free_port(), free_port());
    done(shell.command(&format!(
        "cert init n1=127.0.0.1 n2=127.0.0.2 n3=127.0.0.3 --client shop --client-port {port} --peer-port {peer_port}"
    )));
    done(shell.command("cert agent web-1=127.0.0.1"));
    let urls = [1, 2, 3].map(|host| format!("https://127.0.0.{host}:{port}"));
    let variables = [
        ("TENURE_ENDPOINTS", &*urls.join(",")),
        ("TENURE_CACERT", "certs/ca.pem"),
        ("TENURE_CERT", "certs/root.pem"),
        ("TENURE_CERT_KEY", "certs/root.key"),
        ("MEMBER", &urls[0]),
    ];
    shell.exported = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let start =
        |at: usize| Process::start(shell.command(&format!("serve --config-file certs/n{}.yaml", at + 1)));
    let mut members = [0, 1, 2].map(start);
    members.iter().for_each(|member| drop(member.stderr.wait_for("ready to serve client requests")));
    let agent = Process::start(shell.command(&format!(
        "agent --listen 127.0.0.1:{agent_port} --dns off --tls-cert certs/web-1.pem --tls-key certs/web-1.key \
         --cert certs/shop.pem --key certs/shop.key"
    )));
    agent.stderr.wait_for("the agent is listening");
    let agent_url = format!("https://127.0.0.1:{agent_port}");
    let write_at_agent = || shell.curl(&format!("{agent_url}/v1/kv/k"), "-X PUT -d v");
    wait_for("the agent works", || write_at_agent().0);
    let mut holder = Process::start(shell.command("lock run a --ttl 30s -- sleep 1000"));
    holder.stderr.wait_for("acquired");

    let (_, rest) = PAGE.split_once("\n## Rotate the CA\n").expect("the section");
    let section = rest.split_once("\n## ").map_or(rest, |(section, _)| section);
    let blocks = section.split("```bash\n").skip(1).map(|rest| rest.split_once("```").expect("its end").0);
    let [trust, look, renew, remove, check] = blocks.collect::<Vec<_>>()[..] else { panic!("five blocks") };
    let step = |script| {
        let (is_done, said) = shell.bash(script);
        assert!(is_done, "{script}: {said}");
    };
    let all_report = |signer: &String, trusted: &[&String]| {
        let of_member = (["cert-file", "peer-cert-file"], &["trusted-ca-file", "peer-trusted-ca-file"][..]);
        let programs = urls.iter().map(|url| (url, of_member));
        for (url, (own, cas)) in programs.chain([(&agent_url, (["tls-cert", "cert"], &["cacert"][..]))]) {
            let cas = cas.iter().flat_map(|flag| trusted.iter().map(|ca| (*flag, *ca)));
            let wanted = own.map(|flag| (flag, signer)).into_iter().chain(cas);
            let wanted: BTreeSet<_> = wanted.map(|(flag, ca)| (flag.to_owned(), ca.clone())).collect();
            wait_for(url, || {
                let found = shell.certificates(url);
                (found == wanted).then_some(()).ok_or(format!("{found:?}"))
            });
        }
    };
    let (old, is_over) = (shell.name_of_ca("certs/ca.pem"), AtomicBool::new(false));
    fs::copy(shell.dir.path().join("certs/shop.pem"), shell.dir.path().join("old.pem")).expect("a file");
    thread::scope(|scope| {
        let _stop = Stop(&is_over);
        // Each write has a new connection.
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                done(shell.command("put k v"));
                let (is_done, said) = write_at_agent();
                assert!(is_done, "{said}");
            }
        });
        step(trust);
        let new = shell.name_of_ca("new-ca/ca.pem");
        all_report(&old, &[&old, &new]);
        step(look);
        step(renew);
        all_report(&new, &[&old, &new]);
        step(remove);
        all_report(&new, &[&new]);
        step(check);
    });
    assert!(!shell.bash("tenure get k --cert old.pem --key certs/shop.key").0, "the old CA is still trusted");

    // Members, the agent and the holder need new connections, and so the new files.
    for (at, member) in members.iter_mut().enumerate() {
        member.kill();
        *member = start(at);
        wait_for("the member is back", || shell.curl(&format!("{}/readyz", urls[at]), "").0);
    }
    wait_for("the agent works", || write_at_agent().0);
    assert!(holder.is_running(), "{}", holder.stderr.text());
}
