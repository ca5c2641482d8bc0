//! Reads the files that declare services. A file has one registration, or Consul's fields `service` and `services`.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use serde_json::{Map, Value};

use crate::{
    config::files::FileFormat,
    serve::{fields::Fields, problem::Result},
};

type Object = Map<String, Value>;

/// Each registration with its file. The error is a sentence for the user.
pub(super) fn read(paths: &[PathBuf]) -> Result<Vec<(PathBuf, Object)>, String> {
    let mut found = Vec::new();
    for path in paths {
        for file in files(path).map_err(|error| format!("cannot read {}: {error}", path.display()))? {
            let objects = read_file(&file).map_err(|why| format!("{}: {why}", file.display()))?;
            found.extend(objects.into_iter().map(|object| (file.clone(), object)));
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
    let is_hcl = |file: &Path| file.extension().is_some_and(|extension| extension == "hcl");
    files.retain(|file| !is_hidden(file) && (format(file).is_some() || is_hcl(file)));
    files.sort();
    Ok(files)
}

fn format(file: &Path) -> Option<FileFormat> {
    FileFormat::of(file).filter(|format| !format.is_flat())
}

fn read_file(file: &Path) -> Result<Vec<Object>, String> {
    let format = format(file).ok_or("the format must be JSON, YAML or TOML, with that extension")?;
    let bytes = fs::read(file).map_err(|error| error.to_string())?;
    let document = format.read(&bytes).map_err(|error| error.to_string())?;
    // An editor or a failed script may have truncated it.
    if document.is_empty() {
        return Err(
            "it is empty; to declare no services, delete it or give `services` an empty list".to_owned()
        );
    }
    registrations(document).map_err(|problem| problem.message)
}

fn registrations(document: Object) -> Result<Vec<Object>> {
    let mut fields = Fields::new(document.clone());
    if fields.take("name").is_some() {
        return Ok(vec![document]);
    }
    let mut all: Vec<Object> = fields.or_default("services")?;
    all.extend(fields.optional::<Object>("service")?);
    fields.finish()?;
    Ok(all)
}
