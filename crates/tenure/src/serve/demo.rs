//! `tenure dev --demo`: the programs of a small shop. They are ordinary clients of the cluster, and some of them crash on purpose.
//!
//! The data directory may contain a user's data. So the programs write only keys that are missing, or that the demo has created.

mod config;
mod keys;
mod program;
mod services;
mod tills;
mod visitors;
mod workers;

use std::{ops::Range, time::Duration};

use anyhow::{Result, ensure};
use tenure_client::{Client, Get, Options};
use tokio::time::sleep;

use self::program::Programs;

#[must_use = "dropping it stops the demo"]
pub struct Demo(Programs);

impl Demo {
    /// Fails if the cluster refuses requests, for example because it needs a login.
    pub async fn start(endpoints: &[String]) -> Result<Demo> {
        ensure!(!endpoints.is_empty(), "it needs a client URL without TLS");
        Client::new(endpoints, Options::default())?.get(Get::prefix(keys::PREFIX).count_only()).await?;
        let mut programs = Programs::new(endpoints);
        services::start(&mut programs)?;
        workers::start(&mut programs)?;
        tills::start(&mut programs)?;
        visitors::start(&mut programs)?;
        programs.start("config", config::run)?;
        programs.start("keys", keys::run)?;
        Ok(Demo(programs))
    }

    /// Blocks while the programs release their locks and deregister.
    pub fn stop(self) {
        self.0.stop();
    }
}

/// Sleeps for a random time in this range of seconds.
async fn pause(seconds: Range<f64>) {
    sleep(Duration::from_secs_f64(rand::random_range(seconds))).await;
}
