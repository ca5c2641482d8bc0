//! Converts between items and the formats that have neither nesting nor types.

use std::collections::HashMap;

use serde_json::Value;

use crate::config::{
    document::Document,
    items::{Items, assign, find, leaves, plain, typed},
    order::Order,
};

/// The name that an item has in a file.
pub type Naming = fn(&str) -> Result<String, String>;

pub fn same_name(item: &str) -> Result<String, String> {
    Ok(item.to_owned())
}

/// `log.level` becomes LOG_LEVEL, because shells allow no dots in names.
pub fn variable(item: &str) -> Result<String, String> {
    let converted = item.replace(['.', '-', ' ', '/', ':'], "_").to_uppercase();
    let name = [item.to_owned(), converted].into_iter().find(|name| is_variable(name));
    name.ok_or_else(|| format!("{item:?} cannot be the name of a variable; use json or yaml"))
}

pub fn is_variable(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name.chars().all(|one| one.is_ascii_alphanumeric() || one == '_')
}

/// `line` gets the name and the value of each item.
pub fn write(
    items: &Items,
    order: &Order,
    naming: Naming,
    line: fn(&str, &str) -> Result<String, &'static str>,
) -> Result<String, String> {
    let mut names = HashMap::new();
    let mut file = String::new();
    for (item, value, order) in order.leaves(items) {
        let name = naming(&item)?;
        file +=
            &line(&name, &text(value, order)).map_err(|why| format!("{item}: {why}; use json or yaml"))?;
        if let Some(other) = names.insert(name.clone(), item.clone()) {
            return Err(format!("{other} and {item} would both become {name}; use json or yaml"));
        }
    }
    Ok(file)
}

/// Gives the values of a file the names, nesting and types of the known items that they stand for. Also returns whether the
/// nesting has moved any of them.
pub fn restore(file: &Items, file_order: &Order, known: &Items, naming: Naming) -> (Document, bool) {
    let mut sources = HashMap::<_, Vec<_>>::new();
    for (path, value) in leaves(known) {
        let item = path.join(".");
        let name = if file.contains_key(&item) { item } else { naming(&item).unwrap_or(item) };
        sources.entry(name).or_default().push((path, value));
    }
    let mut items = Items::new();
    for (name, value) in file {
        match sources.get(name).map(Vec::as_slice) {
            Some([(path, old)]) => assign(&mut items, path, changed(old, plain(value))),
            _ => assign(&mut items, std::slice::from_ref(name), value.clone()),
        }
    }
    let mut order = Order::empty();
    let mut names = Vec::new();
    for (name, value, _) in file_order.fields(file) {
        let name = match sources.get(name).map(Vec::as_slice) {
            Some([(path, _)]) => path.join("."),
            _ => name.clone(),
        };
        if let Some(path) = find(&items, &name) {
            *order.add_path(&path) = Order::of_json(&plain(value));
        }
        names.push(name);
    }
    let is_regrouped = order.leaves(&items).into_iter().map(|(name, ..)| name).ne(names);
    (Document::new(items, order), is_regrouped)
}

fn changed(old: &Value, new: String) -> Value {
    if new == text(old, &Order::default()) {
        return old.clone();
    }
    match typed(&new, Some(old)) {
        // The quotes of the file are gone, so any others are part of the value.
        Value::String(_) => new.into(),
        value => value,
    }
}

fn text(value: &Value, order: &Order) -> String {
    if value.is_null() { String::new() } else { order.plain(value) }
}
