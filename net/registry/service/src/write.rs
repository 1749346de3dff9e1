//! A write: the table decides, and the leader appends the result if the table had the whole log. Otherwise
//! the table catches up and decides again. So no two writes build on the same state, and no id is given twice.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::batch::builder::{BatchBuilder, BatchOptions, NewRecord};
use engine::compress::Codecs;
use engine::ids::BrokerId;
use engine::rt::Instant;
use net_broker::broker::read::LeaderReader;
use net_broker::coordinator::records::each_record;
use net_broker::coordinator::topic;
use net_core::calls::Failure;
use net_core::calls::metadata::NoteSchemaId;
use net_core::calls::read::{CommittedRead, ReadBatches};
use net_core::peer::PeerError;
use net_metadata::controller::link::ControllerLink;
use registry_rules::{Record, Response, Step, TOPIC};
use replication::controller::schema_ids::highest_schema_id;
use wire::client::ClientError;
use wire::error_code::ErrorCode;
use wire::msg::append_schemas::{AppendSchemasRequest, AppendSchemasResponse};

use super::follow::{BACKOFF, leader_changed, store_error};
use super::handle::{Call, Caller};
use super::shell::{Shell, shown};
use super::worker::{Decision, Position};
use super::{leader, mirrored};

/// The records of a write, with the position at which they belong.
struct Proposal {
    position: Position,
    records: Vec<Record>,
    response: Response,
}

/// The certain result of an attempt.
enum Attempt {
    Committed,
    /// The log has records that the decision did not see.
    Conflict,
    /// Another attempt would fail too.
    Rejected(Response),
}

impl Shell {
    /// Carries out a decision to append.
    pub(super) async fn write(
        &self,
        call: &Arc<Call>,
        decision: Decision,
        deadline: Instant,
    ) -> Result<Response, Response> {
        let turn = self.until(deadline, Box::pin(self.writing.lock())).await;
        let turn = turn.ok_or_else(|| self.timed_out("Earlier writes have not ended", None))?;
        let mut why = None;
        let written = self.until(deadline, Box::pin(self.commit(call, decision, &mut why))).await;
        let response =
            written.ok_or_else(|| self.timed_out("The change may still be made", why))??;
        let now = self.core.rt.now();
        self.registry.state().metrics.writes.inc();
        if let Some(suppressed) = self.core.log_limits.changes.pass(now) {
            let Caller { principal, host, .. } = &call.caller;
            let (method, target) = (&call.request.method, shown(&call.request.target));
            logging::info!(%principal, %host, suppressed, "changed the schemas: {method} {target:?}");
        }
        // Known ids are served without a catch-up, but this client should not find what it has deleted.
        drop(self.until(now + APPLY_TIMEOUT, Box::pin(self.catch_up())).await);
        drop(turn);
        // Without a controller the schemas stay writable, and `reserve_lost_ids` repeats the report.
        self.until(self.core.rt.now() + REPORT_TIMEOUT, Box::pin(self.report_highest_id())).await;
        Ok(response)
    }

    /// Has the metadata remember the highest id, before a client can put it into records.
    async fn report_highest_id(&self) {
        let id = self.registry.state().highest_id;
        let (known, epoch) =
            self.core.with_image(|image| (highest_schema_id(image), image.provenance().epoch));
        // A controller of Kafka accepts the report and notes nothing.
        if id <= known || self.reported.get() == (id, epoch) {
            return;
        }
        let core = Rc::clone(&self.core);
        // A request to the controller must not be dropped half way.
        let sent =
            async move { ControllerLink::of(&core.controller).forward(NoteSchemaId(id)).await };
        if matches!(self.core.rt.spawn("report a schema id", sent).await, Ok(Ok(()))) {
            self.reported.set((id, epoch));
        }
    }

    /// Writes the highest id back whenever the topic has lost it, so that it outlasts this process. It does
    /// not create the topic, which would be in the way of a restore. It also reports the ids that no write
    /// has reported, such as those of another registry or of a mirror.
    pub(super) async fn reserve_lost_ids(&self) {
        while self.core.node.config.has_registry() {
            self.core.rt.sleep(RESERVATION_CHECK).await;
            let (position, reservation) = {
                let state = self.registry.state();
                (state.position, state.reservation.clone())
            };
            if let Some(record) =
                reservation.filter(|_| position.is_loaded && !self.ends_in_copy(position))
            {
                // After a failure the reservation is still due.
                drop(Box::pin(self.attempt(position, &[record], 0)).await);
            }
            Box::pin(self.report_highest_id()).await;
        }
    }

    /// Every node then skips the same ids anyway. A record would make the topic differ from its source, and so
    /// fail if the mirror is started again.
    fn ends_in_copy(&self, position: Position) -> bool {
        let image = self.core.image();
        image.topics().named(TOPIC).is_some_and(|it| image.mirrored_topic(it.id).is_some())
            && position
                .leader_epoch
                .is_some_and(|it| mirrored::ends_in_copy(position.last_epoch, it))
    }

    /// Retries until the write is committed. `Err` is any response without a write. `why` gets the last error.
    async fn commit(
        &self,
        call: &Arc<Call>,
        first: Decision,
        why: &mut Option<String>,
    ) -> Result<Response, Response> {
        let mut first = Some(first).filter(|it| it.position == self.registry.position());
        let (mut doubtful, mut tried) = (None::<Proposal>, None);
        let (mut backoff, mut conflicts) = (BACKOFF, 0);
        loop {
            let Decision { step, position } = match first.take() {
                Some(decision) => decision,
                None => self.decide_currently(call).await?,
            };
            if tried.replace(position) == Some(position) {
                self.pause(&mut backoff).await;
            }
            // To repeat a write that was committed could, for example, delete a second "latest" version.
            if let Some(earlier) = doubtful.take_if(|it| it.position.next < position.next) {
                match self.is_in_log(&earlier).await {
                    Some(true) => return Ok(earlier.response),
                    Some(false) => {}
                    None => {
                        doubtful = Some(earlier);
                        continue;
                    }
                }
            }
            let proposal = match step {
                Step::Append { records, response } => Proposal { position, records, response },
                Step::Respond(response) => return Err(response),
                Step::CatchUp => continue,
            };
            if position.topic.is_none() {
                *why = self.create_topic().await.err();
                continue;
            }
            match self.attempt(position, &proposal.records, conflicts).await {
                Ok(Attempt::Committed) => return Ok(proposal.response),
                Ok(Attempt::Rejected(response)) => return Err(response),
                Ok(Attempt::Conflict) => {
                    conflicts += 1;
                    self.registry.state().metrics.write_conflicts.inc();
                    why.get_or_insert_with(|| format!("other writes to {TOPIC} came first"));
                }
                Err(reason) => (*why, doubtful) = (Some(reason), Some(proposal)),
            }
        }
    }

    /// After an error the records may still be committed.
    async fn attempt(
        &self,
        position: Position,
        records: &[Record],
        conflicts: i32,
    ) -> Result<Attempt, String> {
        if let Some(rejection) = self.core.with_image(mirrored::rejection) {
            return Ok(Attempt::Rejected(rejection));
        }
        let led = self.leadership().filter(|it| it.has_served(position));
        let led = led.ok_or_else(leader_changed)?;
        let (leader, timestamp) = (led.broker()?, self.core.rt.wall_ms());
        let mut builder = BatchBuilder::new(BatchOptions::default());
        for record in records {
            let (key, value) = (Some(&record.key[..]), record.value.as_deref());
            builder.push(&NewRecord { timestamp, key, value, ..NewRecord::default() });
        }
        let batch = builder.build(&mut Codecs::default());
        let request = AppendSchemasRequest {
            broker_id: self.core.node.id.0,
            topic_id: led.key.topic.0,
            leader_epoch: led.epoch.0,
            end_offset: position.next,
            // The first conflict is often with the same schema, and then no second attempt follows.
            keep_turn_ms: conflicts.saturating_mul(KEEP_TURN_MS),
            batch: &batch,
        };
        let sending = Box::pin(async { outcome(leader, self.send(leader, &request).await) });
        self.while_led(Some(led), sending).await
    }

    async fn send(&self, to: BrokerId, request: &AppendSchemasRequest<'_>) -> Result<(), Failure> {
        if to == self.core.node.id {
            return leader::append(&self.core, &self.registry, request).await;
        }
        let peers = &self.core.peers;
        let endpoint = peers.broker_endpoint(to);
        let endpoint = endpoint.ok_or_else(|| Failure::network("it has no listener"))?;
        let frame = peers.writes.call(&endpoint, request, leader::TIMEOUT).await.map_err(unsent)?;
        let response: AppendSchemasResponse<'_> = frame.read().map_err(Failure::network)?;
        match (ErrorCode(response.error_code), response.error_message) {
            (ErrorCode::NONE, _) => Ok(()),
            (code, message) => Err(Failure::new(code, message.unwrap_or(code.name()).to_owned())),
        }
    }

    /// Whether the committed records at a proposal's position are its own. `None` if they cannot be read.
    async fn is_in_log(&self, proposal: &Proposal) -> Option<bool> {
        let (led, from) = (self.leadership()?, proposal.position.next);
        let (key, leader_epoch) = (led.key, Some(led.epoch));
        let call = ReadBatches { key, from, waits: false, leader_epoch, last_epoch: None };
        let mut reader = LeaderReader::default();
        let read = reader.read(&self.core, TOPIC, led.leader?, call).await.ok()?;
        let CommittedRead::Batches { bytes, .. } = read else { return Some(false) };
        let mut found = 0;
        let visited = each_record(&bytes, from, &mut |offset, record| {
            let own = proposal.records.get((offset - from) as usize);
            let own = own.map(|it| (Some(&it.key[..]), it.value.as_deref()));
            found += usize::from(own == Some((record.key, record.value)));
        });
        (visited.ok()?.0 > from).then_some(found == proposal.records.len())
    }

    async fn create_topic(&self) -> Result<(), String> {
        let core = Rc::clone(&self.core);
        let topic = topic::schemas(&core.config(), &core.image(), core.uptime());
        // A request to the controller must not be dropped half way.
        let creating = async move { core.create_topic(topic).await };
        let created =
            self.core.rt.spawn("create _schemas", creating).await.map_err(|it| it.to_string())?;
        created.map_err(|failure| format!("cannot create {TOPIC}: {failure}"))
    }
}

fn unsent(error: PeerError) -> Failure {
    match error {
        PeerError::Protocol { error: ClientError::NotServed(_), .. } => {
            Failure::bare(ErrorCode::UNSUPPORTED_VERSION)
        }
        error => Failure::network(error),
    }
}

fn outcome(leader: BrokerId, sent: Result<(), Failure>) -> Result<Attempt, String> {
    let Err(failure) = sent else { return Ok(Attempt::Committed) };
    let why = format!("cannot write to {TOPIC} on broker {leader}: {failure}");
    Ok(Attempt::Rejected(match failure.code {
        ErrorCode::OFFSET_OUT_OF_RANGE => return Ok(Attempt::Conflict),
        ErrorCode::UNSUPPORTED_VERSION => {
            let text = format!(
                "Leader not known. Broker {leader} leads {TOPIC}, but runs Kafka, \
                 so schemas can only be read. Upgrade it, or move the partition to another broker"
            );
            Response::error(50004, &text)
        }
        // The leader knows before this node that the topic is mirrored.
        ErrorCode::POLICY_VIOLATION => Response::error(42205, &why),
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE => {
            Response::error(42209, &format!("Schema is too large: {why}"))
        }
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED
        | ErrorCode::INVALID_RECORD
        | ErrorCode::INVALID_TIMESTAMP => store_error(&why),
        _ => return Err(why),
    }))
}

/// The time to catch up and decide again. It grows with each conflict, because a decision may be slow.
const KEEP_TURN_MS: i32 = 200;
const RESERVATION_CHECK: Duration = Duration::from_secs(1);
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use net_core::peer::Endpoint;
    use wire::client::Client;

    use super::*;

    #[test]
    fn a_leader_that_does_not_announce_the_request_gives_50004() {
        let Err(error) = Client::new("1").request(&AppendSchemasRequest::default()) else {
            panic!("the request was not announced");
        };
        let endpoint = Endpoint { host: "kafka".to_owned(), port: 9092 };
        let failure = unsent(PeerError::Protocol { endpoint, error });
        let attempt = outcome(BrokerId(2), Err(failure));
        assert!(matches!(attempt, Ok(Attempt::Rejected(it)) if it.body.contains("50004")));
    }
}
