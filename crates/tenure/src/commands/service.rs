//! `service`: registers services and lists them.

mod register;
mod watch;

use anyhow::{Error, Result};
use tenure_agent::services::{Instance, ServiceError, Services, State};
use tenure_client::Client;
use tenure_reports::services::counts;

use super::while_read;
use crate::{
    child::{self, Witness},
    cli::{self, Service},
    exit::Failure,
    print::{Colour, Format, Out, shown},
    view,
};

pub async fn service(client: &Client, witness: &Witness, command: Service, out: &mut Out) -> Result<()> {
    // Without a command, there is no supervisor, and the agent is the witness.
    let has_command = matches!(&command, Service::Register(args) if !args.command.is_empty());
    if has_command {
        witness.note_obstacles();
    }
    let services = Services::new(if has_command { witness.client(client) } else { client.clone() })
        .supervise_checks(child::supervisor_of_checks());
    match command {
        Service::Register(args) => register::register(client, &services, witness, *args).await,
        Service::Ls(_) => ls(&services, out).await,
        Service::Get(args) => get(&services, &args, out).await,
        Service::Watch(args) => while_read(watch::watch(&services, args, out)).await,
        Service::Maintenance(args) => maintenance(&services, &args, out).await,
        Service::Deregister(args) => {
            services.deregister(&args.name, &args.id).await.map_err(failure)?;
            done(&args.name, &args.id, "deregistered", out)
        }
    }
}

/// Gives each error its exit code.
fn failure(error: ServiceError) -> Error {
    match error {
        ServiceError::Client(error) => error.into(),
        ServiceError::NotFound { .. } | ServiceError::NotInMaintenance { .. } => {
            Failure::NotFound(error.to_string()).into()
        }
        ServiceError::Name(_) | ServiceError::Check(_) => Failure::Usage(error.to_string()).into(),
    }
}

async fn ls(services: &Services, out: &mut Out) -> Result<()> {
    let found = counts(&services.list(None).await.map_err(failure)?);
    match out.format() {
        Format::Table => {
            let row = |service: &view::Service| {
                let view::Service { service, healthy, critical, late, maintenance, .. } = service;
                let counts = [healthy, critical, late, maintenance].map(ToString::to_string);
                [vec![shown(service.as_bytes())], counts.to_vec()].concat()
            };
            let heading = ["SERVICE", "HEALTHY", "CRITICAL", "LATE", "MAINTENANCE"];
            Ok(out.table(&heading, &found.iter().map(row).collect::<Vec<_>>())?)
        }
        Format::Name => {
            Ok(found.iter().try_for_each(|service| out.line(&shown(service.service.as_bytes())))?)
        }
        Format::Json | Format::Yaml => out.document(&found),
    }
}

async fn get(services: &Services, args: &cli::ServiceGet, out: &mut Out) -> Result<()> {
    let mut instances = services.list(Some(&args.name)).await.map_err(failure)?;
    let count = instances.len();
    instances.retain(|instance| !args.healthy || instance.state == State::Healthy);
    if instances.is_empty() {
        let name = shown(args.name.as_bytes());
        let text = match count {
            0 => format!("{name} has no instances"),
            count => format!("{name} has no healthy instance, but {count} in other states"),
        };
        return Err(Failure::NotFound(text).into());
    }
    match out.format() {
        Format::Table => {
            let row = |instance: &Instance| {
                let Instance { id, record, .. } = instance;
                let or_none = |text: String| if text.is_empty() { "-".to_owned() } else { text };
                vec![
                    shown(id.as_bytes()),
                    view::service_state(instance.state).to_owned(),
                    shown(record.endpoint().as_bytes()),
                    or_none(shown(record.tags.join(",").as_bytes())),
                    or_none(note(instance)),
                ]
            };
            let heading = ["INSTANCE", "STATE", "ADDRESS", "TAGS", "OUTPUT"];
            Ok(out.table(&heading, &instances.iter().map(row).collect::<Vec<_>>())?)
        }
        Format::Name => {
            Ok(instances.iter().try_for_each(|instance| out.line(&shown(instance.id.as_bytes())))?)
        }
        Format::Json | Format::Yaml => {
            let instances = instances.into_iter().map(view::Instance::from);
            out.document(&instances.collect::<Vec<_>>())
        }
    }
}

fn colour(state: State) -> Option<Colour> {
    match state {
        State::Healthy => Some(Colour::Good),
        State::Critical | State::Late => Some(Colour::Bad),
        State::Maintenance => None,
    }
}

/// A response can be a whole web page. `-o json` shows all of it.
const NOTE_CHARS_MAX: usize = 80;

/// Why an instance is in its state, in one line.
fn note(instance: &Instance) -> String {
    let text = instance.maintenance.as_ref().unwrap_or(&instance.record.output);
    let lines: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let text = lines.join(" · ");
    let mut short: String = text.chars().take(NOTE_CHARS_MAX).collect();
    if short.len() < text.len() {
        short.push('…');
    }
    shown(short.as_bytes())
}

async fn maintenance(services: &Services, args: &cli::ServiceMaintenance, out: &mut Out) -> Result<()> {
    let cli::ServiceMaintenance { name, id, reason, end } = args;
    if *end {
        services.end_maintenance(name, id).await.map_err(failure)?;
        return done(name, id, "in service", out);
    }
    services.start_maintenance(name, id, reason).await.map_err(failure)?;
    done(name, id, "in maintenance", out)
}

fn done(service: &str, id: &str, status: &'static str, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => {
            Ok(out.line(&format!("{}/{}: {status}", shown(service.as_bytes()), shown(id.as_bytes())))?)
        }
        Format::Name => Ok(out.line(&shown(id.as_bytes()))?),
        Format::Json | Format::Yaml => out.document(&view::ServiceChange::new(service, id, status)),
    }
}

#[cfg(test)]
mod tests {
    use tenure_agent::services::Record;

    use super::*;

    #[test]
    fn a_long_output_is_cut_in_tables() {
        let note = |output: &str| {
            let record: Record =
                serde_json::from_value(serde_json::json!({ "address": "a", "output": output }))
                    .expect("valid");
            let service = "web".into();
            let id = "1".into();
            note(&Instance { service, id, state: State::Healthy, maintenance: None, record })
        };
        assert_eq!(note("up\n\n  2 workers\n"), "up · 2 workers");
        assert_eq!(note(&"ä".repeat(100)), "ä".repeat(80) + "…");
    }
}
