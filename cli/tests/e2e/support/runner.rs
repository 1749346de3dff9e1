//! A pool of long-lived JVMs, each of which runs Kafka's programs one after another.

use std::io::{self, Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use super::process::Finished;

/// The Java source that such a JVM runs. It documents the protocol used here.
pub(super) const SOURCE: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/support/Programs.java");

/// The idle JVMs. They exit with this process, which holds their standard input open.
static IDLE: Mutex<Vec<Runner>> = Mutex::new(Vec::new());

struct Runner {
    _child: Child,
    requests: ChildStdin,
    responses: ChildStdout,
}

/// Runs a program to completion; `words` are its class and arguments. `start` starts another JVM if
/// all are busy.
///
/// # Panics
/// When the program takes longer than `limit`, or ends its JVM.
pub(super) fn run(
    start: impl FnOnce() -> Command,
    words: &[&str],
    input: &[u8],
    limit: Duration,
) -> Finished {
    let idle = IDLE.lock().expect("nobody panics with it").pop();
    let mut runner = idle.unwrap_or_else(|| Runner::start(start()));
    let request = request(words, input);
    let (done, response) = mpsc::channel();
    thread::spawn(move || {
        let finished = runner.call(&request);
        // The receiver is gone if the time limit has passed.
        let _ = done.send(finished.map(|finished| (finished, runner)));
    });
    let response = response.recv_timeout(limit);
    let (finished, runner) = response
        .unwrap_or_else(|_| panic!("{words:?}: over {limit:?}"))
        .unwrap_or_else(|error| panic!("{words:?} ended its JVM: {error}"));
    IDLE.lock().expect("nobody panics with it").push(runner);
    finished
}

impl Runner {
    fn start(mut command: Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("java");
        let requests = child.stdin.take().expect("piped");
        let responses = child.stdout.take().expect("piped");
        Self { _child: child, requests, responses }
    }

    fn call(&mut self, request: &[u8]) -> io::Result<Finished> {
        self.requests.write_all(request)?;
        let code = self.number()?;
        let (out, err) = (self.text()?, self.text()?);
        // Encode the exit code as `wait` returns it.
        let status = ExitStatus::from_raw((code.cast_signed() & 0xff) << 8);
        Ok(Finished { status, out, err })
    }

    fn number(&mut self) -> io::Result<u32> {
        let mut bytes = [0; 4];
        self.responses.read_exact(&mut bytes)?;
        Ok(u32::from_be_bytes(bytes))
    }

    fn text(&mut self) -> io::Result<String> {
        let mut bytes = vec![0; self.number()? as usize];
        self.responses.read_exact(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

fn request(words: &[&str], input: &[u8]) -> Vec<u8> {
    let count = |count: usize| u32::try_from(count).expect("a test's").to_be_bytes();
    let mut request = count(words.len()).to_vec();
    for bytes in words.iter().map(|word| word.as_bytes()).chain([input]) {
        request.extend(count(bytes.len()));
        request.extend(bytes);
    }
    request
}
