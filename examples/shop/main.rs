//! A small shop, to show how the parts of Tenure work together. `run.sh` starts everything.
//!
//! - `stock` and `orders` are services. `orders` finds `stock` in the list of services, and prices in the configuration.
//! - `gateway` is what customers reach. It checks their sessions.
//! - `report` is the nightly job.

mod gateway;
mod orders;
mod report;
mod stock;
mod web;

use std::env;

use anyhow::{Context, Result, bail};
use tenure_client::{Client, Options};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let endpoint = env::var("TENURE_ENDPOINTS").unwrap_or_else(|_| "127.0.0.1:2379".to_owned());
    let client = Client::new(endpoint.split(','), Options::default())?;
    let arguments: Vec<String> = env::args().skip(1).collect();
    let port = || -> Result<u16> { Ok(arguments.get(1).context("the port is missing")?.parse()?) };
    match arguments.first().map(String::as_str) {
        Some("stock") => web::serve(port()?, stock::routes(client)).await,
        Some("orders") => web::serve(port()?, orders::routes(client).await?).await,
        Some("gateway") => gateway::serve(client, port()?).await,
        Some("report") => report::write(&client).await,
        _ => bail!("usage: shop stock|orders|gateway PORT, or shop report"),
    }
}
