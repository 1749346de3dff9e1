#!/usr/bin/env python3
"""Compares the CPU time that leaders of two builds take to send cached records to a follower, 1 MiB in each Fetch."""

import argparse
import signal
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

sys.dont_write_bytecode = True

import client
from brokers import Cluster, Node, Settings
from count import Load, create_topic, free_ports, produce

ROUNDS = 3
BATCHES = 5000
SETTINGS: Settings = {
    # The cache holds the whole backlog.
    "cores.memory.bytes": 3 << 30,
    "odradek.cache.bytes": 2 << 30,
    # The paused follower stays in the ISR, so that `acks=all` waits for it.
    "replica.lag.time.max.ms": 600_000,
}
LOAD = Load(produce, 200, 0, BATCHES, replicas=((1, 2),), counted=(), settings=SETTINGS)


def cpu_seconds(node: Node) -> float:
    threads = Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")
    return sum(int(it.read_text().split()[0]) for it in threads) / 1e9


def measure(binary: Path, data: str, batch: bytes) -> float:
    """Returns the leader's CPU seconds for each GB that its follower fetches."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="follower-", dir=data)))
        cluster = Cluster(stack, binary.resolve(), directory.resolve(), free_ports(), LOAD)
        leader, follower = cluster.brokers[1], cluster.brokers[2]
        topic, connection = create_topic(LOAD, cluster), cluster.connect(1)

        def write(batches: int, acks: int) -> None:
            request = client.produce(topic, 0, batch, acks)
            for _ in range(batches):
                connection.send(request)
                connection.receive_produce()

        write(1, acks=-1)
        follower.process.send_signal(signal.SIGSTOP)
        write(BATCHES, acks=1)
        # The leader's own writes must not count.
        time.sleep(2)
        before = cpu_seconds(leader)
        follower.process.send_signal(signal.SIGCONT)
        write(1, acks=-1)
        return (cpu_seconds(leader) - before) / (BATCHES * len(batch) / 1e9)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("new", type=Path, help="a build of odradek")
    parser.add_argument("old", type=Path, help="the build to compare it with")
    parser.add_argument("--data", default="/var/tmp", metavar="DIR", help="a directory with 2 GB free [%(default)s]")
    args = parser.parse_args()
    # Unwinding stops the brokers.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    batch, ratios = client.batch(LOAD.records, 990), []
    for _ in range(ROUNDS):
        try:
            new, old = (measure(binary, args.data, batch) for binary in (args.new, args.old))
        except (OSError, RuntimeError, client.Rejected) as error:
            sys.exit(str(error))
        print(f"CPU s/GB: {new:.3f} against {old:.3f}", flush=True)
        ratios.append(new / old)
    print(f"ratio: {statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    main()
