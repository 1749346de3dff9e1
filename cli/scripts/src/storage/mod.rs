//! `kafka-storage`. A node formats empty directories by itself, so `format` is needed only to choose
//! the first voters, users or feature levels, and for scripts that were written for Kafka.

mod features;
mod format;
mod info;
mod scram;
mod voters;

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use base64::Engine as _;
use base64::alphabet::Alphabet;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use clap::Parser;
use commands::settings::{Settings, configure};
use config::Config;
use engine::log::dir::MetaProperties;
use lean::SortedSet;
use wire::primitives::Uuid;

use crate::{Failed, check_server_file, parse_or_help};

/// Format and inspect the log directories of a node.
#[derive(Debug, Parser)]
#[command(disable_version_flag = true, infer_long_args = true, args_override_self = true)]
enum Command {
    /// Show whether the directories are formatted, and for which cluster and node.
    Info {
        /// The node's configuration file or folder; may be repeated, as for `odradek serve`.
        #[arg(short, long, value_name = "FILE", required = true)]
        config: Vec<PathBuf>,
    },
    /// Prepare the directories for the node's first start.
    Format(format::Options),
    /// Print the feature levels of a Kafka release.
    VersionMapping {
        /// A release such as 4.1 or 4.1-IV0 [default: that of a new cluster].
        #[arg(short, long)]
        release_version: Option<String>,
    },
    /// Print which other levels a feature level requires.
    FeatureDependencies {
        /// The level to look up; may be repeated.
        #[arg(short, long, required = true, value_name = "NAME=LEVEL")]
        feature: Vec<String>,
    },
    /// Print a new id for a cluster or a directory.
    RandomUuid,
}

pub(super) fn run(args: &[OsString]) -> Result<ExitCode, Failed> {
    match parse_or_help("kafka-storage", args)? {
        None => {}
        Some(Command::Info { config }) => return Ok(info::run(&directories(&load(&config)?))),
        Some(Command::Format(options)) => format::run(&options, &load(&options.config)?)?,
        Some(Command::VersionMapping { release_version }) => {
            println!("{}", features::mapping(release_version.as_deref())?);
        }
        Some(Command::FeatureDependencies { feature }) => {
            for feature in &feature {
                println!("{}", features::dependencies(feature)?);
            }
        }
        Some(Command::RandomUuid) => println!("{}", random_id()),
    }
    Ok(ExitCode::SUCCESS)
}

/// Reads the environment too, unlike Kafka's script, because the node will.
fn load(files: &[PathBuf]) -> Result<Config, Failed> {
    files.iter().filter(|it| !it.is_dir()).try_for_each(|file| check_server_file(file))?;
    Ok(configure(&Settings { config: files, data: None, set: &[] }, &[])?)
}

/// The node's directories, sorted as Kafka lists them.
fn directories(config: &Config) -> SortedSet<PathBuf> {
    config::dirs::all_dirs(config).into_iter().collect()
}

/// A directory's `meta.properties`; `None` if it is not formatted.
fn read_meta(dir: &Path) -> io::Result<Option<MetaProperties>> {
    let file = dir.join(MetaProperties::FILE);
    match config::input::read_settings(&file) {
        Ok(bytes) => MetaProperties::decode(&file, &bytes).map(Some).map_err(io::Error::other),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn random_id() -> Uuid {
    engine::dir_id::id_from(security::client::random_bytes)
}

/// Decodes as Java does: padding is optional, and unused bits of the last letter are ignored.
fn decode_base64(alphabet: &Alphabet, text: &str) -> Option<Vec<u8>> {
    let lenient = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    GeneralPurpose::new(alphabet, lenient).decode(text).ok()
}
