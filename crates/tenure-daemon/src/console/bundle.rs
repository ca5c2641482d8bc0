//! Joins the console's modules into one script. Each file would cost a new browser several milliseconds, and a real bundler would make
//! the build need Node.
//!
//! It knows only the forms that the console uses, at the start of a line: `import { a, b as c } from './path.js';`, and `export` before
//! `const`, `class` or a function. Others stay as they are, which fails a test. Imports must have no cycles.

use std::collections::BTreeSet;

/// `source` returns the text of a module by its path.
pub(super) fn bundle(main: &str, source: &dyn Fn(&str) -> Option<String>) -> String {
    format!("const modules = {{}};\n{}", with_imports(main, source, &mut BTreeSet::new()))
}

/// Removes the comments that take exactly one whole line. Most of them are type annotations.
pub(super) fn without_comment_lines(script: &str) -> String {
    let is_comment = |line: &str| {
        line.starts_with("// ")
            || (line.starts_with("/** ") && matches!(line.split_once("*/"), Some((_, ""))))
    };
    script.split_inclusive('\n').filter(|line| !is_comment(line.trim())).collect()
}

/// A module as a function that returns its exports, after the modules that it imports. Empty if it is among `added`.
fn with_imports(path: &str, source: &dyn Fn(&str) -> Option<String>, added: &mut BTreeSet<String>) -> String {
    let Some(text) = added.insert(path.to_owned()).then(|| source(path)).flatten() else {
        return String::new();
    };
    let mut before = String::new();
    let mut body = Vec::new();
    let mut exports = Vec::new();
    let mut rest = text.as_str();
    while let Some((line, after_line)) = rest.split_once('\n') {
        if let Some((names, relative, after_import)) = import(rest) {
            let imported = resolve(path, relative);
            before += &with_imports(&imported, source, added);
            body.push(format!("const {{{}}} = modules['{imported}'];", names.replace(" as ", ": ")));
            rest = after_import;
            continue;
        }
        let export =
            line.strip_prefix("export ").and_then(|declaration| Some((declared(declaration)?, declaration)));
        exports.extend(export.map(|(name, _)| name));
        body.push(export.map_or(line, |(_, declaration)| declaration).to_owned());
        rest = after_line;
    }
    format!(
        "{before}modules['{path}'] = (() => {{\n{}\nreturn {{ {} }};\n}})();\n",
        body.join("\n"),
        exports.join(", ")
    )
}

/// If the text starts with an import: its names, its path, and the text after it.
fn import(text: &str) -> Option<(&str, &str, &str)> {
    let (names, rest) = text.strip_prefix("import {")?.split_once("} from '")?;
    let (path, rest) = rest.split_once("';\n")?;
    Some((names, path, rest))
}

fn declared(declaration: &str) -> Option<&str> {
    let keywords = ["const ", "class ", "function ", "async function "];
    let rest = keywords.into_iter().find_map(|keyword| declaration.strip_prefix(keyword))?;
    rest.split(|one: char| !one.is_ascii_alphanumeric() && one != '_').next().filter(|name| !name.is_empty())
}

fn resolve(importer: &str, relative: &str) -> String {
    let mut parts: Vec<_> = importer.split('/').collect();
    for part in [".."].into_iter().chain(relative.split('/')) {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    #[test]
    fn lines_with_code_keep_their_comments() {
        let code = "/** @type {A} */ (a).b(); /* c */\n/** d\n */\nget('http://e');\n";
        assert_eq!(super::without_comment_lines(&format!("// a\n  /** b */\n{code}")), code);
    }

    #[test]
    fn each_module_comes_once_and_after_its_imports() {
        let source = |path: &str| match path {
            "main.js" => Some(
                "import { a as b } from './ui/a.js';\nimport {\n  C,\n} from './c.js';\nb(C);\n".to_owned(),
            ),
            "ui/a.js" => Some("import { C } from '../c.js';\nexport async function a() {}\n".to_owned()),
            "c.js" => Some("export const C = 1;\n".to_owned()),
            _ => None,
        };
        let expected = "const modules = {};\n\
            modules['c.js'] = (() => {\nconst C = 1;\nreturn { C };\n})();\n\
            modules['ui/a.js'] = (() => {\nconst { C } = modules['c.js'];\nasync function a() {}\nreturn { a };\n})();\n\
            modules['main.js'] = (() => {\nconst { a: b } = modules['ui/a.js'];\nconst {\n  C,\n} = modules['c.js'];\n\
            b(C);\nreturn {  };\n})();\n";
        assert_eq!(super::bundle("main.js", &source), expected);
    }
}
