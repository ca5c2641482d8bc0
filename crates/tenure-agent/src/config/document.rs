//! A *document* is the items of a configuration set together with their order, as a file or the key of the set has them.

use serde_json::Value;

use super::{
    items::{Items, find, get, merge},
    order::{Order, Ordered},
};

/// Follows the JSON of a set that keeps its order. Readers that do not know it skip it as white space, and get the same items. A field
/// would be an item for them, and another key would outlive their changes.
const KEEPS_ORDER: u8 = b'\t';

/// Items with their order.
#[derive(Debug, Clone, Default)]
pub struct Document {
    pub items: Items,
    pub order: Order,
}

impl Document {
    /// Combines items with an order, which need not know all of them.
    pub fn new(items: Items, order: Order) -> Document {
        Document { items, order }
    }

    /// If a name occurs twice, it has the first place and the last value.
    pub(super) fn of_pairs(pairs: Vec<(String, Value)>) -> Document {
        let mut document = Document::new(Items::new(), Order::empty());
        for (name, value) in pairs {
            document.order.add(&name);
            document.items.insert(name, value);
        }
        document
    }

    /// Adds items, or replaces them. If `more` keeps its order, its items have this order in the result too.
    #[must_use]
    pub fn merged(&self, more: &Document) -> Document {
        let mut items = self.items.clone();
        merge(&mut items, &more.items);
        let order = Order::merged(&items, &[(&self.items, &self.order), (&more.items, &more.order)]);
        Document { items, order }
    }

    /// Lets the value of `item` have this order. Nothing changes if it has it already.
    pub(super) fn arrange_within(&mut self, item: &str, order: &Order) {
        let Some((path, value)) = find(&self.items, item).zip(get(&self.items, item)) else { return };
        if self.order.of_item(&self.items, item).apply(value).reorders(&order.apply(value)) {
            self.order = self.explicit_order();
            *self.order.add_path(&path) = order.clone();
        }
    }

    /// The order of these items, with a place for each of their names.
    pub(super) fn explicit_order(&self) -> Order {
        Order::of_json(&serde_json::to_string(&self.ordered()).expect("all names are texts"))
    }

    /// The items, to be serialized or compared in their order.
    pub fn ordered(&self) -> Ordered<'_, Items> {
        self.order.apply(&self.items)
    }

    /// Whether any two names that both have are in another order.
    pub fn reorders(&self, other: &Document) -> bool {
        self.ordered().reorders(&other.ordered())
    }

    /// Whether sorting would move no item.
    pub fn is_sorted(&self) -> bool {
        !self.ordered().reorders(&Order::default().apply(&self.items))
    }

    #[doc(hidden)]
    pub fn encode(&self) -> Vec<u8> {
        marked(serde_json::to_vec(&self.ordered()).expect("all names are texts"), &self.order)
    }

    #[doc(hidden)]
    pub fn decode(stored: &[u8]) -> serde_json::Result<Document> {
        Ok(Document { items: serde_json::from_slice(stored)?, order: stored_order(stored) })
    }
}

/// Completes the JSON of a set for its key, or for a saved copy.
pub(super) fn marked(mut json: Vec<u8>, order: &Order) -> Vec<u8> {
    json.extend(order.is_kept().then_some(KEEPS_ORDER));
    json
}

pub(super) fn stored_order(stored: &[u8]) -> Order {
    let json = stored.strip_suffix(&[KEEPS_ORDER]).and_then(|json| str::from_utf8(json).ok());
    json.map(Order::of_json).unwrap_or_default()
}
