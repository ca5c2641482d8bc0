//! `tenure lease tree`: shows leases with their children. A child lease ends when its parent ends.

use std::collections::{BTreeMap, HashSet};

use anyhow::Result;
use tenure_client::{
    Client, LeaseId,
    leases::{Lease, ListRequest},
};
use tenure_reports::view::{Text, first_key};

use super::{not_found, rows};
use crate::{
    cli,
    print::{Format, Out},
    view,
};

/// The leases by their parents.
type Children = BTreeMap<i64, Vec<Lease>>;

pub async fn tree(client: &Client, args: &cli::LeaseTree, out: &mut Out) -> Result<()> {
    let mut roots = Vec::new();
    let mut children = Children::new();
    let keys = matches!(out.format(), Format::Json | Format::Yaml);
    if let Some(id) = args.id {
        let request = ListRequest { ids: vec![id.0], keys, ..ListRequest::default() };
        roots = client.list_leases(request).await?.leases;
        if roots.is_empty() {
            return not_found(&[id]);
        }
    }
    let request = ListRequest { parent: args.id.unwrap_or(LeaseId(0)).0, keys, ..ListRequest::default() };
    client
        .lease_pages(request)
        .for_each(|lease| match lease.parent {
            0 => roots.push(lease),
            parent => children.entry(parent).or_default().push(lease),
        })
        .await?;
    if args.id.is_none() {
        roots.retain(|root| children.contains_key(&root.id));
    }
    roots.extend(take_orphans(&roots, &mut children));
    match out.format() {
        Format::Table => {
            let mut rows = Vec::new();
            for root in &roots {
                rows.push((rows::row(root), first_key(root)));
                add_rows(&children, root.id, "", &mut rows);
            }
            rows::Table::new(&rows::HEADING, rows, false).print(out)?;
        }
        Format::Name => {
            let mut ids = Vec::new();
            for root in &roots {
                ids.push(root.id);
                add_ids(&children, root.id, &mut ids);
            }
            for id in ids {
                out.line(&LeaseId(id).to_string())?;
            }
        }
        Format::Json | Format::Yaml => {
            let trees: Vec<_> = roots.into_iter().map(|root| view(&mut children, root)).collect();
            out.document(&trees)?;
        }
    }
    Ok(())
}

/// The leases whose parents the user may not see.
fn take_orphans(roots: &[Lease], children: &mut Children) -> Vec<Lease> {
    let listed: HashSet<i64> =
        roots.iter().chain(children.values().flatten()).map(|lease| lease.id).collect();
    let unlisted: Vec<i64> = children.keys().copied().filter(|parent| !listed.contains(parent)).collect();
    unlisted.iter().filter_map(|parent| children.remove(parent)).flatten().collect()
}

/// `lines` are those that connect the leases above.
fn add_rows(children: &Children, parent: i64, lines: &str, rows: &mut Vec<(Vec<String>, Option<Text>)>) {
    let below = children.get(&parent).map_or(&[][..], Vec::as_slice);
    for (at, lease) in below.iter().enumerate() {
        let (corner, line) = if at + 1 < below.len() { ("├─ ", "│  ") } else { ("└─ ", "   ") };
        let mut row = rows::row(lease);
        row[0].insert_str(0, &format!("{lines}{corner}"));
        rows.push((row, first_key(lease)));
        add_rows(children, lease.id, &format!("{lines}{line}"), rows);
    }
}

fn add_ids(children: &Children, parent: i64, ids: &mut Vec<i64>) {
    for lease in children.get(&parent).into_iter().flatten() {
        ids.push(lease.id);
        add_ids(children, lease.id, ids);
    }
}

fn view(children: &mut Children, lease: Lease) -> view::LeaseTree {
    let below = children.remove(&lease.id).unwrap_or_default();
    let below = below.into_iter().map(|child| view(children, child)).collect();
    view::LeaseTree::new(lease, below)
}
