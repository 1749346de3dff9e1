//! What a service manager or a container needs: notifications, and clear errors about volumes.

use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::quorum::Voters;
use crate::support::broker::{binary, data_of, home, serve};
use crate::support::client::LIMIT;
use crate::support::needs::skip_without_root;
use crate::support::process::{self, Running};

/// Everything that arrives up to the message with this text.
fn receive_until(socket: &UnixDatagram, wanted: &str) -> String {
    socket.set_read_timeout(Some(LIMIT)).expect("a socket");
    let (mut all, mut buffer, started) = (String::new(), [0; 4096], Instant::now());
    while !all.contains(wanted) {
        let len = socket.recv(&mut buffer).ok().filter(|_| started.elapsed() < LIMIT);
        let len = len.unwrap_or_else(|| panic!("no {wanted:?} in:\n{all}"));
        all += &String::from_utf8_lossy(&buffer[..len]);
    }
    all
}

fn supervise(mut command: Command, socket: &str) -> Running {
    command.env("NOTIFY_SOCKET", socket).env("WATCHDOG_USEC", "100000").env_remove("WATCHDOG_PID");
    command.stdout(Stdio::null()).stderr(Stdio::null());
    Running::start(command)
}

#[test]
fn a_service_manager_learns_of_start_life_and_stop() {
    // The path of a home may be too long for a socket.
    let (home, short) = (home(), tempfile::tempdir().expect("a directory"));
    let path = short.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a free path");
    fs::create_dir_all(data_of(&home).join("lost+found")).expect("a writable home");
    let mut node = supervise(serve(&data_of(&home), "127.0.0.1:0"), &path.to_string_lossy());
    receive_until(&socket, "READY=1\n");
    assert!(!receive_until(&socket, "WATCHDOG=1\n").contains("EXTEND_TIMEOUT_USEC"));
    process::signal(&node.0, libc::SIGTERM);
    receive_until(&socket, "STOPPING=1\n");
    drop(socket);
    assert!(process::wait(&mut node.0, LIMIT).expect("it ends").success());
}

#[test]
fn a_node_that_waits_for_its_quorum_is_alive_but_not_ready() {
    let (home, name) = (home(), format!("odradek-test-{}", std::process::id()));
    let address = SocketAddr::from_abstract_name(&name).expect("a short name");
    let socket = UnixDatagram::bind_addr(&address).expect("a free name");
    let mut command = serve(&data_of(&home), "127.0.0.1:0");
    for setting in Voters::new().settings(0).into_iter().chain(["cluster.id=shop".to_owned()]) {
        command.args(["--set", &setting]);
    }
    let node = supervise(command, &format!("@{name}"));
    let waiting = receive_until(&socket, "no active controller");
    let alive = receive_until(&socket, "WATCHDOG=1\n");
    assert!(alive.contains("EXTEND_TIMEOUT_USEC="), "{alive}");
    process::signal(&node.0, libc::SIGTERM);
    let all = waiting + &alive + &receive_until(&socket, "STOPPING=1\n");
    assert!(!all.contains("READY"), "{all}");
}

#[test]
fn a_volume_that_cannot_be_written_gives_one_line() {
    let volume = tempfile::tempdir().expect("a directory");
    if volume.path().metadata().expect("just made").uid() != 0 {
        return skip_without_root();
    }
    // The other user may not be allowed to enter the directory of the binary.
    let program = File::open(binary()).expect("the binary");
    for (owner, below, remedy) in [
        (0, "", "chown -R 1234:1234"),
        (0, "new", "install -d -o 1234"),
        (1234, "", "chmod -R u+rwX"),
    ] {
        chown(volume.path(), Some(owner), Some(0)).expect("root may");
        fs::set_permissions(volume.path(), Permissions::from_mode(0o555)).expect("root may");
        let mut command = Command::new(format!("/proc/self/fd/{}", program.as_raw_fd()));
        command
            .args(serve(&volume.path().join(below), "127.0.0.1:0").get_args())
            .uid(1234)
            .gid(1234);
        let ended = process::run(command, b"", LIMIT);
        let cause = format!("{} has owner {owner}:0 and mode 555", volume.path().display());
        assert!(
            [&cause, "uid 1234", remedy].iter().all(|it| ended.err.contains(it)),
            "{}",
            ended.err
        );
        assert_eq!((ended.status.code(), ended.err.lines().count()), (Some(3), 1));
    }
}
