//! A non-idempotent producer. It uses every `acks` value, puts several partitions in one request,
//! and sometimes retries, which may duplicate records.

use super::Client;
use super::produce::{
    PRODUCE_VERSION, Prepared, Size, note_result, note_sent, outcomes, prepare, request,
};

pub(super) async fn run(mut client: Client) {
    while !client.scene.is_over() {
        client.think().await;
        let acks = *client.rng.pick(&[-1, -1, 1, 0]);
        let mut batches: Vec<Prepared> = Vec::new();
        for _ in 0..client.rng.between(1, 3) {
            let Some(place) = client.scene.some_place(&mut client.rng) else { break };
            let fits = |batch: &Prepared| {
                batch.place != place && client.have_one_leader(batch.place, place)
            };
            if batches.iter().all(fits) {
                batches.push(prepare(&client.scene, &mut client.rng, place, acks, None, Size::Any));
            }
        }
        if batches.is_empty() {
            client.back_off().await;
            continue;
        }
        let responded = send(&mut client, acks, &batches).await;
        if !responded && acks != 0 && client.rng.one_in(3) {
            send(&mut client, acks, &batches).await;
        }
    }
}

/// Sends the batches in one request. Returns false if an expected response did not arrive.
pub(super) async fn send(client: &mut Client, acks: i16, batches: &[Prepared]) -> bool {
    let all: Vec<&Prepared> = batches.iter().collect();
    let request = request(acks, &all);
    client.turn_to_leader(batches[0].place).await;
    if acks == 0 {
        let sent = match client.connection().await {
            Ok(connection) => {
                let sent = connection.send(PRODUCE_VERSION, &request).await;
                note_sent(&client.scene, &all);
                sent.map(|_| ())
            }
            Err(why) => Err(why),
        };
        match sent {
            Ok(()) => client.on_response(),
            Err(why) => client.lost(why).await,
        }
        return true;
    }
    note_sent(&client.scene, &all);
    let Some(results) = client.call(PRODUCE_VERSION, &request, outcomes).await else {
        return false;
    };
    for (batch, result) in batches.iter().zip(results) {
        note_result(&client.scene, batch, result);
    }
    true
}
