use std::assert_matches;
use std::path::PathBuf;

use super::*;

fn rejected(builder: ConfigBuilder) -> String {
    builder.build().expect_err("rejected").to_string()
}

#[test]
fn later_layers_win() {
    let file = "num.partitions = 3\nlog.segment.bytes = 2097152\ndelete.topic.enable = false\n";
    let config = Config::builder()
        .toml(Path::new("o.toml"), file)
        .set("num.partitions=4")
        .put("log.dirs", "/x,/y", Origin::Flag("--data"))
        .build()
        .expect("valid");
    assert_eq!(config.num_partitions, 4);
    assert!(!config.delete_topic_enable);
    assert_eq!(config.log_dirs(), [PathBuf::from("/x"), PathBuf::from("/y")]);
    assert_eq!(config.origin("num.partitions"), Some(&Origin::Set));
    assert_eq!(config.origin("log.dirs"), Some(&Origin::Flag("--data")));
    assert_eq!(
        config.origin("delete.topic.enable"),
        Some(&Origin::File { path: "o.toml".into(), line: 3 })
    );
    assert_eq!(config.origin("node.id"), None);
}

#[test]
fn errors_say_where_what_and_what_is_allowed() {
    let file = "node.id = -1\n\nnum.partition = 2\nretention.ms = 5\nlog.cleaner.enable = false\n\"security.providers\" = 'x'\n";
    let builder = Config::builder()
        .toml(Path::new("o.toml"), file)
        .set("auto.create.topics.enable=yes")
        .set("oops")
        .set("cores.count=all")
        .set("compression.type=brotli")
        .set("zzzzzz=1");
    let expected = [
        "o.toml:1: node.id = -1: Value must be at least 0",
        "o.toml:3: num.partition cannot be set: did you mean num.partitions?",
        "o.toml:4: retention.ms is set on topics; its default is log.retention.ms",
        "o.toml:5: log.cleaner.enable = false: compacted topics need it; log.cleaner.io.max.bytes.per.second slows it down",
        "o.toml:6: security.providers cannot be set: there are no security providers to load",
        "--set: auto.create.topics.enable = yes: Expected value to be either true or false",
        "--set: oops: not of the form KEY=VALUE",
        "--set: cores.count = all: Not a number of type INT (allowed: 0 to 1024)",
        "--set: compression.type = brotli: String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer",
        "--set: zzzzzz: no such key; cli/manual/reference/config.md and `odradek config reference` list all",
    ];
    assert_eq!(rejected(builder), expected.join("\n"));
}

#[test]
fn a_missing_file_is_an_error() {
    let error = rejected(Config::builder().file(Path::new("/nonexistent/o.toml")));
    assert!(error.starts_with("--config: cannot read /nonexistent/o.toml: "), "{error}");
}

#[test]
fn a_file_is_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("o.toml");
    std::fs::write(&path, "[node]\nid = 7\n[cores]\ncount = 3\n").expect("writable");
    let config = Config::builder().file(&path).build().expect("valid");
    assert_eq!((config.node_id, config.core_count(8)), (7, 3));
}

#[test]
fn cores_and_cpus() {
    let cores = |sets: &[&str]| {
        let builder = sets.iter().fold(Config::builder(), |builder, set| builder.set(set));
        builder.build().map(|config| (config.core_count(8), config.cpus().to_vec()))
    };
    assert_eq!(cores(&[]), Ok((7, vec![])));
    assert_eq!(cores(&["cores.cpus=1-3,0"]), Ok((4, vec![1, 2, 3, 0])));
    assert_eq!(cores(&["cores.cpus=1-3,0", "cores.count=2"]), Ok((2, vec![1, 2, 3, 0])));
    let error = cores(&["cores.cpus=1", "cores.count=2"]).expect_err("rejected").to_string();
    assert_eq!(
        error,
        "--set: cores.count = 2: cores.cpus names only 1 CPU; leave one of the keys out"
    );
    for wrong in ["3-1", "a", "1,1", "1,", "0-9999999"] {
        assert!(cores(&[&format!("cores.cpus={wrong}")]).is_err(), "{wrong}");
    }
}

#[test]
fn ids_and_directories() {
    let load = |argument: &str| Config::builder().set(argument).build();
    assert!(load("cluster.id=4L6g3nShT-eMCtK--X86sw").is_ok());
    // `kafka-storage format` accepts these ids, too.
    assert!(load("cluster.id=MkU3OEVBNTcwNTJENDM2Qk").is_ok());
    assert!(load("cluster.id=my-cluster").is_ok());
    assert!(load("cluster.id=").is_err());
    assert!(load("cluster.id=my cluster").is_err());
    assert!(load("log.dirs=").is_err());
    assert!(load("log.dirs=/a,,/b").is_err());
    assert!(load("log.dirs=\"/a\"").is_err());
    assert!(load("log.dirs=./~/a").is_ok());
    assert!(load("process.roles=broker").is_err());
}

/// The settings of the `server.properties` that comes with Kafka 4.3.
const KAFKAS_OWN: &str = "
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

fn properties(text: &str) -> Result<Config, String> {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("server.properties");
    std::fs::write(&path, text).expect("writable");
    let loaded = Config::builder().file(&path).build();
    loaded.map_err(|errors| errors.to_string().replace(&dir.path().display().to_string(), ""))
}

#[test]
fn kafkas_own_file_is_taken_as_it_is() {
    let config = properties(KAFKAS_OWN).expect("valid");
    let shown = |listeners: &[crate::listener::Listener]| {
        listeners.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(shown(config.listeners()), ["PLAINTEXT://:9092"]);
    assert_eq!(shown(config.controller_listeners()), ["CONTROLLER://:9093"]);
    assert_eq!(config.advertised()[0].to_string(), "PLAINTEXT://localhost:9092");
    assert_eq!(config.log_dirs(), [PathBuf::from("/tmp/kraft-combined-logs")]);
    let inert = config.inert().into_values().flatten().map(str::to_owned).collect::<Vec<_>>();
    for key in ["num.io.threads", "num.network.threads"] {
        assert!(inert.iter().any(|it| it == key), "{key} is not in {inert:?}");
    }
    // The `server.properties` of the container image uses static voters.
    let voters = "controller.quorum.voters=1@localhost:9093";
    properties(&KAFKAS_OWN.replace("controller.quorum.bootstrap.servers=localhost:9093", voters))
        .expect("valid");
}

#[test]
fn other_keys_of_share_and_streams_groups_do_not_stop_the_start() {
    let config = properties("group.share.max.groups=10\nstreams.x=1\n").expect("valid");
    assert_eq!(config.inert().into_values().flatten().count(), 2);
}

#[test]
fn what_is_not_built_is_rejected_by_name() {
    for (line, said) in [
        ("principal.builder.class=a.B", "Java classes cannot be loaded"),
        ("sasl.oauthbearer.jwt.validator.class=a.B", "Java classes cannot be loaded"),
        ("security.inter.broker.protocol=SSL", "whose protocol is PLAINTEXT"),
        ("zookeeper.metadata.migration.enable=true", "Kafka has no ZooKeeper"),
        ("process.roles=broker", "process.roles = broker: a controller is missing"),
        ("process.roles=controller", "is for clients"),
        ("zookeeper.connect=localhost:2181", "zookeeper.connect cannot be set: Kafka has no Zoo"),
        ("controller.quorum.voters=1@a:1,2@b:1", "this one has no listener for them"),
        ("listeners=SASL_SSL://h:9092", "offers GSSAPI"),
        ("num.replica.fetchers=two", "num.replica.fetchers = two: Not a number of type INT"),
        ("inter.broker.listener.name=INSIDE", "listeners has no such listener"),
        ("log.dirs=~/kafka", "~/kafka is taken as it stands"),
    ] {
        let error = properties(&format!("\n{line}\n")).expect_err(line);
        assert!(error.starts_with("/server.properties:2: ") && error.contains(said), "{error}");
    }
    for line in [
        "process.roles=controller,broker",
        "security.inter.broker.protocol=PLAINTEXT",
        "remote.log.storage.system.enable=false",
        "quota.window.num=12",
        "replication.quota.window.num=11",
    ] {
        properties(line).expect(line);
    }
}

#[test]
fn old_names_count() {
    let config = properties("broker.id=3\nlog.dir=/a\n").expect("valid");
    assert_eq!((config.node_id, config.log_dirs()), (3, &[PathBuf::from("/a")][..]));
}

#[test]
fn the_environment_is_between_file_and_options() {
    let load = |variables: &[(&str, &str)], sets: &[&str]| {
        let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        let builder = Config::builder()
            .toml(Path::new("o.toml"), "num.partitions = 2\nlog.retention.hours = 1\n")
            .environment(variables);
        sets.iter().fold(builder, |builder, set| builder.set(set)).build()
    };
    let partitions = ("KAFKA_NUM_PARTITIONS", "3");
    let config = load(&[partitions, ("KAFKA_HEAP_OPTS", "-Xmx1g")], &[]).expect("valid");
    assert_eq!(config.num_partitions, 3);
    assert_eq!(load(&[partitions], &["num.partitions=4"]).expect("valid").num_partitions, 4);
    let error = load(&[("KAFKA_NUM_PARTITIONS", "x")], &[]).expect_err("rejected").to_string();
    assert!(error.starts_with("KAFKA_NUM_PARTITIONS: num.partitions = x: Not a number"), "{error}");

    let advertised = ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://shop:9092");
    let config = load(&[advertised], &[]).expect("valid");
    assert_eq!(config.listeners()[0].to_string(), "PLAINTEXT://0.0.0.0:9092");
    let config = load(&[advertised, ("KAFKA_LISTENERS", "PLAINTEXT://:1")], &[]).expect("valid");
    assert_eq!(config.listeners()[0].to_string(), "PLAINTEXT://:1");
}

#[test]
fn an_empty_host_is_this_machine() {
    let listen = || Config::builder().set("listeners=PLAINTEXT://:9092");
    let config = listen().host_name(|| Some("shop.example.org".into())).build().expect("valid");
    assert_eq!(config.advertised()[0].to_string(), "PLAINTEXT://shop.example.org:9092");
    assert!(listen().build().is_err());
    let everywhere = Config::builder().set("listeners=PLAINTEXT://0.0.0.0:9092");
    assert!(everywhere.host_name(|| Some("shop".into())).build().is_err());
}

/// As in the compose file of Apache Kafka's container image.
#[test]
fn a_container_of_kafkas_starts_as_it_is() {
    let variables = [
        ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
        ("KAFKA_NODE_ID", "1"),
        ("KAFKA_PROCESS_ROLES", "broker,controller"),
        ("KAFKA_LISTENERS", "CONTROLLER://:29093,HOST://:9092,INSIDE://:19092"),
        ("KAFKA_ADVERTISED_LISTENERS", "HOST://localhost:9092,INSIDE://broker:19092"),
        (
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP",
            "CONTROLLER:PLAINTEXT,INSIDE:PLAINTEXT,HOST:PLAINTEXT",
        ),
        ("KAFKA_CONTROLLER_QUORUM_VOTERS", "1@broker:29093"),
        ("KAFKA_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_INTER_BROKER_LISTENER_NAME", "INSIDE"),
        ("KAFKA_TRANSACTION_STATE_LOG_MIN_ISR", "1"),
    ];
    let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = Config::builder().environment(variables).build().expect("valid");
    assert_eq!(config.cluster_id.as_deref(), Some("4L6g3nShT-eMCtK--X86sw"));
    let advertised: Vec<_> = config.advertised().iter().map(ToString::to_string).collect();
    assert_eq!(advertised, ["HOST://localhost:9092", "INSIDE://broker:19092"]);
}

#[test]
fn settings_that_need_no_missing_feature_are_listed() {
    for line in [
        "sasl.kerberos.service.name=kafka",
        "broker.id.generation.enable=false",
        "offsets.commit.required.acks=-1",
        "replication.quota.window.num=12",
        "rsm.config.fetch.chunk.cache.size=1",
        "zookeeper.connection.timeout.ms=18000",
        "zookeeper.connect=old:2181\nprocess.roles=broker,controller",
    ] {
        let config = properties(line).expect(line);
        let key = line.split('=').next().expect("a key");
        assert_eq!(config.inert().into_values().collect::<Vec<_>>(), [[key]]);
    }
}

#[test]
fn every_default_of_kafkas_is_accepted() {
    let rows = foreign::BROKER.lines().filter(|row| !row.ends_with("null") && !row.ends_with('>'));
    for name in rows.filter_map(|row| row.split('\t').next()).filter(|name| *name != "broker.id") {
        let default = foreign::default_of(name).expect("a row");
        assert_eq!(accept(name, default).err(), None, "{name}");
    }
}

#[test]
fn a_value_that_kafka_decodes_otherwise_gets_a_warning() {
    let config =
        properties("# \u{e4}\nbroker.rack=\\u00e4\nssl.key.password=zebr\u{e4}").expect("valid");
    let warnings: Vec<_> = config.warnings().collect();
    assert_matches!(warnings[..], [one] if one.contains(":3: ") && !one.contains("zebr"));
}

#[test]
fn an_empty_mechanism_between_nodes_is_the_default() {
    for key in ["sasl.mechanism.inter.broker.protocol", "sasl.mechanism.controller.protocol"] {
        let builder = Config::builder().set(&format!("{key}=PLAIN")).set(&format!("{key}="));
        assert_eq!(*builder.build().expect(key), *Config::default());
        assert!(Config::builder().set(&format!("{key}=NONE")).build().is_err());
    }
}

#[test]
fn a_later_file_wins_and_a_folder_is_read_in_the_order_of_its_names() {
    let home = tempfile::tempdir().expect("a directory");
    let (first, folder) = (home.path().join("first.toml"), home.path().join("conf.d"));
    std::fs::create_dir(&folder).expect("made");
    let load = || Config::builder().file_or_folder(&first).file_or_folder(&folder).build();
    std::fs::write(&first, "node.id = 1\nnum.partitions = 1\ncores.count = 1\n").expect("written");
    assert_eq!(load().expect("an empty folder is valid").node_id, 1);
    for (name, text) in [
        ("20-b.toml", "node.id = 3"),
        ("10-a.properties", "broker.id=2\nnum.partitions=2"),
        ("30-c.toml.dpkg-old", "node.id = 4"),
        (".#30-c.toml", "no settings"),
        ("ca.pem", "-----BEGIN CERTIFICATE-----"),
    ] {
        std::fs::write(folder.join(name), text).expect("written");
    }
    let config = load().expect("valid");
    assert_eq!((config.node_id, config.num_partitions, config.cores_count), (3, 2, 1));
    let origin = Origin::File { path: folder.join("10-a.properties"), line: 2 };
    assert_eq!(config.origin("num.partitions"), Some(&origin));
    // A link that leads nowhere may have held the security settings.
    std::os::unix::fs::symlink("gone", folder.join("40-d.properties")).expect("linked");
    let error = load().expect_err("a file is missing").to_string();
    assert!(error.contains("cannot read") && error.contains("40-d.properties"), "{error}");
}

#[test]
fn settings_that_a_folder_holds_under_another_ending_get_a_warning() {
    let folder = tempfile::tempdir().expect("a directory");
    for (name, text) in [
        ("a.conf", "num.partitions=2\nssl.key.password=hunter2"),
        ("b", "[num]\npartitions = 3"),
        ("c.toml.dpkg-old", "num.partitions = 4"),
        (".d.swp", "num.partitions = 5"),
        ("krb5.conf", "[libdefaults]\ndefault_realm = EXAMPLE.COM"),
        ("ca.pem", "-----BEGIN CERTIFICATE-----"),
    ] {
        std::fs::write(folder.path().join(name), text).expect("written");
    }
    let config = Config::builder().file_or_folder(folder.path()).build().expect("valid");
    assert_eq!(config.num_partitions, Config::default().num_partitions);
    let warning = |name| format!("{}: {}", folder.path().join(name).display(), MISNAMED);
    assert_eq!(config.warnings().collect::<Vec<_>>(), ["a.conf", "b"].map(warning));
}

#[test]
fn a_reserved_cpu_cannot_have_a_core() {
    let with = |cpus: &str| Config::builder().set("cores.reserved.cpus=0,4").set(cpus);
    assert_eq!(with("cores.cpus=1-3").build().expect("valid").reserved_cpus(), [0, 4]);
    assert!(rejected(with("cores.cpus=1-4")).contains("CPU 4 is also in cores.cpus = 1-4"));
}

#[test]
fn huge_files_get_short_errors() {
    let folder = tempfile::tempdir().expect("a folder");
    let errors = |name: &str, text: String| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).expect("writable");
        Config::builder().file(&path).build().expect_err(name).0
    };
    for name in ["many.toml", "many.properties"] {
        let found = errors(name, (0..3_000).map(|nth| format!("key{nth}=1\n")).collect());
        let last = found.last().expect("an error").to_string();
        assert!(found.len() == 21 && last.contains(":21: only 20 mistakes"), "{last}");
    }
    let found = errors("long.properties", format!("node.id={}", "x".repeat(100_000)));
    assert!(found[0].message.starts_with("node.id = x") && found[0].message.len() < 1_000);
    let found = errors("large.toml", "#".repeat((4 << 20) + 1));
    assert!(found[0].message.contains("it has 4194305 bytes, but the limit is 4194304"));
}
