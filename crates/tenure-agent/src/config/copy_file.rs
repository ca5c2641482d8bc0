//! The file in which a reader saves a configuration set. It has the items as a JSON object. While an override has an end, it has a list
//! instead: the items, and then each set of the chain with its overrides. From these, a reader can compute the items after that end.

use std::{
    collections::HashMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, value::RawValue};
use tenure_client::LeaseId;
use tokio::time::Instant;

use super::{
    Complete, Document, Layer, Order, Override, complete::Created, document::marked, expiry::Expiry,
    items::Items,
};

#[derive(Serialize, Deserialize)]
struct SavedLayer {
    set: String,
    items: Items,
    overrides: Vec<SavedOverride>,
}

#[derive(Serialize, Deserialize)]
struct SavedOverride {
    item: String,
    value: Value,
    /// Whether the item ends with its override.
    is_new: bool,
    ends_unix_ms: Option<u64>,
}

pub(super) fn encode(items: &Items, order: &Order, expiry: Option<&Expiry>) -> serde_json::Result<Vec<u8>> {
    let json = match expiry {
        None => serde_json::to_vec_pretty(&order.apply(items))?,
        Some(expiry) => {
            let layers: Vec<_> = expiry.complete.layers.iter().map(|layer| saved(layer, expiry)).collect();
            serde_json::to_vec_pretty(&(order.apply(items), layers))?
        }
    };
    Ok(marked(json, order))
}

pub(super) fn decode(file: &[u8]) -> serde_json::Result<(Document, Option<Expiry>)> {
    if !file.trim_ascii_start().starts_with(b"[") {
        return Ok((Document::decode(file)?, None));
    }
    let (items, layers): (&RawValue, Vec<SavedLayer>) = serde_json::from_slice(file)?;
    let mark = &file[file.trim_ascii_end().len()..];
    Ok((Document::decode(&[items.get().as_bytes(), mark].concat())?, Some(restored(layers))))
}

fn saved(layer: &Layer, expiry: &Expiry) -> SavedLayer {
    let saved = |Override { item, value, lease }: &Override| SavedOverride {
        item: item.clone(),
        value: value.clone(),
        is_new: expiry.created.contains(&(layer.set.clone(), item.clone())),
        ends_unix_ms: expiry
            .ends
            .get(lease)
            .map(|end| (unix_time() + (*end - Instant::now())).as_millis() as u64),
    };
    SavedLayer {
        set: layer.set.clone(),
        items: layer.items.clone(),
        overrides: layer.overrides.iter().map(saved).collect(),
    }
}

fn restored(saved: Vec<SavedLayer>) -> Expiry {
    let mut layers = Vec::new();
    let mut created = Created::new();
    let mut ends = HashMap::new();
    for SavedLayer { set, items, overrides: saved } in saved {
        let mut overrides = Vec::new();
        for SavedOverride { item, value, is_new, ends_unix_ms } in saved {
            let left = ends_unix_ms.map(|end| Duration::from_millis(end).saturating_sub(unix_time()));
            let end = left.and_then(|left| Instant::now().checked_add(left));
            // The IDs only connect overrides with their ends.
            let lease = LeaseId(end.map_or(0, |_| ends.len() as i64 + 1));
            ends.extend(end.map(|end| (lease, end)));
            created.extend(is_new.then(|| (set.clone(), item.clone())));
            overrides.push(Override { item, value, lease });
        }
        layers.push(Layer { set, items, overrides, mod_revision: 0 });
    }
    Expiry { complete: Complete { revision: 0, layers }, created, ends }
}

fn unix_time() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_saved_override_ends_at_its_time() {
        let over = |item, is_new, ends_unix_ms: u64| json!({"item": item, "value": 2, "is_new": is_new, "ends_unix_ms": ends_unix_ms});
        let overrides = [over("a", false, 1), over("b", true, 1), over("c", false, 1 << 50)];
        let layers = json!([{"set": "shop", "items": {"a": 1, "b": 2, "c": 1}, "overrides": overrides}]);
        let (document, expiry) =
            decode(format!("[{{\"c\":2,\"b\":2,\"a\":2}},{layers}]\t").as_bytes()).unwrap();
        let (document, expiry) =
            decode(&encode(&document.items, &document.order, expiry.as_ref()).unwrap()).unwrap();
        assert!(!document.is_sorted());
        let mut expiry = expiry.unwrap();
        expiry.remove_ended();
        assert_eq!(json!(expiry.complete.items()), json!({"a": 1, "c": 2}));
    }
}
