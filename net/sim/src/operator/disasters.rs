//! The commands that accept a loss of the cluster's metadata. A run ends with at most one of them.

use std::io;
use std::path::Path;
use std::time::Duration;

use engine::ids::{BrokerId, PartitionId};
use engine::log::dir::MetaProperties;
use engine::rt::sim::{Crash, FileTree, Image as FileImage, StoredFile};
use engine::tier::record::METADATA_TOPIC;
use operations::recover::{LOG, Metadata, QUORUM_STATE, WAIT_FILES};
use replication::image::{ConfigResource, Image};
use wire::msg::manage_tier::{ManageTierRequest, ManageTierResponse, action};
use wire::primitives::Uuid;

use super::machines::{START_MAX, Standing};
use super::site::{Command, Roles};
use super::slips::endangered;
use super::{Run, SESSION};
use crate::history::operator::{PartitionName, Promise};
use crate::history::tier::PREFIX;
use crate::record::bytes_of;

impl Run {
    /// All voters but one lose their metadata, and that one may have only a backup. The operator follows
    /// "A lost quorum" in the manual.
    pub(super) fn recover_quorum(&mut self) -> Option<()> {
        let voters = self.truth.borrow().voters.clone();
        let voters = self.members_that(|it, _| voters.iter().any(|id| Some(id.0) == it.id));
        let survivor = self.draw(&voters).filter(|_| voters.len() >= 3)?;
        // The survivor may be down while the metadata changes.
        if !self.rng.one_in(4) {
            self.crash(survivor, Crash::Kill);
            self.wait(2 * SESSION);
        }
        self.create_topic();
        self.create_topic();
        self.switch_tiering_on();
        self.work(3 * SESSION);
        self.inspect_deletions();
        self.has_held().then_some(())?;
        self.members().into_iter().for_each(|it| self.crash(it, Crash::Kill));
        let backup = self.draw_backup(survivor).filter(|_| self.rng.one_in(4));
        let mut lost = Vec::from_iter(backup.is_some().then_some(survivor));
        let source =
            backup.as_ref().map_or("disk".to_owned(), |it| format!("backup from {:.1?}", it.0));
        self.slip(format!(
            "the quorum is recovered on machine {}, with its {source}",
            survivor + 1
        ));
        let mut files = backup.map_or_else(|| self.files(survivor), |it| it.1);
        let recovered = recover(&mut files, self.world.client_rt().wall_ms());
        let fail = |why| self.violate(format!("quorum recover fails: {why}"));
        let recovered = recovered.map_err(fail).ok()?;
        self.replace_disk(survivor, &files);
        for machine in self.members().into_iter().filter(|it| *it != survivor) {
            let mut files = self.files(machine);
            if voters.contains(&machine) && self.rng.one_in(5) {
                self.say(|| format!("machine {} has lost its disk", machine + 1));
                lost.push(machine);
                files = FileTree::default();
            } else if self.machines[machine].command.roles != Roles::Broker {
                delete_metadata(&mut files);
            }
            self.replace_disk(machine, &files);
            if self.machines[machine].command.voters <= 1 {
                let (join, rack) = (vec![survivor], self.machines[machine].command.rack);
                self.machines[machine].command = Command { join, rack, ..Command::default() };
            }
        }
        let lost: Vec<i32> = lost.into_iter().filter_map(|it| self.machines[it].id).collect();
        self.accept_loss(recovered, &lost);
        self.start(survivor);
        self.wait(Duration::from_secs(2));
        self.members().into_iter().for_each(|it| self.start(it));
        self.audit_recovery();
        Some(())
    }

    /// "Changes that only the lost controllers had are gone." That may hide records, but is no decision to
    /// delete them.
    fn accept_loss(&mut self, recovered: Image, lost: &[i32]) {
        let newest = std::mem::replace(&mut self.truth.borrow_mut().image, recovered.clone());
        self.truth.borrow_mut().applied.clear();
        self.history.steps.clear();
        let endangered = endangered(&newest, lost);
        let is_unchanged = |at: &PartitionName| {
            let partition = |image: &Image| {
                image.topics().named(&at.topic)?.partition(PartitionId(at.index)).cloned()
            };
            let configs =
                |image: &Image| image.configs().get(&ConfigResource::topic(&at.topic)).cloned();
            partition(&newest) == partition(&recovered) && configs(&newest) == configs(&recovered)
        };
        let is_tiered = |image: &Image, at: &PartitionName| {
            image.tiered_topics().any(|it| *it.name == at.topic)
        };
        let is_intact = |at: &PartitionName| is_unchanged(at) && !endangered.contains(at);
        let has_list = is_intact(&PartitionName::new(METADATA_TOPIC, 0));
        let operator = &mut self.history.operator;
        operator.topics.retain(|name, _| recovered.topics().named(name).is_some());
        operator.release(Promise::Stored, &|_, it| {
            !is_intact(&it.at) || !has_list && is_tiered(&newest, &it.at)
        });
        // A leader that lacks records may delete the remote segments of the epochs that it does not know.
        operator.release(Promise::Nothing, &|_, it| {
            !is_intact(&it.at) && is_tiered(&recovered, &it.at)
        });
    }

    fn audit_recovery(&mut self) {
        if self.await_health(Duration::from_secs(12)).is_err()
            && let Some(survey) = self.survey()
        {
            for (topic, it) in survey.partitions().filter(|(_, it)| it.leader < 0) {
                let at = PartitionName::new(&topic.name, it.index);
                self.elect_among(&at, &it.replicas);
            }
        }
        // The sweeper looks twice before it deletes.
        self.wait(Duration::from_secs(12));
        self.inspect_deletions();
        self.inspect_controllers(false);
        self.inspect_topics(&self.history.operator.topics.clone());
        if self.illness().is_none() {
            self.count("quorums recovered, with all nodes and partitions");
            self.read_all();
        }
    }

    /// All disks are lost, and a new node restores the cluster from the bucket.
    pub(super) fn restore_from_store(&mut self) -> Option<()> {
        // A replica drops only segments whose uploads are complete.
        let (local, remote) = (self.records_on_disks(), self.records_under(PREFIX));
        remote.iter().find(|it| !local.contains(it))?;
        self.slip("all disks are lost, and a new node restores the store".to_owned());
        self.history.operator.release(Promise::Nothing, &|index, _| local.contains(&index));
        self.members().into_iter().for_each(|it| self.make_spare(it));
        self.truth.borrow_mut().applied.clear();
        self.history.steps.clear();
        self.site.has_cluster_id = false;
        self.set_standing(0, Standing::Member);
        self.start(0);
        self.wait_until(START_MAX, &|run| run.nodes[0].is_ready());
        let request = ManageTierRequest {
            job_id: Uuid([1; 16]),
            action: action::RESTORE,
            with_unlisted: true,
            replication_factor: 1,
            ..ManageTierRequest::default()
        };
        let limit = self.now() + RESTORE_MAX;
        while self.now() < limit {
            match self.send(self.address(0), 0, request.clone()).read::<ManageTierResponse>() {
                Ok(it) if it.is_done || it.error_code != 0 => {
                    self.say(|| format!("odradek tier restore: {it:?}"));
                    break;
                }
                _ => self.wait(Duration::from_millis(500)),
            }
        }
        self.read_all();
        Some(())
    }
}

/// Does to a disk what `odradek quorum recover` does, and returns the metadata that remains.
fn recover(disk: &mut FileTree, now_ms: i64) -> Result<Image, String> {
    let (root, dir) = (Path::new(DATA), Path::new(DATA).join(LOG));
    let read = |path: &Path| -> io::Result<Vec<u8>> {
        Ok(bytes_of(&disk.files.get(path).ok_or(io::ErrorKind::NotFound)?.image))
    };
    let path = root.join(MetaProperties::FILE);
    let meta = MetaProperties::decode(&path, &read(&path).map_err(|error| error.to_string())?);
    let meta = meta.map_err(|error| error.to_string())?;
    let names = disk.files.keys().filter_map(|it| it.strip_prefix(&dir).ok()?.to_str());
    let metadata = Metadata::read(&dir, names.map(str::to_owned).collect(), &read)?;
    let directory = meta.directory_id.ok_or("there is no directory.id")?;
    let (id, bytes) = metadata.snapshot(BrokerId(meta.node_id), directory, now_ms)?;
    let state = read(&dir.join(QUORUM_STATE)).unwrap_or_default();
    let state = metadata.election_state(&String::from_utf8_lossy(&state))?;
    for (name, bytes) in [(QUORUM_STATE, state.as_bytes()), (&id.to_string(), &bytes[..])] {
        let mut image = FileImage::default();
        image.set_len(bytes.len() as u64);
        image.overwrite(0, bytes);
        disk.files.insert(dir.join(name), StoredFile { image, synced: None, modified_ms: now_ms });
    }
    for (index, (name, at)) in metadata.unread.iter().enumerate() {
        match disk.files.get_mut(&dir.join(name)) {
            Some(segment) if index == 0 => segment.image.set_len(*at as u64),
            _ => drop(disk.files.remove(&dir.join(name))),
        }
    }
    for name in WAIT_FILES {
        disk.files.remove(&root.join(name));
    }
    Ok(metadata.image().clone())
}

/// The manual's step for the other controllers.
fn delete_metadata(disk: &mut FileTree) {
    let gone = [LOG, "odradek-core-0.checkpoint"].map(|name| Path::new(DATA).join(name));
    let stays = |path: &Path| !gone.iter().any(|it| path.starts_with(it));
    disk.dirs.retain(|path| stays(path));
    disk.files.retain(|path, _| stays(path));
}

const DATA: &str = "/data";
const RESTORE_MAX: Duration = Duration::from_secs(60);
