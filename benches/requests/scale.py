#!/usr/bin/env python3
"""Measures what a step costs on a big and old node, for each of some builds in turn."""

import argparse
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from struct import pack

sys.dont_write_bytecode = True

from big_nodes import Batches, Broker, array, check, string, wait_for
from brokers import Settings
from client import Rejected
from count import free_ports

type Figures = dict[str, float]
NOW_MS = int(time.time() * 1000)
MIB = 1 << 20


class Run:
    """One round of one case with one build. Its nodes end with `stack`."""

    def __init__(self, stack: ExitStack, binary: Path, data: str, partitions: int) -> None:
        self.stack, self.binary, self.partitions, self.ports = stack, binary.resolve(), partitions, free_ports()
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="scale-", dir=data))).resolve()

    def cluster(self, count: int, settings: Settings) -> list[Broker]:
        ports = {node_id: [next(self.ports) for _ in range(3)] for node_id in range(1, count + 1)}
        voters = ",".join(f"{node_id}@127.0.0.1:{own[1]}" for node_id, own in ports.items())
        nodes = []
        for node_id, own in ports.items():
            member: Settings = settings | {"node.id": node_id, "controller.quorum.voters": voters}
            nodes.append(self.stack.enter_context(Broker(self.binary, self.directory / str(node_id), own, member)))
        for node in nodes:
            node.connect()
        wait_for(lambda: nodes[0].count_brokers() == count)
        return nodes


def idle(run: Run) -> Figures:
    """One record after the other with `acks=all` on three brokers, alone and beside idle partitions."""
    nodes, one = run.cluster(3, {}), [Batches(1000).at(NOW_MS)]
    nodes[0].create("hot", 1, 3)

    def cpu_seconds(work: Callable[[], object]) -> float:
        before = sum(node.cpu_seconds() for node in nodes)
        work()
        return sum(node.cpu_seconds() for node in nodes) - before

    def write() -> None:
        for _ in range(300):
            nodes[0].produce("hot", [0], one)

    def microseconds() -> float:
        time.sleep(3)
        write()
        return statistics.median(cpu_seconds(write) for _ in range(5)) / 300 * 1e6

    alone = microseconds()
    for first in range(0, run.partitions, 3000):
        nodes[0].create(f"idle{first}", min(3000, run.partitions - first), 3)
    wait_for(lambda: all(len(list(node.data.glob("idle*"))) == run.partitions for node in nodes))
    wait_for(lambda: cpu_seconds(lambda: time.sleep(2)) < 1)
    beside = microseconds()
    return {"CPU µs alone": alone, "CPU µs beside them": beside, "ratio": beside / alone}


def events(run: Run) -> Figures:
    """CreateTopics, a roll and DeleteRecords, alone and beside 2 000 written partitions with 500 producers each."""
    (node,), small = run.cluster(1, {}), Batches(1)

    def stamps() -> dict[Path, int]:
        # The metadata log and the journal also change while nothing happens.
        files = (it for it in node.data.rglob("*") if "__cluster_metadata" not in str(it) and it.suffix != ".tmp")
        return {it: it.stat().st_mtime_ns for it in files if it.is_file() and it.suffix != ".journal"}

    def cost(topic: str) -> tuple[int, float, float]:
        # By then the journal is cleaned, and the idle logs are written.
        time.sleep(25)
        before, written, began = stamps(), node.counter("io", "write_bytes"), time.monotonic()
        node.create(topic, segment_ms=1)
        took = time.monotonic() - began
        node.produce(topic, [0], [small.at(NOW_MS), small.at(NOW_MS + 10)])
        node.delete_records(topic, 1)
        written = node.counter("io", "write_bytes") - written
        return sum(before.get(path) != at for path, at in stamps().items()), written / 1024, took * 1000

    node.create("first")
    alone = cost("alone")
    node.create("old", 2000)
    node.produce("old", range(2000), [small.at(NOW_MS, producer) for producer in range(500)])
    names = ("files", "KiB written", "ms for CreateTopics")
    costs = {"alone": alone, "beside them": cost("beside")}
    return {f"{name} {where}": value for where, it in costs.items() for name, value in zip(names, it, strict=True)}


def segment(run: Run) -> Figures:
    """A segment of 1 GiB whose batches have 4 KiB and a timestamp each: its memory, a lookup, and its deletion."""
    settings: Settings = {"log.retention.check.interval.ms": 1000, "odradek.cache.bytes": 8 * MIB}
    (node,), large, count = run.cluster(1, settings), Batches(4096), 257_000
    node.create("large", file_delete_delay_ms=2000)
    node.create("other")
    for first in range(0, count, 1000):
        node.produce("large", [0], [large.at(NOW_MS - count + at) for at in range(first, first + 1000)])
    figures = {"KiB of its indexes and checksums in memory": node.metric("odradek_log_active_index_bytes") / 1024}
    node.produce("large", [0], [large.at(NOW_MS + at) for at in range(2000)])
    node.stop()
    node.start()
    node.connect()
    for path in node.data.glob("large-0/*[xk]"):
        # An index that is missing from the page cache would count twice below.
        path.read_bytes()
    for name, offset in ("first lookup", 100_000), ("next lookup", 200_000):
        # Whole files are read through the page cache, and everything else past it.
        before = node.counter("io", "rchar") + node.counter("io", "read_bytes")
        if (found := node.offset_at("large", NOW_MS - count + offset)) != offset:
            raise RuntimeError(f"a lookup has found offset {found} instead of {offset}")
        figures[f"MiB for the {name}"] = (node.counter("io", "rchar") + node.counter("io", "read_bytes") - before) / MIB

    first_file = f"large-0/{0:020}.log*"
    return figures | deletion(node, lambda: node.delete_records("large", -1), first_file)


def deletion(node: Broker, delete: Callable[[], object], files: str) -> Figures:
    """The slowest Produce to the topic `other`, before `delete` and until the `files` are gone."""
    one = [Batches(4096).at(NOW_MS)]

    def slowest_ms(goes_on: Callable[[], bool]) -> float:
        slowest = 0.0
        while goes_on():
            began = time.monotonic()
            node.produce("other", [0], one)
            slowest = max(slowest, time.monotonic() - began)
            time.sleep(0.002)
        return slowest * 1000

    def for_seconds(seconds: float) -> Callable[[], bool]:
        end = time.monotonic() + seconds
        return lambda: time.monotonic() < end

    os.sync()
    slowest_ms(for_seconds(3))
    usual = slowest_ms(for_seconds(10))
    delete()
    during = slowest_ms(lambda: any(node.data.glob(files)))
    # The file system may free the blocks with its next commit.
    during = max(during, slowest_ms(for_seconds(6)))
    return {"slowest Produce ms": usual, "during the deletion": during, "ratio": during / usual}


def lagging(run: Run) -> Figures:
    """A reader of 10 and of 40 closed segments in turn. Each has 400 MiB in batches of 4 KiB."""
    (node,), batches, count = run.cluster(1, {}), Batches(4096), 100_000
    size = len(batches.at(0))
    node.create("t", 40, segment_bytes=count * size)
    for first in range(0, count + 1, 1000):
        node.produce("t", [0], [batches.at(NOW_MS - count + at) for at in range(first, first + 1000)])
    node.stop()
    # The node reads past the page cache, so the partitions can share the files of the closed segment.
    for partition in range(1, 40):
        for path in (node.data / "t-0").iterdir():
            copy = node.data / f"t-{partition}" / path.name
            if path.name.startswith(f"{0:020}"):
                copy.unlink(missing_ok=True)
                os.link(path, copy)
            elif path.name != "partition.metadata":
                shutil.copy(path, copy)

    def seconds_per_gb(partitions: int) -> float:
        node.start()
        node.connect()
        offsets = [0] * partitions

        def read(turns: int) -> float:
            first, before = sum(offsets), node.cpu_seconds()
            for index in [*range(partitions)] * turns:
                offsets[index] += node.fetch("t", index, offsets[index]) // size
            return (node.cpu_seconds() - before) / ((sum(offsets) - first) * size / 1e9)

        read(400 // partitions)
        cost = read(1000 // partitions)
        node.stop()
        return cost

    few, many = seconds_per_gb(10), seconds_per_gb(40)
    return {"CPU s/GB on 10 partitions": few, "on 40": many, "ratio": many / few}


def pause_ms(nodes: list[Broker], action: Callable[[], object], then_s: float = 0.3) -> float:
    """The longest pause of these nodes' cores during `action`, and for a while after it."""
    is_done = threading.Event()
    with ThreadPoolExecutor() as pool:
        probes = [pool.submit(node.longest_pause_ms, is_done) for node in nodes]
        try:
            time.sleep(0.1)
            action()
            time.sleep(then_s)
        finally:
            is_done.set()
        return max(probe.result() for probe in probes)


def add_offsets_and_acls(node: Broker) -> None:
    offsets = array([string("t") + array(pack(">iqh", partition, 0, 0) for partition in range(100))])

    def commit(first: int) -> bool:
        groups = (string(f"g{group}") + pack(">ihq", -1, 0, -1) + offsets for group in range(first, first + 100))
        return all(response.endswith(b"\0\0") for response in node.ask_all(8, 2, groups))

    wait_for(lambda: node.ask(10, 0, string("g0")).startswith(b"\0\0"))
    for first in range(0, 10_000, 100):
        while not commit(first):
            time.sleep(0.1)
    for first in range(0, 100_000, 5000):
        names = ((f"topic-{at}", f"User:u{at % 1000}") for at in range(first, first + 5000))
        acls = (b"\2" + string(topic) + b"\3" + string(user) + string("*") + b"\3\3" for topic, user in names)
        check("CreateAcls", node.ask(30, 1, array(acls)), 8)


def pauses(run: Run) -> Figures:
    """A start with 50 000 topics, and the core's longest pause in ms beside a million offsets and 100 000 ACLs."""
    settings: Settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "offsets.topic.replication.factor": 1,
        "odradek.group.memory.bytes": 1 << 30,
    }
    (node,) = run.cluster(1, settings)
    node.create("t", 100)
    for first in range(0, 50_000, 5000):
        node.create_many([f"topic-{at}" for at in range(first, first + 5000)], 1, 1)
    wait_for(lambda: len(os.listdir(node.data)) > 50_100)
    node.stop()
    node.start()
    figures = {"CPU s of the start": node.connect().cpu_seconds()}
    add_offsets_and_acls(node)
    time.sleep(2)
    status = [str(run.binary), "status", "--bootstrap-server", f"127.0.0.1:{node.ports[0]}"]
    return figures | {
        "16 s without requests": pause_ms([node], lambda: None, 16),
        "DeleteTopics": pause_ms([node], lambda: node.ask(20, 1, array([string("topic-7")]) + pack(">i", 60_000)), 2),
        "CreateTopics": pause_ms([node], lambda: node.create("one-more"), 1),
        "status": pause_ms([node], lambda: subprocess.run(status, capture_output=True, check=False)),
        "a scrape": pause_ms([node], lambda: node.metric("odradek_log_reads_total")),
        "Metadata of all topics": pause_ms([node], lambda: node.ask(3, 1, pack(">i", -1))),
        "DescribeAcls of all": pause_ms([node], lambda: node.ask(29, 1, pack(">bhbhhbb", 1, -1, 1, -1, -1, 1, 1))),
    }


def failover(run: Run) -> Figures:
    """The longest pause in ms of the two other nodes' cores after the third is killed, and their long steps."""
    nodes = run.cluster(3, {"broker.session.timeout.ms": 9000, "controller.quorum.fetch.timeout.ms": 4000})
    for first in range(0, run.partitions, 1000):
        nodes[0].create_many([f"t-{first + at}" for at in range(10)], 100, 3)
    wait_for(lambda: all(len(os.listdir(node.data)) > run.partitions for node in nodes))
    time.sleep(6)

    def kill() -> None:
        nodes[2].process.kill()
        wait_for(lambda: nodes[0].count_brokers() == 2)

    def steps_above(ms: float) -> float:
        name = "odradek_core_long_step_seconds"
        bucket = f'{name}_bucket{{core="0",le="{ms / 1000:.9f}"}}'
        return sum(node.metric(f"{name}_count") - node.metric(bucket) for node in nodes[:2])

    # The histogram's buckets end at powers of two, in nanoseconds.
    before = {ms: steps_above(ms) for ms in (2**power / 1e6 for power in (22, 23, 24))}
    pause = pause_ms(nodes[:2], kill, 5)
    return {"pause": pause} | {f"steps above {ms:.1f} ms": steps_above(ms) - count for ms, count in before.items()}


CASES: dict[str, Callable[[Run], Figures]] = {
    case.__name__: case for case in (idle, events, segment, lagging, pauses, failover)
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=CASES)
    parser.add_argument("builds", type=Path, nargs="+", metavar="BUILD", help="a build of odradek")
    parser.add_argument("--data", default="/var/tmp", metavar="DIR", help="a directory with 2 GB free [%(default)s]")
    parser.add_argument("--partitions", type=int, default=3000, help="for `idle` and `failover` [%(default)s]")
    parser.add_argument("--rounds", type=int, default=3, help="[%(default)s]")
    args = parser.parse_args()
    # Unwinding stops the nodes.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    print(CASES[args.case].__doc__, flush=True)
    rounds: dict[Path, list[Figures]] = {binary: [] for binary in args.builds}
    for binary in args.builds * args.rounds:
        try:
            with ExitStack() as stack:
                rounds[binary].append(CASES[args.case](Run(stack, binary, args.data, args.partitions)))
        except (OSError, RuntimeError, Rejected) as error:
            sys.exit(f"{binary}: {error}")
    for binary, figures in rounds.items():
        print(binary)
        for name in figures[0]:
            values = [it[name] for it in figures]
            print(f"  {name}: {statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})")


if __name__ == "__main__":
    main()
