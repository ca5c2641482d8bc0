//! Reads and changes *items*, the settings in a configuration set.
//!
//! A set is a JSON object, which may be nested. The name `log.level` means the field with exactly this name, or the field `level` of
//! the object `log`. So items have the same names in nested and flat file formats. `log` and `log.level` are two items, and a set can
//! have both.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::tree;

/// The content of a configuration set: a JSON object, which may be nested.
pub type Items = Map<String, Value>;

/// The position of a value in nested objects: the field names from the outermost to the innermost.
pub type Path = Vec<String>;

/// All values that are not objects, in order. An empty object counts as a value.
pub fn leaves(items: &Items) -> Vec<(Path, &Value)> {
    each_leaf(items).collect()
}

/// Like [`leaves`], but one at a time. All paths together can be hundreds of times larger than the items.
pub fn each_leaf(items: &Items) -> impl Iterator<Item = (Path, &Value)> {
    let mut levels = vec![items.iter()];
    let mut above = Path::new();
    std::iter::from_fn(move || {
        loop {
            match levels.last_mut()?.next() {
                Some((name, Value::Object(inner))) if !inner.is_empty() => {
                    levels.push(inner.iter());
                    above.push(name.clone());
                }
                Some((name, value)) => return Some((above.iter().chain([name]).cloned().collect(), value)),
                None => drop((levels.pop(), above.pop())),
            }
        }
    })
}

/// Where the item with this name is, or else the object with this name; `None` if there is neither.
pub fn find(items: &Items, name: &str) -> Option<Path> {
    find_if(items, name, is_leaf).or_else(|| find_if(items, name, Value::is_object))
}

fn is_leaf(value: &Value) -> bool {
    value.as_object().is_none_or(Items::is_empty)
}

fn find_if(items: &Items, name: &str, is_wanted: fn(&Value) -> bool) -> Option<Path> {
    if items.get(name).is_some_and(is_wanted) {
        return Some(vec![name.to_owned()]);
    }
    name.match_indices('.').find_map(|(dot, _)| {
        let inner = items.get(&name[..dot])?.as_object()?;
        let mut path = find_if(inner, &name[dot + 1..], is_wanted)?;
        path.insert(0, name[..dot].to_owned());
        Some(path)
    })
}

/// Returns the item or object with this dotted name, such as `log.level`.
pub fn get<'a>(items: &'a Items, name: &str) -> Option<&'a Value> {
    let path = find(items, name)?;
    let (last, above) = path.split_last()?;
    above.iter().try_fold(items, |items, name| items.get(name)?.as_object())?.get(last)
}

/// Writes a value, and the objects around it that do not exist.
pub fn put(items: &mut Items, path: &[String], value: Value) {
    match path {
        [] => {}
        [name] => drop(items.insert(name.clone(), value)),
        [name, rest @ ..] => {
            let inner = items.entry(name.clone()).or_insert(Value::Null);
            if !inner.is_object() {
                *inner = Value::Object(Items::new());
            }
            put(inner.as_object_mut().expect("it is one now"), rest, value);
        }
    }
}

/// Like [`put`], but keeps the items whose names begin with this one, or that it begins with. Only an object replaces an object.
pub(super) fn assign(items: &mut Items, path: &[String], value: Value) {
    // An item of the new object may exist with another nesting, and would hide the new value.
    for (inner, _) in value.as_object().into_iter().flat_map(each_leaf) {
        if let Some(old) = find_if(items, &[path, &inner].concat().join("."), is_leaf) {
            remove(items, &old);
        }
    }
    insert(items, path, value);
}

/// If a name is needed both for a value and for an object, the items of the object get dotted names.
fn insert(items: &mut Items, path: &[String], value: Value) {
    let Some((name, rest)) = path.split_first() else { return };
    if !rest.is_empty() {
        return match items.entry(name).or_insert_with(|| Items::new().into()) {
            Value::Object(inner) => insert(inner, rest, value),
            _ => insert(items, &[path.join(".")], value),
        };
    }
    let replaces_object = value.is_object();
    if let Some(Value::Object(displaced)) = items.insert(name.clone(), value)
        && !replaces_object
    {
        for (inner, value) in each_leaf(&displaced) {
            let name = format!("{name}.{}", inner.join("."));
            if !(value.is_object() && items.contains_key(&name)) {
                insert(items, &[name], value.clone());
            }
        }
    }
}

/// Removes a value, and the objects around it that are empty then.
pub fn remove(items: &mut Items, path: &[String]) {
    let [name, rest @ ..] = path else { return };
    if let Some(Value::Object(inner)) = items.get_mut(name)
        && !rest.is_empty()
    {
        remove(inner, rest);
        if !inner.is_empty() {
            return;
        }
    }
    items.remove(name);
}

/// Adds items. Those that exist are replaced where they are.
pub fn merge(items: &mut Items, more: &Items) {
    for (path, value) in each_leaf(more) {
        let name = path.join(".");
        let adds_nothing = value.is_object() && find(items, &name).is_some();
        if !adds_nothing {
            insert(items, &find_if(items, &name, is_leaf).unwrap_or(path), value.clone());
        }
    }
}

/// An item that differs between two versions.
#[derive(Debug, Clone, PartialEq, serde::Serialize)]
pub struct Change {
    /// The dotted name of the item.
    pub item: String,
    /// `None` if the item was added.
    pub old: Option<Value>,
    /// `None` if the item was removed.
    pub new: Option<Value>,
}

/// Returns the items that were added, changed or removed, sorted by name.
pub fn diff(old: &Items, new: &Items) -> Vec<Change> {
    // In reverse, so that the first of two items with the same name counts.
    let [old, new] = [old, new].map(|items| -> BTreeMap<_, _> {
        leaves(items).into_iter().rev().map(|(path, value)| (path.join("."), value)).collect()
    });
    let names: BTreeSet<_> = old.keys().chain(new.keys()).collect();
    let changes = names.into_iter().map(|item| {
        let [old, new] = [&old, &new].map(|values| values.get(item).copied().cloned());
        Change { item: item.clone(), old, new }
    });
    changes.filter(|change| change.old != change.new).collect()
}

/// Converts text that a user has typed to a value. Valid JSON is parsed, and everything else becomes a string. If the `old` value is a
/// string, the new one is a string too, so that a version `1.9` does not become a number.
pub fn typed(text: &str, old: Option<&Value>) -> Value {
    match tree::from_json(text) {
        Ok(Value::String(text)) => Value::String(text),
        // A number whose spelling would change, such as `1.10`, is probably meant as a string.
        Ok(Value::Number(number)) if number.to_string() != text => Value::String(text.to_owned()),
        Ok(value) if !matches!(old, Some(Value::String(_))) => value,
        _ => Value::String(text.to_owned()),
    }
}

/// A value as programs expect it in a variable: a text without quotes, or JSON.
pub fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        value => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn items(value: Value) -> Items {
        value.as_object().expect("an object").clone()
    }

    #[test]
    fn an_item_has_the_same_name_in_flat_and_nested_sets() {
        let nested = items(json!({"log": {"level": "info", "to": {"file": 1}}, "a.b": {"c": 2}}));
        assert_eq!(get(&nested, "log.level"), Some(&json!("info")));
        assert_eq!(get(&nested, "log.to.file"), Some(&json!(1)));
        assert_eq!(get(&nested, "a.b.c"), Some(&json!(2)));
        assert_eq!((get(&nested, "log.colour"), get(&nested, ".")), (None, None));
        let names: Vec<_> = leaves(&nested).iter().map(|(path, _)| path.join(".")).collect();
        assert_eq!(names, ["a.b.c", "log.level", "log.to.file"]);
    }

    #[test]
    fn a_set_replaces_items_of_another_whatever_their_nesting() {
        let mut flat = items(json!({"log.level": "info", "workers": 4}));
        merge(&mut flat, &items(json!({"log": {"level": "debug", "colour": true}, "tags": [1]})));
        assert_eq!(
            Value::from(flat),
            json!({"log.level": "debug", "log": {"colour": true}, "workers": 4, "tags": [1]})
        );
        let mut nested = items(json!({"log": {"level": "info"}, "db": {"host": "a"}}));
        merge(&mut nested, &items(json!({"log.level": "debug", "db": {}, "cache": {}})));
        assert_eq!(Value::from(nested), json!({"log": {"level": "debug"}, "db": {"host": "a"}, "cache": {}}));
    }

    #[test]
    fn no_item_is_lost_if_its_name_begins_with_another() {
        let names = ["a", "a/b", "a.b", "a/b/c", "a.b/c", "a/b.c", "a.b.c"];
        for order in 0..names.len().pow(4) {
            let mut merged = Items::new();
            let mut assigned = Items::new();
            let mut flat = Items::new();
            for step in 0..4 {
                let path: Path = names[order / names.len().pow(step) % names.len()]
                    .split('/')
                    .map(str::to_owned)
                    .collect();
                let mut one = Items::new();
                put(&mut one, &path, step.into());
                merge(&mut merged, &one);
                flat.insert(path.join("."), step.into());
                let place = find(&assigned, &path.join(".")).unwrap_or(path);
                assign(&mut assigned, &place, step.into());
            }
            for set in [merged, assigned] {
                assert_eq!(leaves(&set).len(), flat.len(), "{set:?}");
                assert!(flat.iter().all(|(name, value)| get(&set, name) == Some(value)), "{set:?} {flat:?}");
            }
        }
    }

    #[test]
    fn an_object_replaces_an_object_and_the_items_with_its_names() {
        let mut set = items(json!({"log": {"to": "file"}, "log.level": "info"}));
        assign(&mut set, &["log".to_owned()], json!({"level": "debug"}));
        assert_eq!(Value::from(set), json!({"log": {"level": "debug"}}));
    }

    #[test]
    fn objects_come_and_go_with_their_items() {
        let mut set = items(json!({"log": "off"}));
        let path = ["log", "level"].map(str::to_owned);
        put(&mut set, &path, json!("info"));
        assert_eq!(Value::from(set.clone()), json!({"log": {"level": "info"}}));
        remove(&mut set, &path);
        assert_eq!(set, Items::new());
    }

    #[test]
    fn values_are_what_they_look_like_and_texts_stay_texts() {
        for (text, value) in [
            ("debug", json!("debug")),
            ("8", json!(8)),
            ("true", json!(true)),
            ("[1, 2]", json!([1, 2])),
            ("\"8\"", json!("8")),
            ("1.10", json!("1.10")),
            ("007", json!("007")),
            ("12345678901234567890123", json!("12345678901234567890123")),
            ("[89000000000000000123]", json!(["89000000000000000123"])),
            (r#"{"a": 1, "a": 2}"#, json!(r#"{"a": 1, "a": 2}"#)),
            ("", json!("")),
            ("{half", json!("{half")),
        ] {
            assert_eq!(typed(text, None), value, "{text}");
        }
        assert_eq!(typed("2", Some(&json!("1.10"))), json!("2"));
        assert_eq!(typed("\"2\"", Some(&json!("1.10"))), json!("2"));
        assert_eq!(typed("9", Some(&json!(8))), json!(9));
    }

    #[test]
    fn a_difference_names_each_item() {
        let changes = diff(&items(json!({"a": 1, "b": {"c": 2}})), &items(json!({"b": {"c": 3}, "d": null})));
        let changes: Vec<_> =
            changes.iter().map(|change| (change.item.as_str(), &change.old, &change.new)).collect();
        assert_eq!(
            changes,
            [
                ("a", &Some(json!(1)), &None),
                ("b.c", &Some(json!(2)), &Some(json!(3))),
                ("d", &None, &Some(Value::Null))
            ]
        );
    }
}
