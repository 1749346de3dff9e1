//! Apache Kafka's own programs, fetched once by Maven.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use super::broker::Broker;
use super::needs::Need;
use super::process::{self, Finished};
use super::runner;

/// The release whose programs, formats and messages are the reference.
const VERSION: &str = "4.3.1";
/// The newest Kafka release, whose nodes and clients must interoperate with ours.
const NEWEST: &str = "4.4.0";
/// The release of Apache Avro whose texts and verdicts are the reference. From 1.12.2 on it rejects
/// `{"type": "NAME"}` for a named type, which the registry must keep accepting for the schemas that users have.
const AVRO: &str = "1.12.1";
/// The timeout for one of Kafka's tools. It allows for a JVM that shares two cores with a build.
const TOOL_LIMIT: Duration = Duration::from_secs(90);
const FETCH_LIMIT: Duration = Duration::from_mins(10);

/// Kafka's jars and the JVM to run them.
pub(crate) struct Java {
    libs: PathBuf,
    /// A class data sharing archive, which halves the programs' startup time.
    classes: PathBuf,
    /// The JVM that runs several programs in turn works only with the reference release.
    is_reference: bool,
    /// A further option of every JVM.
    option: Option<String>,
}

impl Java {
    /// Kafka's programs; `None` where a JDK or Maven is missing, and the test is listed as skipped.
    pub(crate) fn get() -> Option<&'static Self> {
        static JAVA: OnceLock<Java> = OnceLock::new();
        Self::once(&JAVA, VERSION)
    }

    /// Like `get`, for Kafka's newest release.
    pub(crate) fn newest() -> Option<&'static Self> {
        static JAVA: OnceLock<Java> = OnceLock::new();
        Self::once(&JAVA, NEWEST)
    }

    fn once(java: &'static OnceLock<Self>, version: &str) -> Option<&'static Self> {
        (!Need::Java.is_missing()).then(|| java.get_or_init(|| Self::prepare(version)))
    }

    /// The same programs, each in a JVM of its own that has this option.
    pub(crate) fn with_option(&self, option: String) -> Self {
        let (libs, classes) = (self.libs.clone(), self.classes.clone());
        Self { libs, classes, is_reference: self.is_reference, option: Some(option) }
    }

    /// Runs a program, asserts that it succeeds, and returns its standard output.
    pub(crate) fn run(&self, class: &str, arguments: &[&str]) -> String {
        self.finish(class, arguments, b"").expect_success()
    }

    /// Runs a program to its end with `input` on its standard input.
    pub(crate) fn finish(&self, class: &str, arguments: &[&str], input: &[u8]) -> Finished {
        if self.is_reference && self.option.is_none() && !ALONE.contains(&class) {
            let start = || self.command(runner::SOURCE, "off");
            return runner::run(start, &[&[class], arguments].concat(), input, TOOL_LIMIT);
        }
        let mut command = self.command(class, "off");
        command.args(arguments);
        process::run(command, input, TOOL_LIMIT)
    }

    /// Compiles a source of this directory, for a Kafka node to load from `classes`.
    pub(crate) fn compile(&self, source: &str, classes: &Path) {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/support").join(source);
        let mut command = Command::new("javac");
        // Without `-proc:none`, it searches every jar for annotation processors.
        command.args(SHORT_LIFE.map(|option| format!("-J{option}"))).arg("-proc:none");
        command.arg("-cp").arg(self.libs.join("*")).arg("-d").arg(classes).arg(source);
        process::run(command, b"", TOOL_LIMIT).expect_success();
    }

    /// Compiles a source file of this directory into `classes`, runs it, asserts success, and
    /// returns its standard output.
    pub(crate) fn run_source(&self, source: &str, classes: &Path, arguments: &[&str]) -> String {
        self.compile(source, classes);
        let command = self.own_command(source.trim_end_matches(".java"), classes, arguments);
        process::run(command, b"", TOOL_LIMIT).expect_success()
    }

    /// Runs a source file of this directory with Apache Avro's jars instead of Kafka's, and returns
    /// its standard output. `None` as for `get`.
    pub(crate) fn run_with_avro(source: &str, input: &[u8]) -> Option<String> {
        if Need::Java.is_missing() {
            return None;
        }
        let (folder, _lock) = locked_folder(&format!("avro-{AVRO}"));
        let libs = fetch(&folder, &[["org.apache.avro", "avro", AVRO]]);
        let mut command = Command::new("java");
        command.arg("-Xmx512m").args(SHORT_LIFE).arg("-cp").arg(libs.join("*"));
        command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/support").join(source));
        Some(process::run(command, input, 3 * TOOL_LIMIT).expect_success())
    }

    /// A JVM that runs MirrorMaker 2. Its jars have their own folder, so that no other test fetches
    /// or loads them. `None` as for `get`.
    pub(crate) fn mirror_maker() -> Option<Command> {
        if Need::Java.is_missing() {
            return None;
        }
        let (folder, _lock) = locked_folder(&format!("kafka-mirror-{VERSION}"));
        let libs = fetch(&folder, &[["org.apache.kafka", "connect-mirror", VERSION]]);
        let mut command = Command::new("java");
        command.arg("-Xmx512m").args(SHORT_LIFE).arg(log_level("warn"));
        command.arg("-cp").arg(libs.join("*")).arg("org.apache.kafka.connect.mirror.MirrorMaker");
        Some(command)
    }

    /// A JVM that runs a class that [`Self::compile`] has put into `classes`.
    pub(crate) fn own_command(&self, class: &str, classes: &Path, arguments: &[&str]) -> Command {
        // The archive is used only if the class path begins with the jars that it was made of.
        let mut command = self.jvm("off");
        command.arg(format!("{}:{}", self.libs.join("*").display(), classes.display()));
        command.arg(class).args(arguments);
        command
    }

    /// A JVM on Kafka's class path, which logs from `level` on.
    pub(crate) fn command(&self, class: &str, level: &str) -> Command {
        let mut command = self.jvm(level);
        command.arg(self.libs.join("*")).arg(class);
        command
    }

    /// A JVM whose next argument is its class path.
    fn jvm(&self, level: &str) -> Command {
        let mut command = Command::new("java");
        // The JVM ignores an archive that is missing or from another version.
        let classes = format!("-XX:SharedArchiveFile={}", self.classes.display());
        command.args(["-Xmx512m", "-Xlog:disable", &classes]).args(SHORT_LIFE);
        command.args(&self.option).arg(log_level(level)).arg("-cp");
        command
    }

    /// Sets up the jars and the class archive in the target directory, once for all test processes.
    fn prepare(version: &str) -> Self {
        let (folder, _lock) = locked_folder(&format!("kafka-programs-{version}"));
        let artifacts = ["kafka_2.13", "kafka-tools", "kafka-streams"]
            .map(|artifact| ["org.apache.kafka", artifact, version]);
        let is_reference = version == VERSION;
        let classes = folder.join("programs.jsa");
        let java = Self { libs: fetch(&folder, &artifacts), classes, is_reference, option: None };
        // The archive pays off only for the reference release, which runs many programs.
        if is_reference && !java.classes.exists() {
            java.keep_classes();
        }
        java
    }

    /// Creates the class archive by running a program against a broker. Among the frequently used
    /// programs, this one loads the most classes.
    fn keep_classes(&self) {
        let broker = Broker::own(&[]);
        let kept = self.classes.with_extension("new");
        let mut command = Command::new("java");
        command.args(SHORT_LIFE).args(["-Xlog:disable", &log_level("off")]);
        command.arg(format!("-XX:ArchiveClassesAtExit={}", kept.display()));
        command.arg("-cp").arg(self.libs.join("*"));
        command.arg("kafka.admin.ConfigCommand");
        command.args(["--bootstrap-server", broker.address(), "--describe"]);
        command.args(["--entity-type", "brokers", "--entity-default"]);
        process::run(command, b"", TOOL_LIMIT).expect_success();
        // Not every JVM supports archives. Without one, programs just start more slowly.
        if let Err(error) = fs::rename(kept, &self.classes) {
            println!("the JVM kept no classes: {error}");
        }
    }
}

/// Programs that need their own JVM: they exit it, or report only when it shuts down.
const ALONE: [&str; 2] = ["kafka.Kafka", "org.apache.kafka.tools.VerifiableProducer"];

/// JVM options for the fastest start: only the first-tier JIT compiler, and the serial garbage collector.
const SHORT_LIFE: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

fn log_level(level: &str) -> String {
    format!("-Dorg.slf4j.simpleLogger.defaultLogLevel={level}")
}

/// A folder in the target directory, and the lock that keeps other test processes out of it.
fn locked_folder(name: &str) -> (PathBuf, File) {
    let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().expect("tmp lies in target");
    let lock = File::create(target.join(format!("{name}.lock"))).expect("a lock file");
    lock.lock().expect("a lock");
    (target.join(name), lock)
}

/// Copies the jars into `folder`, unless they are there. An artifact is a group, a name and a version.
fn fetch(folder: &Path, artifacts: &[[&str; 3]]) -> PathBuf {
    if !folder.join("libs").exists() {
        let project = folder.join("fetch");
        fs::create_dir_all(&project).expect("a writable target directory");
        fs::write(project.join("pom.xml"), pom(artifacts)).expect("a writable target directory");
        process::run(maven(&project), b"", FETCH_LIMIT).expect_success();
        // Rename last, so that an interrupted download is repeated.
        fs::rename(project.join("libs"), folder.join("libs")).expect("one file system");
    }
    folder.join("libs")
}

/// Maven, which copies the dependencies of the `pom.xml` in `project` to `libs` there.
pub(crate) fn maven(project: &Path) -> Command {
    let mut maven = Command::new("mvn");
    maven.args(["-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=libs"]);
    if std::env::var_os("MAVEN_OPTS").is_none() {
        maven.env("MAVEN_OPTS", SHORT_LIFE.join(" "));
    }
    maven.current_dir(project);
    maven
}

fn pom(artifacts: &[[&str; 3]]) -> String {
    let dependency = |[group, artifact, version]: &[&str; 3]| {
        format!(
            "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version></dependency>"
        )
    };
    let logger = ["org.slf4j", "slf4j-simple", "1.7.36"];
    let dependencies: Vec<String> = artifacts.iter().chain([&logger]).map(dependency).collect();
    format!(
        "<project xmlns=\"http://maven.apache.org/POM/4.0.0\"><modelVersion>4.0.0</modelVersion>\
         <groupId>odradek</groupId><artifactId>kafka-programs</artifactId><version>1</version>\
         <dependencies>{}</dependencies></project>\n",
        dependencies.concat()
    )
}
