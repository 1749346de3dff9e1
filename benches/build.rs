//! Records the compiler version, on which instruction counts depend, and passes the linker flags
//! that `engine/ring` needs.

use std::process::Command;
use std::{env, io};

include!("../engine/ring/link.rs");

fn main() -> io::Result<()> {
    link_ring();
    let compiler = env::var_os("RUSTC").expect("set by cargo");
    let version = Command::new(compiler).arg("--version").output()?.stdout;
    println!("cargo::rustc-env=COMPILER={}", String::from_utf8_lossy(&version).trim());
    Ok(())
}
