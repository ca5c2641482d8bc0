//! The order of the names in a configuration set. [`Items`] are always sorted by name, so a set that keeps the order of its file has an
//! [`Order`] beside them. It affects only how items are written, never their values.

use std::{collections::HashMap, sync::Arc};

use serde::{Serialize, Serializer};
use serde_json::Value;
use tenure_text::node::{Content, Node, Precedence};

use super::items::{Items, Path, find, plain};

/// The order of the names in an object, and in all objects within it. Names that it does not know come last, sorted. So the default
/// sorts all names. Clones are cheap.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Order(Option<Arc<Places>>);

/// The position of each name, and the order within its value. The elements of a list have their indexes as names.
#[derive(Debug, Clone, Default, PartialEq)]
struct Places {
    /// Not in the table, which would take most of the memory of an object with one name.
    first: Option<(String, Order)>,
    others: HashMap<String, (usize, Order)>,
}

impl Places {
    fn add(&mut self, name: &str) -> &mut Order {
        let (first, inner) = self.first.get_or_insert_with(|| (name.to_owned(), Order::default()));
        if first == name {
            return inner;
        }
        let next = 1 + self.others.len();
        &mut self.others.entry(name.to_owned()).or_insert((next, Order::default())).1
    }

    fn get(&self, name: &str) -> Option<(usize, &Order)> {
        match &self.first {
            Some((first, inner)) if first == name => Some((0, inner)),
            _ => self.others.get(name).map(|(place, inner)| (*place, inner)),
        }
    }

    /// In any order.
    fn names(&self) -> impl Iterator<Item = &str> {
        self.first.iter().map(|(name, _)| name).chain(self.others.keys()).map(String::as_str)
    }
}

static SORTED: Order = Order(None);

/// Items or a value that are serialized in an order; see [`Order::apply`].
#[derive(Debug)]
pub struct Ordered<'a, T>(&'a Order, &'a T);

impl Order {
    /// An order that knows no names yet.
    pub(super) fn empty() -> Order {
        Order(Some(Arc::default()))
    }

    /// The order in which a JSON text has its names. An invalid text has none.
    pub fn of_json(text: &str) -> Order {
        tenure_text::json::read(text).map(|node| Order::of_node(&node)).unwrap_or_default()
    }

    pub(super) fn of_node(node: &Node) -> Order {
        let mut order = Order::default();
        match &node.content {
            Content::Text(_) | Content::Plain(_) => {}
            Content::List(nodes) => {
                let elements = nodes.iter().map(Order::of_node).enumerate();
                for (index, inner) in elements.filter(|(_, inner)| inner.is_kept()) {
                    *order.add(&index.to_string()) = inner;
                }
            }
            Content::Map(_) => {
                order = Order::empty();
                order.add_names(node);
                for entry in node.entries(Precedence::Own).unwrap_or_default() {
                    *order.add(entry.name) = Order::of_node(entry.value);
                }
            }
        }
        order
    }

    /// The names that YAML's `<<` adds take its place.
    fn add_names(&mut self, node: &Node) {
        match &node.content {
            Content::Text(_) | Content::Plain(_) => {}
            Content::List(maps) => maps.iter().for_each(|map| self.add_names(map)),
            Content::Map(pairs) => {
                for (key, value) in pairs.iter() {
                    if key.plain() == Some("<<") {
                        self.add_names(value);
                    } else if let Some(name) = key.text() {
                        self.add(name);
                    }
                }
            }
        }
    }

    /// The order for `items`, which were merged from these layers. Later layers take precedence. It is kept if that of any layer is.
    pub(super) fn merged(items: &Items, layers: &[(&Items, &Order)]) -> Order {
        if !layers.iter().any(|(_, order)| order.is_kept()) {
            return Order::default();
        }
        let mut merged = Order::empty();
        for (layer, order) in layers {
            let mut top = Order::empty();
            order.visit(layer, &mut Path::new(), &mut |path, _, inner| {
                // The merged item may have another nesting.
                match find(items, &path.join(".")) {
                    Some(path) if order.is_kept() => *top.add_path(&path) = inner.clone(),
                    Some(path) => _ = merged.add_path(&path),
                    None => {}
                }
            });
            merged = merged.overlaid(&top);
        }
        merged
    }

    /// Appends the names of `more` that have no place yet, in its order. `items` are the result of adding `more`.
    pub(super) fn followed_by(mut self, items: &Items, more: &Items, order: &Order) -> Order {
        order.visit(more, &mut Path::new(), &mut |path, _, inner| {
            if let Some(path) = find(items, &path.join(".")) {
                *self.add_path(&path) = inner.clone();
            }
        });
        self
    }

    /// The names of both orders swap places until they are as in `top`. A name that only `top` has stays before the next of them.
    fn overlaid(&self, top: &Order) -> Order {
        if !top.is_kept() {
            return self.clone();
        }
        let top_names = top.names();
        let mut runs = top_names.split_inclusive(|name| self.place(name).is_some());
        let mut names = Vec::new();
        for name in self.names() {
            match top.place(name) {
                Some(_) => names.extend(runs.next().unwrap_or_default()),
                None => names.push(name),
            }
        }
        let mut order = Order::empty();
        for name in names.into_iter().chain(runs.flatten().copied()) {
            *order.add(name) = self.within(name).overlaid(top.within(name));
        }
        order
    }

    /// Appends a name unless it has a place. Returns the order within it.
    pub(super) fn add(&mut self, name: &str) -> &mut Order {
        Arc::make_mut(self.0.get_or_insert_default()).add(name)
    }

    pub(super) fn add_path(&mut self, path: &[String]) -> &mut Order {
        path.iter().fold(self, |order, name| order.add(name))
    }

    /// Whether the set keeps an order, instead of sorting its items.
    pub fn is_kept(&self) -> bool {
        self.0.is_some()
    }

    fn place(&self, name: &str) -> Option<usize> {
        Some(self.0.as_ref()?.get(name)?.0)
    }

    fn names(&self) -> Vec<&str> {
        let mut names: Vec<_> = self.0.iter().flat_map(|places| places.names()).collect();
        names.sort_by_cached_key(|name| self.place(name));
        names
    }

    pub(crate) fn within(&self, name: &str) -> &Order {
        self.0.as_ref().and_then(|places| places.get(name)).map_or(&SORTED, |(_, inner)| inner)
    }

    #[doc(hidden)]
    pub fn of_element(&self, index: usize) -> &Order {
        if self.is_kept() { self.within(&index.to_string()) } else { self }
    }

    /// The order within the item or object with this dotted name.
    pub fn of_item(&self, items: &Items, name: &str) -> &Order {
        find(items, name).map_or(&SORTED, |path| path.iter().fold(self, |order, name| order.within(name)))
    }

    /// The fields of an object, each with the order within it.
    #[doc(hidden)]
    pub fn fields<'a>(&'a self, items: &'a Items) -> Vec<(&'a String, &'a Value, &'a Order)> {
        let mut fields: Vec<_> = items.iter().map(|(name, value)| (name, value, self.within(name))).collect();
        if self.is_kept() {
            fields.sort_by_cached_key(|(name, ..)| self.place(name).unwrap_or(usize::MAX));
        }
        fields
    }

    /// Like [`leaves`](super::items::leaves), but in this order, with dotted names, and with the order within each value.
    pub fn leaves<'a>(&'a self, items: &'a Items) -> Vec<(String, &'a Value, &'a Order)> {
        let mut leaves = Vec::new();
        self.visit(items, &mut Path::new(), &mut |path, value, inner| {
            leaves.push((path.join("."), value, inner))
        });
        leaves
    }

    fn visit<'a>(
        &'a self,
        items: &'a Items,
        path: &mut Path,
        leaf: &mut impl FnMut(&Path, &'a Value, &'a Order),
    ) {
        for (name, value, order) in self.fields(items) {
            path.push(name.clone());
            match value {
                Value::Object(inner) if !inner.is_empty() => order.visit(inner, path, leaf),
                _ => leaf(path, value, order),
            }
            path.pop();
        }
    }

    /// Lets [`Items`] or a [`Value`] be serialized in this order.
    pub fn apply<'a, T>(&'a self, content: &'a T) -> Ordered<'a, T> {
        Ordered(self, content)
    }

    /// Like [`plain`], but JSON is in this order.
    pub fn plain(&self, value: &Value) -> String {
        if value.is_string() {
            return plain(value);
        }
        serde_json::to_string(&self.apply(value)).expect("all names are texts")
    }
}

impl Ordered<'_, Items> {
    /// Whether any two names that both have are in another order.
    pub fn reorders(&self, other: &Ordered<'_, Items>) -> bool {
        let ours = self.0.fields(self.1).into_iter().filter(|(name, ..)| other.1.contains_key(*name));
        let theirs = other.0.fields(other.1).into_iter().filter(|(name, ..)| self.1.contains_key(*name));
        ours.zip(theirs).any(|((name, value, order), (other_name, other_value, other_order))| {
            name != other_name || order.apply(value).reorders(&other_order.apply(other_value))
        })
    }
}

impl Ordered<'_, Value> {
    /// Whether any two names that both have are in another order.
    pub fn reorders(&self, other: &Ordered<'_, Value>) -> bool {
        match (self.1, other.1) {
            (Value::Object(ours), Value::Object(theirs)) => {
                self.0.apply(ours).reorders(&other.0.apply(theirs))
            }
            (Value::Array(ours), Value::Array(theirs)) => {
                ours.iter().zip(theirs).enumerate().any(|(index, (ours, theirs))| {
                    self.0.of_element(index).apply(ours).reorders(&other.0.of_element(index).apply(theirs))
                })
            }
            _ => false,
        }
    }
}

impl Serialize for Ordered<'_, Items> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = self.0.fields(self.1).into_iter();
        serializer.collect_map(fields.map(|(name, value, order)| (name, order.apply(value))))
    }
}

impl Serialize for Ordered<'_, Value> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Ordered(order, value) = *self;
        match value {
            Value::Object(items) if order.is_kept() => order.apply(items).serialize(serializer),
            Value::Array(values) if order.is_kept() => serializer.collect_seq(
                values.iter().enumerate().map(|(index, one)| order.of_element(index).apply(one)),
            ),
            _ => value.serialize(serializer),
        }
    }
}
