//! `tenure watch`: prints changes of keys as they happen.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, bail};
use tenure_client::{Client, ClientError, Filter, Get, KeyRange, Notice, Watch};
use tokio::sync::watch::Receiver;
use tokio::time::sleep;

use super::{key_range, prefix_hint};
use crate::{
    cli,
    print::{self, Colour, Format, Out, shown},
    view,
};

const RECONNECTED: &str = "reconnected; no events were missed";
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Further reasons for one outage are not printed.
const REASONS_MAX: usize = 32;

pub async fn watch(client: &Client, args: cli::Watch, out: &mut Out) -> Result<()> {
    if let Some(hint) = prefix_hint(&args.keys) {
        print::note(&format!("watching only the key {}{hint}", shown(args.keys.key.as_encoded_bytes())));
    }
    let mut left = args.count.unwrap_or(u64::MAX);
    let range = key_range(args.keys)?;
    let mut watch = Watch::new(range.clone()).start_revision(args.rev);
    if args.prev_kv {
        watch = watch.prev_kv();
    }
    if args.progress {
        watch = watch.progress_notify();
    }
    for kind in args.without {
        watch = watch.without(match kind {
            cli::Without::Put => Filter::Noput,
            cli::Without::Delete => Filter::Nodelete,
        });
    }
    let mut watcher = client.watch(watch).await?;
    let history = client.history_id().await?;
    let mut outages = Outages::new(watcher.outage(), RECONNECTED);
    loop {
        let notice = tokio::select! {
            biased;
            Ok(()) = outages.told.changed() => None,
            notice = watcher.next() => Some(notice?),
        };
        if outages.is_back() {
            // Until the watch has passed `--rev`, its position may be in the future.
            let reached = Some(watcher.next_revision()).filter(|next| *next != args.rev).map(|next| next - 1);
            if is_replaced(client, history.as_deref(), &range, reached).await? {
                bail!("reconnected, but the data was replaced; read the keys, and start the watch again");
            }
        }
        // The note about the new connection must come before its events.
        outages.tell();
        let Some(notice) = notice else { continue };
        match notice {
            Notice::Created { .. } => (),
            Notice::Events { events, .. } => {
                for event in events {
                    show(out, event.into())?;
                    left -= 1;
                    if left == 0 {
                        return Ok(());
                    }
                }
            }
            Notice::Progress { revision } if args.progress => match out.format() {
                Format::Table => out.line(&format!("{revision:>8}  no more events up to this revision"))?,
                Format::Name => (),
                Format::Json | Format::Yaml => out.event(&view::Progress { kind: "PROGRESS", revision })?,
            },
            Notice::Progress { .. } => (),
        }
        out.flush()?;
    }
}

/// Whether the cluster has another history, or a revision below one that it has reached, as an old copy has. Waits until it answers.
async fn is_replaced(
    client: &Client,
    history: Option<&str>,
    range: &KeyRange,
    reached: Option<i64>,
) -> Result<bool, ClientError> {
    let compare = async || {
        if history.zip(client.history_id().await?).is_some_and(|(old, new)| old != new) {
            return Ok(true);
        }
        let Some(reached) = reached else { return Ok(false) };
        let header = client.get(Get::key(range.key.clone()).count_only()).await?.header;
        Ok::<_, ClientError>(header.is_some_and(|now| now.revision < reached))
    };
    loop {
        match compare().await {
            Err(error) if error.is_transient() => sleep(RETRY_PAUSE).await,
            compared => return compared,
        }
    }
}

/// Prints a line when the connection is lost and when it is back, so that users know why there are no events.
pub struct Outages {
    told: Receiver<Option<String>>,
    /// The reasons that were printed since the connection was lost.
    reasons: BTreeSet<String>,
    /// The line when it is back.
    back: &'static str,
}

impl Outages {
    pub fn new(told: Receiver<Option<String>>, back: &'static str) -> Outages {
        Outages { told, reasons: BTreeSet::new(), back }
    }

    pub async fn changed(&mut self) {
        if self.told.changed().await.is_err() {
            // The watcher has ended and returns its own error.
            std::future::pending::<()>().await;
        }
        self.tell();
    }

    fn is_back(&self) -> bool {
        !self.reasons.is_empty() && self.told.borrow().is_none()
    }

    pub fn tell(&mut self) {
        let was_lost = !self.reasons.is_empty();
        match &*self.told.borrow_and_update() {
            Some(why) if self.reasons.len() == REASONS_MAX || !self.reasons.insert(why.clone()) => {}
            Some(why) if was_lost => print::warn(&format!("still reconnecting: {why}")),
            Some(why) => print::warn(&format!("lost the connection ({why}); reconnecting")),
            None if was_lost => {
                print::note(self.back);
                self.reasons.clear();
            }
            // Lost and back since the last check.
            None => {}
        }
    }
}

fn show(out: &mut Out, event: view::Event) -> Result<()> {
    match out.format() {
        Format::Table => {
            let key = shown(&event.kv.key.0);
            out.part(None, &format!("{:>8}  ", event.revision))?;
            let mut text = if event.kind == "PUT" {
                out.part(Colour::Good, "PUT")?;
                let value = event.kv.value.as_ref().map(|value| shown(&value.0)).unwrap_or_default();
                format!("     {key} = {value}")
            } else {
                out.part(Colour::Bad, "DELETE")?;
                format!("  {key}")
            };
            if let Some(lease) = &event.kv.lease {
                text.push_str(&format!("  (lease {lease})"));
            }
            if let Some(previous) = &event.prev_kv {
                let value = previous.value.as_ref().map(|value| shown(&value.0)).unwrap_or_default();
                text.push_str(&format!("  (was {value})"));
            }
            out.line(&text)?;
        }
        Format::Name => out.line(&shown(&event.kv.key.0))?,
        Format::Json | Format::Yaml => out.event(&event)?,
    }
    Ok(())
}
