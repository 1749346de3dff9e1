//! Measures the throughput of the loopback interface for large writes from memory.

#![allow(unsafe_code)]

use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use rustix::pipe::{IoSliceRaw, SpliceFlags, fcntl_setpipe_size, pipe, splice, vmsplice};

use super::{COPY_BYTES, Limit, pair};
use crate::cost::Stopwatch;
use crate::units::Bytes;

/// Measures plain writes, which copy into the socket's buffer.
pub(super) fn copied(span: Duration) -> Result<Limit> {
    measure("writes", span, |socket, piece| Ok(socket.write_all(piece)?))
}

/// Measures zero-copy sends with `vmsplice`, which pass references to pages.
pub(super) fn lent(span: Duration) -> Result<Limit> {
    let (reader, writer) = pipe()?;
    fcntl_setpipe_size(&writer, PIECE_BYTES)?;
    measure("without a copy", span, |socket, mut piece| {
        while !piece.is_empty() {
            let vector = [IoSliceRaw::from_slice(piece)];
            // SAFETY: this is the pipe's write end, so the bytes are only read.
            let filled = unsafe { vmsplice(&writer, &vector, SpliceFlags::empty()) }?;
            let mut left = filled;
            while left > 0 {
                left -= splice(&reader, None, &*socket, None, left, SpliceFlags::empty())?;
            }
            piece = &piece[filled..];
        }
        Ok(())
    })
}

fn measure(
    how: &str,
    span: Duration,
    mut send: impl FnMut(&mut TcpStream, &[u8]) -> Result<()>,
) -> Result<Limit> {
    let (mut near, mut far) = pair()?;
    let reader = thread::spawn(move || {
        let mut room = vec![0; PIECE_BYTES];
        let mut total = 0_u64;
        while let Ok(read @ 1..) = far.read(&mut room) {
            total += read as u64;
        }
        total
    });
    // Larger than any CPU cache, like the data that consumers are sent.
    let memory = vec![7; COPY_BYTES];
    let (started, cpu) = (Instant::now(), Stopwatch::of_thread());
    let mut writes = 0;
    for piece in memory.chunks(PIECE_BYTES).cycle() {
        if writes > 0 && started.elapsed() >= span {
            break;
        }
        send(&mut near, piece)?;
        writes += 1;
    }
    let cpu_us = cpu.elapsed_s() * 1e6 / f64::from(writes);
    drop(near);
    let total = reader.join().map_err(|_| anyhow!("the reader panicked"))?;
    let seconds = started.elapsed().as_secs_f64();
    Ok(Limit {
        what: format!("{STREAM}, {} {how}", Bytes(PIECE_BYTES as u64)),
        per_s: f64::from(writes) / seconds,
        mb_s: total as f64 / 1e6 / seconds,
        cpu_us: Some(cpu_us),
        ..Limit::default()
    })
}

pub(super) const STREAM: &str = "loopback stream";
const PIECE_BYTES: usize = 1 << 20;
