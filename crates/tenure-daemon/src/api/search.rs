//! Finds services, instances, sets, items and jobs by any part of their names, in any letter case, and items also by their values. The
//! lists of leases and locks have their own parameter for this.

use serde::Serialize;
use serde_json::Value;
use tenure_agent::{
    config::{
        items::{Items, each_leaf, plain},
        keys::set_key,
        secrets::masked,
    },
    cron::keys::JOBS,
    services::{check_name, endpoint},
};
use tenure_client::{Client, Get, KeyRange, mvccpb::KeyValue};
use tenure_reports::{self as reports, view};

use crate::{
    context::Context,
    http::{
        call::{Call, Response},
        live::{self, One},
        pages::Paging,
    },
    problem::{Problem, Result},
};

/// How much of each kind is searched.
const KEY_COUNT_MAX: usize = 100_000;
const BYTES_MAX: usize = 32 << 20;

/// The size of one read. A set has at most 512 KiB.
const NAMES_PER_READ: i64 = 10_000;
const SETS_PER_READ: i64 = 64;

/// How many characters of a value are shown on each side of a match.
const CONTEXT_LEN: usize = 60;

#[derive(Serialize)]
struct Results {
    services: Found<view::Service>,
    instances: Found<view::Instance>,
    sets: Found<String>,
    items: Found<Item>,
    jobs: Found<String>,
}

#[derive(Serialize)]
struct Item {
    set: String,
    item: String,
    /// The part of the masked value that matches, unless the name does.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
}

#[derive(Serialize)]
struct Found<T> {
    rows: Vec<T>,
    /// Also counts those beyond the limit.
    total: usize,
    unsearched: Option<Unsearched>,
}

/// Why matches may be missing.
#[derive(Clone, Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum Unsearched {
    /// The user may not list them, so only the exact name was tried.
    Denied,
    TooMany {
        after: String,
    },
    Failed {
        error: String,
    },
}

/// The keys with a prefix, as far as they were read.
struct Scan {
    prefix_len: usize,
    keys: Vec<KeyValue>,
    unsearched: Option<Unsearched>,
}

#[derive(Clone)]
struct Search {
    text: String,
    lowercase: String,
    limit: usize,
}

pub(crate) async fn find(call: Call) -> Result<Response> {
    call.query.required("q")?;
    let text = call.query.short("q")?;
    let limit = Paging::of(&call.query)?.limit;
    let search = Search { lowercase: text.to_lowercase(), text, limit };
    live::respond(&call, move |agent| {
        let search = search.clone();
        async move { search.run(&agent).await.map(One) }
    })
    .await
}

impl Search {
    async fn run(self, agent: &Context) -> Result<Results> {
        // Only one search runs at a time, which limits their memory.
        let _guard = agent.search_mutex.lock().await;
        let client = &agent.client;
        let all_sets = set_key("");
        let only_names = |get: Get| get.keys_only().limit(NAMES_PER_READ);
        let ((services, instances), sets, values, jobs) = tokio::join!(
            self.in_catalog(agent),
            self.scan(client, &all_sets, only_names),
            self.scan(client, &all_sets, |get| get.limit(SETS_PER_READ)),
            self.scan(client, JOBS, only_names),
        );
        let finish = move || Results {
            services,
            instances,
            sets: self.names(&sets),
            items: self.items(&values),
            jobs: self.names(&jobs),
        };
        agent.compute(finish).await
    }

    fn matches(&self, name: &str) -> bool {
        name.to_lowercase().contains(&self.lowercase)
    }

    fn found<T>(&self, mut matches: impl Iterator<Item = T>, unsearched: Option<Unsearched>) -> Found<T> {
        let rows: Vec<_> = matches.by_ref().take(self.limit).collect();
        Found { total: rows.len() + matches.count(), rows, unsearched }
    }

    async fn in_catalog(&self, agent: &Context) -> (Found<view::Service>, Found<view::Instance>) {
        let unsearched = agent.catalog.age(None).await.err().map(Unsearched::from);
        if matches!(unsearched, Some(Unsearched::Denied)) && check_name(&self.text).is_ok() {
            // If the user may read this service, the copy has it afterwards.
            let _ = agent.catalog.age(Some(&self.text)).await;
        }
        let list = agent.catalog.list();
        let services = reports::services::counts(list.instances().filter(|one| self.matches(&one.service)));
        let instances = list.instances().filter(|one| {
            let address = &one.record.address;
            self.matches(&one.id)
                || self
                    .matches(&one.record.port.map_or_else(|| address.clone(), |port| endpoint(address, port)))
                || one.record.tags.iter().any(|tag| self.matches(tag))
        });
        let Found { rows, total, unsearched } = self.found(instances, unsearched);
        let rows = rows.into_iter().cloned().map(view::Instance::from).collect();
        (self.found(services.into_iter(), unsearched.clone()), Found { rows, total, unsearched })
    }

    async fn scan(&self, client: &Client, prefix: &str, shape: fn(Get) -> Get) -> Scan {
        let mut scan = Scan { prefix_len: prefix.len(), keys: Vec::new(), unsearched: None };
        let mut rest = KeyRange::prefix(prefix.to_owned());
        let mut bytes = 0;
        scan.unsearched = loop {
            let page = match client.get(shape(Get::new(rest.clone()))).await {
                Ok(page) => page,
                Err(error) => break Some(Problem::from(error).into()),
            };
            bytes += page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
            scan.keys.extend(page.kvs);
            let Some(last) = scan.keys.last().filter(|_| page.more) else { break None };
            if scan.keys.len() >= KEY_COUNT_MAX || bytes >= BYTES_MAX {
                break Some(Unsearched::TooMany { after: scan.name(last) });
            }
            rest.key = [&last.key[..], b"\0"].concat().into();
        };
        if matches!(scan.unsearched, Some(Unsearched::Denied)) {
            let exact = client.get(shape(Get::key(format!("{prefix}{}", self.text)))).await;
            scan.keys = exact.map(|found| found.kvs).unwrap_or_default();
        }
        scan
    }

    fn names(&self, scan: &Scan) -> Found<String> {
        let names = scan.keys.iter().map(|kv| scan.name(kv));
        self.found(names.filter(|name| self.matches(name)), scan.unsearched.clone())
    }

    /// Matches by name come first.
    fn items(&self, scan: &Scan) -> Found<Item> {
        let mut found = Found { rows: Vec::new(), total: 0, unsearched: scan.unsearched.clone() };
        let mut by_value = Vec::new();
        for kv in &scan.keys {
            // A set that is not valid has no items.
            let items: Items = serde_json::from_slice(&kv.value).unwrap_or_default();
            // The whole set is masked, because a neighbour can make a value a secret. Most sets have no match, and skip this work.
            let may_match = each_leaf(&items).any(|(_, value)| self.matches(&plain(value)));
            let items = if may_match { masked("", &items.into()) } else { items.into() };
            for (path, value) in items.as_object().into_iter().flat_map(each_leaf) {
                let item = path.join(".");
                let (rows, value) = if self.matches(&item) {
                    (&mut found.rows, None)
                } else if let Some(excerpt) = self.excerpt(value) {
                    (&mut by_value, Some(excerpt))
                } else {
                    continue;
                };
                found.total += 1;
                rows.extend((rows.len() < self.limit).then(|| Item { set: scan.name(kv), item, value }));
            }
        }
        found.rows.extend(by_value);
        found.rows.truncate(self.limit);
        found
    }

    /// The first match in a value, with the text around it.
    fn excerpt(&self, value: &Value) -> Option<String> {
        let text = plain(value);
        let lowercase = text.to_lowercase();
        let before = &lowercase[..lowercase.find(&self.lowercase)?];
        let start = before.chars().count().saturating_sub(CONTEXT_LEN);
        let mut rest = text.chars().skip(start);
        let mut excerpt = String::from(if start > 0 { "…" } else { "" });
        excerpt.extend(rest.by_ref().take(2 * CONTEXT_LEN + self.text.chars().count()));
        excerpt.extend(rest.next().map(|_| '…'));
        Some(excerpt)
    }
}

impl Scan {
    fn name(&self, kv: &KeyValue) -> String {
        String::from_utf8_lossy(&kv.key[self.prefix_len..]).into_owned()
    }
}

impl From<Problem> for Unsearched {
    fn from(problem: Problem) -> Unsearched {
        if problem.is_forbidden() {
            Unsearched::Denied
        } else {
            Unsearched::Failed { error: problem.message }
        }
    }
}
