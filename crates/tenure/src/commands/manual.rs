//! `tenure manual`: writes the help texts as manual pages.

use std::{fs, io, path::Path};

use anyhow::{Context, Result};
use clap::{Command, CommandFactory};
use clap_mangen::{
    Man,
    roff::{Roff, roman},
};
use tenure_server::config;

use crate::{cli::Cli, serve::dev};

pub fn write(directory: &Path) -> Result<()> {
    let mut command = Cli::command().disable_help_subcommand(true);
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
    // clap does not know the flags of servers.
    match command.get_display_name() {
        Some("tenure-serve") => section("DESCRIPTION", &config::help()).to_writer(&mut page)?,
        Some("tenure-dev") => section("DESCRIPTION", dev::HELP).to_writer(&mut page)?,
        _ => describe(&man, command, &mut page)?,
    }
    fs::write(directory.join(man.get_filename()), page)?;
    command
        .get_subcommands()
        .filter(|inner| !inner.is_hide_set())
        .try_for_each(|inner| write_pages(directory, inner))
}

fn describe(man: &Man, command: &Command, page: &mut Vec<u8>) -> io::Result<()> {
    let usage = command.clone().render_usage().to_string();
    section("SYNOPSIS", usage.trim_start_matches("Usage: ")).to_writer(page)?;
    man.render_description_section(page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(page)?;
    }
    man.render_options_section(page)?;
    let Some(examples) = command.get_after_help() else { return Ok(()) };
    section("EXAMPLES", examples.to_string().trim_start_matches("Examples:\n")).to_writer(page)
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
