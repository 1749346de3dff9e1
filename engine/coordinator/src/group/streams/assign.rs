//! The assignor `sticky`: spreads tasks evenly, and keeps each near its state.
//!
//! The members' numbers of active tasks differ by at most one. Within that limit an active task
//! goes to its previous owner, or else to a member with a copy of its state, or else to the process
//! with the fewest tasks per member. Standbys go the same way, but never to a process that has the
//! task already. Those for which no process is left are not assigned.

use std::cmp::Reverse;
use std::rc::Rc;

use lean::{SortedMap, SortedSet};

use super::layout::SubtopologyTasks;
use super::tasks::{OffsetSums, Role, Task, Tasks};

/// Kafka's name of this assignor.
pub const STREAMS_ASSIGNOR: &str = "sticky";

/// What the assignor knows of a member.
pub(super) struct Candidate<'a> {
    pub(super) process: &'a str,
    /// The previous target assignment.
    pub(super) had: Option<&'a Tasks>,
    /// The tasks whose state the member has on its disk, perhaps from before a restart.
    pub(super) offsets: &'a OffsetSums,
}

/// Returns the target assignment of each member, in the same order.
pub(super) fn assign(
    members: &[Candidate<'_>],
    subtopologies: &SortedMap<Rc<str>, SubtopologyTasks>,
    standbys: usize,
) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let mut slots = slots(members, subtopologies);
    let mut deal = Deal::new(members);
    // Members give up the same partitions of all subtopologies, so that ranges stay aligned.
    slots.sort_by_key(|slot| slot.task.partition);
    deal.active(&mut slots);
    deal.standbys(&mut slots, standbys.min(deal.processes.len() - 1));
    deal.dealt
}

/// A task to assign. Members and processes are indexes.
struct Slot {
    task: Task,
    is_stateful: bool,
    /// The previous owner of the active task.
    owner: Option<usize>,
    /// The members with a copy of the task's state, best first.
    copies: Vec<usize>,
    /// The processes that have got the task so far.
    processes: Vec<usize>,
}

fn slots(
    members: &[Candidate<'_>],
    subtopologies: &SortedMap<Rc<str>, SubtopologyTasks>,
) -> Vec<Slot> {
    let mut owners = SortedMap::new();
    let mut copies: SortedMap<&Task, Vec<_>> = SortedMap::new();
    for (at, member) in members.iter().enumerate() {
        let had = |task| member.had.and_then(|had| had.get(task));
        let on_disk = member.offsets.keys().filter(|task| had(task).is_none());
        for task in member.had.into_iter().flat_map(Tasks::keys).chain(on_disk) {
            let offset = member.offsets.get(task).copied().unwrap_or(0);
            match had(task) {
                Some(Role::Active) => drop(owners.insert(task, at)),
                role => copies.entry(task).or_default().push((role.is_none(), Reverse(offset), at)),
            }
        }
    }
    let mut slots = Vec::new();
    for (id, tasks) in subtopologies {
        for partition in 0..tasks.count {
            let task = Task { subtopology: Rc::clone(id), partition };
            let mut ranked = copies.get(&task).cloned().unwrap_or_default();
            ranked.sort_unstable();
            slots.push(Slot {
                is_stateful: tasks.is_stateful,
                owner: owners.get(&task).copied(),
                copies: ranked.into_iter().map(|(_, _, at)| at).collect(),
                processes: Vec::new(),
                task,
            });
        }
    }
    slots
}

/// An assignment in the making.
struct Deal {
    dealt: Vec<Tasks>,
    process_of: Vec<usize>,
    processes: Vec<Process>,
    /// The processes that can get more tasks, least loaded first.
    by_load: SortedSet<(usize, usize)>,
}

#[derive(Default)]
struct Process {
    /// The members, each after its number of tasks.
    members: SortedSet<(usize, usize)>,
    tasks: usize,
}

impl Process {
    /// Tasks per member, in fixed point.
    fn load(&self) -> usize {
        (self.tasks << 20) / self.members.len()
    }

    fn least_loaded(&self) -> usize {
        self.members.first().expect("a process has members").1
    }
}

/// How many tasks a member may have, so that no two members differ by more than one.
struct Quota {
    each: usize,
    /// How many more members may have one task more.
    extra: usize,
}

impl Quota {
    fn new(tasks: usize, members: usize) -> Self {
        Self { each: tasks / members, extra: tasks % members }
    }

    /// Whether a member with `count` tasks may get another. If so, it is counted.
    fn take(&mut self, count: usize) -> bool {
        let is_extra = count == self.each && self.extra > 0;
        self.extra -= usize::from(is_extra);
        count < self.each || is_extra
    }
}

impl Deal {
    fn new(members: &[Candidate<'_>]) -> Self {
        let (mut known, mut processes) = (SortedMap::new(), Vec::new());
        let mut process_of = Vec::with_capacity(members.len());
        for (at, member) in members.iter().enumerate() {
            let process = *known.entry(member.process).or_insert_with(|| {
                processes.push(Process::default());
                processes.len() - 1
            });
            processes[process].members.insert((0, at));
            process_of.push(process);
        }
        let by_load = (0..processes.len()).map(|process| (0, process)).collect();
        Self { dealt: vec![Tasks::new(); members.len()], process_of, processes, by_load }
    }

    fn give(&mut self, slot: &mut Slot, member: usize, role: Role) {
        let (at, count) = (self.process_of[member], self.dealt[member].len());
        let process = &mut self.processes[at];
        self.by_load.remove(&(process.load(), at));
        process.members.remove(&(count, member));
        process.members.insert((count + 1, member));
        process.tasks += 1;
        self.by_load.insert((process.load(), at));
        self.dealt[member].insert(slot.task.clone(), role);
        slot.processes.push(at);
    }

    /// Gives the task to the member, if its quota allows that and its process lacks the task.
    fn offer(&mut self, slot: &mut Slot, member: usize, role: Role, quota: &mut Quota) -> bool {
        let accepts = !slot.processes.contains(&self.process_of[member])
            && quota.take(self.dealt[member].len());
        if accepts {
            self.give(slot, member, role);
        }
        accepts
    }

    fn active(&mut self, slots: &mut [Slot]) {
        let mut quota = Quota::new(slots.len(), self.dealt.len());
        for slot in slots.iter_mut() {
            if let Some(owner) = slot.owner {
                self.offer(slot, owner, Role::Active, &mut quota);
            }
        }
        let mut open: Vec<_> = slots.iter_mut().filter(|slot| slot.processes.is_empty()).collect();
        open.retain_mut(|slot| {
            let mut copies = slot.copies.clone().into_iter();
            !copies.any(|member| self.offer(slot, member, Role::Active, &mut quota))
        });
        // Dealing one subtopology after the other spreads each of them over all members.
        open.sort_by(|a, b| a.task.cmp(&b.task));
        for slot in open {
            loop {
                let least = *self.by_load.first().expect("the quotas add up to all tasks");
                if self.offer(
                    slot,
                    self.processes[least.1].least_loaded(),
                    Role::Active,
                    &mut quota,
                ) {
                    break;
                }
                self.by_load.remove(&least);
            }
        }
        self.by_load = self.processes.iter().map(Process::load).zip(0..).collect();
    }

    /// Gives each stateful task `count` standbys. There must be more processes than that.
    fn standbys(&mut self, slots: &mut [Slot], count: usize) {
        let active = slots.len();
        let mut open: Vec<_> = slots.iter_mut().filter(|slot| slot.is_stateful).rev().collect();
        let mut quota = Quota::new(active + open.len() * count, self.dealt.len());
        for slot in &mut open {
            for member in slot.owner.into_iter().chain(std::mem::take(&mut slot.copies)) {
                if slot.processes.len() <= count {
                    self.offer(slot, member, Role::Standby, &mut quota);
                }
            }
        }
        for slot in open {
            while slot.processes.len() <= count {
                let mut processes = self.by_load.iter().map(|(_, process)| *process);
                let free = processes.find(|process| !slot.processes.contains(process));
                let member = self.processes[free.expect("there are enough")].least_loaded();
                self.give(slot, member, Role::Standby);
            }
        }
    }
}
