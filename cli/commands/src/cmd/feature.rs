//! `odradek feature …`: shows and changes the cluster's feature levels.

use anyhow::{Context, Result, ensure};
use client::cluster::Cluster;
use client::configs::key_values;
use client::conn::{check, check_with};
use replication::features::{METADATA_VERSION, MetadataVersion, SUPPORTED};
use serde_json::json;
use wire::msg::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use wire::msg::update_features::{FeatureUpdateKey, UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::table;
use crate::args::{FeatureCommand, Levels};

/// Runs one of the feature commands.
pub(crate) fn run(command: FeatureCommand) -> Result<()> {
    match command {
        FeatureCommand::Describe { bootstrap, json } => {
            let features = describe(&mut bootstrap.connect()?)?;
            if json {
                table::print_json(features.iter().map(|Feature { name, levels }| {
                    let [level, lowest, highest] = *levels;
                    let release = (name == METADATA_VERSION).then(|| MetadataVersion(level).name());
                    json!({
                        "feature": name, "level": level, "level_name": release, "lowest": lowest,
                        "highest": highest,
                    })
                }));
                return Ok(());
            }
            let rows = features.into_iter().map(|Feature { name, levels }| {
                let levels = levels.map(|level| shown(&name, level));
                [name].into_iter().chain(levels).collect()
            });
            table::print(&["FEATURE", "LEVEL", "LOWEST", "HIGHEST"], rows.collect());
            Ok(())
        }
        FeatureCommand::Upgrade(levels) => update(&levels, UPGRADE),
        FeatureCommand::Downgrade(levels) => update(&levels, SAFE_DOWNGRADE),
    }
}

struct Feature {
    name: String,
    /// The cluster's level, and the lowest and the highest that the broker supports.
    levels: [i16; 3],
}

fn describe(cluster: &mut Cluster) -> Result<Vec<Feature>> {
    let request = ApiVersionsRequest {
        client_software_name: "odradek-cli",
        client_software_version: env!("CARGO_PKG_VERSION"),
        ..Default::default()
    };
    let response: ApiVersionsResponse<'_> = cluster.any().call(&request)?;
    check(response.error_code, "the feature levels")?;
    let features = response.supported_features.iter().map(|it| {
        let finalized = response.finalized_features.iter().find(|other| other.name == it.name);
        let level = finalized.map_or(0, |it| it.max_version_level);
        Feature { name: it.name.to_owned(), levels: [level, it.min_version, it.max_version] }
    });
    let mut features: Vec<_> = features.collect();
    features.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(features)
}

fn update(Levels { bootstrap, levels, dry_run }: &Levels, upgrade_type: i8) -> Result<()> {
    let wanted = key_values(levels)?.into_iter().map(|(name, text)| Ok((name, level(name, text)?)));
    let wanted = wanted.collect::<Result<Vec<_>>>()?;
    let mut cluster = bootstrap.connect()?;
    let features = describe(&mut cluster)?;
    for (name, level) in &wanted {
        let feature = features.iter().find(|it| it.name == *name);
        let [now, ..] = feature
            .with_context(|| format!("{name:?} is not a feature; see odradek feature describe"))?
            .levels;
        let (is_right, other) = match upgrade_type {
            UPGRADE => (*level >= now, "downgrade"),
            _ => (*level <= now, "upgrade"),
        };
        let (now, level) = (shown(name, now), shown(name, *level));
        ensure!(is_right, "{name} is {now}, so {level} needs `odradek feature {other}`");
        let times = wanted.iter().filter(|(other, _)| other == name).count();
        ensure!(times == 1, "{name} is given {times} times");
    }
    let updates = wanted.iter().map(|&(feature, max_version_level)| FeatureUpdateKey {
        feature,
        max_version_level,
        upgrade_type,
        ..FeatureUpdateKey::default()
    });
    let request = UpdateFeaturesRequest {
        feature_updates: updates.collect(),
        validate_only: *dry_run,
        ..UpdateFeaturesRequest::default()
    };
    let response: UpdateFeaturesResponse<'_> = cluster.any().call(&request)?;
    check_with(response.error_code, response.error_message, "no level was changed")?;
    for it in &response.results {
        check_with(it.error_code, it.error_message, it.feature)?;
    }
    for (name, level) in wanted {
        match dry_run {
            true => println!("{name} could be set to {}.", shown(name, level)),
            false => println!("{name} is {} now.", shown(name, level)),
        }
    }
    Ok(())
}

/// Parses a level. That of `metadata.version` may be Kafka's name, or a release for its last level.
fn level(name: &str, text: &str) -> Result<i16> {
    let is_named = |level: &i16| {
        let known = MetadataVersion(*level).name();
        known.eq_ignore_ascii_case(text) || known.split('-').next() == Some(text)
    };
    let mut levels = (SUPPORTED[0].min..=SUPPORTED[0].max).filter(|_| name == METADATA_VERSION);
    text.parse().ok().or_else(|| levels.rfind(is_named)).with_context(|| {
        format!(
            "{text:?} is not a level of {name:?}; give a number, or for {METADATA_VERSION} a name \
             such as 4.3-IV0"
        )
    })
}

fn shown(name: &str, level: i16) -> String {
    match name {
        METADATA_VERSION => format!("{level} ({})", MetadataVersion(level).name()),
        _ => level.to_string(),
    }
}

/// Kafka's upgrade types.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_versions_have_numbers_and_names() {
        for (text, expected) in [("30", 30), ("4.3-IV0", 30), ("4.2-iv0", 28), ("4.2", 29)] {
            assert_eq!(level(METADATA_VERSION, text).expect(text), expected);
        }
        assert!(level(METADATA_VERSION, "9.9").is_err() && level("group.version", "4.3").is_err());
    }
}
