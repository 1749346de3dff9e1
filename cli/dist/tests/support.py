"""Processes, the release's files, and a real client."""

import functools
import os
import subprocess
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path

if os.getpid() != 1:
    raise SystemExit("these tests change mounts and addresses; start them with cli/dist/test, which isolates them")

RELEASE = Path(os.environ["RELEASE"])
TIMEOUT = 90
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def attempt(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, timeout=5 * TIMEOUT, check=False, **options)


def run(*command, **options):
    """The standard output of a command that must succeed."""
    done = attempt(*command, **options)
    assert done.returncode == 0, f"{command} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def until(what, condition):
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out after {TIMEOUT} s waiting until {what}"
        time.sleep(0.01)


def directory(owner=0):
    path = Path(tempfile.mkdtemp())
    path.chmod(0o755)
    os.chown(path, owner, 0)
    return path


def released(pattern):
    (path,) = RELEASE.glob(pattern)
    return path


@functools.cache
def archive():
    """The unpacked archive."""
    prefix = directory()
    run("tar", "-xf", released("*.tar.gz"), "-C", prefix, "--strip-components=1")
    return prefix


def http_get(url, context=None):
    """The body of a successful response, or None."""
    try:
        with urllib.request.urlopen(url, timeout=5, context=context) as response:
            return response.read().decode()
    except OSError:
        return None


def certificate(host):
    """A directory with ca.pem, and store.p12, whose password is in the file `password`."""
    files = directory()
    (files / "password").write_text("store-secret\n")
    for command in [
        "req -x509 -newkey rsa:2048 -nodes -subj /CN=ca -keyout ca.key -out ca.pem",
        f"req -newkey rsa:2048 -nodes -subj /CN=node -addext subjectAltName=DNS:{host} -keyout key -out request",
        "x509 -req -in request -copy_extensions copy -CA ca.pem -CAkey ca.key -out node.pem",
        "pkcs12 -export -in node.pem -inkey key -passout file:password -out store.p12",
    ]:
        run("openssl", *command.split(), cwd=files)
    (files / "store.p12").chmod(0o644)
    return files


class Client:
    """kcat, with the records that it has written so far."""

    def __init__(self, servers, *settings):
        settings = [f"message.timeout.ms={TIMEOUT}000", "fetch.wait.max.ms=10", *settings]
        self.kcat = ["kcat", "-q", "-b", servers, *(f"-X{setting}" for setting in settings)]
        self.records = []

    def write_and_read(self):
        """Adds a record, and checks that all earlier ones are still there."""
        self.records.append(f"record {len(self.records)}")
        run(*self.kcat, "-P", "-t", "events", input=self.records[-1] + "\n")
        read = run(*self.kcat, "-C", "-t", "events", "-e").splitlines()
        assert read == self.records, f"wrote {self.records}, but read {read}"


class Process:
    """A process that ends with its test."""

    def __init__(self, case, command, **options):
        self.output = directory() / "output"
        with self.output.open("w") as file:
            self.child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file, **options)
        case.processes.append(self)
        case.addCleanup(self.child.wait)
        case.addCleanup(self.child.kill)

    def log(self):
        return self.output.read_text()

    def wait_for(self, text):
        until(f"the log has {text!r}", lambda: text in self.log() or self.child.poll() is not None)
        assert text in self.log(), f"exited with {self.child.returncode} before {text!r}"

    def exit_code(self):
        return self.child.wait(TIMEOUT)

    def stop(self):
        self.child.terminate()
        return self.exit_code()


class Case(unittest.TestCase):
    """A test that prints the logs of its processes if it fails."""

    def run(self, result):
        self.processes = []
        before = len(result.failures + result.errors)
        super().run(result)
        if len(result.failures + result.errors) > before:
            for log in filter(None, map(Process.log, self.processes)):
                print("---- the end of a log", *log.splitlines()[-20:], sep="\n", flush=True)
