//! Publishes the configuration sets of the demo, with several versions. It also sets a temporary override again whenever it has expired.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tenure_agent::config::{Author, ConfigError, ConfigSet};
use tenure_client::Client;

use super::{
    pause,
    program::{Crash, ProgramRun},
};

/// The note of its first version distinguishes a set of the demo from one of the user.
const CREATED: &str = "created by tenure dev --demo";

const OVERRIDDEN_ITEM: &str = "checkout.rate_limit";
const OVERRIDE_TIME: Duration = Duration::from_secs(60);

/// The author, the note and the changed items.
type Change = (&'static str, &'static str, Value);

pub async fn run(ProgramRun { client, .. }: ProgramRun) -> Result<Crash> {
    loop {
        let production = publish_missing_sets(&client).await?;
        let overrides = production.read().await?.layers.swap_remove(0).overrides;
        if !overrides.iter().any(|found| found.item == OVERRIDDEN_ITEM) {
            production
                .put_for(&by("bob", "flash sale"), OVERRIDDEN_ITEM, &json!(2000), OVERRIDE_TIME)
                .await?;
        }
        pause(12.0..14.0).await;
    }
}

/// Returns the set for production.
async fn publish_missing_sets(client: &Client) -> Result<ConfigSet> {
    let base = json!({
        "currency": "EUR",
        "log_level": "info",
        "checkout": { "rate_limit": 200, "timeout_ms": 3000 },
        "database": { "host": "localhost", "pool_size": 10 },
        "features": { "gift_cards": false, "recommendations": true },
    });
    let changes = [
        ("alice", "the card processor needs more time", json!({ "checkout": { "timeout_ms": 5000 } })),
        ("bob", "launch gift cards", json!({ "features": { "gift_cards": true } })),
        ("alice", "free shipping from 50 EUR", json!({ "shipping": { "free_from": 50 } })),
    ];
    publish(client, "shop", base, &changes).await?;

    let staging =
        json!({ "extends": "shop", "log_level": "debug", "database": { "host": "db.staging.example" } });
    publish(client, "shop-staging", staging, &[]).await?;

    let production = json!({ "extends": "shop", "database": { "host": "db.shop.example", "pool_size": 40 } });
    let changes = [
        ("bob", "more connections for the third node", json!({ "database": { "pool_size": 60 } })),
        ("alice", "raise the limit after the load test", json!({ "checkout": { "rate_limit": 500 } })),
    ];
    publish(client, "shop-production", production, &changes).await
}

/// Creates a set with its history, unless it exists. Fails if the user has a set with this name.
async fn publish(client: &Client, name: &str, first: Value, changes: &[Change]) -> Result<ConfigSet> {
    let set = ConfigSet::new(client, name)?;
    match set.own().await {
        Err(ConfigError::NoSet(_)) => {
            patch(&set.clone().if_unchanged(0), &("deploy", CREATED, first)).await?;
            for change in changes {
                patch(&set, change).await?;
            }
        }
        found => {
            found?;
            let history = set.history().await?;
            let since_deletion = history.iter().rev().take_while(|version| version.items.is_some());
            let is_own = since_deletion.last().is_some_and(|first| first.by.note == CREATED);
            ensure!(is_own, "the set {name} belongs to another program");
        }
    }
    Ok(set)
}

async fn patch(set: &ConfigSet, (author, note, items): &Change) -> Result<()> {
    set.patch(&by(author, note), items.as_object().expect("changes are objects")).await?;
    Ok(())
}

fn by(author: &str, note: &str) -> Author {
    Author { author: author.to_owned(), note: note.to_owned() }
}
