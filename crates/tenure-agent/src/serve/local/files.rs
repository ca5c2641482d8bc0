//! Reads the files that declare services. A file has one registration, or Consul's fields `service`, `services`, `check` and `checks`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use serde_json::{Map, Value};

use crate::{
    config::files::FileFormat,
    serve::{
        fields::{Fields, is_empty},
        problem::Result,
    },
};

type Object = Map<String, Value>;

pub(super) struct Declared {
    pub(super) services: Vec<Object>,
    /// The checks outside of services.
    pub(super) checks: Vec<Object>,
    /// Whether unsupported settings are errors. In a file that older agents load, they only cause a warning.
    pub(super) is_strict: bool,
}

/// Each file with its content. The error is a sentence for the user.
pub(super) fn read(paths: &[PathBuf]) -> Result<Vec<(PathBuf, Declared)>, String> {
    let mut found = Vec::new();
    for path in paths {
        for file in files(path).map_err(|error| format!("cannot read {}: {error}", path.display()))? {
            let declared = read_file(&file).map_err(|why| format!("{}: {why}", file.display()))?;
            found.push((file, declared));
        }
    }
    Ok(found)
}

/// The file itself, or the service files in a directory. Editors and Kubernetes leave other files there.
fn files(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !fs::metadata(path)?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    let is_hidden =
        |file: &Path| file.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
    files.retain(|file| !is_hidden(file) && (format(file).is_some() || is_hcl(file)));
    files.sort();
    Ok(files)
}

fn format(file: &Path) -> Option<FileFormat> {
    FileFormat::of(file).filter(|format| !format.is_flat())
}

fn is_hcl(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "hcl")
}

fn read_file(file: &Path) -> Result<Declared, String> {
    let bytes = fs::read(file).map_err(|error| error.to_string())?;
    let document = match format(file) {
        Some(format) => format.read(&bytes).map_err(|error| error.to_string())?,
        None if is_hcl(file) => {
            let body = hcl::parse(&tenure_text::decode(&bytes)?).map_err(|error| {
                format!(
                    "{error}\nThe syntax is HCL 2: each field of a block needs its own line, without a comma"
                )
            })?;
            hcl_object(body)?
        }
        None => return Err("the format must be JSON, HCL, YAML or TOML, with that extension".to_owned()),
    };
    // An editor or a failed script may have truncated it.
    if document.is_empty() {
        return Err(
            "it is empty; to declare no services, delete it or give `services` an empty list".to_owned()
        );
    }
    declared(document, is_hcl(file)).map_err(|problem| problem.message)
}

/// Repeated blocks become a list, and labels become nested objects. The library's conversion would let a field hide a block.
fn hcl_object(body: hcl::Body) -> Result<Object, String> {
    let mut object = Object::new();
    for structure in body {
        let (mut names, value) = match structure {
            hcl::Structure::Attribute(hcl::Attribute { key, expr }) => {
                let value =
                    serde_json::to_value(hcl::Value::from(expr)).map_err(|error| error.to_string())?;
                (vec![key.into_inner()], value)
            }
            hcl::Structure::Block(hcl::Block { identifier, labels, body }) => {
                let labels = labels.into_iter().map(hcl::BlockLabel::into_inner);
                (
                    [identifier.into_inner()].into_iter().chain(labels).collect(),
                    Value::Object(hcl_object(body)?),
                )
            }
        };
        let (name, mut parent) = (names.pop().expect("it has a name"), &mut object);
        for outer in names {
            let twice = format!("field {outer}: is set twice");
            parent =
                parent.entry(outer).or_insert(Value::Object(Object::new())).as_object_mut().ok_or(twice)?;
        }
        let items = |value| if let Value::Array(items) = value { items } else { vec![value] };
        let merged = match parent.remove(&name) {
            Some(earlier) => Value::Array([items(earlier), items(value)].concat()),
            None => value,
        };
        parent.insert(name, merged);
    }
    Ok(object)
}

fn declared(document: Object, is_hcl: bool) -> Result<Declared> {
    let mut fields = Fields::new(document.clone());
    if fields.take("name").is_some() {
        return Ok(Declared { services: vec![document], checks: Vec::new(), is_strict: is_hcl });
    }
    let services = objects(&mut fields, ["services", "service"], |_| true)?;
    let checks = objects(&mut fields, ["checks", "check"], |value| !is_empty(value))?;
    fields.finish()?;
    Ok(Declared { is_strict: is_hcl || !checks.is_empty(), services, checks })
}

fn objects(fields: &mut Fields, names: [&str; 2], counts: fn(&Value) -> bool) -> Result<Vec<Object>> {
    let items = names.map(|name| fields.items(name)).concat();
    let object = |(name, value): (String, Value)| match value {
        Value::Object(object) => Ok(object),
        _ => Err(fields.invalid(&name, "must be an object")),
    };
    items.into_iter().filter(|(_, value)| counts(value)).map(object).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_block_of_hcl_is_lost() {
        let text = r#"
            checks = [{id = "a"}]
            checks { id = "b" }
            service {
              tagged_addresses "lan" { port = 1 }
              tagged_addresses "wan" { port = 2 }
              args = ["sh", "-c", "test -e ${HOME}"]
            }
        "#;
        let service = json!({"tagged_addresses": {"lan": {"port": 1}, "wan": {"port": 2}}, "args": ["sh", "-c", "test -e ${HOME}"]});
        let found = Value::Object(hcl_object(hcl::parse(text).unwrap()).unwrap());
        assert_eq!(found, json!({"checks": [{"id": "a"}, {"id": "b"}], "service": service}));
    }
}
