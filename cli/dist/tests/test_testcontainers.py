"""The variables, commands and waits of Testcontainers' Kafka modules.

Each module starts a shell that waits for a script, and copies that in once it knows the published port.
"""

import signal

from container import SECRETS, Container
from support import Case, Client, certificate, run, until

CONFLUENT = "/etc/confluent/docker"
RUNNING = "Transitioning from RECOVERY to RUNNING"
CLUSTER = "4L6g3nShT-eMCtK--X86sw"
PORT = 32100
ADVERTISE = f"export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:{PORT},BROKER://"
COMMON = {
    "KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    "KAFKA_INTER_BROKER_LISTENER_NAME": "BROKER",
    "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
    "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
    "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": str(2**63 - 1),
    "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
}
TRANSACTIONS = {"KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1", "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1"}
PYTHON = COMMON | {"KAFKA_BROKER_ID": "1", "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES": "10000000"}
NODE = COMMON | {
    "KAFKA_BROKER_ID": "1",
    "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
    "KAFKA_CONFLUENT_SUPPORT_METRICS_ENABLE": "false",
    "KAFKA_ADVERTISED_LISTENERS": "BROKER://localhost:9092",
}
ZOOKEEPER = [
    "echo 'clientPort=2181' > zookeeper.properties",
    "echo 'dataDir=/var/lib/zookeeper/data' >> zookeeper.properties",
    "echo 'dataLogDir=/var/lib/zookeeper/log' >> zookeeper.properties",
    "zookeeper-server-start zookeeper.properties &",
]
NO_ZOOKEEPER = f"sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' {CONFLUENT}/configure"
NO_ENSURE = f"echo '' > {CONFLUENT}/ensure"
LAUNCH = [f"{CONFLUENT}/configure", f"{CONFLUENT}/launch"]


def kraft(env, cluster=CLUSTER, host="localhost"):
    return env | {
        "KAFKA_LISTENERS": env["KAFKA_LISTENERS"] + ",CONTROLLER://0.0.0.0:9094",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": env["KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"] + ",CONTROLLER:PLAINTEXT",
        "KAFKA_NODE_ID": "1",
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@{host}:9094",
        **({"CLUSTER_ID": cluster} if cluster else {}),
    }


def formatting(cluster, more=""):
    command = f"kafka-storage format --ignore-formatted -t {cluster} -c /etc/kafka/kafka.properties {more}"
    return f"echo '{command}' >> {CONFLUENT}/configure"


class Modules(Case):
    def start(self, env, lines, port=9093, shell="", script="/tmp/testcontainers_start.sh", mode=0o777, **options):
        self.container = Container(self, env, **options)
        self.container.publish(PORT, port)
        self.command = ["sh", "-c", f"while [ ! -f {script} ]; do sleep 0.1; done; {shell} {script}"]
        process = self.container.start(*self.command)
        self.container.copy_in(script, "\n".join(["#!/bin/bash", *lines]), mode)
        return process

    def use(self):
        self.client = Client(f"localhost:{PORT}")
        self.client.write_and_read()
        in_group = run(*self.client.kcat, "-Xauto.offset.reset=earliest", "-c1", "-G", "readers", "events")
        self.assertEqual(in_group, "record 0\n")

    def java(self, command):
        env = kraft(COMMON | TRANSACTIONS | {"KAFKA_LISTENERS": "PLAINTEXT://0.0.0.0:9092,BROKER://0.0.0.0:9093"})
        self.start(env, [ADVERTISE + "broker:9093", command], port=9092).wait_for(RUNNING)
        self.use()

    def test_java(self):
        self.java("/etc/kafka/docker/run")

    def test_java_for_confluent(self):
        self.java(f"{CONFLUENT}/run")

    def go(self, cluster, host):
        env = kraft(COMMON | TRANSACTIONS | {"KAFKA_BROKER_ID": "1"}, cluster, host)
        env["KAFKA_REST_BOOTSTRAP_SERVERS"] = env["KAFKA_LISTENERS"]
        lines = [f"source {CONFLUENT}/bash-config", ADVERTISE + "broker:9092", NO_ZOOKEEPER]
        lines += [formatting('"$(kafka-storage random-uuid)"'), NO_ENSURE, *LAUNCH]
        self.start(env, lines, shell="bash", script="/usr/sbin/testcontainers_start.sh", mode=0o755).wait_for(RUNNING)
        self.use()

    def test_go_with_a_restart(self):
        self.go(None, "localhost")
        self.container.stop(signal.SIGKILL)
        self.container.start(*self.command).wait_for(RUNNING)
        self.client.write_and_read()

    def test_go_with_a_cluster_id_and_a_network(self):
        self.go("test-cluster", "broker")
        self.assertIn("test-cluster", self.container.execute("kafka-cluster", "cluster-id", "-b", "broker:9092"))

    def python(self, env, lines, ready):
        lines = [*lines, ADVERTISE + "$(hostname -i):9092", f". {CONFLUENT}/bash-config", *LAUNCH]
        self.start(env, lines, shell="sh", script="/tc-start.sh", mode=0o644).wait_for(ready)
        self.use()

    def test_python(self):
        lines = [*ZOOKEEPER, "export KAFKA_ZOOKEEPER_CONNECT='localhost:2181'"]
        self.python(PYTHON, lines, "[KafkaServer id=1] started")

    def test_python_with_kraft(self):
        cluster = "MkU3OEVBNTcwNTJENDM2Qk"
        self.python(kraft(PYTHON, cluster), [NO_ZOOKEEPER, formatting(cluster)], "Kafka Server started")

    def node(self, env, lines, ports, **options):
        self.start(env, [ADVERTISE + "broker:9092", *lines, f"{CONFLUENT}/run"], **options)
        checks = [f"cat /proc/net/tcp* | awk '{{print $2}}' | grep -i :{port:04x}" for port in ports]
        until("the ports are open", lambda: self.container.succeeds("/bin/sh", "-c", " && ".join(checks)))
        self.use()

    def test_node(self):
        self.node(NODE | {"KAFKA_ZOOKEEPER_CONNECT": "localhost:2181"}, [NO_ENSURE, *ZOOKEEPER], [9093, 2181])

    def test_node_with_kraft(self):
        self.node(kraft(NODE), [], [9093])

    def test_node_with_a_login(self):
        secrets = certificate("broker")
        env = NODE | {
            "KAFKA_LISTENERS": "SECURE://0.0.0.0:9096," + NODE["KAFKA_LISTENERS"],
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SECURE:SASL_SSL",
            "KAFKA_SSL_PROTOCOL": "TLSv1.2",
            "KAFKA_SSL_KEYSTORE_LOCATION": f"{SECRETS}/store.p12",
            "KAFKA_SSL_KEYSTORE_PASSWORD": "store-secret",
            "KAFKA_SSL_KEYSTORE_TYPE": "PKCS12",
            "KAFKA_SASL_ENABLED_MECHANISMS": "SCRAM-SHA-512",
            "KAFKA_LISTENER_NAME_SECURE_SCRAM-SHA-512_SASL_JAAS_CONFIG": (
                "org.apache.kafka.common.security.scram.ScramLoginModule required;"
            ),
        }
        lines = [
            ADVERTISE + "broker:9092,SECURE://broker:9096",
            formatting(f'"{CLUSTER}"', '--add-scram "SCRAM-SHA-512=[name=anna,password=her-secret]"'),
        ]
        self.node(kraft(env), lines, [9093, 9096], volumes={SECRETS: secrets})
        login = ["sasl.mechanism=SCRAM-SHA-512", "sasl.username=anna", "sasl.password=her-secret"]
        anna = Client("broker:9096", "security.protocol=sasl_ssl", f"ssl.ca.location={secrets}/ca.pem", *login)
        anna.records = self.client.records
        anna.write_and_read()
