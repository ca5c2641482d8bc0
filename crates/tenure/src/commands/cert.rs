//! `cert`: creates a CA, and certificates for members and clients. Nothing is written until all files are ready.

mod authority;
mod directory;
mod member_file;

use std::{iter, time::Duration};

use anyhow::Result;
use rcgen::KeyPair;
use serde::Serialize;

use self::{
    authority::{Authority, Signed, Subject},
    directory::Directory,
};
use crate::{
    cli::{Cert, CertInit, CertOptions},
    exit::Failure,
    print::{self, Format, Out, date},
};

/// A row of the output.
#[derive(Serialize)]
struct Created {
    name: String,
    kind: &'static str,
    certificate: String,
    key: String,
    expires: String,
}

impl Created {
    fn new(directory: &Directory, name: &str, kind: &'static str, signed: &Signed) -> Created {
        let certificate = directory.path(name, "pem");
        let key = directory.path(name, "key");
        let expires = date(signed.expires.unix_timestamp() * 1000);
        Created { name: name.to_owned(), kind, certificate, key, expires }
    }
}

pub fn cert(command: &Cert, out: &mut Out) -> Result<()> {
    match command {
        Cert::Init(args) => init(args, out),
        Cert::Client(args) => {
            add(args.clients.iter().map(|user| Subject::Client(user)), args.renew, &args.options, out)
        }
        Cert::Agent(args) => add(args.agents.iter().map(Subject::Agent), args.renew, &args.options, out),
        Cert::Member(args) => {
            add(args.members.iter().map(Subject::Member), args.renew, &args.options, out)?;
            if !args.renew {
                print::note("note: docs/operations/cluster.md shows how to add a member");
            }
            Ok(())
        }
    }
}

fn init(args: &CertInit, out: &mut Out) -> Result<()> {
    let mut directory = Directory::new(&args.options.dir)?;
    if directory.has("ca", "pem") {
        let path = directory.path("ca", "pem");
        let text = format!("{path} exists; `tenure cert member` and `tenure cert client` add certificates");
        return Err(Failure::Conflict(text).into());
    }
    let (authority, signed) = Authority::create(new_key(&mut directory, "ca")?)?;
    let mut created = vec![Created::new(&directory, "ca", "ca", &signed)];
    directory.add("ca", "pem", signed.pem)?;

    let users =
        iter::once("root").chain(args.clients.iter().map(String::as_str).filter(|user| *user != "root"));
    for subject in args.members.iter().map(Subject::Member).chain(users.map(Subject::Client)) {
        created.push(create(&mut directory, &authority, subject, args.options.valid_for)?);
    }
    let members = member_file::members(args)?;
    for member in &members {
        directory.add(member.name, "yaml", member_file::text(member, &members, &directory))?;
    }
    directory.write()?;
    show(&created, out)?;
    print::note(&next_steps(&members, &directory));
    Ok(())
}

fn add<'a>(
    subjects: impl Iterator<Item = Subject<'a>> + Clone,
    is_renewal: bool,
    options: &CertOptions,
    out: &mut Out,
) -> Result<()> {
    if let Some(subject) = subjects.clone().find(|subject| subject.lacks_hosts() && !is_renewal) {
        return Err(Failure::Usage(format!(
            "a new {} needs its hosts: {}=HOST,...",
            subject.kind(),
            subject.name()
        ))
        .into());
    }
    let mut directory = Directory::new(&options.dir)?;
    let path = directory.path("ca", "pem");
    if !directory.has("ca", "pem") {
        let text = format!("there is no CA in {path}; set --dir, or create one with `tenure cert init`");
        return Err(Failure::NotFound(text).into());
    }
    let authority = Authority::open(&directory.certificates("ca")?, directory.key("ca")?)
        .map_err(|why| Failure::Usage(format!("cannot sign with {path}: {why}")))?;
    let make = if is_renewal { renew } else { create };
    let created = subjects.map(|subject| make(&mut directory, &authority, subject, options.valid_for));
    let created = created.collect::<Result<Vec<_>>>()?;
    directory.write()?;
    show(&created, out)
}

fn create(
    directory: &mut Directory,
    authority: &Authority,
    subject: Subject<'_>,
    valid_for: Duration,
) -> Result<Created> {
    let name = subject.name();
    if directory.has(name, "pem") {
        let path = directory.path(name, "pem");
        let kind = subject.kind();
        return Err(
            Failure::Conflict(format!("{path} exists; `tenure cert {kind} --renew` replaces it")).into()
        );
    }
    let signed = authority.sign(subject, &[], &new_key(directory, name)?, valid_for)?;
    let created = Created::new(directory, name, subject.kind(), &signed);
    directory.add(name, "pem", signed.pem)?;
    Ok(created)
}

/// Keeps the key, so that only one file changes. A running program never finds a certificate with the wrong key.
fn renew(
    directory: &mut Directory,
    authority: &Authority,
    subject: Subject<'_>,
    valid_for: Duration,
) -> Result<Created> {
    let name = subject.name();
    let kind = subject.kind();
    let path = directory.path(name, "pem");
    if !directory.has(name, "pem") {
        return Err(Failure::NotFound(format!("{path} does not exist; to create it, omit --renew")).into());
    }
    let hosts = subject.hosts_of(&directory.certificates(name)?[0]).ok_or_else(|| {
        let article = if matches!(subject, Subject::Agent(_)) { "an" } else { "a" };
        Failure::Conflict(format!("{path} is not the certificate of {article} {kind} named {name}"))
    })?;
    let signed = authority.sign(subject, &hosts, &directory.key(name)?, valid_for)?;
    let created = Created::new(directory, name, kind, &signed);
    directory.replace(name, "pem", signed.pem)?;
    Ok(created)
}

/// A P-256 key, which all of etcd's clients support.
fn new_key(directory: &mut Directory, name: &str) -> Result<KeyPair> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    directory.add(name, "key", key.serialize_pem())?;
    Ok(key)
}

fn show(created: &[Created], out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => {
            let row = |one: &Created| {
                [&one.name, one.kind, &one.certificate, &one.key, &one.expires].map(str::to_owned).to_vec()
            };
            let rows: Vec<_> = created.iter().map(row).collect();
            out.table(&["NAME", "KIND", "CERTIFICATE", "KEY", "EXPIRES"], &rows)?;
        }
        Format::Name => created.iter().try_for_each(|one| out.line(&one.certificate))?,
        Format::Json | Format::Yaml => out.document(&created)?,
    }
    Ok(out.flush()?)
}

fn next_steps(members: &[member_file::Member<'_>], directory: &Directory) -> String {
    let path = |name, extension| for_shell(&directory.path(name, extension));
    let mut text = format!("\nKeep {} secret. Only `tenure cert` needs it.", path("ca", "key"));
    if members.is_empty() {
        return text;
    }
    text += "\nCopy ca.pem and the three files of each member to its machine, and start it:\n";
    for member in members {
        text += &format!("  tenure serve --config-file {}\n", path(member.name, "yaml"));
    }
    let endpoints: Vec<_> = members.iter().map(member_file::Member::client_url).collect();
    text + &format!(
        "Then connect as root:\n  export TENURE_ENDPOINTS={} TENURE_CACERT={} TENURE_CERT={} TENURE_CERT_KEY={}",
        for_shell(&endpoints.join(",")),
        path("ca", "pem"),
        path("root", "pem"),
        path("root", "key"),
    )
}

fn for_shell(word: &str) -> String {
    if word.chars().all(|one| one.is_alphanumeric() || "/.,:_-".contains(one)) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}
