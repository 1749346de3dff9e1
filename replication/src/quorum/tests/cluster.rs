//! A simulated quorum of several nodes in memory: messages are delayed, lost or blocked, nodes
//! crash and restart, and voters are added and removed. Each seed gives one history.

use std::time::Duration;

use lean::SortedMap;

use super::*;

/// A bug that a test plants, to check that the invariants detect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plant {
    Nothing,
    /// A vote is sent before it is on disk.
    VoteNotSynced,
    /// A replica reports records that it has not synced.
    FetchNotSynced,
    /// Followers apply a new voter set when it is committed, not when it is in the log.
    VotersTooLate,
    /// Records that one follower has count as if all had them.
    MinorityCommits,
}

#[derive(Clone, Debug, PartialEq)]
struct Entry {
    epoch: i32,
    value: u64,
    control: Option<ControlRecord>,
}

#[derive(Default)]
struct Node {
    quorum: Option<Quorum>,
    /// The content of `quorum-state`. The next field is what survives a crash.
    election: Option<ElectionState>,
    election_synced: Option<ElectionState>,
    log: Vec<Entry>,
    log_synced: usize,
    /// The committed offset that survives a crash.
    committed: Offset,
    /// The followed leader and its epoch; `None` while looking for one.
    leader: Option<(BrokerId, LeaderEpoch)>,
    leads: bool,
    /// Counts the node's restarts, so that messages and timers from before one are dropped.
    life: u32,
    /// How many disks the node has lost.
    disk: u8,
}

enum What {
    HostRequest {
        from: usize,
        to: usize,
        request: Request,
    },
    Reply {
        from: usize,
        to: usize,
        life: u32,
        response: Response,
    },
    Fetch {
        from: usize,
        to: usize,
        epoch: LeaderEpoch,
        end: usize,
        last_epoch: i32,
    },
    Records {
        from: usize,
        to: usize,
        life: u32,
        epoch: LeaderEpoch,
        at: usize,
        records: Vec<Entry>,
        committed: Offset,
    },
    /// The diverging epoch: the leader's newest epoch up to the one in the fetch, and its end
    /// offset.
    Diverging {
        to: usize,
        life: u32,
        /// The leader that responds.
        leader: LeaderAndEpoch,
        epoch: i32,
        end: usize,
    },
    Learned {
        to: usize,
        life: u32,
        known: LeaderAndEpoch,
    },
    Ring {
        node: usize,
        life: u32,
        timer: Timer,
    },
    FetchAgain {
        node: usize,
        life: u32,
    },
    Propose,
    Fault,
}

struct World {
    now: Duration,
    queue: SortedMap<(Duration, u64), What>,
    sequence: u64,
    random: u64,
    nodes: Vec<Node>,
    cut: Vec<(usize, usize)>,
    plant: Plant,
    calm: bool,
    /// Keeps the voters unchanged, because removing a leader leaves the quorum without one for a
    /// while.
    settled: bool,
    leaders: SortedMap<i32, usize>,
    committed: Vec<Entry>,
}

const NODES: usize = 5;
const VOTERS: usize = 3;

fn id(node: usize) -> BrokerId {
    BrokerId(i32::try_from(node).expect("few nodes"))
}

fn index(id: BrokerId) -> usize {
    usize::try_from(id.0).expect("not negative")
}

fn directory(node: usize, disk: u8) -> Uuid {
    Uuid([u8::try_from(node).expect("few nodes") + 1 + 16 * disk; 16])
}

fn voter(directory: Uuid) -> Voter {
    Voter { directory, endpoints: vec![], kraft_version: OWN_KRAFT_VERSIONS }
}

fn offset(at: usize) -> Offset {
    Offset(i64::try_from(at).expect("a short log"))
}

fn position(offset: Offset) -> usize {
    usize::try_from(offset.0).expect("not negative")
}

impl World {
    fn new(seed: u64, plant: Plant) -> Self {
        let mut world = Self {
            now: Duration::ZERO,
            queue: SortedMap::new(),
            sequence: 0,
            random: seed,
            nodes: (0..NODES).map(|_| Node::default()).collect(),
            cut: vec![],
            plant,
            calm: false,
            settled: false,
            leaders: SortedMap::new(),
            committed: vec![],
        };
        for node in 0..NODES {
            world.start(node);
        }
        world.after(Duration::from_millis(100), What::Propose);
        world.after(Duration::from_secs(1), What::Fault);
        world
    }

    fn random(&mut self, below: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % below
    }

    fn after(&mut self, wait: Duration, what: What) {
        self.sequence += 1;
        self.queue.insert((self.now + wait, self.sequence), what);
    }

    /// Sends a message over the simulated network, which may lose it.
    fn send(&mut self, from: usize, to: usize, what: What) {
        let lost = !self.calm && (self.random(50) == 0 || self.cut.contains(&(from, to)));
        let wait = Duration::from_millis(1 + self.random(if self.calm { 5 } else { 40 }));
        if !lost {
            self.after(wait, what);
        }
    }

    /// The node's current replica key.
    fn key(&self, node: usize) -> ReplicaKey {
        ReplicaKey { id: id(node), directory: directory(node, self.nodes[node].disk) }
    }

    fn start(&mut self, node: usize) {
        let seed = self.random(u64::MAX);
        let config =
            QuorumConfig { node: id(node), directory: self.key(node).directory, endpoints: vec![] };
        let found = &self.nodes[node];
        let mut recovered = RecoveredState {
            election: found.election.clone(),
            log_end: offset(found.log.len()),
            last_epoch: found.log.last().map_or(0, |entry| entry.epoch),
            committed: found.committed,
            ..RecoveredState::default()
        };
        // Formatting writes the first voters. A node that returns with an empty disk learns them
        // from the log.
        if found.disk == 0 {
            let level = ControlRecord::KRaftVersion(KRaftVersionRecord { k_raft_version: 1 });
            recovered.observe(format::BEFORE_LOG, &level);
            let first = |node| (id(node), voter(directory(node, 0)));
            let set = VoterSet { voters: (0..VOTERS).map(first).collect() };
            let voters = ControlRecord::KRaftVoters(voters_record(&set));
            recovered.observe(format::BEFORE_LOG, &voters);
        }
        for (at, entry) in found.log.iter().enumerate() {
            if let Some(record) = &entry.control {
                recovered.observe(offset(at), record);
            }
        }
        let options = QuorumOptions { seed, ..QuorumOptions::default() };
        let (quorum, effects) =
            Quorum::join(self.now, config, options, recovered).expect("a known protocol");
        self.nodes[node].quorum = Some(quorum);
        self.nodes[node].leader = None;
        let life = self.nodes[node].life;
        self.after(Duration::from_millis(10), What::FetchAgain { node, life });
        self.execute(node, effects).expect("a start breaks nothing");
    }

    fn crash(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        node.committed = node.quorum.take().map_or(node.committed, |quorum| quorum.committed());
        node.leads = false;
        node.life += 1;
        node.election = node.election_synced.clone();
        node.log.truncate(node.log_synced);
    }

    /// Makes a node lose its disk, if the quorum can do without it and no other node has lost its
    /// disk.
    fn lose_disk(&mut self, node: usize) {
        let key = self.key(node);
        let is_spare = |leader: &Node| {
            let quorum = leader.quorum.as_ref().filter(|_| leader.leads);
            quorum.is_some_and(|quorum| {
                let (at, set) = quorum.voters.last().expect("a leader knows them");
                let committed = quorum.high_watermark().is_some_and(|committed| at < committed);
                let whole = set.ids().all(|id| set.has(self.key(index(id))));
                // A leader that is cut off may know an old voter set.
                let newest = self
                    .nodes
                    .iter()
                    .all(|node| node.quorum.as_ref().is_some_and(|quorum| quorum.voters() == set));
                committed && whole && newest && set.has(key) && set.voters.len() >= 3
            })
        };
        // Two nodes may believe that they lead; the one with the newer epoch is right.
        let leading = self.nodes.iter().filter(|node| node.leads);
        let newest = leading.max_by_key(|node| node.quorum.as_ref().map_or(0, |it| it.epoch().0));
        if !newest.is_some_and(is_spare) {
            return;
        }
        self.crash(node);
        let found = &mut self.nodes[node];
        *found = Node { life: found.life, disk: found.disk + 1, ..Node::default() };
    }

    fn handle(&mut self, node: usize, event: Event) -> Result<(), String> {
        let now = self.now;
        let Some(quorum) = &mut self.nodes[node].quorum else { return Ok(()) };
        let effects = quorum.handle(now, event);
        self.execute(node, effects)
    }

    fn execute(&mut self, node: usize, effects: Vec<Effect>) -> Result<(), String> {
        for effect in effects {
            match effect {
                Effect::Persist { state, .. } => {
                    let synced = self.plant != Plant::VoteNotSynced || state.voted.is_none();
                    let found = &mut self.nodes[node];
                    found.election = Some(state.clone());
                    if synced {
                        found.election_synced = Some(state);
                    }
                }
                Effect::Append { at, epoch, records } => {
                    if let ControlRecord::LeaderChange(_) = &records[0] {
                        let first = *self.leaders.entry(epoch.0).or_insert(node);
                        if first != node {
                            return Err(format!("{first} and {node} lead in epoch {epoch}"));
                        }
                    }
                    assert_eq!(position(at), self.nodes[node].log.len());
                    let entries = records.into_iter().map(|record| Entry {
                        epoch: epoch.0,
                        value: 0,
                        control: Some(record),
                    });
                    self.nodes[node].log.extend(entries);
                    self.synced(node)?;
                }
                Effect::CommitAdvanced { high_watermark } => {
                    self.commit(node, position(high_watermark))?;
                }
                Effect::BecameLeader { .. } => self.nodes[node].leads = true,
                Effect::LostLeadership { .. } => self.nodes[node].leads = false,
                Effect::Follow { leader, epoch } => {
                    self.nodes[node].leader = Some((leader, epoch));
                }
                Effect::FindLeader => self.nodes[node].leader = None,
                Effect::Send { to, request } => {
                    self.send(
                        node,
                        index(to),
                        What::HostRequest { from: node, to: index(to), request },
                    );
                }
                Effect::Response { to, response } => {
                    let to = usize::try_from(to.0).expect("a node");
                    let life = self.nodes[to].life;
                    self.send(node, to, What::Reply { from: node, to, life, response });
                }
                Effect::SetTimer { timer, at } => {
                    let life = self.nodes[node].life;
                    self.after(at.saturating_sub(self.now), What::Ring { node, life, timer });
                }
            }
        }
        Ok(())
    }

    /// Syncs the leader's log.
    fn synced(&mut self, node: usize) -> Result<(), String> {
        let end = self.nodes[node].log.len();
        self.nodes[node].log_synced = end;
        let epoch = LeaderEpoch(self.nodes[node].log[end - 1].epoch);
        self.handle(node, Event::Durable { epoch, end: offset(end) })
    }

    fn commit(&mut self, node: usize, end: usize) -> Result<(), String> {
        let log = &self.nodes[node].log;
        if end > log.len() {
            return Err(format!("{node} commits {end} of {} records", log.len()));
        }
        let known = self.committed.len().min(end);
        if log[..known] != self.committed[..known] {
            return Err(format!("{node} commits others than were committed before {known}"));
        }
        self.committed.extend_from_slice(&log[known..end]);
        if self.plant == Plant::VotersTooLate {
            let entries = self.nodes[node].log[..end].to_vec();
            self.observe(node, 0, &entries);
        }
        Ok(())
    }

    fn observe(&mut self, node: usize, at: usize, entries: &[Entry]) {
        let Some(quorum) = &mut self.nodes[node].quorum else { return };
        for (at, entry) in (at..).zip(entries) {
            if let Some(record) = &entry.control {
                quorum.observe(offset(at), record);
            }
        }
    }

    /// Handles a replica's Fetch request.
    fn serve(&mut self, what: What) -> Result<(), String> {
        let What::Fetch { from, to, epoch, end, last_epoch } = what else { return Ok(()) };
        let life = self.nodes[from].life;
        let Some(quorum) = &self.nodes[to].quorum else { return Ok(()) };
        if quorum.check_fetch(epoch).is_err() {
            let known = quorum.known();
            self.send(to, from, What::Learned { to: from, life, known });
            return Ok(());
        }
        // The newest epoch that both logs have, and its end offset in the leader's log.
        let log = &self.nodes[to].log;
        let agreed = log.iter().rposition(|entry| entry.epoch <= last_epoch).map_or(0, |at| at + 1);
        let same = agreed == 0 || log[agreed - 1].epoch == last_epoch;
        if end > agreed || (!same && end > 0) {
            let leader = LeaderAndEpoch { epoch, leader: Some(id(to)) };
            let epoch = agreed.checked_sub(1).map_or(0, |at| log[at].epoch);
            self.send(to, from, What::Diverging { to: from, life, leader, epoch, end: agreed });
            return Ok(());
        }
        self.handle(to, Event::Fetched { replica: self.key(from), epoch, end: offset(end) })?;
        if self.plant == Plant::MinorityCommits {
            for other in (0..NODES).filter(|other| *other != to) {
                let (replica, end) = (self.key(other), offset(end));
                self.handle(to, Event::Fetched { replica, epoch, end })?;
            }
        }
        let (Some(quorum), log) = (&self.nodes[to].quorum, &self.nodes[to].log) else {
            return Ok(());
        };
        let committed = quorum.high_watermark().unwrap_or(Offset::ZERO);
        let records = log[end..].iter().take(20).cloned().collect();
        let response =
            What::Records { from: to, to: from, life, epoch, at: end, records, committed };
        self.send(to, from, response);
        Ok(())
    }

    fn fetch(&mut self, node: usize) {
        let (life, others) = (self.nodes[node].life, NODES as u64 - 1);
        let requested = usize::try_from(self.random(others)).expect("few nodes");
        let found = &self.nodes[node];
        let Some(quorum) = &found.quorum else { return };
        let (end, epoch) = (found.log.len(), quorum.epoch());
        let last_epoch = found.log.last().map_or(0, |entry| entry.epoch);
        let to = match (quorum.state(), found.leader) {
            (State::Leader(_) | State::Resigned, _) => node,
            (_, Some((leader, _))) => index(leader),
            (_, None) => (node + 1 + requested) % NODES,
        };
        if to != node {
            self.send(node, to, What::Fetch { from: node, to, epoch, end, last_epoch });
        }
        self.after(Duration::from_millis(50), What::FetchAgain { node, life });
    }

    fn replicate(&mut self, node: usize, at: usize, records: Vec<Entry>) -> Result<(), String> {
        if at != self.nodes[node].log.len() || records.is_empty() {
            return Ok(());
        }
        self.nodes[node].log.extend(records.iter().cloned());
        if self.plant != Plant::VotersTooLate {
            self.observe(node, at, &records);
        }
        let end = self.nodes[node].log.len();
        if self.plant != Plant::FetchNotSynced || self.random(10) == 0 {
            self.nodes[node].log_synced = end;
        }
        let last_epoch = LeaderEpoch(records.last().map_or(0, |entry| entry.epoch));
        self.handle(node, Event::Replicated { end: offset(end), last_epoch })
    }

    fn cut_log(&mut self, node: usize, epoch: i32, end: usize) -> Result<(), String> {
        let found = &mut self.nodes[node];
        let Some(quorum) = &found.quorum else { return Ok(()) };
        // Our records after that epoch diverge from the leader's.
        let own = found.log.iter().rposition(|entry| entry.epoch <= epoch).map_or(0, |at| at + 1);
        let end = end.min(own);
        if end >= found.log.len() {
            return Ok(());
        }
        if quorum.truncation(offset(end)) != Truncation::Deletes {
            return Err(format!("{node} is to forget what is committed, from {end} on"));
        }
        found.log.truncate(end);
        found.log_synced = found.log_synced.min(end);
        let last_epoch = LeaderEpoch(found.log.last().map_or(0, |entry| entry.epoch));
        self.handle(node, Event::Restarted { end: offset(end), last_epoch })
    }

    /// The controller appends a record; now and then the voters change.
    fn propose(&mut self) -> Result<(), String> {
        for node in 0..NODES {
            if !self.nodes[node].leads {
                continue;
            }
            let (value, now) = (self.random(u64::MAX), self.now);
            let end = offset(self.nodes[node].log.len());
            if self.random(20) == 0 && !self.settled {
                let other = usize::try_from(self.random(NODES as u64)).expect("few nodes");
                let Some(change) = self.change(node, other) else { continue };
                let Some(quorum) = &mut self.nodes[node].quorum else { continue };
                if let Ok(effects) = quorum.change_voters(now, end, change) {
                    self.execute(node, effects)?;
                }
                continue;
            }
            let epoch = self.nodes[node].quorum.as_ref().map_or(0, |quorum| quorum.epoch().0);
            self.nodes[node].log.push(Entry { epoch, value, control: None });
            self.synced(node)?;
        }
        self.after(Duration::from_millis(30), What::Propose);
        Ok(())
    }

    /// Picks a change of the voters. A voter that has lost its disk is removed first.
    fn change(&self, leader: usize, other: usize) -> Option<VoterChange> {
        let set = self.nodes[leader].quorum.as_ref()?.voters();
        let former =
            set.voters.iter().map(|(&id, voter)| ReplicaKey { id, directory: voter.directory });
        let mut lost = former.filter(|key| self.key(index(key.id)) != *key);
        if let Some(former) = lost.next() {
            return Some(VoterChange::Remove(former));
        }
        let key = self.key(other);
        match set.has(key) {
            true if set.voters.len() > 2 => Some(VoterChange::Remove(key)),
            true => None,
            false => Some(VoterChange::Add(key, voter(key.directory))),
        }
    }

    fn fault(&mut self) -> Result<(), String> {
        let node = usize::try_from(self.random(NODES as u64)).expect("few nodes");
        let other = usize::try_from(self.random(NODES as u64)).expect("few nodes");
        match self.random(7) {
            0 | 1 => self.crash(node),
            6 => self.lose_disk(node),
            2 => self.cut.push((node, other)),
            3 => {
                let isolated = (0..NODES).flat_map(|other| [(node, other), (other, node)]);
                self.cut.extend(isolated);
            }
            4 => self.cut.clear(),
            _ => self.handle(node, Event::Shutdown)?,
        }
        let down = (0..NODES).filter(|&node| self.nodes[node].quorum.is_none());
        for node in down.collect::<Vec<_>>() {
            if self.random(2) == 0 {
                self.start(node);
            }
        }
        if !self.calm {
            let wait = Duration::from_millis(300 + self.random(1500));
            self.after(wait, What::Fault);
        }
        Ok(())
    }

    fn step(&mut self) -> Result<(), String> {
        let Some(((at, _), what)) = self.queue.pop_first() else { return Ok(()) };
        self.now = at;
        let lives = |node: usize, life: u32| self.nodes[node].life == life;
        match what {
            What::HostRequest { from, to, request } => {
                let from = RequestId(u64::try_from(from).expect("few nodes"));
                self.handle(to, Event::Received { id: from, request })
            }
            What::Reply { from, to, life, response } if lives(to, life) => {
                self.handle(to, Event::Responded { from: id(from), response })
            }
            What::Learned { to, life, known } if lives(to, life) => {
                self.handle(to, Event::Learned(known))
            }
            What::Records { from, to, life, epoch, at, records, committed } if lives(to, life) => {
                let responded = LeaderAndEpoch { epoch, leader: Some(id(from)) };
                let known = self.nodes[to].quorum.as_ref().map(Quorum::known);
                if known != Some(responded) {
                    return self.handle(to, Event::Learned(responded));
                }
                self.replicate(to, at, records)?;
                let (leader, high_watermark) = (id(from), committed);
                self.handle(to, Event::FetchResponded { leader, epoch, high_watermark })
            }
            What::Diverging { to, life, leader, epoch, end } if lives(to, life) => {
                // The node follows another leader by now, or leads itself.
                let known = self.nodes[to].quorum.as_ref().map(Quorum::known);
                if known != Some(leader) {
                    return self.handle(to, Event::Learned(leader));
                }
                self.cut_log(to, epoch, end)
            }
            What::Ring { node, life, timer } if lives(node, life) => {
                self.handle(node, Event::Timer(timer))
            }
            What::FetchAgain { node, life } if lives(node, life) => {
                self.fetch(node);
                Ok(())
            }
            fetch @ What::Fetch { .. } => self.serve(fetch),
            What::Propose => self.propose(),
            // The last fault may still be queued when the calm phase begins.
            What::Fault if !self.calm => self.fault(),
            _ => Ok(()),
        }
    }

    /// Describes the state of each node.
    fn describe(&self) -> String {
        let lines = self.nodes.iter().enumerate().map(|(at, node)| {
            let Some(quorum) = &node.quorum else { return format!("{at}: down") };
            let voters: Vec<_> = quorum.voters().ids().map(|id| id.0).collect();
            let last = node.log.last().map_or(0, |entry| entry.epoch);
            let (epoch, len, leader) = (quorum.epoch().0, node.log.len(), node.leader);
            let state = quorum.state();
            format!(
                "{at}: epoch {epoch}, log {len} {last}, voters {voters:?}, {leader:?} {state:?}"
            )
        });
        lines.collect::<Vec<_>>().join("\n")
    }

    fn run(&mut self, span: Duration) -> Result<(), String> {
        let end = self.now + span;
        while self.now < end {
            self.step()?;
        }
        Ok(())
    }
}

/// Runs with faults for a while, then without. By the end a leader must commit records.
fn history(seed: u64, plant: Plant) -> Result<(), String> {
    let mut world = World::new(seed, plant);
    world.run(Duration::from_secs(30))?;
    world.calm = true;
    world.cut.clear();
    for node in 0..NODES {
        if world.nodes[node].quorum.is_none() {
            world.start(node);
        }
    }
    world.run(Duration::from_secs(15))?;
    world.settled = true;
    world.run(Duration::from_secs(5))?;
    let before = world.committed.len();
    world.run(Duration::from_secs(2))?;
    match world.committed.len() > before {
        true => Ok(()),
        false => {
            Err(format!("nothing is committed although all nodes are up\n{}", world.describe()))
        }
    }
}

/// The number of seeds. `ODRADEK_SEEDS` raises it beyond what CI has time for.
fn seeds() -> u64 {
    std::env::var("ODRADEK_SEEDS").ok().and_then(|count| count.parse().ok()).unwrap_or(200)
}

#[test]
fn one_leader_an_epoch_and_nothing_committed_is_lost() {
    for seed in 0..seeds() {
        if let Err(broken) = history(seed, Plant::Nothing) {
            panic!("seed {seed}: {broken}");
        }
    }
}

#[test]
fn planted_bugs_are_noticed() {
    let plants =
        [Plant::VoteNotSynced, Plant::FetchNotSynced, Plant::VotersTooLate, Plant::MinorityCommits];
    std::thread::scope(|scope| {
        for plant in plants {
            scope.spawn(move || {
                let noticed = (0..500).any(|seed| history(seed, plant).is_err());
                assert!(noticed, "{plant:?} stays unnoticed");
            });
        }
    });
}
