#!/usr/bin/env python3
"""Counts what a whole request costs a broker. benches/README.md describes the loads and the counts."""

import argparse
import itertools
import os
import shutil
import signal
import socket
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

sys.dont_write_bytecode = True

import client
from brokers import Cluster, Settings

# Yields the number of requests and their bytes of records after each round.
Rounds = Iterator[tuple[int, int]]


@dataclass
class Load:
    send: Callable[[Load, Cluster, bytes, bytes], Rounds]
    # Records in a batch, of 990 bytes each.
    records: int
    warm_up_rounds: int
    rounds: int
    # Connections to each leader, and the requests that each sends in a round.
    connections: int = 1
    depth: int = 1
    replicas: client.Replicas = ((1,),)
    # The brokers whose counts are summed.
    counted: tuple[int, ...] = (1,)
    tls: bool = False
    # Clients log in with an OAuth token that names so many groups, and ACLs apply.
    groups: int | None = None
    settings: Settings = field(default_factory=dict)


def produce(load: Load, cluster: Cluster, topic: bytes, batch: bytes) -> Rounds:
    senders = []
    for leader in sorted({ids[0] for ids in load.replicas}):
        led = [index for index, ids in enumerate(load.replicas) if ids[0] == leader]
        frames = itertools.cycle(client.produce(topic, index, batch) for index in led)
        senders += [(cluster.connect(leader), frames) for _ in range(load.connections)]
    requests = len(senders) * load.depth
    while True:
        for connection, frames in senders:
            connection.send(b"".join(itertools.islice(frames, load.depth)))
        for connection, _ in senders * load.depth:
            connection.receive_produce()
        yield requests, requests * len(batch)


def end_to_end(load: Load, cluster: Cluster, topic: bytes, batch: bytes) -> Rounds:
    producer, consumer = cluster.connect(1), cluster.connect(1)
    for offset in itertools.count(step=load.records):
        consumer.send(client.fetch(topic, 0, offset, wait_ms=30_000))
        # The Fetch must be waiting when the record arrives.
        time.sleep(0.005)
        producer.send(client.produce(topic, 0, batch))
        producer.receive_produce()
        consumer.receive_fetch(len(batch))
        yield 1, len(batch)


def first_read(load: Load, cluster: Cluster, topic: bytes, batch: bytes) -> Rounds:
    connection, batches = cluster.connect(1), (1 << 20) // len(batch)
    for _ in range((load.warm_up_rounds + TRANSLATION_ROUNDS + load.rounds) * batches):
        connection.send(client.produce(topic, 0, batch))
        connection.receive_produce()
    for offset in itertools.count(step=batches * load.records):
        connection.send(client.fetch(topic, 0, offset))
        connection.receive_fetch(batches * len(batch))
        yield 1, batches * len(batch)


def repeated_read(load: Load, cluster: Cluster, topic: bytes, batch: bytes) -> Rounds:
    connection, batches = cluster.connect(1), (1 << 20) // len(batch)
    for _ in range(batches):
        connection.send(client.produce(topic, 0, batch))
        connection.receive_produce()
    while True:
        connection.send(client.fetch(topic, 0, 0))
        connection.receive_fetch(batches * len(batch))
        yield 1, batches * len(batch)


SPREAD = ((1, 2, 3), (2, 3, 1), (3, 1, 2)) * 4
AUDITED: Settings = {"odradek.audit.log": "log"}
LOADS = {
    "produce-4k": Load(produce, 4, 150, 150, connections=4, depth=8),
    "produce-login": Load(produce, 4, 150, 150, connections=4, depth=8, groups=0),
    "produce-groups": Load(produce, 4, 150, 150, connections=4, depth=8, groups=1000, settings=AUDITED),
    "end-to-end": Load(end_to_end, 1, 300, 500),
    "produce-64k": Load(produce, 66, 300, 180, replicas=((1,),) * 6),
    "produce-200k": Load(produce, 200, 120, 180, replicas=((1,),) * 6),
    "produce-1m": Load(produce, 1000, 30, 60, replicas=((1,),) * 6),
    "produce-200k-tls": Load(produce, 200, 120, 120, replicas=((1,),) * 6, tls=True),
    "first-read-1m": Load(first_read, 65, 5, 40, settings={"odradek.cache.bytes": 192 << 20}),
    "repeated-read-1m": Load(repeated_read, 65, 20, 200),
    "replicated-4k": Load(produce, 4, 100, 60, connections=2, depth=8, replicas=SPREAD, counted=(1, 2, 3)),
    "follower-64k": Load(produce, 66, 300, 180, replicas=((1, 2, 3),) * 6, counted=(2,)),
    "follower-200k": Load(produce, 200, 120, 180, replicas=((1, 2, 3),) * 6, counted=(2,)),
    "follower-1m": Load(produce, 1000, 30, 60, replicas=((1, 2, 3),) * 6, counted=(2,)),
    "follower-6x200k": Load(produce, 200, 20, 30, depth=6, replicas=((1, 2, 3),) * 6, counted=(2,)),
}
# valgrind translates all code anew once it instruments, which makes these rounds slow.
TRANSLATION_ROUNDS = 6
COUNTS = ["instructions", "in-tasks", "memcpy", "copies", "allocations", "timers", "system-calls"]


def create_topic(load: Load, cluster: Cluster) -> bytes:
    """Returns the topic's id once its leaders serve."""
    topic = cluster.connect(1).create_topic(load.replicas)
    deadline = time.monotonic() + client.TIMEOUT_S
    for index, ids in enumerate(load.replicas):
        connection = cluster.connect(ids[0])
        while True:
            try:
                connection.send(client.fetch(topic, index, 0, wait_ms=0))
                connection.receive_fetch(0)
                break
            except client.Rejected:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
    return topic


def count(name: str, args: argparse.Namespace, ports: Iterator[int]) -> tuple[int, list[float]]:
    load = LOADS[name]
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="counts-", dir=args.data)))
        cluster = Cluster(stack, args.binary.resolve(), directory.resolve(), ports, load)
        brokers = [cluster.brokers[node_id] for node_id in load.counted]
        rounds = load.send(load, cluster, create_topic(load, cluster), client.batch(load.records, 990))

        def send(times: int) -> list[int]:
            return [sum(column) for column in zip(*itertools.islice(rounds, times), strict=True)]

        send(load.warm_up_rounds)
        for broker in brokers:
            broker.instrument()
        send(TRANSLATION_ROUNDS)
        for broker in brokers:
            broker.start_counting()
        requests, record_bytes = send(load.rounds)
        totals = Counter[str]()
        for node_id, broker in zip(load.counted, brokers, strict=True):
            totals.update(broker.counts())
            if args.profiles:
                args.profiles.mkdir(parents=True, exist_ok=True)
                shutil.copy(broker.profile, args.profiles / f"{name}.{node_id}")
    return requests, [totals[it] / (record_bytes if it == "copies" else requests) for it in COUNTS]


def free_ports() -> Iterator[int]:
    used = set()
    while True:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            port = listener.getsockname()[1]
        if port not in used:
            used.add(port)
            yield port


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="a release build of odradek, with its symbols")
    parser.add_argument("--load", action="append", choices=LOADS, help="only this load; may be repeated")
    parser.add_argument("--profiles", type=Path, metavar="DIR", help="keep callgrind's profiles as DIR/LOAD.BROKER")
    # On a disk, the device's latency decides how often a core sleeps, and so changes its system calls.
    parser.add_argument("--data", default="/dev/shm", metavar="DIR", help="holds the brokers' data [%(default)s]")
    parser.add_argument("--port", type=int, help="the first port to listen on [any free ports]")
    args = parser.parse_args()
    ports = itertools.count(args.port) if args.port else free_ports()
    # Unwinding stops the brokers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    print(f"{'load':16} requests", *(f"{it:>12}" for it in COUNTS), flush=True)
    for name in args.load or LOADS:
        try:
            requests, counts = count(name, args, ports)
        except (OSError, RuntimeError, client.Rejected) as error:
            sys.exit(f"{name}: {error}")
        print(f"{name:16} {requests:8}", *(f"{it:12.{2 if it < 1000 else 0}f}" for it in counts), flush=True)


if __name__ == "__main__":
    main()
