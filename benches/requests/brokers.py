"""Starts brokers under callgrind, and reads what it has counted."""

import os
import re
import socket
import ssl
import struct
import subprocess
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Protocol

from client import TIMEOUT_S, Connection, Replicas
from tokens import Issuer

type Settings = dict[str, int | str | Path]

SETTINGS: Settings = {
    "cores.count": 1,
    "odradek.io": "io_uring",
    "odradek.admin.listener": "",
    "odradek.console.listener": "",
    "cores.memory.bytes": 384 << 20,
    # Small, so that the warm-up fills them.
    "odradek.cache.bytes": 16 << 20,
    "odradek.journal.bytes": 8 << 20,
    # A core with a slow clock sends few heartbeats.
    "broker.session.timeout.ms": 3_600_000,
}
LOGINS: Settings = {
    "security.inter.broker.protocol": "SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "OAUTHBEARER",
    "sasl.oauthbearer.expected.issuer": "benches",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
}
CONTROLLER_ID = 1000


class Setup(Protocol):
    """What a load requires of its cluster."""

    replicas: Replicas
    counted: tuple[int, ...]
    tls: bool
    groups: int | None
    settings: Settings


class Node:
    """One process, which runs under callgrind if it has a library to preload."""

    def __init__(self, binary: Path, directory: Path, port: int, settings: Settings, preload: Path | None) -> None:
        directory.mkdir()
        self.port, self.log, self.profile = port, directory / "log", directory / "profile.2"
        command: list[str | Path] = [binary, "serve", "--data", directory / "data"]
        command += [f"--set={key}={value}" for key, value in settings.items()]
        # Without `rep movsb`, the instructions of a copy do not depend on the CPU's cache sizes.
        env = {"PATH": os.environ["PATH"], "GLIBC_TUNABLES": "glibc.cpu.hwcaps=-ERMS,-FSRM"}
        if preload:
            env["LD_PRELOAD"] = str(preload)
            options = "--tool=callgrind --quiet --vgdb=no --instr-atstart=no --collect-systime=yes"
            command = ["valgrind", *options.split(), f"--callgrind-out-file={directory}/profile", *command]
        self.commands, theirs = socket.socketpair()
        self.commands.settimeout(TIMEOUT_S)
        with theirs, self.log.open("w") as log:
            self.process = subprocess.Popen(
                command, env=env, stdin=theirs.fileno(), stdout=log, stderr=log, preexec_fn=never_preempt
            )

    def __enter__(self) -> Node:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        self.process.kill()
        self.process.wait()
        if isinstance(error, Exception):
            os.write(2, self.log.read_bytes()[-2000:])

    def wait_until_ready(self) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while "odradek ready on" not in self.log.read_text():
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"a broker has ended, or is not ready after {TIMEOUT_S} s; its log is above")
            time.sleep(0.1)

    def instrument(self) -> None:
        self.execute(b"i")

    def start_counting(self) -> None:
        # A dump resets all counts, while callgrind's command for zeroing keeps those of system calls.
        self.execute(b"d")

    def counts(self) -> dict[str, int]:
        calls, size = self.execute(b"d")
        return {**read_profile(self.profile.read_text()), "memcpy": calls, "copies": size}

    def execute(self, command: bytes) -> tuple[int, ...]:
        self.commands.sendall(command)
        return struct.unpack("QQ", self.commands.recv(16))


class Cluster:
    """The nodes of one load. They end with `stack`."""

    def __init__(self, stack: ExitStack, binary: Path, directory: Path, ports: Iterator[int], load: Setup) -> None:
        preload = directory / "preload.so"
        source = Path(__file__).with_name("preload.c")
        run("cc", "-std=gnu23", "-O2", "-shared", "-fPIC", "-o", preload, source, "-ldl")
        settings = SETTINGS | load.settings
        protocol, self.tls = "PLAINTEXT", None
        if load.tls:
            protocol, store = "SSL", make_certificate(directory)
            self.tls = ssl.create_default_context(cafile=store)
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": store}
            settings |= {"security.inter.broker.protocol": "SSL"}
        self.token = None
        if load.groups is not None:
            protocol, issuer = "SASL_PLAINTEXT", Issuer(directory)
            groups = [f"{it:036}" for it in range(load.groups)]
            self.token = issuer.token("producer", groups)
            settings |= LOGINS | {"sasl.oauthbearer.jwks.endpoint.url": f"file://{issuer.keys}"}
            settings |= {"odradek.oauth.groups.claim": "groups"} if groups else {}

        def start(node_id: int, listener: str, port: int) -> Node:
            own: Settings = settings | {"node.id": node_id, "listeners": f"{listener}://127.0.0.1:{port}"}
            library = preload if node_id in load.counted else None
            return stack.enter_context(Node(binary, directory / str(node_id), port, own, library))

        ids = sorted(load.replicas[0])
        if len(ids) > 1:
            port = next(ports)
            settings |= {
                "cluster.id": "b2RyYWRlay1wZXJmLXJ1bg",
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": f"{CONTROLLER_ID}@127.0.0.1:{port}",
                "listener.security.protocol.map": f"{protocol}:{protocol},CONTROLLER:PLAINTEXT",
                "process.roles": "controller",
            }
            start(CONTROLLER_ID, "CONTROLLER", port)
            settings["process.roles"] = "broker"
        self.brokers = {node_id: start(node_id, protocol, next(ports)) for node_id in ids}
        for broker in self.brokers.values():
            broker.wait_until_ready()
        if load.groups is not None:
            admin = Connection(self.brokers[1].port, None)
            admin.log_in(issuer.token("admin", []))
            # With groups, the producer has its right only through them.
            admin.allow_all_on_topic([f"Group:{it}" for it in groups[::100]] or ["User:producer"])

    def connect(self, node_id: int) -> Connection:
        connection = Connection(self.brokers[node_id].port, self.tls)
        if self.token:
            connection.log_in(self.token)
        return connection


def never_preempt() -> None:
    """On the CPU that both share, this lets the client send a whole round before the broker reads it."""
    os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))


def make_certificate(directory: Path) -> Path:
    key, store = directory / "key.pem", directory / "store.pem"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost"
    certificate = run(*request.split(), "-addext", "subjectAltName=DNS:localhost", "-keyout", key)
    store.write_text(key.read_text() + certificate)
    return store


def run(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{command[0]} failed: {done.stderr}")
    return done.stdout


def read_profile(text: str) -> dict[str, int]:
    """Sums a profile whose lines of costs hold a position, instructions and system calls."""
    names: dict[str, str] = {}
    current: dict[str, str] = {}
    calls, inclusive, system_calls = Counter[str](), Counter[str](), Counter[str]()
    instructions, is_call = 0, False
    for line in text.splitlines():
        if named := re.match(r"(c?fn)=\((\d+)\) ?(.*)", line):
            current[named[1]] = names.setdefault(named[2], named[3])
        elif line.startswith("calls="):
            calls[current["cfn"]] += int(line[6:].split()[0])
            is_call = True
        elif re.match(r"[-+*\d]", line):
            costs = [*map(int, line.split()[1:]), 0, 0]
            if is_call:
                inclusive[current["cfn"]] += costs[0]
            else:
                instructions += costs[0]
                system_calls[current["fn"]] += costs[1]
            is_call = False

    def total(counter: Counter[str], pattern: str) -> int:
        return sum(count for name, count in counter.items() if re.search(pattern, name))

    return {
        "instructions": instructions,
        "in-tasks": total(inclusive, r"LocalExecutor>?::run_task_queues$"),
        "allocations": total(calls, r"__rust_(alloc|alloc_zeroed|realloc)$|^(malloc|calloc|realloc)$"),
        "timers": total(calls, r"Reactor>?::insert_timer$"),
        # Without valgrind, the clock needs no system call, and the core sleeps without `ppoll`.
        "system-calls": sum(system_calls.values()) - total(system_calls, r"clock_gettime|^ppoll"),
    }
