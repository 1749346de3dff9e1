//! The broker under test: `odradek serve`, in a directory of its own, on a free port.

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{LazyLock, Mutex, OnceLock};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use super::{failure, network, process, seccomp};

/// The startup timeout. A start takes milliseconds, but a build may be running next to the tests.
const START_LIMIT: Duration = Duration::from_secs(60);
const STOP_LIMIT: Duration = Duration::from_secs(30);
const READY: &str = "odradek ready on ";
const ADMIN: &str = "odradek admin on ";

/// A running broker; dropping it kills it and removes its directory.
pub(crate) struct Broker {
    /// `None` for an external broker, named by `ODRADEK_TEST_BOOTSTRAP`.
    child: Option<Child>,
    address: String,
    /// Receives the admin port's address after each start.
    admin: Option<Mutex<Receiver<SocketAddr>>>,
    home: TempDir,
    settings: Vec<String>,
    /// The network namespace that the broker runs in, if not this process's own.
    namespace: Option<String>,
    /// Another release's binary, which runs instead of the one under test.
    program: Option<PathBuf>,
    /// Further options of `odradek serve`.
    options: Vec<String>,
    /// Further environment variables.
    variables: Vec<(&'static str, PathBuf)>,
}

impl Broker {
    /// A broker with default settings, or the one that `ODRADEK_TEST_BOOTSTRAP` names.
    ///
    /// Tests which only speak the protocol use this, so that they can be tried on Apache Kafka.
    pub(crate) fn start() -> Self {
        match std::env::var("ODRADEK_TEST_BOOTSTRAP") {
            Ok(address) => Self::stopped(home(), &address, &[]),
            Err(_) => Self::own(&[]),
        }
    }

    /// Starts an Odradek broker with `KEY=VALUE` settings.
    pub(crate) fn own(settings: &[&str]) -> Self {
        Self::on(home(), settings)
    }

    /// Starts an Odradek broker in a prepared home directory, with its data in [`data_of`].
    pub(crate) fn on(home: TempDir, settings: &[&str]) -> Self {
        Self::begin(home, settings, None)
    }

    /// Starts an Odradek broker in a network namespace. `settings` must define all its listeners.
    pub(crate) fn inside(namespace: &str, settings: &[&str]) -> Self {
        Self::begin(home(), settings, Some(namespace.to_owned()))
    }

    fn begin(home: TempDir, settings: &[&str], namespace: Option<String>) -> Self {
        let mut broker = Self::stopped(home, &free_address(), settings);
        broker.namespace = namespace;
        broker.restart();
        broker
    }

    fn stopped(home: TempDir, address: &str, settings: &[&str]) -> Self {
        failure::remember_panics();
        Self {
            child: None,
            address: address.to_owned(),
            admin: None,
            home,
            settings: settings.iter().map(|&s| s.to_owned()).collect(),
            namespace: None,
            program: None,
            options: vec![],
            variables: vec![],
        }
    }

    /// Starts a node with `--cluster` or `--join ADDRESS`, which uses the next port too.
    pub(crate) fn with_options(options: &[&str]) -> Self {
        let address = format!("127.0.0.1:{}", free_port_pair());
        let mut broker = Self::stopped(home(), &address, &[]);
        broker.options = options.iter().map(|&it| it.to_owned()).collect();
        broker.restart();
        broker
    }

    /// Like `on`, with further environment variables.
    pub(crate) fn with_variables(
        home: TempDir,
        settings: &[&str],
        variables: &[(&'static str, PathBuf)],
    ) -> Self {
        let mut broker = Self::stopped(home, &free_address(), settings);
        broker.variables = variables.to_vec();
        broker.restart();
        broker
    }

    /// Starts a node with another release's binary.
    pub(crate) fn of_release(program: &Path, settings: &[&str]) -> Self {
        let mut broker = Self::stopped(home(), &free_address(), settings);
        broker.program = Some(program.to_owned());
        broker.restart();
        broker
    }

    /// Makes later starts use this binary.
    pub(crate) fn install(&mut self, program: &Path) {
        self.program = (program != binary()).then(|| program.to_owned());
    }

    /// Whether the broker's process runs this program.
    pub(crate) fn runs(&self, program: &Path) -> bool {
        let running = fs::read_link(self.proc("exe")).expect("it runs");
        running == program.canonicalize().expect("a program")
    }

    /// Starts a combined node that other brokers can join. Returns it and its controller address.
    pub(crate) fn with_controller(settings: &[&str]) -> (Self, String) {
        Self::with_controller_on(home(), settings)
    }

    /// Like `with_controller`, in a prepared home directory.
    pub(crate) fn with_controller_on(home: TempDir, settings: &[&str]) -> (Self, String) {
        let (port, controller) = (free_port(), free_address());
        let listeners = format!("listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://{controller}");
        let own = [&*listeners, "controller.listener.names=CONTROLLER"];
        (Self::on(home, &[&own, settings].concat()), controller)
    }

    /// The cluster's id, which other nodes need.
    pub(crate) fn cluster_id(&self) -> String {
        let file = self.data().join("meta.properties");
        let text = fs::read_to_string(file).expect("it has started");
        let id = text.lines().find_map(|line| line.strip_prefix("cluster.id="));
        id.expect("a formatted directory").to_owned()
    }

    /// Starts again on the same data and port.
    pub(crate) fn restart(&mut self) {
        assert!(self.child.is_none(), "stop it first");
        let mut command = serve(&self.data(), &self.address);
        if self.settings.iter().any(|setting| setting.starts_with("listeners=")) {
            command = serve_as_set(&self.data());
        }
        for setting in &self.settings {
            command.args(["--set", setting]);
        }
        command.args(&self.options);
        if let Some(program) = &self.program {
            let own = std::mem::replace(&mut command, Command::new(program));
            command.args(own.get_args()).stdin(Stdio::null());
        }
        if let Some(namespace) = &self.namespace {
            command = network::inside(namespace, &command);
        }
        command.envs(self.variables.clone());
        let log = File::options().append(true).create(true).open(self.log_path());
        command.stderr(log.expect("the home is writable")).stdout(Stdio::piped());
        let mut child = command.spawn().expect("a binary that can be run");
        match ready_address(&mut child) {
            Ok((address, admin)) => {
                self.address = address.to_string();
                self.admin = Some(Mutex::new(admin));
            }
            Err(why) => {
                let _ = child.kill();
                let status = child.wait();
                panic!("no ready line ({why}, {status:?}); log:\n{}", self.log());
            }
        }
        self.child = Some(child);
    }

    /// `host:port`, the same over restarts.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn socket_address(&self) -> SocketAddr {
        self.address.parse().expect("a bound address")
    }

    /// The address of the admin port.
    pub(crate) fn admin(&self) -> SocketAddr {
        let admin = self.admin.as_ref().expect("a broker of our own");
        let mut said = admin.lock().expect("no holder panics");
        let address = said.recv_timeout(START_LIMIT).expect("it has said where");
        // Keep the address for the next call.
        let (again, kept) = mpsc::channel();
        again.send(address).expect("the receiver is here");
        *said = kept;
        address
    }

    /// The broker's settings, as `KEY=VALUE`.
    pub(crate) fn settings(&self) -> &[String] {
        &self.settings
    }

    pub(crate) fn data(&self) -> PathBuf {
        data_of(&self.home)
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|c| c.try_wait().expect("a child of ours").is_none())
    }

    /// Kills the broker with SIGKILL.
    pub(crate) fn kill(&mut self) {
        let mut child = self.child.take().expect("a broker of our own that runs");
        child.kill().expect("a child of ours");
        child.wait().expect("a child of ours");
    }

    pub(crate) fn signal(&self, signal: i32) {
        process::signal(self.child.as_ref().expect("a broker of our own that runs"), signal);
    }

    /// Sends SIGTERM, waits for the shutdown, and returns the exit status.
    pub(crate) fn stop(&mut self) -> ExitStatus {
        self.signal(libc::SIGTERM);
        self.ended()
    }

    /// Waits for the broker to exit, and returns its status.
    pub(crate) fn ended(&mut self) -> ExitStatus {
        let mut child = self.child.take().expect("a broker of our own that runs");
        process::wait(&mut child, STOP_LIMIT)
            .unwrap_or_else(|| panic!("not stopped within {STOP_LIMIT:?}; log:\n{}", self.log()))
    }

    /// Stops the broker and returns its home directory, with the data in [`data_of`].
    pub(crate) fn stop_for_home(mut self) -> TempDir {
        let status = self.stop();
        assert!(status.success(), "{status}; log:\n{}", self.log());
        std::mem::replace(&mut self.home, home())
    }

    /// The broker's peak resident memory, in bytes.
    pub(crate) fn memory_peak(&self) -> u64 {
        self.status_kib("VmHWM:") * 1024
    }

    /// The broker's current resident memory, in bytes.
    pub(crate) fn memory_now(&self) -> u64 {
        self.status_kib("VmRSS:") * 1024
    }

    /// The resident memory without the pages of the executable. How many of those Linux maps
    /// depends on how the file got into the page cache, not on their use.
    pub(crate) fn memory_allocated(&self) -> u64 {
        (self.status_kib("RssAnon:") + self.status_kib("RssShmem:")) * 1024
    }

    /// Processor time used so far, by all the broker's threads.
    pub(crate) fn processor_time(&self) -> Duration {
        process::processor_time(self.child.as_ref().expect("a broker of our own that runs"))
    }

    /// Whether none of its threads runs, or waits for a CPU.
    pub(crate) fn is_asleep(&self) -> bool {
        let threads = fs::read_dir(self.proc("task")).expect("it runs").flatten();
        let mut states = threads.filter_map(|it| fs::read_to_string(it.path().join("status")).ok());
        !states.any(|status| status.contains("State:\tR"))
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    fn log_path(&self) -> PathBuf {
        self.home.path().join("broker.log")
    }

    fn status_kib(&self, key: &str) -> u64 {
        let status = fs::read_to_string(self.proc("status")).expect("it runs");
        let line = status.lines().find_map(|line| line.strip_prefix(key)).expect("proc(5)");
        line.trim().trim_end_matches(" kB").parse().expect("proc(5)")
    }

    fn proc(&self, name: &str) -> String {
        let child = self.child.as_ref().expect("a broker of our own that runs");
        format!("/proc/{}/{name}", child.id())
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if thread::panicking() {
            let log = self.log();
            let tail: Vec<&str> = log.lines().rev().take(60).collect();
            eprintln!("--- the broker's log, newest first\n{}", tail.join("\n"));
            failure::repeat();
        }
    }
}

/// A port that was free a moment ago, and that no other test gets. It is outside the ephemeral
/// range, so no outgoing connection can take it before the broker binds it.
pub(crate) fn free_port() -> u16 {
    static NEXT: LazyLock<AtomicU16> =
        LazyLock::new(|| AtomicU16::new((RandomState::new().hash_one(0) % 10_000) as u16));
    loop {
        let port = 10_000 + NEXT.fetch_add(1, Ordering::Relaxed) % 20_000;
        if claim_block_of(port) && TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}

fn free_address() -> String {
    format!("127.0.0.1:{}", free_port())
}

/// Whether this process owns the 100 ports around `port`. Another test process would otherwise take the port
/// of a broker that is down. The claim is a UDP socket, which ends with the process and blocks no TCP port.
fn claim_block_of(port: u16) -> bool {
    static CLAIMS: [OnceLock<Option<UdpSocket>>; 300] = [const { OnceLock::new() }; 300];
    let block = port / 100;
    let claim = || UdpSocket::bind(("127.0.0.1", block * 100)).ok();
    CLAIMS[usize::from(block)].get_or_init(claim).is_some()
}

/// Like [`free_port`], and also reserves the next port, which a node uses for its controller.
pub(crate) fn free_port_pair() -> u16 {
    std::iter::repeat_with(free_port).find(|port| free_port() == port + 1).expect("endless")
}

/// A fresh home for a broker; its data directory does not exist yet.
pub(crate) fn home() -> TempDir {
    // Not `/tmp`, which may be a tmpfs: the broker uses direct I/O.
    tempfile::Builder::new()
        .prefix("broker-")
        .tempdir_in(env!("CARGO_TARGET_TMPDIR"))
        .expect("a writable target directory")
}

/// The data directory inside a home.
pub(crate) fn data_of(home: &TempDir) -> PathBuf {
    home.path().join("data")
}

/// `odradek serve` on this data and address, not yet started.
pub(crate) fn serve(data: &Path, address: &str) -> Command {
    let mut command = serve_as_set(data);
    command.args(["--listen", address]);
    command
}

/// Like `serve`, for callers that set the listeners themselves.
pub(crate) fn serve_as_set(data: &Path) -> Command {
    let mut command = Command::new(binary());
    command.arg("serve").arg("--data").arg(data).stdin(Stdio::null());
    // Many brokers run at once, so they must not compete for the default admin port.
    command.args(["--set", "odradek.admin.listener=127.0.0.1:0"]);
    // Use two cores on every machine, so that calls between cores are tested.
    command.args(["--set", "cores.count=2"]);
    command
}

/// The binary under test: `ODRADEK_BIN`, or else the one built with these tests, which has debug
/// assertions.
pub(crate) fn binary() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    // Every test that starts a node comes here first.
    seccomp::block_for_all_if_set();
    BINARY.get_or_init(|| {
        let named = std::env::var_os("ODRADEK_BIN");
        named.map_or_else(|| env!("CARGO_BIN_EXE_odradek").into(), PathBuf::from)
    })
}

/// Reads standard output up to the ready line, and keeps reading so that the broker never blocks on
/// it.
fn ready_address(
    child: &mut Child,
) -> Result<(SocketAddr, Receiver<SocketAddr>), RecvTimeoutError> {
    let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
    let (sender, receiver) = mpsc::channel();
    let (admin_sender, admin) = mpsc::channel();
    thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            for (prefix, sender) in [(READY, &sender), (ADMIN, &admin_sender)] {
                if let Some(addresses) = line.strip_prefix(prefix) {
                    // The first address belongs to the first listener.
                    let address = addresses.split(',').next().unwrap_or_default();
                    let _ = sender.send(address.trim().parse().expect("HOST:PORT"));
                }
            }
        }
    });
    Ok((receiver.recv_timeout(START_LIMIT)?, admin))
}
