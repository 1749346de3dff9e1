"""The image in place of apache/kafka."""

import json
import signal
import socket
import ssl
import statistics
import time

from container import DATA, SECRETS, USER, Container, image, image_name
from support import Case, Client, attempt, certificate, directory, http_get, released, run, until

READY = "Kafka Server started"
CONFIG = "/mnt/shared/config"
TLS = {
    "KAFKA_ADVERTISED_LISTENERS": "SSL://broker:9093",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "SSL",
    "KAFKA_SSL_KEYSTORE_FILENAME": "store.p12",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "password",
    "KAFKA_SSL_KEY_CREDENTIALS": "password",
}


class Image(Case):
    def serve(self, container, *command, **options):
        container.publish(9092, 9092)
        container.start(*command, **options).wait_for("odradek ready on")
        client = Client("localhost:9092")
        client.write_and_read()
        return client

    def test_it_is_under_40_mb(self):
        size = released("*.oci.tar").stat().st_size
        print(f"{size / 1e6:.1f} MB compressed", flush=True)
        self.assertLess(size, 40e6)

    def test_it_is_a_docker_archive_too(self):
        copy = f"oci:{directory()}:copy"
        run("skopeo", "--insecure-policy", "copy", f"docker-archive:{released('*.oci.tar')}:{image_name()}", copy)
        self.assertEqual(json.loads(run("skopeo", "inspect", "--config", copy))["config"], image()[1])

    def test_it_has_the_settings_of_apache_kafka_and_all_licences(self):
        files, settings = image()
        self.assertNotIn("Entrypoint", settings)
        self.assertEqual(set(settings["ExposedPorts"]), {"9092/tcp"})
        self.assertEqual(set(settings["Volumes"]), {DATA, SECRETS, CONFIG})
        self.assertIn("uid=1000(appuser)", Container(self).execute("id"))
        for package in ["bash", "libc6", "libgcc-s1", "ca-certificates", "busybox*"]:
            self.assertTrue(list(files.glob(f"usr/share/doc/{package}/copyright")), package)
        self.assertIn("glibc=", (files / "usr/share/doc/odradek/IMAGE-SOURCES").read_text())

    def test_time_to_the_first_record(self):
        times = []
        for _ in range(5):
            container = Container(self, {"KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://broker:9092"})
            start = time.monotonic()
            container.start().wait_for(READY)
            Client("broker:9092").write_and_read()
            times.append(time.monotonic() - start)
            self.assertEqual(container.stop(), 0)
        print(f"median {statistics.median(times):.2f} s, slowest {max(times):.2f} s, goal 1 s", flush=True)

    def test_it_falls_back_to_epoll_and_keeps_records_over_a_stop_and_a_kill(self):
        container = Container(self, volumes={DATA: directory(USER)}, read_only=["/"])
        client = self.serve(container)
        for how, code in [(signal.SIGTERM, 0), (signal.SIGKILL, 137)]:
            self.assertEqual(container.stop(how), code)
            container.start().wait_for(READY)
            client.write_and_read()
        self.assertIn("using epoll", container.process.log())
        metrics = container.execute("wget", "-qO-", "http://127.0.0.1:9644/metrics")
        self.assertIn('odradek_io_backend{backend="epoll"} 1', metrics.splitlines())

    def test_it_serves_without_memory_to_lock(self):
        container = Container(self)
        self.serve(container, "sh", "-c", "ulimit -l 0; exec /etc/kafka/docker/run", block_io_uring=False)
        self.assertEqual(container.process.log().count("using epoll"), 1)

    def test_the_schema_registry_is_off_without_its_variable(self):
        Container(self).start().wait_for(READY)
        with self.assertRaises(ConnectionRefusedError):
            socket.create_connection(("broker", 8081))
        self.assertEqual(Container(self, {"ODRADEK_REGISTRY_ENABLED": "yes"}).start().exit_code(), 2)

    def test_only_the_user_allows_registry_passwords_in_clear_text(self):
        waiver = "KAFKA_ODRADEK_REGISTRY_ALLOW_INSECURE"
        sasl = {"KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092"}
        script = f". /etc/kafka/docker/configure; echo ${{{waiver}:-unset}}"
        for env, expected in [({}, "true"), (sasl, "unset"), (sasl | {waiver: "true"}, "true")]:
            container = Container(self, env | {"ODRADEK_REGISTRY_ENABLED": "true"})
            self.assertEqual(container.execute("bash", "-c", script).strip(), expected)

    def test_the_schema_registry_gets_the_key_store(self):
        secrets = certificate("broker")
        container = Container(self, TLS | {"ODRADEK_REGISTRY_ENABLED": "true"}, volumes={SECRETS: secrets})
        container.start().wait_for("odradek registry on https://localhost:8081")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(secrets / "ca.pem")
        until("it serves schemas", lambda: http_get("https://broker:8081/subjects", context) == "[]")

    def test_any_user_of_group_0_can_run_it(self):
        self.serve(Container(self, user="123456:0"))

    def test_a_volume_at_apaches_default_directory_gets_the_data(self):
        volume = directory(USER)
        self.serve(Container(self, volumes={"/tmp/kraft-combined-logs": volume}))
        self.assertTrue((volume / "events-0").is_dir())

    def test_a_new_volume_for_bitnamis_image_gets_the_data(self):
        volume = directory(USER)
        self.serve(Container(self, volumes={"/bitnami/kafka": volume}))
        self.assertTrue((volume / "data" / "events-0").is_dir())

    def test_a_file_that_is_mounted_for_bitnamis_image_is_read(self):
        for path, env in [("/bitnami/kafka/config", {}), ("/opt/bitnami/kafka/config", {"KAFKA_CFG_NODE_ID": "0"})]:
            volume = directory()
            (volume / "server.properties").write_text("listeners=PLAINTEXT://:7000\n")
            Container(self, env, volumes={path: volume}).start().wait_for("odradek ready on 0.0.0.0:7000")

    def test_a_formatted_volume_keeps_its_cluster_id_however_it_is_named(self):
        volume = directory(USER)
        for env, settings in [
            ({"CLUSTER_ID": "bW91bnRlZC1maWxlLXRlcw"}, ""),
            ({"KAFKA_LOG_DIRS": ""}, ""),
            ({"KAFKA_LOG_DIR": DATA}, ""),
            ({}, f"log.dir={DATA}\r\n"),
            ({}, f"log.dirs=/tmp/replaced\r\nlog.dirs = {DATA}\r\n"),
        ]:
            container = Container(self, env, volumes={DATA: volume})
            container.copy_in(f"{CONFIG}/server.properties", settings, 0o644)
            container.start().wait_for(READY)
            self.assertIn("bW91bnRlZC1maWxlLXRlcw", container.process.log())
            self.assertEqual(container.stop(), 0)

    def test_variables_override_a_mounted_file_and_defaults_do_not(self):
        container = Container(self, {"CLUSTER_ID": "bW91bnRlZC1maWxlLXRlcw", "KAFKA_ADVERTISED_LISTENERS": ""})
        settings = "node.id=5\r\n log.dir : /tmp/mine\r\nlisteners=PLAINTEXT://:7000"
        container.copy_in(f"{CONFIG}/server.properties", settings, 0o644)
        container.start("/etc/kafka/docker/run", "KAFKA_NODE_ID=7").wait_for(READY)
        Client("broker:7000").write_and_read()
        stored = container.file("/tmp/mine/meta.properties").read_text()
        self.assertIn("node.id=7", stored)
        self.assertIn("cluster.id=bW91bnRlZC1maWxlLXRlcw", stored)

    def test_tls_from_secret_files(self):
        secrets = certificate("broker")
        Container(self, TLS, volumes={SECRETS: secrets}, read_only=[SECRETS]).start().wait_for(READY)
        Client("broker:9093", "security.protocol=ssl", f"ssl.ca.location={secrets}/ca.pem").write_and_read()

    def test_kafkas_scripts(self):
        container = Container(self)
        cluster = container.execute("kafka-storage", "random-uuid").strip()
        config = "/opt/kafka/config/server.properties"
        container.execute("/opt/kafka/bin/kafka-storage.sh", "format", "--standalone", "-t", cluster, "-c", config)
        self.serve(container, "/opt/kafka/bin/kafka-server-start.sh", config)
        for script, expected in [
            ("kafka-cluster.sh cluster-id", cluster),
            ("kafka-broker-api-versions.sh", "Produce(0)"),
            ("kafka-topics.sh --list", "events"),
            ("kafka-console-consumer.sh --topic events --from-beginning --max-messages 1", "record 0"),
        ]:
            command = f"./opt/kafka/bin/{script} --bootstrap-server localhost:9092"
            self.assertIn(expected, container.execute("sh", "-c", command))
        self.assertIn("`odradek acl`", attempt(*container.sandbox("kafka-acls.sh", "--list")).stderr)

    def test_the_port_checks_of_compose_files(self):
        container = Container(self)
        container.start().wait_for(READY)
        for check in ["nc -z localhost {}", "nc -vz -w 1 broker {}", "</dev/tcp/localhost/{}"]:
            self.assertTrue(container.succeeds("sh", "-c", check.format(9092)), check)
            self.assertFalse(container.succeeds("sh", "-c", check.format(9091)), check)


class Mistakes(Case):
    def rejects(self, container, code, pattern):
        process = container.start()
        self.assertEqual(process.exit_code(), code)
        lines = [line for line in process.log().splitlines() if " INFO " not in line and " WARN " not in line]
        self.assertEqual(len(lines), 1, lines)
        self.assertRegex(lines[0], pattern)

    def test_a_read_only_volume(self):
        self.rejects(Container(self, read_only=[DATA]), 3, f"(?i){DATA}.*read-only")

    def test_a_volume_of_another_user(self):
        self.rejects(Container(self, volumes={DATA: directory(USER + 1)}), 3, f"{DATA}.*chown")

    def test_a_missing_secret(self):
        secrets = certificate("broker")
        (secrets / "store.p12").unlink()
        self.rejects(Container(self, TLS, volumes={SECRETS: secrets}), 2, f"{SECRETS}/store.p12")

    def test_a_missing_password_file(self):
        env = TLS | {"KAFKA_SSL_KEY_CREDENTIALS": "absent"}
        container = Container(self, env, volumes={SECRETS: certificate("broker")})
        self.rejects(container, 2, f"KAFKA_SSL_KEY_CREDENTIALS.*{SECRETS}: No such file")
        # The value may be the password itself, by mistake.
        self.assertNotIn("absent", container.process.log())

    def test_an_unreadable_configuration(self):
        volume = directory()
        volume.chmod(0o700)
        self.rejects(Container(self, volumes={CONFIG: volume}), 2, f"{CONFIG}.*Permission denied")

    def test_a_zookeeper(self):
        self.rejects(Container(self, {"KAFKA_ZOOKEEPER_CONNECT": "localhost:2181"}), 2, "KAFKA_ZOOKEEPER_CONNECT")
