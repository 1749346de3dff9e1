//! The settings of a broker to start, from the command line and from configuration files.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, anyhow, bail};
use config::secret::{HIDDEN, redact_line};
use toml::{Table, Value};

/// Parses `KEY=VALUE` and `@FILE`, separated by commas. A later setting of a key wins.
pub(super) fn parse(text: &str) -> Result<Vec<String>> {
    let mut settings: Vec<String> = Vec::new();
    let mut is_in_value = false;
    for part in text.split(',').filter(|part| !part.is_empty()) {
        match (part.strip_prefix('@'), settings.last_mut()) {
            (Some(path), _) => settings.extend(read(Path::new(path))?),
            _ if part.contains('=') => settings.push(part.to_owned()),
            // The comma belongs to a list, as in `cores.cpus=2-30,34-63`.
            (None, Some(last)) if is_in_value => last.extend([",", part]),
            _ => bail!("{part} is neither of the form KEY=VALUE nor @FILE"),
        }
        is_in_value = !part.starts_with('@');
    }
    Ok(settings)
}

/// Whether a broker's name is that of a configuration file.
pub(super) fn is_file(name: &str) -> bool {
    let path = Path::new(name);
    config::is_properties(path)
        || path.extension().is_some_and(|it| it.eq_ignore_ascii_case("toml"))
}

/// The settings of a file that say how a node works. The file may be that of a node in production,
/// so the broker must not get its directories, its addresses, its cluster, its store or its secrets.
pub(super) fn read(path: &Path) -> Result<Vec<String>> {
    let shown = path.display();
    let bytes = config::input::read_settings(path)
        .map_err(|error| anyhow!("{shown} cannot be read: {error}"))?;
    let mut pairs = Vec::new();
    if config::is_properties(path) {
        let found = config::properties::parse(&bytes);
        let found = found.map_err(|error| anyhow!("{shown}:{}: {error}", error.line))?;
        // What follows a secret's line may be the rest of that secret.
        pairs.extend(
            found.into_iter().filter(|it| it.key.contains('.')).map(|it| (it.key, it.value)),
        );
    } else {
        let text = config::text::decode(&bytes)
            .map_err(|error| anyhow!("{shown}:{}: {error}", error.line))?;
        // The error's own text quotes the line, which may hold a secret.
        let table = text.parse::<Table>().map_err(|error| {
            let before = text.get(..error.span().map_or(0, |span| span.start)).unwrap_or_default();
            anyhow!("{shown}:{}: {}", before.matches('\n').count() + 1, error.message())
        })?;
        flatten("", &table, &mut pairs).with_context(|| shown.to_string())?;
    }
    let (left_out, taken): (Vec<_>, Vec<_>) = pairs.into_iter().partition(|(key, _)| is_own(key));
    if !left_out.is_empty() {
        let keys: Vec<_> = left_out.into_iter().map(|(key, _)| key).collect();
        eprintln!(
            "note: {shown} sets {}. That is left out, because a broker that is started to be \
             measured has its own directory (--data), addresses and security.",
            keys.join(", ")
        );
    }
    Ok(taken.into_iter().map(|(key, value)| format!("{key}={value}")).collect())
}

fn flatten(prefix: &str, table: &Table, pairs: &mut Vec<(String, String)>) -> Result<()> {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    for (key, value) in table {
        let key = format!("{prefix}{key}");
        match value {
            Value::Table(inner) => flatten(&format!("{key}."), inner, pairs)?,
            Value::Array(items) if items.iter().any(|it| it.is_table() || it.is_array()) => {
                bail!("{key} must be a value, or a list of values")
            }
            Value::Array(items) => {
                pairs.push((key, items.iter().map(text).collect::<Vec<_>>().join(",")));
            }
            value => pairs.push((key, text(value))),
        }
    }
    Ok(())
}

/// Withholds from a broker each of these variables that sets what [`read`] leaves out of a file. The shell may
/// be the shell of a node in production, such as one in its container.
pub(super) fn withhold(command: &mut Command, variables: impl Iterator<Item = OsString>) {
    for variable in variables {
        let name = variable.to_string_lossy().to_ascii_lowercase().replace('_', ".");
        let key = name.strip_prefix("kafka.").or((name == "cluster.id").then_some(&*name));
        // Bitnami's image has a second prefix.
        if key
            .is_some_and(|key| is_own(key.trim_start_matches("cfg.").trim_start_matches("kraft.")))
        {
            command.env_remove(variable);
        }
    }
}

/// Lowers the replication factors that so few brokers cannot meet, as a file from a real cluster has
/// them. Returns a note for each.
pub(super) fn fit_replicas(settings: &mut [String], brokers: u32) -> Vec<String> {
    let fit = |setting: &mut String| {
        let (key, value) = setting.split_once('=')?;
        let wanted = value.trim().parse::<u32>().ok()?;
        if !key.ends_with(".replication.factor") || wanted <= brokers {
            return None;
        }
        let note = format!(
            "note: {key} is lowered from {wanted} to {brokers}, the number of brokers that are \
             started. To keep it, give --nodes {wanted}."
        );
        *setting = format!("{key}={brokers}");
        Some(note)
    };
    settings.iter_mut().filter_map(fit).collect()
}

/// An argument such as `odradek:a=1,b=2` without the values of secrets, because reports get passed on.
pub(crate) fn without_secrets(argument: &str) -> String {
    let (mut parts, mut is_in_secret) = (Vec::new(), false);
    for part in argument.split(',') {
        if is_in_secret && !part.contains('=') && !part.starts_with('@') {
            continue;
        }
        let shown = redact_line(part);
        is_in_secret = shown.ends_with(HIDDEN);
        parts.push(shown);
    }
    parts.join(",")
}

fn is_own(key: &str) -> bool {
    OWN_KEYS.contains(&key)
        || OWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
        || OWN_PARTS.iter().any(|part| key.contains(part))
}

const OWN_KEYS: &[&str] = &[
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "broker.id",
    "cluster.id",
    "cordoned.log.dirs",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "odradek.join",
    "process.roles",
    "super.users",
];
const OWN_PREFIXES: &[&str] = &[
    "advertised.",
    "config.providers",
    "controller.quorum.auto.join.",
    "controller.quorum.bootstrap.",
    "controller.quorum.voters",
    "delegation.token.",
    "odradek.admin.",
    "odradek.cluster",
    "odradek.console.",
    "odradek.registry.",
    "odradek.tier.",
    "principal.",
    "remote.log.",
    "rlmm.",
    "rsm.",
    "security.",
    "zookeeper.",
];
const OWN_PARTS: &[&str] = &["listener", "ssl.", "sasl.", "password", "secret"];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_comma_may_belong_to_a_value() {
        let settings = parse("cores.cpus=2-30,34-63,70,a=b").expect("valid");
        assert_eq!(settings, ["cores.cpus=2-30,34-63,70", "a=b"]);
        assert!(parse("0,a=b").is_err() && parse("@/no/such/file.toml").is_err());
    }

    #[test]
    fn a_file_gives_its_tuning_and_nothing_that_reaches_a_real_node() {
        let folder = tempfile::tempdir().expect("a folder");
        let toml = "log.dirs = [\"/data0\"]\n\"odradek.join\" = \"a:1\"\n\
                    [cores]\ncpus = [0, \"2-3\"]\ncount = 3\n";
        let properties = "cores.count=3\nlog.dirs=/data0\ncores.cpus=0,2-3\nssl.key.password=x\n\
                          listeners=SSL://:1\ncontroller.quorum.voters=1@a:1\nodradek.tier.url=s3://b\n";
        for (name, text) in [("tuned.toml", toml), ("node.properties", properties)] {
            let path = folder.path().join(name);
            fs::write(&path, text).expect("writable");
            let mut settings = parse(&format!("@{},z=1", path.display())).expect("valid");
            settings.sort();
            assert_eq!(settings, ["cores.count=3", "cores.cpus=0,2-3", "z=1"]);
        }
        let path = folder.path().join("wrong.toml");
        fs::write(&path, "a = 1\nssl.key.password = hunter2\n").expect("writable");
        let error = format!("{:#}", read(&path).expect_err("no quotes"));
        assert!(error.contains("wrong.toml:2") && !error.contains("hunter2"), "{error}");
    }

    #[test]
    fn the_environment_gives_its_tuning_and_nothing_that_reaches_a_real_node() {
        let own = [
            "CLUSTER_ID",
            "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS",
            "KAFKA_KRAFT_CLUSTER_ID",
            "KAFKA_METADATA_LOG_DIR",
            "KAFKA_ODRADEK_JOIN",
            "KAFKA_ODRADEK_TIER_URL",
        ];
        let all = own.into_iter().chain(["PATH", "LOG_DIR", "KAFKA_CORES_COUNT"]);
        let mut command = Command::new("odradek");
        withhold(&mut command, all.map(OsString::from));
        let removed: Vec<_> = command.get_envs().map(|(name, _)| name.to_string_lossy()).collect();
        assert_eq!(removed, own);
    }

    #[test]
    fn no_topic_gets_more_replicas_than_brokers_are_started() {
        let text =
            "default.replication.factor=3,offsets.topic.replication.factor=2,num.partitions=9";
        let mut settings = parse(text).expect("valid");
        assert!(fit_replicas(&mut settings, 3).is_empty());
        let notes = fit_replicas(&mut settings, 2);
        assert!(notes.len() == 1 && notes[0].contains("--nodes 3"), "{notes:?}");
        assert_eq!(settings.join(","), text.replace("=3", "=2"));
    }

    #[test]
    fn a_secret_setting_is_not_shown() {
        let public = "before=/opt/odradek:cores.cpus=0,1,@more.toml";
        assert_eq!(without_secrets(public), public);
        for text in [
            "odradek:odradek.admin.token=hunter2,cores.count=2",
            "--start=odradek:a=1,ssl.key.password=x,hunter2,cores.count=2",
            "odradek:odradek.tier.endpoint=https://me:hunter2@store,cores.count=2",
        ] {
            let shown = without_secrets(text);
            assert!(!shown.contains("hunter2") && shown.ends_with(",cores.count=2"), "{shown}");
        }
    }
}
