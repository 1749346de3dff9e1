//! An idempotent producer under load, like Kafka's clients: batches of about 100 KB, with five per
//! partition always in flight on one connection. After a disconnect or a rejection it resends all
//! unacknowledged batches in order, before any new one.
//!
//! This exercises requests that are merged into one append, wait for memory, and are rejected in a
//! row.

use std::collections::VecDeque;
use std::time::Duration;

use wire::error_code::ErrorCode;

use super::Client;
use super::idempotent::{Identity, check_rejection, introduce};
use super::produce::{
    PRODUCE_VERSION, Prepared, Size, note_result, note_sent, outcomes, prepare, request,
};
use crate::client::Lost;
use crate::history::Place;

/// Batches of one partition: those sent without an acknowledgement, and the number still to send.
struct Burst {
    place: Place,
    left: VecDeque<Prepared>,
    unsent: u64,
}

pub(super) async fn run(mut client: Client) {
    let mut identity: Option<Identity> = None;
    let mut batches = 0;
    while !client.scene.is_over() && batches < BATCHES_MAX {
        let pause = client.rng.below(PAUSE_MS_MAX);
        client.scene.rt.sleep(Duration::from_millis(pause)).await;
        let Some(me) = &mut identity else {
            identity = introduce(&mut client).await;
            continue;
        };
        let Some(place) = client.scene.some_place(&mut client.rng) else { continue };
        let unsent = client.rng.between(UNDER_WAY_MAX, BURST_MAX);
        batches += unsent;
        let burst = Burst { place, left: VecDeque::new(), unsent };
        if !burst.deliver(&mut client, me).await {
            identity = None;
        }
    }
}

impl Burst {
    fn is_done(&self) -> bool {
        self.unsent == 0 && self.left.is_empty()
    }

    /// Sends until all batches are acknowledged. Returns false if it gives up.
    async fn deliver(mut self, client: &mut Client, me: &mut Identity) -> bool {
        let mut rejections = 0;
        while !self.is_done() {
            match self.stream(client, me).await {
                Ok(None) => {}
                Ok(Some(code)) => {
                    rejections += 1;
                    check_rejection(
                        client,
                        self.left.front().map_or(0, |batch| batch.number),
                        code,
                    );
                    if !code.is_retriable() || rejections > client.scene.rejections_max() {
                        return false;
                    }
                    client.back_off().await;
                }
                Err(why) => client.lost(why).await,
            }
            if client.scene.is_over() || client.scene.is_doomed(self.place.topic) {
                return self.is_done();
            }
        }
        true
    }

    /// Keeps the pipeline full until all batches are acknowledged, or until one is rejected and the
    /// others in flight have their responses. `Some` is the first error.
    async fn stream(
        &mut self,
        client: &mut Client,
        me: &mut Identity,
    ) -> Result<Option<ErrorCode>, Lost> {
        client.turn_to_leader(self.place).await;
        client.connection().await?;
        let mut under_way = VecDeque::new();
        let mut sent = 0;
        let mut rejected = None;
        loop {
            while rejected.is_none() && under_way.len() < UNDER_WAY_MAX as usize {
                let Some(batch) = self.next(client, me, sent) else { break };
                let one = [&batch];
                note_sent(&client.scene, &one);
                let request = request(-1, &one);
                let pending = client.connection().await?.send(PRODUCE_VERSION, &request).await?;
                under_way.push_back((pending, batch));
                sent += 1;
            }
            let Some((pending, batch)) = under_way.pop_front() else { return Ok(rejected) };
            let results = client.connection().await?.response(pending, outcomes).await?;
            client.on_response();
            let Some(result) = results.first() else {
                return Err(Lost::Nonsense("a response without the partition".to_owned()));
            };
            note_result(&client.scene, &batch, *result);
            if result.code.is_ok() {
                // After a rejection, keep the later batches queued for a resend even if they were
                // acknowledged: a broker remembers only a producer's last five batches.
                if rejected.is_none() {
                    self.left.retain(|other| other.number != batch.number);
                    sent -= 1;
                }
            } else {
                // Only the first error counts: after a rejected batch, the later ones are out of
                // sequence.
                rejected = rejected.or(Some(result.code));
            }
        }
    }

    /// The next batch to send after the first `sent` unacknowledged ones: a resend, or a new batch.
    fn next(&mut self, client: &mut Client, me: &mut Identity, sent: usize) -> Option<Prepared> {
        if sent == self.left.len() {
            self.unsent = self.unsent.checked_sub(1)?;
            let new = prepare(
                &client.scene,
                &mut client.rng,
                self.place,
                -1,
                Some(me.next(self.place)),
                Size::Large,
            );
            me.passed(&new);
            self.left.push_back(new);
        }
        self.left.get(sent).cloned()
    }
}

/// The most batches in flight: as many as a broker remembers per producer.
const UNDER_WAY_MAX: u64 = 5;
const BURST_MAX: u64 = 12;
/// The batches per run: enough to fill segments.
const BATCHES_MAX: u64 = 40;
const PAUSE_MS_MAX: u64 = 30;
