"""Nodes and requests for `scale.py`. The requests have old versions, in which every field has a fixed size."""

import re
import socket
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from struct import pack, unpack_from

from brokers import Settings
from client import Rejected, crc32c, varint

TIMEOUT_S = 600


class Broker:
    """A process with one core that is broker and controller, and a connection to it."""

    def __init__(self, binary: Path, directory: Path, ports: Sequence[int], settings: Settings) -> None:
        """`ports` are those for clients, for controllers and for metrics."""
        self.data, self.log, self.ports = directory, directory.with_suffix(".log"), ports
        own: Settings = {
            "node.id": 1,
            "cluster.id": "b2RyYWRlay1wZXJmLXJ1bg",
            "log.dirs": directory,
            "cores.count": 1,
            "process.roles": "broker,controller",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": f"1@127.0.0.1:{ports[1]}",
            "listeners": f"PLAINTEXT://127.0.0.1:{ports[0]},CONTROLLER://127.0.0.1:{ports[1]}",
            "odradek.admin.listener": f"127.0.0.1:{ports[2]}",
            "odradek.console.listener": "",
            "odradek.journal.bytes": 16 << 20,
            # Nodes that share a CPU must not time out while they create thousands of partitions.
            "broker.session.timeout.ms": 120_000,
            "controller.quorum.fetch.timeout.ms": 60_000,
        }
        self.command = [str(binary), "serve", *(f"--set={key}={value}" for key, value in (own | settings).items())]
        self.start()

    def __enter__(self) -> Broker:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def start(self) -> None:
        with self.log.open("w") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log)

    def connect(self) -> Broker:
        wait_for(lambda: "odradek ready on" in self.log.read_text() or self.process.poll() is not None)
        if self.process.poll() is not None:
            raise RuntimeError(f"a node has ended: {self.log.read_text()[-2000:]}")
        self.socket = self.open_socket()
        self.reader = self.socket.makefile("rb")
        return self

    def open_socket(self) -> socket.socket:
        opened = socket.create_connection(("127.0.0.1", self.ports[0]), TIMEOUT_S)
        opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return opened

    def longest_pause_ms(self, is_done: threading.Event) -> float:
        """The most CPU time that the core spends while one small request waits for it."""
        threads = Path(f"/proc/{self.process.pid}/task").iterdir()
        core = min((it for it in threads if "core" in (it / "comm").read_text()), key=lambda it: int(it.name))
        longest, api_versions = 0, pack(">ihhih", 10, 18, 0, 1, 0)

        def ran_ns() -> int:
            return int((core / "schedstat").read_text().split()[0])

        with self.open_socket() as probe:
            while not is_done.wait(0.002):
                before = ran_ns()
                probe.sendall(api_versions)
                probe.recv(int.from_bytes(probe.recv(4, socket.MSG_WAITALL), "big"), socket.MSG_WAITALL)
                longest = max(longest, ran_ns() - before)
        return longest / 1e6

    def count_brokers(self) -> int:
        return int.from_bytes(self.ask(3, 1, pack(">i", 0))[:4], "big")

    def stop(self) -> None:
        self.process.terminate()
        self.process.wait()

    def cpu_seconds(self) -> float:
        # The id of another process's CPU clock, as `clock_getcpuclockid` makes it.
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def counter(self, file: str, name: str) -> int:
        """A number from one of the process's files in /proc."""
        found = re.search(rf"^{name}:\s+(\d+)", Path(f"/proc/{self.process.pid}/{file}").read_text(), re.M)
        return int(found[1]) if found else 0

    def metric(self, name: str) -> float:
        """The sum of a metric's series; not a number if the build lacks it."""
        with urllib.request.urlopen(f"http://127.0.0.1:{self.ports[2]}/metrics", timeout=TIMEOUT_S) as page:
            values = re.findall(rf"^{re.escape(name)}(?:{{.*}})? (\S+)$", page.read().decode(), re.M)
        return sum(map(float, values)) if values else float("nan")

    def ask_all(self, key: int, version: int, bodies: Iterable[bytes]) -> list[bytes]:
        frames = [pack(">hhi", key, version, 1) + string("scale") + body for body in bodies]
        self.socket.sendall(b"".join(pack(">i", len(frame)) + frame for frame in frames))
        return [self.reader.read(int.from_bytes(self.reader.read(4), "big"))[4:] for _ in frames]

    def ask(self, key: int, version: int, body: bytes) -> bytes:
        return self.ask_all(key, version, [body])[0]

    def create(self, topic: str, partitions: int = 1, replicas: int = 1, **configs: int) -> None:
        """The names of `configs` have `_` for `.`. The partitions are led by the brokers in turn, from the first on."""
        pairs = array(string(key.replace("_", ".")) + string(str(value)) for key, value in configs.items())
        assigned = array(
            pack(">i", index) + array(pack(">i", (index + at) % replicas + 1) for at in range(replicas))
            for index in range(partitions)
        )
        request = array([string(topic) + pack(">ih", -1, -1) + assigned + pairs]) + pack(">ib", TIMEOUT_S * 1000, 0)
        check("CreateTopics", self.ask(19, 2, request), 10 + len(topic))

    def create_many(self, topics: Sequence[str], partitions: int, replicas: int) -> None:
        listed = array(string(topic) + pack(">ihii", partitions, replicas, 0, 0) for topic in topics)
        check("CreateTopics", self.ask(19, 2, listed + pack(">ib", TIMEOUT_S * 1000, 0)), 10 + len(topics[0]))

    def produce(self, topic: str, partitions: Iterable[int], batches: Sequence[bytes], acks: int = -1) -> None:
        """Sends each batch to all of the partitions."""
        ids = [pack(">i", index) for index in partitions]
        head = pack(">hhii", -1, acks, TIMEOUT_S * 1000, 1) + string(topic) + pack(">i", len(ids))
        depth = max(1, 100 // len(ids))
        for at in range(0, len(batches), depth):
            bodies = (head + (pack(">i", len(it)) + it).join([*ids, b""]) for it in batches[at : at + depth])
            for response in self.ask_all(0, 3, bodies):
                check("Produce", response, 14 + len(topic))

    def fetch(self, topic: str, partition: int, offset: int) -> int:
        """Returns the bytes of the records."""
        wanted = array([string(topic) + array([pack(">iqi", partition, offset, 1 << 20)])])
        response = self.ask(1, 4, pack(">iiiib", -1, 0, 1, 1 << 20, 0) + wanted)
        check("Fetch", response, 18 + len(topic))
        return int(unpack_from(">i", response, 40 + len(topic))[0])

    def offset_at(self, topic: str, time_ms: int) -> int:
        response = self.ask(2, 1, pack(">i", -1) + array([string(topic) + array([pack(">iq", 0, time_ms)])]))
        check("ListOffsets", response, len(response) - 18)
        return int.from_bytes(response[-8:], "big")

    def delete_records(self, topic: str, before: int) -> None:
        response = self.ask(21, 0, array([string(topic) + array([pack(">iq", 0, before)])]) + pack(">i", 600_000))
        check("DeleteRecords", response, len(response) - 2)


class Batches:
    """Makes batches of one record that differ in their timestamp or their producer."""

    def __init__(self, value_bytes: int) -> None:
        record = b"\0\0\0\1" + varint(2 * value_bytes) + bytes(value_bytes + 1)
        self.records = varint(2 * len(record)) + record
        self.plain = crc32c(self.checked(0, -1))
        # A CRC is linear, so that of each timestamp follows from those of its bits.
        self.flips = [crc32c(self.checked(1 << bit, -1)) ^ self.plain for bit in range(42)]

    def checked(self, time_ms: int, producer: int) -> bytes:
        first = min(producer, 0)
        return pack(">hiqqqhii", 0, 0, time_ms, time_ms, producer, first, first, 1) + self.records

    def at(self, time_ms: int, producer: int = -1) -> bytes:
        checked, crc = self.checked(time_ms, producer), self.plain
        for bit, flip in enumerate(self.flips):
            crc ^= flip * (time_ms >> bit & 1)
        return pack(">qiibI", 0, len(checked) + 9, -1, 2, crc if producer < 0 else crc32c(checked)) + checked


def wait_for(is_done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not is_done():
        if time.monotonic() > deadline:
            raise RuntimeError(f"a node has not finished a step after {TIMEOUT_S} s")
        time.sleep(0.1)


def check(api: str, response: bytes, position: int) -> None:
    if code := unpack_from(">h", response, position)[0]:
        raise Rejected(f"{api} failed with Kafka's error code {code}")


def string(text: str) -> bytes:
    return pack(">h", len(text)) + text.encode()


def array(items: Iterable[bytes]) -> bytes:
    listed = list(items)
    return pack(">i", len(listed)) + b"".join(listed)
