"""Runs the image with bubblewrap as a container engine would: as PID 1, with its own network and no io_uring."""

import errno
import functools
import itertools
import json
import os
import signal
import tempfile
from pathlib import Path

import seccomp
from support import Process, attempt, directory, released, run, until

DATA = "/var/lib/kafka/data"
SECRETS = "/etc/kafka/secrets"
USER = 1000
NUMBERS = itertools.count(2)


@functools.cache
def image():
    """The image's root file system and settings."""
    path, source = directory(), f"oci-archive:{released('*.oci.tar')}"
    run("skopeo", "--insecure-policy", "copy", source, f"oci:{path}/layout:test")
    run("umoci", "raw", "unpack", "--image", f"{path}/layout:test", path / "files")
    return path / "files", json.loads(run("skopeo", "inspect", "--config", source))["config"]


def image_name():
    (manifest,) = json.loads(run("tar", "-xOf", released("*.oci.tar"), "manifest.json"))
    return manifest["RepoTags"][0]


@functools.cache
def network():
    """Creates the bridge, and returns the hosts file that stands in for DNS."""
    run("mount", "-t", "tmpfs", "tmpfs", "/run")
    run("ip", "-batch", "-", input="link add hub type bridge\naddr add 192.0.2.1/24 dev hub\nlink set hub up\n")
    # Otherwise the bridge changes its address when containers are added.
    run("ip", "link", "set", "hub", "address", "02:00:00:00:00:01")
    hosts = directory() / "hosts"
    hosts.write_text("127.0.0.1 localhost\n")
    run("mount", "--bind", hosts, "/etc/hosts")
    return hosts


def write_filter(file):
    rules = seccomp.SyscallFilter(seccomp.ALLOW)
    for call in ["io_uring_setup", "io_uring_enter", "io_uring_register"]:
        rules.add_rule(seccomp.ERRNO(errno.EPERM), call)
    rules.export_bpf(file)
    file.seek(0)


class Container:
    """`volumes` maps paths in the container to directories. `read_only` lists such paths, or "/"."""

    def __init__(self, case, env=None, *, name="broker", volumes=None, read_only=(), user=None):
        files, self.settings = image()
        self.case, self.name = case, name
        self.root = directory() / "files"
        run("cp", "-a", files, self.root)
        case.addCleanup(run, "rm", "-rf", self.root)
        self.connect()
        uid, gid = (user or self.settings["User"]).split(":")
        self.become = ["setpriv", "--reuid", uid, "--regid", gid, "--clear-groups"]
        self.env = dict(it.split("=", 1) for it in self.settings["Env"]) | (env or {})
        mounts = {path: self.file(path) for path in ["/", *self.settings["Volumes"]]} | (volumes or {})
        self.mounts = []
        for path, source in mounts.items():
            self.file(path).mkdir(parents=True, exist_ok=True)
            self.mounts += ["--ro-bind" if path in read_only else "--bind", source, path]
        self.file("/etc/hosts").touch()
        self.mounts += ["--ro-bind", network(), "/etc/hosts", "--proc", "/proc", "--dev", "/dev"]

    def connect(self):
        """Gives the container a new address, and points its name at that."""
        hosts, number = network(), next(NUMBERS)
        self.netns, self.address = f"c{number}", f"192.0.2.{number}"
        run("ip", "netns", "add", self.netns)
        run("ip", "link", "add", self.netns, "type", "veth", "peer", "name", "eth0", "netns", self.netns)
        run("ip", "link", "set", self.netns, "master", "hub", "up")
        inside = f"link set lo up\naddr add {self.address}/24 dev eth0\nlink set eth0 up\n"
        run("ip", "-n", self.netns, "-batch", "-", input=inside)
        others = [line for line in hosts.read_text().splitlines() if line.split()[1] != self.name]
        hosts.write_text("\n".join([*others, f"{self.address} {self.name} {self.name.split('.')[0]}\n"]))

    def disconnect(self):
        """Makes the address stop responding, like that of a deleted pod."""
        run("ip", "link", "delete", self.netns)

    def file(self, path):
        return self.root / path.lstrip("/")

    def copy_in(self, path, text, mode):
        draft = self.file(path + ".new")
        draft.write_text(text)
        draft.chmod(mode)
        draft.rename(self.file(path))

    def publish(self, outside, inside):
        listen = f"TCP4-LISTEN:{outside},bind=127.0.0.1,fork,reuseaddr,nodelay"
        Process(self.case, ["socat", "-lf/dev/null", listen, f"TCP4:{self.address}:{inside},nodelay"])
        until("the port is published", lambda: run("ss", "-Hltn", f"sport = {outside}"))

    def sandbox(self, *options):
        command = ["ip", "netns", "exec", self.netns, *self.become, "bwrap", "--unshare-all", "--share-net"]
        command += ["--die-with-parent", "--as-pid-1", "--hostname", self.name.split(".")[0], "--clearenv"]
        for name, value in self.env.items():
            command += ["--setenv", name, value]
        return [*command, *self.mounts, "--chdir", self.settings["WorkingDir"], *options]

    def start(self, *command, block_io_uring=True):
        with tempfile.TemporaryFile() as rules:
            write_filter(rules)
            options = ["--seccomp", str(rules.fileno())] if block_io_uring else []
            line = self.sandbox(*options, *(command or self.settings["Cmd"]))
            self.process = Process(self.case, line, pass_fds=[rules.fileno()])
        return self.process

    def execute(self, *command, **options):
        return run(*self.sandbox(*command), **options)

    def succeeds(self, *command):
        assert self.process.child.poll() is None, f"{self.name} has exited"
        return attempt(*self.sandbox(*command)).returncode == 0

    def stop(self, how=signal.SIGTERM):
        """Signals only the container's PID 1, as an engine does, and returns its exit code."""
        for status in Path("/proc").glob("[0-9]*/status"):
            try:
                if f"\nPPid:\t{self.process.child.pid}\n" in status.read_text():
                    os.kill(int(status.parent.name), how)
            except (FileNotFoundError, ProcessLookupError):
                continue
        return self.process.exit_code()
