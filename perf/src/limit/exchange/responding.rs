//! A minimal server in place of the broker: it parses requests only up to the correlation id, and
//! responds.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};

use anyhow::Result;
use rustix::event::epoll;
use wire::header::RequestHeader;
use wire::msg::Request;
use wire::msg::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use wire::schema::{self, Message};
use wire::writer::Writer;

use super::keeping::Keeper;
use crate::cost::{Stopwatch, ring_workers_s};

/// The server's end of a connection.
pub(super) struct Caller {
    stream: TcpStream,
    /// The start of the current request: its length, and its header up to the correlation id.
    head: [u8; HEAD_BYTES],
    /// How many bytes of `head` have arrived.
    known: usize,
    /// How many bytes of the request after `head` are still to come.
    left: usize,
    /// Responses that have not been sent yet.
    responses: Vec<u8>,
    /// For each disk write in flight, in order, the size of the responses that wait for it.
    promised: VecDeque<usize>,
}

impl Caller {
    pub(super) fn new(stream: TcpStream) -> Self {
        let (responses, promised) = (Vec::new(), VecDeque::new());
        Self { stream, head: [0; HEAD_BYTES], known: 0, left: 0, responses, promised }
    }

    /// Consumes received bytes, and queues a response for every complete request.
    fn take(&mut self, mut bytes: &[u8], response: &[u8]) {
        let responses = &mut self.responses;
        while !bytes.is_empty() {
            if self.known < HEAD_BYTES {
                let (head, rest) = bytes.split_at(bytes.len().min(HEAD_BYTES - self.known));
                self.head[self.known..][..head.len()].copy_from_slice(head);
                self.known += head.len();
                bytes = rest;
                if self.known < HEAD_BYTES {
                    return;
                }
                let length = u32::from_be_bytes(*self.head.first_chunk().expect("it is longer"));
                self.left = LENGTH_BYTES + length as usize - HEAD_BYTES;
            }
            let passed = self.left.min(bytes.len());
            self.left -= passed;
            bytes = &bytes[passed..];
            if self.left == 0 {
                let at = responses.len() + LENGTH_BYTES;
                responses.extend_from_slice(response);
                responses[at..][..CORRELATION_BYTES]
                    .copy_from_slice(&self.head[HEAD_BYTES - CORRELATION_BYTES..]);
                self.known = 0;
            }
        }
    }

    /// Ties the responses queued since the last call to the disk write that was just started, if
    /// any.
    fn promise(&mut self) -> &mut Self {
        let promised: usize = self.promised.iter().sum();
        self.promised.push_back(self.responses.len() - promised);
        self
    }

    /// Sends the responses that waited for the oldest write, and returns their size.
    fn keep_promise(&mut self) -> usize {
        let sent = self.promised.pop_front().unwrap_or_default();
        // If sending fails, the next receive fails too and handles it.
        let _ = self.stream.write_all(&self.responses[..sent]);
        self.responses.drain(..sent);
        sent
    }
}

/// The totals of a responding thread.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Served {
    pub(super) requests: u64,
    /// The thread's CPU time in seconds.
    pub(super) cpu_s: f64,
}

/// Responds to requests until all connections are closed. With a `Keeper`, which writes requests to disk,
/// responds only once a request is durable.
pub(super) fn respond_to_all(
    mut callers: Vec<Caller>,
    response: &[u8],
    mut keeper: Option<Keeper>,
) -> Result<Served> {
    let began = Stopwatch::of_thread();
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let watch = |fd: BorrowedFd<'_>, number: u64| {
        epoll::add(&epoll, fd, epoll::EventData::new_u64(number), epoll::EventFlags::IN)
    };
    for (number, caller) in callers.iter().enumerate() {
        watch(caller.stream.as_fd(), number as u64)?;
    }
    if let Some(keeper) = &keeper {
        watch(keeper.as_fd(), DISK)?;
    }
    let mut events = Vec::with_capacity(callers.len() + 1);
    let mut room = vec![0; ROOM_BYTES];
    let (mut open, mut sent) = (callers.len(), 0);
    while open > 0 {
        events.clear();
        match epoll::wait(&epoll, rustix::buffer::spare_capacity(&mut events), None) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(e) => return Err(e.into()),
        }
        for event in &events {
            let number = event.data.u64();
            if let (DISK, Some(keeper)) = (number, &mut keeper) {
                for _ in 0..keeper.written()? {
                    sent += callers.iter_mut().map(Caller::keep_promise).sum::<usize>();
                }
                continue;
            }
            let caller = &mut callers[number as usize];
            let room = match &mut keeper {
                Some(keeper) => keeper.room(ROOM_BYTES)?,
                None => &mut room,
            };
            match caller.stream.read(room) {
                Ok(read @ 1..) => {
                    caller.take(&room[..read], response);
                    match &mut keeper {
                        Some(keeper) => keeper.take(read),
                        None => sent += caller.promise().keep_promise(),
                    }
                }
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                // No error is needed here: the load generator reports why the connection ended.
                Ok(0) | Err(_) => {
                    epoll::delete(&epoll, &caller.stream)?;
                    open -= 1;
                }
            }
        }
        if let Some(keeper) = &mut keeper
            && keeper.write()?
        {
            for caller in &mut callers {
                caller.promise();
            }
        }
    }
    let cpu_s = began.elapsed_s() + ring_workers_s()?;
    Ok(Served { requests: (sent / response.len()) as u64, cpu_s })
}

/// The response to every request, with a placeholder for the correlation id.
pub(super) fn response(partitions: usize) -> Result<Vec<u8>> {
    let parts: Vec<_> = (0..partitions as i32)
        .map(|index| PartitionProduceResponse { index, ..Default::default() })
        .collect();
    let topics =
        [TopicProduceResponse { partition_responses: (&parts).into(), ..Default::default() }];
    let response = ProduceResponse { responses: (&topics).into(), ..Default::default() };
    let header = RequestHeader {
        api: ProduceRequest::API,
        api_version: VERSION,
        correlation_id: 0,
        client_id: None,
    };
    let mut w = Writer::new();
    let frame = w.begin_frame();
    header.response().encode(&mut w, ProduceRequest::API, VERSION);
    schema::encode(&response, &mut w, VERSION)?;
    w.end_frame(frame)?;
    Ok(w.into_bytes())
}

/// The API version of the requests.
pub(super) const VERSION: i16 = ProduceRequest::MAX_VERSION;
const LENGTH_BYTES: usize = 4;
const CORRELATION_BYTES: usize = 4;
/// Length, API key, its version, correlation id.
const HEAD_BYTES: usize = LENGTH_BYTES + 2 + 2 + CORRELATION_BYTES;
/// The receive buffer's size. It fits the CPU caches; large requests need several receives anyway.
const ROOM_BYTES: usize = 256 << 10;
/// The epoll token of the disk, as opposed to a connection's number.
const DISK: u64 = u64::MAX;

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn whole_requests_get_responses_however_they_come() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let stream = TcpStream::connect(listener.local_addr().expect("bound")).expect("it listens");
        let mut caller = Caller::new(stream);
        let response = response(1).expect("a small response");
        let mut requests = Vec::new();
        for (correlation, len) in [(7_u32, 0), (8, 1), (9, 300)] {
            requests.extend((8 + len as u32).to_be_bytes());
            requests.extend([0, 0, 0, 13]);
            requests.extend(correlation.to_be_bytes());
            requests.extend(vec![1; len]);
        }
        for step in [1, 5, 13, 1000] {
            caller.responses.clear();
            for piece in requests.chunks(step) {
                caller.take(piece, &response);
            }
            let named: Vec<u8> =
                caller.responses.chunks(response.len()).map(|response| response[7]).collect();
            assert_eq!((named, caller.known), (vec![7, 8, 9], 0), "in steps of {step}");
        }
    }
}
