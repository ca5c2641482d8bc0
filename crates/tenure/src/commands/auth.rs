//! `tenure auth`: enables or disables authentication, and shows whether it is enabled.

use anyhow::Result;
use tenure_client::{Client, ClientError, Reason, etcdserverpb::ResponseHeader};

use crate::{
    cli::Auth,
    print::{self, Format, Out},
    view,
};

pub const ROOT: &str = "root";

pub async fn auth(client: &Client, command: &Auth, out: &mut Out) -> Result<()> {
    match command {
        Auth::Enable(_) => enable(client, out).await,
        Auth::Disable(_) => {
            let header = client.auth_disable().await?.header;
            changed("Authentication Disabled", header, out)
        }
        Auth::Status(_) => status(client, out).await,
        Auth::Recover(_) => unreachable!("it needs no login, so it runs before this"),
    }
}

async fn enable(client: &Client, out: &mut Out) -> Result<()> {
    let enabled = match client.auth_enable().await {
        Err(error) if error.reason() == Some(Reason::NoRootRole) => {
            ensure_role(client, ROOT).await?;
            client.user_grant_role(ROOT, ROOT).await?;
            client.auth_enable().await
        }
        enabled => enabled,
    };
    changed("Authentication Enabled", enabled?.header, out)?;
    out.flush()?;
    print::note(
        "From now on, the cluster refuses all requests without a login. Programs that do not log in lose their leases. \
         Commands need --user, or TENURE_USER and TENURE_PASSWORD, or the client certificate of a user.",
    );
    Ok(())
}

/// Creates a role unless it exists. Returns whether it is new.
pub async fn ensure_role(client: &Client, role: &str) -> Result<bool, ClientError> {
    match client.role_add(role).await {
        Err(error) if error.reason() == Some(Reason::RoleExists) => Ok(false),
        added => added.map(|_| true),
    }
}

async fn status(client: &Client, out: &mut Out) -> Result<()> {
    let status = view::AuthStatus::from(client.auth_status().await?);
    match out.format() {
        Format::Table => {
            out.line(&format!("Authentication Status: {}", status.enabled))?;
            out.line(&format!("AuthRevision: {}", status.auth_revision))?;
        }
        Format::Name => out.line(if status.enabled { "enabled" } else { "disabled" })?,
        Format::Json | Format::Yaml => out.document(&status)?,
    }
    Ok(())
}

/// Scripts for etcdctl read these texts.
pub fn changed(text: &str, header: Option<ResponseHeader>, out: &mut Out) -> Result<()> {
    report(text, view::AuthChange { header: header.into(), user: None, role: None }, out)
}

/// Reports a change of a user or a role.
pub fn report(text: &str, change: view::AuthChange<'_>, out: &mut Out) -> Result<()> {
    match out.format() {
        Format::Table => out.line(text)?,
        Format::Name => change.user.or(change.role).map_or(Ok(()), |name| out.line(name))?,
        Format::Json | Format::Yaml => out.document(&change)?,
    }
    Ok(())
}
