//! `tenure manual`: writes the help texts as manual pages.

use std::{fs, io, path::Path};

use anyhow::{Context, Result};
use clap::Command;
use clap_mangen::{
    Man,
    roff::{Roff, roman},
};

pub fn write(directory: &Path, command: Command) -> Result<()> {
    let mut command = command.disable_help_subcommand(true);
    command.build();
    fs::create_dir_all(directory)
        .and_then(|()| write_pages(directory, &command))
        .with_context(|| format!("cannot write the manual pages to {}", directory.display()))
}

fn write_pages(directory: &Path, command: &Command) -> io::Result<()> {
    let man = Man::new(command.clone()).source(concat!("Tenure ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    section("SYNOPSIS", command.clone().render_usage().to_string().trim_start_matches("Usage: "))
        .to_writer(&mut page)?;
    man.render_description_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    man.render_options_section(&mut page)?;
    if let Some(text) = command.get_after_help() {
        section("EXAMPLES", text.to_string().trim_start_matches("Examples:\n")).to_writer(&mut page)?;
    }
    fs::write(directory.join(man.get_filename()), page)?;
    command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set())
        .try_for_each(|inner| write_pages(directory, inner))
}

/// Unlike clap's own sections, this one keeps the line breaks.
fn section(title: &str, text: &str) -> Roff {
    let mut roff = Roff::new();
    roff.control("SH", [title]).control("nf", []);
    for line in text.lines() {
        roff.text([roman(line)]);
    }
    roff.control("fi", []);
    roff
}
