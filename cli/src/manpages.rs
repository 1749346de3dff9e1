//! `odradek manpages`: writes the help of every command as a manual page.

use std::path::Path;
use std::{fs, io};

use anyhow::{Context, Result};
use clap::{Command, CommandFactory};
use clap_mangen::Man;

use crate::args::Cli;

pub(crate) fn run(dir: &Path) -> Result<()> {
    let mut command = Cli::command().disable_help_subcommand(true);
    // This gives the subcommands their full names, such as `odradek-topic-create`.
    command.build();
    let written = fs::create_dir_all(dir).and_then(|()| write(&command, dir));
    written.with_context(|| format!("cannot write manual pages to {}", dir.display()))
}

fn write(command: &Command, dir: &Path) -> io::Result<()> {
    let source = concat!("odradek ", env!("CARGO_PKG_VERSION"));
    // No date, so that builds are reproducible. The quotes keep its place in the title line.
    Man::new(command.clone())
        .date("\"\"")
        .source(source)
        .manual("Odradek Manual")
        .generate_to(dir)?;
    command.get_subcommands().filter(|it| !it.is_hide_set()).try_for_each(|it| write(it, dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_has_a_page() {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path().join("man1");
        run(&dir).expect("written");
        let page = |name: &str| fs::read_to_string(dir.join(format!("{name}.1"))).expect(name);
        for command in Cli::command().get_subcommands() {
            let name = format!("odradek-{}", command.get_name());
            assert!(page(&name).contains(&format!(".TH {name} 1 \"\" \"odradek ")), "{name}");
        }
        assert!(page("odradek").contains(r"odradek\-serve(1)"));
        assert!(page("odradek-topic-create").contains(r"\-\-partitions"));
    }
}
