//! Reads passwords from the environment, from standard input, or from the terminal without echo.

// Unsafe code is needed because the standard library cannot turn off the echo.
#![allow(unsafe_code)]

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::os::fd::AsRawFd;

use anyhow::{Context, Result, ensure};
use config::input::{SETTINGS_BYTES_MAX, read_line};
use security::client::PASSWORD;

/// The login password of a user, from the environment or else from a prompt.
pub fn of(user: &str) -> Result<String> {
    match std::env::var(PASSWORD) {
        Ok(password) => Ok(password),
        Err(_) => typed(&format!("Password of {user}: ")).with_context(|| {
            format!("there is no terminal to ask for the password; set {PASSWORD}")
        }),
    }
}

/// Reads a new password: one line of standard input, or typed twice at a terminal.
pub fn new(user: &str) -> Result<String> {
    let password = match io::stdin().is_terminal() {
        false => line(&mut io::stdin().lock())?,
        true => {
            let password = typed(&format!("New password of {user}: "))?;
            ensure!(password == typed("Repeat the password: ")?, "the passwords do not match");
            password
        }
    };
    ensure!(!password.is_empty(), "the password is empty");
    Ok(password)
}

/// Prompts on the terminal, even if standard input is redirected.
fn typed(question: &str) -> Result<String> {
    let mut terminal = OpenOptions::new().read(true).write(true).open("/dev/tty")?;
    terminal.write_all(question.as_bytes())?;
    let hidden = Hidden::begin(&terminal)?;
    let password = line(&mut BufReader::new(&terminal));
    drop(hidden);
    terminal.write_all(b"\n")?;
    password
}

fn line(input: &mut impl BufRead) -> Result<String> {
    let line = read_line(input, SETTINGS_BYTES_MAX).context("can't read the password")?;
    // A file from Windows may begin with a byte order mark.
    let line =
        config::text::decode(&line.unwrap_or_default()).context("can't read the password")?;
    Ok(line.trim_end_matches('\r').to_owned())
}

/// Turns off the terminal's echo until it is dropped.
struct Hidden<'a> {
    terminal: &'a File,
    before: libc::termios,
}

impl<'a> Hidden<'a> {
    fn begin(terminal: &'a File) -> io::Result<Self> {
        // SAFETY: all zeros is a valid termios, which the call fills.
        let mut before: libc::termios = unsafe { std::mem::zeroed() };
        // SAFETY: the descriptor is open, and the pointer is to a termios of our own.
        if unsafe { libc::tcgetattr(terminal.as_raw_fd(), &raw mut before) } != 0 {
            return Err(io::Error::last_os_error());
        }
        let hidden = Self { terminal, before };
        let mut silent = before;
        silent.c_lflag &= !libc::ECHO;
        hidden.set(&silent);
        Ok(hidden)
    }

    fn set(&self, to: &libc::termios) {
        // SAFETY: the descriptor is open, and `to` points to a valid termios.
        unsafe { libc::tcsetattr(self.terminal.as_raw_fd(), libc::TCSAFLUSH, to) };
    }
}

impl Drop for Hidden<'_> {
    fn drop(&mut self) {
        self.set(&self.before);
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_password_file_is_read_as_windows_saves_it() {
        for mut file in [&b"pw\n"[..], b"\xef\xbb\xbfpw\r\n", b"\xff\xfep\0w\0\r\0\n\0"] {
            assert_eq!(super::line(&mut file).expect("text"), "pw");
        }
    }
}
