//! Reads the files that declare services. A file has one registration, or Consul's fields `service`, `services`, `check` and `checks`.
//! Next to these, it can have the settings of Consul's own agent.

mod consul_settings;
mod hcl;

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use serde_json::{Map, Value};
use tenure_agent::config::files::FileFormat;

use self::consul_settings::Acl;
use crate::{
    fields::{Fields, is_empty},
    problem::Result,
};

type Object = Map<String, Value>;

#[derive(Default)]
pub(super) struct Declared {
    pub(super) services: Vec<Object>,
    /// The checks outside of services.
    pub(super) checks: Vec<Object>,
    /// The names of Consul's own settings.
    pub(super) ignored: Vec<String>,
    acl: Acl,
}

/// Each file with its content. The error is a sentence for the user.
pub(super) fn read(paths: &[PathBuf], requires_tokens: bool) -> Result<Vec<(PathBuf, Declared)>, String> {
    let mut found = Vec::new();
    for path in paths {
        for file in files(path).map_err(|error| format!("cannot read {}: {error}", path.display()))? {
            let declared =
                read_file(&file, requires_tokens).map_err(|why| format!("{}: {why}", file.display()))?;
            found.push((file, declared));
        }
    }
    // As in Consul, the last file that has the setting counts.
    let is_acl_off = found.iter().rev().find_map(|(_, declared)| declared.acl.is_enabled) == Some(false);
    let denial = found.iter().find_map(|(file, declared)| Some((file, declared.acl.denial.as_ref()?)));
    if let Some((file, problem)) = denial.filter(|_| !requires_tokens && !is_acl_off) {
        return Err(format!("{}: {}", file.display(), problem.message));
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
    files.retain(|file| !is_hidden(file) && (format(file).is_some() || is_hcl(file)) && !file.is_dir());
    files.sort();
    Ok(files)
}

fn format(file: &Path) -> Option<FileFormat> {
    FileFormat::of(file).filter(|format| !format.is_flat())
}

fn is_hcl(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "hcl")
}

fn read_file(file: &Path, requires_tokens: bool) -> Result<Declared, String> {
    let bytes = fs::read(file).map_err(|error| error.to_string())?;
    let is_json = format(file) == Some(FileFormat::Json);
    if is_json && matches!(bytes.trim_ascii(), b"" | b"null") {
        return Ok(Declared::default());
    }
    let document = match format(file) {
        Some(format) => format.read(&bytes).map_err(|error| error.to_string())?,
        None if is_hcl(file) => hcl::read(&tenure_text::decode(&bytes)?)?,
        None => return Err("the format must be JSON, HCL, YAML or TOML, with that extension".to_owned()),
    };
    // An editor or a failed script may have truncated it. Consul's users have empty files in HCL, and in JSON.
    let may_be_empty = is_hcl(file) || is_json;
    if document.is_empty() && !may_be_empty {
        return Err(
            "it is empty; to declare no services, delete it or give `services` an empty list".to_owned()
        );
    }
    declared(document, requires_tokens).map_err(|problem| problem.message)
}

fn declared(document: Object, requires_tokens: bool) -> Result<Declared> {
    let mut fields = Fields::new(document.clone());
    if fields.take("name").is_some() {
        return Ok(Declared { services: vec![document], ..Declared::default() });
    }
    let services = objects(&mut fields, ["services", "service"], |_| true)?;
    let checks = objects(&mut fields, ["checks", "check"], |value| !is_empty(value))?;
    let acl = Acl::of(&fields);
    let ignored = consul_settings::take(&mut fields, requires_tokens)?;
    fields.finish()?;
    Ok(Declared { services, checks, ignored, acl })
}

fn objects(fields: &mut Fields, names: [&str; 2], counts: fn(&Value) -> bool) -> Result<Vec<Object>> {
    let items = names.map(|name| fields.items(name)).concat();
    let object = |(name, value): (String, Value)| match value {
        Value::Object(object) => Ok(object),
        _ => Err(fields.invalid(&name, "must be an object")),
    };
    items.into_iter().filter(|(_, value)| counts(value)).map(object).collect()
}
