//! `ringway generate`: manual pages and shell completions, derived from the argument definitions.

use super::failure::Failure;
use super::Arguments;
use clap::{CommandFactory, Subcommand};
use clap_complete::Shell;
use std::path::PathBuf;

#[derive(Subcommand, Debug)]
pub enum Generate {
    /// Print the completion script for a shell
    Completions { shell: Shell },
    /// Write the manual pages into a directory
    Man { directory: PathBuf },
}

pub(super) fn run(what: &Generate) -> Result<String, Failure> {
    let mut command = Arguments::command();
    let mut output = Vec::new();
    match what {
        Generate::Completions { shell } => clap_complete::generate(*shell, &mut command, "ringway", &mut output),
        Generate::Man { directory } => std::fs::create_dir_all(directory)
            .and_then(|()| clap_mangen::generate_to(command, directory))
            .map_err(|error| Failure::new(format!("{}: {error}", directory.display())))?,
    }
    Ok(String::from_utf8_lossy(&output).into_owned())
}
