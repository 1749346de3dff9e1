//! The operator of tiered topics, who changes their configs and searches old records, and the audits of
//! runs with tiered storage.

use std::time::Duration;

use wire::error_code::ErrorCode;
use wire::msg::create_topics::CreatableTopicConfig;
use wire::msg::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::primitives::Uuid;

use super::Client;
use super::admin::SHARED;
use super::audit::{PATIENCE, whole};
use super::transactions::LEDGER;
use crate::history::Place;
use crate::history::tier::Expiry;

type Configs = &'static [(&'static str, &'static str)];

pub(crate) async fn run(mut client: Client) {
    let changes_configs = client.rng.one_in(2);
    while !client.scene.is_over() {
        client.think().await;
        client.think().await;
        let Some(place) = client.scene.some_place(&mut client.rng) else { continue };
        match changes_configs && client.rng.one_in(4) {
            true => client.change_tiering(place).await,
            false => drop(client.search_old_record(place).await),
        }
    }
}

impl Client {
    /// The configs of a new topic. They are empty in a run without tiered storage.
    pub(super) fn topic_configs(&mut self, name: &str) -> Vec<CreatableTopicConfig<'static>> {
        if !self.scene.is_tiered.get() {
            return Vec::new();
        }
        let mut configs = vec![("segment.ms", *self.rng.pick(&["1", "20", "100", "400"]))];
        // The audits of groups and transactions need all records.
        let may_expire = name != SHARED && name != LEDGER;
        if !may_expire || !self.rng.one_in(8) {
            configs.push((ENABLE, "true"));
            configs.push(*self.rng.pick(&[
                (BYTES, "1"),
                (BYTES, "1"),
                (BYTES, "3000"),
                (MS, "100"),
            ]));
            let tier = &mut self.scene.history.borrow_mut().tier;
            match self.rng.below(8) {
                0 if may_expire => {
                    const { assert!(Expiry::AGE.as_millis() == 1_500) };
                    configs.push(("retention.ms", "1500"));
                    tier.allow(name, Expiry::Age);
                }
                1 if may_expire => {
                    configs.push(("retention.bytes", "10000"));
                    tier.allow(name, Expiry::Size);
                }
                _ => {}
            }
        }
        let config = |(name, value)| CreatableTopicConfig { name, value: Some(value) };
        configs.into_iter().map(config).collect()
    }

    async fn change_tiering(&mut self, place: Place) {
        let Some(name) = self.scene.name_of(place.topic).filter(|it| it != SHARED) else { return };
        let changes = *self.rng.pick(&[ON, ON, ON, OFF, NO_UPLOADS]);
        self.scene.say(|| format!("configure {name}: {changes:?}"));
        if changes == OFF {
            self.scene.history.borrow_mut().tier.allow(&name, Expiry::SwitchedOff);
        }
        let set = |&(name, value): &(&'static str, &'static str)| AlterableConfig {
            name,
            config_operation: 0,
            value: Some(value),
        };
        let resource = AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: &name,
            configs: changes.iter().map(set).collect(),
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource].into(),
            validate_only: false,
        };
        self.turn_to_any();
        let response = self.call(1, &request, |cur, version| {
            let response = IncrementalAlterConfigsResponse::decode(cur, version)?;
            Ok(response.responses.first().map(|it| ErrorCode(it.error_code)))
        });
        if response.await.flatten() == Some(ErrorCode::NONE) {
            self.scene.history.borrow_mut().tier.count("changes of tiering");
        }
    }

    /// Looks up the time of one of the partition's batches. Returns `None` if that fails.
    async fn search_old_record(&mut self, place: Place) -> Option<i64> {
        let times: Vec<i64> = {
            let history = self.scene.history.borrow();
            let batches = history.batches.iter().filter(|batch| batch.place == place);
            batches.map(|batch| batch.timestamp).chain([0]).collect()
        };
        let timestamp = *self.rng.pick(&times) + i64::from(self.rng.one_in(2));
        self.list_offset(place, timestamp).await
    }

    /// The partitions that the last audit has read, unless they are being deleted.
    fn audited_places(&self) -> Vec<Place> {
        let places = self.scene.history.borrow().last_audits().into_keys().collect::<Vec<_>>();
        places.into_iter().filter(|place| !self.scene.is_doomed(place.topic)).collect()
    }

    /// Searches each partition by time. An invariant judges the offsets.
    pub(crate) async fn audit_times(&mut self) {
        let deadline = self.scene.now() + PATIENCE;
        for place in self.audited_places().repeat(3) {
            while self.search_old_record(place).await.is_none() {
                if self.scene.now() > deadline {
                    return self
                        .scene
                        .violate("alive", format!("{place} cannot be searched by time"));
                }
                self.back_off().await;
            }
        }
    }

    /// Appends records and reads them, with pauses in which segments roll and their uploads hang.
    pub(crate) async fn audit_without_store(&mut self) {
        for _ in 0..3 {
            // An upload that was under way may still make the first records remote.
            self.scene.rt.sleep(Duration::from_millis(450)).await;
            for place in self.audited_places().into_iter().take(4) {
                let began = self.scene.now();
                if !self.append(place).await {
                    return;
                }
                if let Some(offset) = self.last_acknowledged(place) {
                    self.read_once(place, offset, began + PATIENCE).await;
                }
                self.scene.history.borrow_mut().tier.waits.push((place, self.scene.now() - began));
            }
        }
    }

    /// Restores the lost cluster on this node, and reads those of `places` that it has then.
    pub(crate) async fn restore(&mut self, places: &[Place]) {
        let request = ManageTierRequest {
            job_id: Uuid([1; 16]),
            action: action::RESTORE,
            with_unlisted: true,
            keeps_everything: true,
            replication_factor: 1,
            ..ManageTierRequest::default()
        };
        loop {
            #[expect(clippy::redundant_closure, reason = "the function fits only one lifetime")]
            let response =
                self.call(0, &request, |cur, version| ManageTierResponse::decode(cur, version));
            match response.await {
                Some(it) if it.error_code != 0 => {
                    let why = it.error_message.unwrap_or_default();
                    return self.scene.violate("restores", format!("the restore fails: {why}"));
                }
                Some(it) if it.is_done => break self.scene.say(|| format!("{it:?}")),
                _ => self.back_off().await,
            }
        }
        self.list_topics().await;
        for place in places {
            if self.scene.name_of(place.topic).is_some() && !self.read_all(*place).await {
                return;
            }
        }
    }

    async fn read_once(&mut self, place: Place, offset: i64, deadline: Duration) {
        while self.scene.now() < deadline {
            let parts = self.fetch(16, &whole(place, offset)).await.unwrap_or_default();
            if parts.iter().any(|it| it.next > offset || it.code == ErrorCode::OFFSET_OUT_OF_RANGE)
            {
                return;
            }
            self.back_off().await;
        }
    }
}

const ENABLE: &str = "remote.storage.enable";
const BYTES: &str = "local.retention.bytes";
const MS: &str = "local.retention.ms";
const ON: Configs = &[(ENABLE, "true"), ("remote.log.copy.disable", "false"), (BYTES, "1")];
const OFF: Configs = &[(ENABLE, "false"), ("remote.log.delete.on.disable", "true")];
const NO_UPLOADS: Configs = &[("remote.log.copy.disable", "true"), (BYTES, "-2"), (MS, "-2")];
/// The resource type of topics.
const TOPIC: i8 = 2;
