//! Replaces the crate of this name in the build script of `raft-proto`, and has only the methods that this script calls.
//!
//! The original runs `protoc`. It bundles one for a few systems, and panics on Apple Silicon unless version 3 is installed. This crate uses
//! the same code generator, with a parser in Rust.

use std::{env, fs, path::PathBuf};

use protobuf_codegen_pure::Codegen;

#[derive(Default)]
pub struct Builder {
    codegen: Codegen,
    modules: String,
}

impl Builder {
    pub fn new() -> Builder {
        Builder::default()
    }

    pub fn search_dir_for_protos(&mut self, directory: &str) -> &mut Builder {
        for entry in fs::read_dir(directory).expect("the crate has this directory") {
            let file = entry.expect("the directory is readable").path();
            self.modules += &format!("pub mod {};\n", file.file_stem().expect("it has a name").display());
            self.codegen.input(file);
        }
        self
    }

    pub fn includes(&mut self, directories: &[String]) -> &mut Builder {
        self.codegen.includes(directories);
        self
    }

    /// The parser has these files built in.
    pub fn include_google_protos(&mut self) -> &mut Builder {
        self
    }

    pub fn generate(&mut self) {
        let directory = PathBuf::from(env::var_os("OUT_DIR").expect("Cargo sets it")).join("protos");
        fs::create_dir_all(&directory).expect("OUT_DIR is writable");
        self.codegen.out_dir(&directory).run().expect("the proto files are valid");
        fs::write(directory.join("mod.rs"), &self.modules).expect("OUT_DIR is writable");
    }
}
