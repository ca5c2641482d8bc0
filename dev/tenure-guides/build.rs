//! Converts each `rust` code block in `docs/guides/` to a function, for `examples/guides.rs`.

use std::path::Path;
use std::{env, fs, io};

const DOCS: &str = "../../docs/guides";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={DOCS}");
    let mut functions = Vec::new();
    for entry in fs::read_dir(DOCS)? {
        let entry = entry?;
        if let Some(guide) = entry.file_name().to_string_lossy().strip_suffix(".md") {
            functions.extend(examples(&guide.replace('-', "_"), &fs::read_to_string(entry.path())?));
        }
    }
    assert!(!functions.is_empty(), "{DOCS} has no Rust examples");
    functions.sort();
    let out_dir = env::var_os("OUT_DIR").expect("Cargo sets it");
    fs::write(Path::new(&out_dir).join("examples.rs"), functions.concat())
}

/// The examples of a guide, as functions that are named after the guide and the line.
fn examples(guide: &str, text: &str) -> Vec<String> {
    let mut functions = Vec::new();
    let mut lines = text.lines().zip(1..);
    while let Some((_, number)) = lines.find(|(line, _)| line.trim().starts_with("```rust")) {
        let block = lines.by_ref().map(|(line, _)| line).take_while(|line| line.trim() != "```");
        let code = block.collect::<Vec<_>>().join("\n");
        functions.push(format!(
            "async fn {guide}_line_{number}(client: Client, session: Session) -> Result<(), Box<dyn Error>> {{\n\
             use crate::{guide}::*;\n{code}\nOk(())\n}}\n"
        ));
    }
    functions
}
