//! Prepares the engine's files for `include!`, which rejects `//!`. Their unit tests are left out.

use std::{env, fs, io, path::Path};

fn main() -> io::Result<()> {
    let out = env::var("OUT_DIR").expect("cargo sets it");
    for file in FILES {
        let (source, target) = (format!("../../src/{file}"), Path::new(&out).join(file));
        println!("cargo::rerun-if-changed={source}");
        let text = fs::read_to_string(source)?;
        let code = text.split_once("#[cfg(test)]\nmod ").map_or(&*text, |(code, _)| code);
        fs::create_dir_all(target.parent().expect("it is in a folder"))?;
        fs::write(target, code.replace("//!", "//"))?;
    }
    Ok(())
}

const FILES: [&str; 4] =
    ["log/journal/shared.rs", "rt/mesh.rs", "rt/real/epoll/executor.rs", "rt/store/queue.rs"];
