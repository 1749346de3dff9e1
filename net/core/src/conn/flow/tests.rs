//! The order in which a connection reads and starts its requests.

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::Duration;

use engine::rt::Stream;
use futures_util::FutureExt;
use wire::api_key::ApiKey;
use wire::cursor::Cursor;
use wire::header::RequestHeader;
use wire::msg::fetch::FetchRequest;
use wire::msg::metadata::MetadataRequest;
use wire::msg::produce::ProduceRequest;
use wire::writer::Writer;

use super::*;
use crate::calls::connections::ConnectionSlot;
use crate::calls::connections::{Identity, Principal};
use crate::conn::budget::Ticket;
use crate::conn::memory::Class;
use crate::conn::read::Frame;
use crate::conn::reply::{Records, RequestError};
use crate::conn::service::AnnouncedRequest;
use crate::testing::{BareCores, Client, frame, frame_bytes};

type Job = Pin<Box<dyn Future<Output = Reply>>>;

/// Orders requests and charges their memory as the API layer does, and has no handlers.
struct Charging(Rc<ConnCore>);

struct Charged {
    frame: Frame,
    order: Order,
    ticket: Option<Ticket>,
    large: bool,
}

fn order_of(key: i16) -> Order {
    match key {
        0 => Order::Pipelined,
        1 => Order::Serial,
        _ => Order::Ordered,
    }
}

impl Service for Charging {
    type Request = Charged;

    fn conns(&self) -> &Rc<ConnCore> {
        &self.0
    }

    fn read(self: &Rc<Self>, _: &Rc<Conn>, frame: Frame) -> Result<Charged, RequestError> {
        let header = RequestHeader::decode(&mut Cursor::new(&frame.bytes)).expect("a header");
        let (order, large) = (order_of(header.api.key()), frame.ticket.is_some());
        Ok(Charged { frame, order, ticket: None, large })
    }

    fn announced(
        self: &Rc<Self>,
        _: &Rc<Conn>,
        head: &[u8],
        _: usize,
    ) -> Result<AnnouncedRequest, RequestError> {
        Ok(AnnouncedRequest {
            order: order_of(head[1].into()),
            class: Class::Produce,
            is_transactional: false,
        })
    }

    fn closed(&self, _: &Conn) {}
}

impl Request for Charged {
    fn order(&self) -> Order {
        self.order
    }

    fn hurries(&self) -> bool {
        self.large || self.order != Order::Serial
    }

    fn is_large(&self) -> bool {
        self.large
    }

    fn class(&self) -> Class {
        Class::Produce
    }

    fn start_bytes(&self) -> usize {
        4096 + if self.large { 0 } else { self.frame.bytes.len() }
    }

    fn admit(&mut self, ticket: Ticket) {
        self.ticket = Some(ticket);
    }

    async fn serve(self) -> Reply {
        unreachable!("jobs stand in for the handlers")
    }
}

/// A job that responds with one byte once the gate is open.
fn gated_job(rt: &engine::rt::Rt, gate: &Rc<Cell<bool>>) -> Job {
    let (rt, gate) = (rt.clone(), Rc::clone(gate));
    Box::pin(async move {
        while !gate.get() {
            rt.sleep(Duration::from_millis(1)).await;
        }
        response_of(1)
    })
}

fn response_of(bytes: usize) -> Reply {
    let mut writer = Writer::new();
    let mark = writer.begin_frame();
    writer.bytes(&vec![b'x'; bytes]);
    writer.end_frame(mark).expect("short");
    Reply::Send(Response::new(writer.finish(), Records::default()))
}

/// Serves the one connection that comes to `addr` with these jobs in place of handlers.
async fn serve(core: Rc<ConnCore>, addr: SocketAddr, jobs: Vec<Job>) {
    let listener = core.rt.listen(addr, 1).await.expect("the port is free");
    let (handoff, peer) = listener.accept().await.expect("somebody comes");
    // Wait until everything that fits into the socket has arrived.
    core.rt.sleep(Duration::from_millis(500)).await;
    let stream = Stream::adopt(&core.rt, handoff).expect("a fresh socket");
    let stream = Socket::Plain(stream);
    let identity = Identity {
        peer,
        listener: 0,
        principal: Principal::anonymous(),
        groups: Default::default(),
        origin: crate::calls::connections::Origin::Direct,
        login: None,
        software: None,
        has_called_own_host: false,
        slot: ConnectionSlot { listener: 0, ip: peer.ip() },
        moves: 0,
        broker: None,
        moved_with: None,
        chain: None,
    };
    let conn = Conn::new(&core, identity);
    let mut flow = Flow {
        service: &Rc::new(Charging(Rc::clone(&core))),
        core: &core,
        conn: &conn,
        reader: Some(Reader::new(
            stream.clone(),
            Rc::clone(&core.memory),
            &[],
            Rc::clone(&conn.frame_bytes_max),
        )),
        stream,
        receiving: None,
        next: None,
        admission: Admission::default(),
        lane: Lane::new(IN_FLIGHT_MAX, conn.watch.holdings()),
        ended: None,
        deaf: false,
        destination: None,
        unmuting: None,
    };
    let jobs = RefCell::new(jobs.into_iter());
    let start = |_| jobs.borrow_mut().next().expect("a job for every request");
    drop(flow.run(start, Reader::fill).await);
}

fn padded(mut bytes: Vec<u8>, len: usize) -> Vec<u8> {
    bytes.resize(4 + len, 0);
    bytes[..4].copy_from_slice(&i32::try_from(len).expect("a frame").to_be_bytes());
    bytes
}

#[test]
fn a_large_frame_behind_requests_that_wait_is_left_whole() {
    let produce = || frame(ApiKey::Produce, 9, 1, &ProduceRequest::default());
    let ordered = frame(ApiKey::Metadata, 9, 2, &MetadataRequest::default());
    let large = padded(produce(), 100_000);
    // Each case gives the bytes used in the receive buffer, and how many of them belong to the
    // large frame. If little room is left and the connection has sent a large frame before, the
    // next large frame gets its own buffer at once.
    for (used, begun) in [(13_000, 1000), (55_000, 5000), (60_000, 500), (60_000, 3000)] {
        let shell = BareCores::start(15, 1);
        let core = Rc::clone(&shell.cores[0]);
        let addr = SocketAddr::new(shell.ip, 9093);
        let gate = Rc::new(Cell::new(true));
        let jobs = (0..5).map(|_| gated_job(&core.rt, &gate)).collect();
        core.rt.spawn("flow", serve(Rc::clone(&core), addr, jobs)).detach();
        let (pending, ordered, large) = (padded(produce(), used), ordered.clone(), large.clone());
        shell.run(move |rt| async move {
            let client = Client::connect(&rt, addr).await;
            client.send(&large).await.expect("sent");
            assert!(client.recv_frame().await.is_some());
            gate.set(false);
            let (head, tail) = large.split_at(begun);
            client.send(&[&pending, &ordered, head].concat()).await.expect("sent");
            rt.sleep(Duration::from_millis(100)).await;
            let rest = [tail, &produce()].concat();
            let sending = async { client.send(&rest).await.expect("sent") };
            let opening = async {
                rt.sleep(Duration::from_secs(5)).await;
                gate.set(true);
            };
            futures_util::future::join(sending, opening).await;
            for turn in 1..5 {
                assert!(client.recv_frame().await.is_some(), "response {turn}: {used} {begun}");
            }
        });
        assert_eq!(frame_bytes(&shell.cores[0]), 0);
    }
}

#[test]
fn a_first_frame_near_the_size_of_each_buffer_is_served() {
    for whole in [256_usize, 4 << 10, 64 << 10].into_iter().flat_map(|size| size - 1..size + 3) {
        let shell = BareCores::start(17, 1);
        let core = Rc::clone(&shell.cores[0]);
        let addr = SocketAddr::new(shell.ip, 9093);
        let jobs = vec![gated_job(&core.rt, &Rc::new(Cell::new(true)))];
        core.rt.spawn("flow", serve(Rc::clone(&core), addr, jobs)).detach();
        let request = padded(frame(ApiKey::Produce, 9, 1, &ProduceRequest::default()), whole - 4);
        shell.run(move |rt| async move {
            let client = Client::connect(&rt, addr).await;
            client.send(&request).await.expect("sent");
            assert!(client.recv_frame().await.is_some(), "{whole} bytes");
        });
    }
}

#[test]
fn an_invalid_length_near_the_end_of_a_buffer_does_not_fail_earlier_requests() {
    let shell = BareCores::start(18, 1);
    let core = Rc::clone(&shell.cores[0]);
    let addr = SocketAddr::new(shell.ip, 9093);
    let gate = Rc::new(Cell::new(false));
    let endless: Job = Box::pin(std::future::pending::<Reply>());
    let jobs = vec![gated_job(&core.rt, &gate), endless];
    core.rt.spawn("flow", serve(Rc::clone(&core), addr, jobs)).detach();
    let mut bytes = frame(ApiKey::Produce, 9, 1, &ProduceRequest::default());
    bytes.extend(padded(frame(ApiKey::Metadata, 9, 2, &MetadataRequest::default()), 50_000));
    bytes.resize(60_000, 0xff);
    shell.run(move |rt| async move {
        let client = Client::connect(&rt, addr).await;
        // No receive fills its buffer, so the next buffer would be the smallest.
        for part in [&bytes[..200], &bytes[200..49_900], &bytes[49_900..]] {
            client.send(part).await.expect("sent");
            rt.sleep(Duration::from_secs(1)).await;
        }
        gate.set(true);
        assert!(client.recv_frame().await.is_some());
    });
}

#[test]
fn whole_frames_behind_a_request_that_waits_are_served_in_their_turn() {
    let produce = frame(ApiKey::Produce, 9, 1, &ProduceRequest::default());
    let fetch = frame(ApiKey::Fetch, 12, 2, &FetchRequest::default());
    let metadata = frame(ApiKey::Metadata, 9, 3, &MetadataRequest::default());
    for (first, next) in [(&produce, &metadata), (&metadata, &produce), (&fetch, &fetch)] {
        // Send the frames in one piece, and then with the last frame split in two.
        for cut in [0, 10] {
            let shell = BareCores::start(16, 1);
            let core = Rc::clone(&shell.cores[0]);
            let addr = SocketAddr::new(shell.ip, 9093);
            let gate = Rc::new(Cell::new(false));
            let jobs = (0..5).map(|_| gated_job(&core.rt, &gate)).collect();
            core.rt.spawn("flow", serve(Rc::clone(&core), addr, jobs)).detach();
            let all = [first, next, next, next, next].map(Vec::as_slice).concat();
            shell.run(move |rt| async move {
                let client = Client::connect(&rt, addr).await;
                let (head, tail) = all.split_at(all.len() - cut);
                client.send(head).await.expect("sent");
                rt.sleep(Duration::from_millis(100)).await;
                client.send(tail).await.expect("sent");
                rt.sleep(Duration::from_millis(100)).await;
                gate.set(true);
                for turn in 0..5 {
                    assert!(client.recv_frame().await.is_some(), "response {turn}, cut {cut}");
                }
            });
            assert_eq!(frame_bytes(&shell.cores[0]), 0);
        }
    }
}

/// How many requests begin while another connection holds the core's turn. The client sends each
/// burst of requests at once, and pauses after it.
fn begun_without_a_turn(bursts: &'static [usize], response_bytes: usize) -> usize {
    let shell = BareCores::start(16, 1);
    let core = Rc::clone(&shell.cores[0]);
    let addr = SocketAddr::new(shell.ip, 9093);
    let _turn = shell.cores[0].turn.0.lock().now_or_never().expect("nobody has it");
    let begun = Rc::new(Cell::new(0));
    let job = |_| -> Job {
        let begun = Rc::clone(&begun);
        Box::pin(async move {
            begun.set(begun.get() + 1);
            response_of(response_bytes)
        })
    };
    let jobs = (0..bursts.iter().sum::<usize>()).map(job).collect();
    core.rt.spawn("flow", serve(Rc::clone(&core), addr, jobs)).detach();
    shell.run(move |rt| async move {
        let client = Client::connect(&rt, addr).await;
        let metadata = frame(ApiKey::Metadata, 9, 1, &MetadataRequest::default());
        for &burst in bursts {
            client.send(&metadata.repeat(burst)).await.expect("sent");
            rt.sleep(Duration::from_secs(1)).await;
        }
    });
    begun.get()
}

#[test]
fn a_few_small_requests_do_not_queue_for_a_turn() {
    assert_eq!(begun_without_a_turn(&[3], 100), 3);
    assert_eq!(begun_without_a_turn(&[5, 5, 5, 5], 100), 20, "a pause ends the backlog");
}

#[test]
fn a_long_backlog_or_large_responses_queue_for_a_turn() {
    assert_eq!(begun_without_a_turn(&[100], 100), SHORT_BACKLOG_RESPONSES + 1);
    assert_eq!(begun_without_a_turn(&[3], SHORT_BACKLOG_BYTES), 1);
}

#[test]
fn others_have_a_turn_between_large_requests_that_have_arrived() {
    let shell = BareCores::start(17, 1);
    let core = Rc::clone(&shell.cores[0]);
    let addr = SocketAddr::new(shell.ip, 9093);
    let (turns, begun) = (Rc::new(Cell::new(0_u64)), Rc::new(RefCell::new(Vec::new())));
    let job = |_| -> Job {
        let (turns, begun) = (Rc::clone(&turns), Rc::clone(&begun));
        Box::pin(async move {
            begun.borrow_mut().push(turns.get());
            std::future::pending().await
        })
    };
    core.rt.spawn("flow", serve(Rc::clone(&core), addr, (0..8).map(job).collect())).detach();
    let (rt, seen) = (core.rt.clone(), Rc::clone(&begun));
    let other = async move {
        while seen.borrow().len() < 8 {
            turns.set(turns.get() + 1);
            rt.sleep(Duration::from_micros(1)).await;
        }
    };
    core.rt.spawn("other", other).detach();
    shell.run(move |rt| async move {
        let client = Client::connect(&rt, addr).await;
        let produce = frame(ApiKey::Produce, 9, 1, &ProduceRequest::default());
        let large = padded(produce, 30_000);
        client.send(&large.repeat(8)).await.expect("sent");
        rt.sleep(Duration::from_secs(5)).await;
    });
    let begun = begun.borrow();
    assert!(begun.len() == 8 && begun[0] < begun[7], "begun in these turns of others: {begun:?}");
}

#[test]
fn a_long_poll_is_polled_once_when_it_starts() {
    let shell = BareCores::start(18, 1);
    let core = Rc::clone(&shell.cores[0]);
    let addr = SocketAddr::new(shell.ip, 9093);
    let polls = Rc::new(Cell::new(0));
    let counted = Rc::clone(&polls);
    let job: Job = Box::pin(poll_fn(move |_| {
        counted.set(counted.get() + 1);
        Poll::Pending
    }));
    core.rt.spawn("flow", serve(Rc::clone(&core), addr, vec![job])).detach();
    shell.run(move |rt| async move {
        let client = Client::connect(&rt, addr).await;
        client.send(&frame(ApiKey::Fetch, 12, 1, &FetchRequest::default())).await.expect("sent");
        rt.sleep(Duration::from_secs(2)).await;
        assert_eq!(polls.get(), 1);
    });
}

#[test]
fn the_simulator_learns_of_a_panic_in_a_handler() {
    let shell = BareCores::start(19, 1);
    let core = Rc::clone(&shell.cores[0]);
    let addr = SocketAddr::new(shell.ip, 9093);
    let job: Job = Box::pin(async { panic!("on purpose") });
    core.rt.spawn("flow", serve(Rc::clone(&core), addr, vec![job])).detach();
    shell.run(move |rt| async move {
        let client = Client::connect(&rt, addr).await;
        client.send(&frame(ApiKey::Fetch, 12, 1, &FetchRequest::default())).await.expect("sent");
        rt.sleep(Duration::from_secs(2)).await;
    });
    assert_eq!(shell.world.violations(), ["on purpose"]);
}

#[test]
fn requests_keep_running_while_a_response_is_unread() {
    let shell = BareCores::start(14, 1);
    let core = Rc::clone(&shell.cores[0]);
    let addr = SocketAddr::new(shell.ip, 9093);
    let (held, released) = (Rc::new(Cell::new(false)), Rc::new(Cell::new(false)));
    let first: Job = {
        let (rt, held) = (core.rt.clone(), Rc::clone(&held));
        Box::pin(async move {
            while !held.get() {
                rt.sleep(Duration::from_millis(1)).await;
            }
            let mut writer = Writer::new();
            writer.bytes(&vec![0; 64 << 20]);
            Reply::Send(Response::new(writer.finish(), Records::default()))
        })
    };
    let second: Job = {
        let (rt, released) = (core.rt.clone(), Rc::clone(&released));
        Box::pin(async move {
            held.set(true);
            rt.sleep(Duration::from_secs(1)).await;
            released.set(true);
            Reply::Silent
        })
    };
    core.rt.spawn("flow", serve(Rc::clone(&core), addr, vec![first, second])).detach();
    shell.run(move |rt| async move {
        let client = Client::connect(&rt, addr).await;
        let first = frame(ApiKey::Fetch, 12, 1, &FetchRequest::default());
        let second = frame(ApiKey::Produce, 9, 2, &ProduceRequest::default());
        client.send(&[first, second].concat()).await.expect("sent");
        rt.sleep(Duration::from_secs(10)).await;
        assert!(released.get(), "the second request waits for the first one's response to go");
    });
}
