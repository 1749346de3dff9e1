"""The nodes that the compose file and the chart describe."""

import json
import re
import signal
from pathlib import Path

import yaml
from container import DATA, SECRETS, USER, Container, image_name
from support import Case, Client, archive, attempt, certificate, directory, http_get, run, until

SUPER_USERS = {"super.users": "User:CN=node"}


def isr(client):
    """The ids of the in-sync replicas of the client's partition."""
    (topic,) = json.loads(run(*client.kcat, "-L", "-J", "-t", "events"))["topics"]
    return sorted(replica["id"] for replica in topic["partitions"][0]["isrs"])


class Compose(Case):
    def test_three_nodes_survive_the_loss_of_one(self):
        services = yaml.safe_load((archive() / "share/odradek/compose.yaml").read_text())["services"]
        checks, servers = {}, []
        for name, service in services.items():
            self.assertEqual(service["image"], f"${{ODRADEK_IMAGE:-{image_name()}}}")
            volumes = {volume.split(":")[1]: directory(USER) for volume in service["volumes"]}
            switch = "ODRADEK_REGISTRY_ENABLED"
            self.assertEqual(service["environment"][switch], f"${{{switch}:-false}}")
            env = service["environment"] | {switch: "true"}
            node = Container(self, env, name=name, volumes=volumes, read_only=["/"])
            host, outside, inside = service["ports"][0].split(":")
            node.publish(outside, inside)
            node.publish(*service["ports"][1].split(":")[1:])
            node.start()
            checks[node] = service["healthcheck"]["test"][1:]
            servers.append(f"{host}:{outside}")
        until("all are healthy", lambda: all(node.succeeds(*check) for node, check in checks.items()))
        client, first = Client(",".join(servers)), next(iter(checks))
        client.write_and_read()
        self.assertEqual(isr(client), [1, 2, 3])
        until("all serve schemas", lambda: all(http_get(f"http://127.0.0.1:{n}8081/subjects") == "[]" for n in "234"))
        first.execute("odradek", "node", "may-stop", "1", "--wait", "60", "--bootstrap-server", "odradek-1:19092")
        first.stop(signal.SIGKILL)
        client.write_and_read()

    def test_static_voters_need_no_cluster_id(self):
        env = {
            "KAFKA_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9093",
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": ",".join(f"{n}@kafka-{n}:9093" for n in "123"),
            "KAFKA_DEFAULT_REPLICATION_FACTOR": "3",
        }
        for process in [Container(self, env | {"KAFKA_NODE_ID": n}, name=f"kafka-{n}").start() for n in "123"]:
            process.wait_for("Kafka Server started")
        Client("kafka-1:9092").write_and_read()


class Chart(Case):
    def setUp(self):
        self.chart = archive() / "share/odradek/chart"
        self.secrets = None

    def render(self, namespace, **values):
        text = run("helm", "template", "shop", self.chart, "-n", namespace, "-f", "-", input=json.dumps(values))
        self.objects = {it["kind"]: it for it in yaml.safe_load_all(text)}
        self.specs = {kind: it["spec"] for kind, it in self.objects.items() if "spec" in it}
        self.template = self.specs["StatefulSet"]["template"]
        self.domain = f"{self.specs['StatefulSet']['serviceName']}.{namespace}.svc.cluster.local"
        (self.spec,) = self.template["spec"]["containers"]

    def pod(self, ordinal, data=None):
        """Starts a pod as the kubelet would, at a new address."""
        name = f"shop-odradek-{ordinal}"
        fields = {"metadata.name": name, "requests.cpu": str(self.spec["resources"]["requests"]["cpu"])}
        env = {}
        for variable in self.spec["env"]:
            if "value" in variable:
                env[variable["name"]] = variable["value"]
                continue
            (source,) = variable["valueFrom"].values()
            env[variable["name"]] = fields[source.get("fieldPath") or source["resource"]]
        sources = {"data": data or directory(USER), "tmp": directory(USER), "secrets": self.secrets}
        (sources["data"] / "lost+found").mkdir(mode=0o700, exist_ok=True)
        volumes = {mount["mountPath"]: sources[mount["name"]] for mount in self.spec["volumeMounts"]}
        pod = Container(self, env, name=f"{name}.{self.domain}", volumes=volumes, read_only=["/", SECRETS])
        pod.data = volumes[DATA]
        arguments = [re.sub(r"\$\((\w+)\)", lambda match: env[match[1]], it) for it in self.spec["args"]]
        pod.start(*self.spec["command"], *arguments)
        return pod

    def delete(self, pod):
        self.assertEqual(pod.stop(), 0)
        pod.disconnect()

    def passes(self, pod, probe):
        self.assertIsNone(pod.process.child.poll(), f"{pod.name} has exited")
        request = self.spec[probe + "Probe"]["httpGet"]
        (port,) = [it["containerPort"] for it in self.spec["ports"] if it["name"] == request["port"]]
        return http_get(f"{request['scheme']}://{pod.address}:{port}{request['path']}") is not None

    def ready(self, *pods):
        probes = ["startup", "liveness", "readiness"]
        until("the pods are ready", lambda: all(self.passes(pod, probe) for pod in pods for probe in probes))
        return list(pods)

    def test_the_admin_token_comes_from_a_secret(self):
        self.render("token", adminTokenSecret="metrics")
        variable = self.specs["StatefulSet"]["template"]["spec"]["containers"][0]["env"][-1]
        self.assertEqual(variable["name"], "KAFKA_ODRADEK_ADMIN_TOKEN")
        self.assertEqual(variable["valueFrom"], {"secretKeyRef": {"name": "metrics", "key": "token"}})

    def test_one_value_switches_the_schema_registry_on(self):
        self.render("schemas")
        self.assertNotIn("registry", json.dumps(self.specs))
        self.render("schemas", schemaRegistry=True, securityProtocol="SASL_SSL", config=SUPER_USERS)
        self.assertIn("--set=odradek.registry.tls=true", self.spec["args"])
        for values in [
            {"securityProtocol": "SASL_PLAINTEXT"},
            {"config": {"listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT"}},
            {"securityProtocol": "SSL", "config": {"ssl.client.auth": "required"}},
        ]:
            self.render("schemas", schemaRegistry=True, **values | {"config": values.get("config", {}) | SUPER_USERS})
            self.assertNotIn("registry.allow.insecure", json.dumps(self.specs))
        self.render("schemas", schemaRegistry=True, replicas=1)
        self.assertIn({"name": "registry", "port": 8081}, self.specs["Service"]["ports"])
        (pod,) = self.ready(self.pod(0))
        until("it serves schemas", lambda: http_get(f"http://{pod.name}:8081/subjects") == "[]")

    def test_helm_accepts_it_and_rejects_wrong_values(self):
        run("helm", "lint", "--strict", self.chart)
        for value, error in [
            ("replicas=2", "3 or more"),
            ("replicaCount=3", "replicaCount"),
            ("securityProtocol=SASL_SSL", "config has no super.users"),
            ("config.a.b=1", "config"),
            (r"podLabels.app\.kubernetes\.io/name=other", "podLabels sets app.kubernetes.io/name"),
            (r"podLabels.app\.kubernetes\.io/instance=other", "podLabels sets app.kubernetes.io/instance"),
            ("podLabels.use=true", "podLabels"),
            ("serviceAccount.annotations.role=a", "needs serviceAccount.create"),
            ("serviceAccount.create=true,serviceAccount.annotations.role=1", "annotations"),
            ("serviceAccount.enabled=true", "enabled"),
            *((f"extraVolumes[0].name={name}", f"called {name}") for name in ["data", "tmp", "secrets"]),
            ("extraVolumes[0].emptyDir.medium=Memory", "extraVolumes"),
            ("extraVolumeMounts[0].name=tier", "mountPath"),
        ]:
            self.assertIn(error, attempt("helm", "template", self.chart, "--set", value).stderr)

    def test_what_only_kubernetes_reads(self):
        self.render("rules", config={"log.retention.ms": 604800000, "cores.count": 0})
        stateful, service, budget = (self.specs[it] for it in ["StatefulSet", "Service", "PodDisruptionBudget"])
        self.assertEqual(self.spec["image"], image_name())
        self.assertLess({"--set=log.retention.ms=604800000", "--set=cores.count=0"}, set(self.spec["args"]))
        self.assertEqual(self.spec["readinessProbe"]["httpGet"]["path"], "/caughtupz")
        self.assertEqual(stateful["podManagementPolicy"], "Parallel")
        self.assertTrue(service["publishNotReadyAddresses"])
        for selector in [service["selector"], budget["selector"]["matchLabels"], stateful["selector"]["matchLabels"]]:
            self.assertEqual(selector, stateful["template"]["metadata"]["labels"])

    def test_logins_switch_the_authorizer_on(self):
        on = "--set=authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
        certificates = [{"name": "KAFKA_SSL_CLIENT_AUTH", "value": "required"}]
        for values, is_on in [
            ({}, False),
            ({"securityProtocol": "SSL"}, False),
            ({"securityProtocol": "SSL", "config": SUPER_USERS | {"ssl.client.auth": "required"}}, True),
            ({"securityProtocol": "SSL", "config": SUPER_USERS, "env": certificates}, True),
            ({"securityProtocol": "SASL_PLAINTEXT", "config": SUPER_USERS}, True),
            ({"securityProtocol": "SASL_SSL", "config": {"authorizer.class.name": ""}}, False),
        ]:
            self.render("closed", **values)
            self.assertEqual(on in self.spec["args"], is_on, values)

    def test_the_network_policy_admits_only_the_nodes_to_the_controllers(self):
        def rules(**values):
            self.render("policy", **values)
            own, *others = self.specs["NetworkPolicy"]["ingress"]
            self.assertEqual(own, {"from": [{"podSelector": self.specs["StatefulSet"]["selector"]}]})
            return {it["port"]: rule["from"] for rule in others for it in rule["ports"]}

        shop, monitor = ([{"podSelector": {"matchLabels": {"app": it}}}] for it in ["shop", "monitor"])
        logins = {"securityProtocol": "SASL_SSL", "config": SUPER_USERS}
        self.assertEqual(rules(), {9092: [], "admin": []})
        self.assertEqual(rules(**logins, schemaRegistry=True), {9092: [], 8081: []})
        self.assertEqual(rules(**logins, adminTokenSecret="a"), {9092: [], "admin": []})
        policy = {"clients": shop, "metrics": monitor}
        self.assertEqual(rules(**logins, networkPolicy=policy), {9092: shop, "admin": monitor})
        listeners = {"listeners": "PLAINTEXT://:9092, OUT://:19092,RAFT://:7000", "controller.listener.names": "raft"}
        self.assertEqual(rules(config=listeners), {9092: [], 19092: [], "admin": []})
        self.render("policy", networkPolicy={"enabled": False})
        self.assertNotIn("NetworkPolicy", self.objects)

    def test_no_secret_is_an_argument(self):
        tables = "".join(it.read_text() for it in (Path(__file__).parents[3] / "config/src/keys").glob("*.rs"))
        secrets = re.findall(r'"([^"]+)"\w*: Password', tables)
        config = {key: "zebra" for key in secrets if "certificate" not in key}
        self.assertIn("ssl.keystore.password", config)
        self.render("secret", config=config | {"sasl.oauthbearer.jwks.endpoint.url": "https://a:zebra@b/keys"})
        self.assertNotIn("zebra", json.dumps(self.spec["args"]))

        users = r'username="node" password="a\\zebra" user_node="a\\zebra" user_bob="his"'
        module = "org.apache.kafka.common.security.plain.PlainLoginModule"
        config = {
            "super.users": "User:node",
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config": f"{module} required {users};",
        }
        self.render("secret", replicas=1, securityProtocol="SASL_PLAINTEXT", config=config)
        self.assertNotIn("zebra", json.dumps(self.spec["args"]))
        (pod,) = self.ready(self.pod(0))
        login = [f"{pod.name}:9092", "security.protocol=sasl_plaintext", "sasl.mechanism=PLAIN"]
        Client(*login, "sasl.username=node", r"sasl.password=a\zebra").write_and_read()
        bob = Client(*login, "sasl.username=bob", "sasl.password=his")
        self.assertIn("authorization failed", run(*bob.kcat, "-L", "-t", "events"))

    def test_values_for_a_service_account(self):
        # A null removes the default, which `helm upgrade --reuse-values` lacks too.
        newer = ["serviceAccount", "podLabels", "extraVolumes", "extraVolumeMounts", "networkPolicy"]
        for values in [{}, dict.fromkeys(newer)]:
            self.render("account", **values)
            self.assertEqual(set(self.objects), {"StatefulSet", "Service", "PodDisruptionBudget", "NetworkPolicy"})
            self.assertNotIn("serviceAccountName", self.template["spec"])
        self.render("account", serviceAccount={"name": "existing"})
        self.assertNotIn("ServiceAccount", self.objects)
        self.assertEqual(self.template["spec"]["serviceAccountName"], "existing")
        for given, name in [("", "shop-odradek"), ("123", "123")]:
            self.render("account", serviceAccount={"create": True, "name": given})
            account = self.objects["ServiceAccount"]["metadata"]
            self.assertEqual((account["namespace"], account["name"]), ("account", name))
            self.assertEqual(self.template["spec"]["serviceAccountName"], name)
            self.assertIs(self.template["spec"]["automountServiceAccountToken"], False)

    def test_values_for_labels_reach_no_selector(self):
        self.render("labels")
        expected, labels = self.objects, {"team": "007", "app.kubernetes.io/part-of": "shop"}
        self.template["metadata"]["labels"] |= labels
        self.template["metadata"]["annotations"] = {"note": "a: b"}
        self.render("labels", podLabels=labels, podAnnotations={"note": "a: b"})
        self.assertEqual(self.objects, expected)

    def test_values_for_placement(self):
        term = {"matchExpressions": [{"key": "pool", "operator": "In", "values": ["brokers"]}]}
        affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}
        tolerations = [{"key": "brokers", "operator": "Exists"}]
        self.render("placement", affinity=affinity, tolerations=tolerations)
        self.assertEqual(self.template["spec"]["affinity"], affinity)
        self.assertEqual(self.template["spec"]["tolerations"], tolerations)

    def test_values_for_volumes_keep_those_of_the_chart(self):
        volume = {"name": "tier", "persistentVolumeClaim": {"claimName": "shared"}}
        mount = {"name": "tier", "mountPath": "/mnt/tier"}
        for secret in ["", "tls"]:
            self.render("volumes", secretName=secret)
            expected = self.objects
            self.template["spec"]["volumes"].append(volume)
            self.spec["volumeMounts"].append(mount)
            self.render("volumes", secretName=secret, extraVolumes=[volume], extraVolumeMounts=[mount])
            self.assertEqual(self.objects, expected)

    def test_values_for_each_cloud_in_the_manual(self):
        page = (Path(__file__).parents[2] / "manual/stores.md").read_text()
        examples = dict(re.findall(r"### (\w+)\n\n```yaml\n(.*?)```", page, re.DOTALL))
        self.assertEqual(list(examples), ["EKS", "GKE", "AKS"])
        for values in map(yaml.safe_load, examples.values()):
            self.render("cloud", **values)
            account = self.objects["ServiceAccount"]["metadata"]
            self.assertEqual(account["annotations"], values["serviceAccount"]["annotations"])
            self.assertEqual(self.template["spec"]["serviceAccountName"], account["name"])
            self.assertLess({f"--set={key}={it}" for key, it in values["config"].items()}, set(self.spec["args"]))
        self.assertEqual(self.template["metadata"]["labels"]["azure.workload.identity/use"], "true")

    def test_a_late_start_a_rolling_restart_a_lost_volume_and_a_full_restart(self):
        self.render("life")
        first = self.pod(0)
        # The other pods' names do not resolve yet.
        first.process.wait_for("waiting to join")
        # The kubelet checks liveness only once the startup probe has passed.
        self.assertEqual(self.passes(first, "startup"), self.passes(first, "liveness"))
        self.assertFalse(self.passes(first, "readiness"))
        pods = self.ready(first, self.pod(1), self.pod(2))
        client = Client(",".join(f"{pod.name}:9092" for pod in pods))
        client.write_and_read()
        for ordinal, data in [(2, pods[2].data), (1, pods[1].data), (0, pods[0].data), (0, None)]:
            self.delete(pods[ordinal])
            client.write_and_read()
            (pods[ordinal],) = self.ready(self.pod(ordinal, data))
            self.assertEqual(isr(Client(f"{pods[ordinal].name}:9092")), [1, 2, 3])
        for pod in pods:
            pod.stop(signal.SIGKILL)
            pod.disconnect()
        self.ready(*(self.pod(ordinal, pod.data) for ordinal, pod in enumerate(pods)))
        client.write_and_read()

    def test_one_pod_grows_to_four(self):
        self.render("grow", replicas=1)
        (first,) = self.ready(self.pod(0))
        client = Client(f"{first.name}:9092")
        client.write_and_read()
        self.render("grow", replicas=4)
        self.ready(*map(self.pod, [1, 2, 3]))
        until("all are brokers", lambda: "4 brokers" in run(*client.kcat, "-L"))
        client.write_and_read()

    def test_tls(self):
        config = {
            "ssl.keystore.location": f"{SECRETS}/node.pem",
            "ssl.truststore.location": f"{SECRETS}/ca.pem",
            "ssl.client.auth": "required",
        }
        self.render("tls", securityProtocol="SSL", secretName="tls", config=config | SUPER_USERS)
        self.secrets = certificate(f"*.{self.domain}")
        pem = self.secrets / "node.pem"
        pem.write_text(pem.read_text() + (self.secrets / "key").read_text())
        pods = self.ready(*map(self.pod, range(3)))
        files = [f"ssl.ca.location={self.secrets}/ca.pem", f"ssl.certificate.location={pem}", f"ssl.key.location={pem}"]
        Client(f"{pods[0].name}:9092", "security.protocol=ssl", *files).write_and_read()
