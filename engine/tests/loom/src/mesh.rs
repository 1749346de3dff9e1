//! The mailboxes between cores.

use loom::thread::spawn;

use self::real::{MeshClosed, MeshPort, mesh};
use crate::{doubles::block_on, ids::CoreId, model};

mod real {
    engine_file!("rt/mesh.rs", std, crossbeam_queue, futures_util);
}

fn ports<const CORES: usize>(capacity: usize) -> [MeshPort<u8>; CORES] {
    mesh(CORES, capacity).try_into().unwrap()
}

/// Returns the port, because dropping it would wake the receiver too.
fn send(port: MeshPort<u8>, messages: &[u8]) -> MeshPort<u8> {
    messages.iter().for_each(|message| block_on(port.send(CoreId(0), *message)).unwrap());
    port
}

fn receive(port: &MeshPort<u8>) -> Option<u8> {
    block_on(port.recv()).map(|(_, message)| message)
}

fn pass_two_messages(capacity: usize) {
    let [receiver, sender] = ports(capacity);
    let sender = spawn(|| send(sender, &[1, 2]));
    assert_eq!([receive(&receiver), receive(&receiver)], [Some(1), Some(2)]);
    sender.join().unwrap();
}

#[test]
fn each_message_wakes_the_receiver() {
    model(|| pass_two_messages(2));
}

#[test]
fn room_wakes_the_sender() {
    model(|| pass_two_messages(1));
}

#[test]
fn two_senders_share_a_mailbox() {
    model(|| {
        let [receiver, first, second] = ports(1);
        let senders = [spawn(|| send(first, &[1])), spawn(|| send(second, &[2]))];
        assert_eq!(receive(&receiver).unwrap() + receive(&receiver).unwrap(), 3);
        drop(senders.map(|sender| sender.join().unwrap()));
    });
}

#[test]
fn the_last_message_of_a_stopped_core_arrives() {
    model(|| {
        let [receiver, sender] = ports(1);
        spawn(|| drop(send(sender, &[1])));
        assert_eq!([receive(&receiver), receive(&receiver)], [Some(1), None]);
    });
}

#[test]
fn no_sender_waits_for_a_stopped_core() {
    model(|| {
        let [receiver, sender] = ports(1);
        let sender = send(sender, &[1]);
        spawn(|| drop(receiver));
        // The receiver empties its mailbox, so this one may still find room.
        let _ = block_on(sender.send(CoreId(0), 2));
        assert_eq!(block_on(sender.send(CoreId(0), 3)), Err(MeshClosed(CoreId(0))));
    });
}
