//! Apache Kafka, fetched once by Maven: a broker and controller in one JVM, or a node of a cluster.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::free_port;

/// The command for a single Kafka node that serves `protocol` on `address`. Its data under `home`
/// is formatted first if it is new.
pub(super) fn command(
    home: &Path,
    (protocol, address): (&str, &str),
    settings: &[String],
    libs: &Path,
) -> Result<Command> {
    let controller = format!("127.0.0.1:{}", free_port()?);
    let data = home.join("data");
    let properties = home.join("server.properties");
    let mut lines = vec![
        "process.roles=broker,controller".to_owned(),
        "node.id=1".to_owned(),
        format!("listeners={protocol}://{address},CONTROLLER://{controller}"),
        format!("advertised.listeners={protocol}://{address},CONTROLLER://{controller}"),
        format!("listener.security.protocol.map={protocol}:{protocol},CONTROLLER:PLAINTEXT"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.bootstrap.servers={controller}"),
        format!("log.dirs={}", data.display()),
        "offsets.topic.replication.factor=1".to_owned(),
        "transaction.state.log.replication.factor=1".to_owned(),
        "transaction.state.log.min.isr=1".to_owned(),
        "share.coordinator.state.topic.replication.factor=1".to_owned(),
        "share.coordinator.state.topic.min.isr=1".to_owned(),
        "group.initial.rebalance.delay.ms=0".to_owned(),
    ];
    lines.extend_from_slice(settings);
    fs::write(&properties, lines.join("\n") + "\n")?;
    if !data.join("meta.properties").exists() {
        let id = tool(libs, &["random-uuid"])?;
        let file = properties.display().to_string();
        tool(libs, &["format", "-t", id.trim(), "--standalone", "-c", &file])?;
    }
    Ok(server(libs, &properties))
}

/// The command for a Kafka node of a cluster, whose role and id are in `settings`.
pub(super) fn command_of_cluster(
    home: &Path,
    settings: &[String],
    cluster_id: &str,
    libs: &Path,
) -> Result<Command> {
    let (data, properties) = (home.join("data"), home.join("server.properties"));
    let own = format!("log.dirs={}\ngroup.initial.rebalance.delay.ms=0\n", data.display());
    fs::write(&properties, own + &settings.join("\n") + "\n")?;
    if !data.join("meta.properties").exists() {
        tool(libs, &["format", "-t", cluster_id, "-c", &properties.display().to_string()])?;
    }
    Ok(server(libs, &properties))
}

fn server(libs: &Path, properties: &Path) -> Command {
    let mut java = java(libs);
    // The heap size and garbage collector settings of Kafka's own start script.
    java.args(["-Xmx1g", "-Xms1g", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"]);
    java.args(["-XX:InitiatingHeapOccupancyPercent=35", "-Djava.awt.headless=true"]);
    java.arg("-cp").arg(libs.join("*")).arg("kafka.Kafka").arg(properties);
    java
}

fn tool(libs: &Path, arguments: &[&str]) -> Result<String> {
    let mut java = java(libs);
    java.args(["-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]);
    java.arg(libs.join("*")).arg("kafka.tools.StorageTool").args(arguments);
    let done = java.stdin(Stdio::null()).output().context("java is needed to start Kafka")?;
    let errors = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "StorageTool {arguments:?}: {errors}");
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

fn java(libs: &Path) -> Command {
    let mut java = Command::new("java");
    // Keep any files that the JVM writes out of the user's working directory.
    java.current_dir(libs);
    java
}

/// The directory of Kafka's jars.
pub(super) fn libs(cache: &Path, release: &str) -> Result<PathBuf> {
    let artifacts = [
        ("org.apache.kafka", "kafka_2.13", release),
        ("org.apache.kafka", "kafka-tools", release),
        ("org.slf4j", "slf4j-nop", "1.7.36"),
    ];
    jars(cache, &format!("kafka-{release}"), &artifacts)
}

/// The directory of the jars of Aiven's plug-in for tiered storage.
pub(super) fn plugin(cache: &Path) -> Result<PathBuf> {
    let artifacts = [
        ("io.aiven", "tiered-storage-for-apache-kafka-core", PLUGIN_VERSION),
        ("io.aiven", "tiered-storage-for-apache-kafka-storage-filesystem", PLUGIN_VERSION),
    ];
    jars(cache, &format!("tiered-storage-{PLUGIN_VERSION}"), &artifacts)
}

/// A directory with these artifacts, which are downloaded if missing. A lock serializes processes.
fn jars(cache: &Path, name: &str, artifacts: &[(&str, &str, &str)]) -> Result<PathBuf> {
    let folder = cache.join(name);
    fs::create_dir_all(&folder)?;
    let lock = File::create(folder.join("lock"))?;
    lock.lock()?;
    let libs = folder.join("libs");
    if !libs.exists() {
        let project = folder.join("fetch");
        fs::create_dir_all(&project)?;
        fs::write(project.join("pom.xml"), pom(artifacts))?;
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=libs"]);
        let done = maven.current_dir(&project).stdin(Stdio::null()).output();
        let done = done.context("mvn is needed to fetch Kafka")?;
        let said = String::from_utf8_lossy(&done.stdout);
        ensure!(done.status.success(), "mvn failed to fetch {name}: {said}");
        // Rename last, so that an interrupted download is repeated.
        fs::rename(project.join("libs"), &libs)?;
    }
    fs::canonicalize(libs).context("the jars just fetched")
}

fn pom(artifacts: &[(&str, &str, &str)]) -> String {
    let dependencies = artifacts.iter().map(|(group, artifact, version)| {
        format!(
            "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>"
        )
    });
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\"><modelVersion>4.0.0</modelVersion>\
         <groupId>perf</groupId><artifactId>kafka-libs</artifactId><version>1</version>\
         <dependencies>{}</dependencies></project>\n",
        dependencies.collect::<String>()
    )
}

/// The release in `kafka@RELEASE`.
pub(super) fn release(name: &str) -> Result<String> {
    let release = name.trim_start_matches("kafka@");
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
    ensure!(release.split('.').all(is_number), "{name} names no release; write it as kafka@4.4.0");
    Ok(release.to_owned())
}

/// The Kafka release to compare with, unless another is named.
pub(super) const VERSION: &str = "4.3.1";
const PLUGIN_VERSION: &str = "1.0.0";
